package analysis

import (
	"context"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// variant is a changed input, with the command-line flags that make the same change.
type variant struct {
	plan.Input
	flags   []string
	invalid bool // the change contradicts other requirements
}

// onSameCloud restricts an input to the cloud of o, so that an alternative differs from o in one respect only.
func onSameCloud(input plan.Input, o *planfile.PlanOption) variant {
	v, r := variant{Input: input}, input.Requirements
	if o.Provider != "" && o.Provider != r.Provider && r.Region == "" {
		v.CloneRequirements().Provider = o.Provider
		if r.Provider != "" || r.CurrentCluster.Type == "" || len(r.Types) > 0 { // otherwise today's type implies the cloud
			v.flags = []string{"--provider", o.Provider}
		}
	}
	return v
}

// withSetting returns a copy of v with a setting applied, as --set does.
func (v variant) withSetting(setting string) variant {
	v.invalid = v.CloneRequirements().Set(setting) != nil || v.invalid
	v.flags = slices.Concat(v.flags, []string{"--set", setting})
	return v
}

// withEach applies a setting to the selected namespaces, or once if its key is a top-level key.
func (v variant) withEach(setting string, selects func(*requirements.Namespace) bool) variant {
	key, _, _ := strings.Cut(setting, "=")
	if !requirements.IsNamespaceKey(key) {
		return v.withSetting(setting)
	}
	for _, n := range v.Requirements.Namespaces {
		if selects(&n) && len(v.Requirements.Namespaces) == 1 {
			v = v.withSetting(setting)
		} else if selects(&n) {
			v = v.withSetting(n.Name + "." + setting)
		}
	}
	return v
}

// withStore selects another store, with its default costs.
func (v variant) withStore(name string) variant {
	v.SelectStore(model.StoreID{Name: name})
	v.flags = append(storeFlags(v.Requirements, name), v.flags...)
	return v
}

// storeFlags returns the flags that select a store. If --store implied today's store, they state that store, which would
// otherwise change too.
func storeFlags(r *requirements.Requirements, name string) []string {
	flags := []string{"--store", name}
	if today := r.CurrentCluster.Store; today.Name != "" && r.IsAssumed(nil, requirements.KeyCurrentStore) {
		flags = append(flags, "--set", requirements.KeyCurrentStore+"="+today.String())
	}
	return flags
}

// withStorage puts all namespaces on flash or in memory.
func (v variant) withStorage(flash bool) variant {
	setting := "storage=dram"
	if flash {
		setting = "storage=flash"
	}
	return v.withEach(setting, func(*requirements.Namespace) bool { return true })
}

// withCompression switches the dictionary of the selected namespaces on or off.
func (v variant) withCompression(on bool, selects func(*requirements.Namespace) bool) variant {
	if on {
		return v.withEach("compression=dictionary", selects)
	}
	return v.withEach("compression=none", selects)
}

// options returns the best cluster with all margins for the variant as a list of one option, or an empty list if there is none.
func (v variant) options(ctx context.Context, kind planfile.OptionKind) []planfile.PlanOption {
	rank := (&ranking{onlyModestUpgrades: true}).of(ctx, v.Input)
	if v.invalid || rank.bestWithMargins() == nil {
		return nil
	}

	if rank.best().LacksMargin {
		if kind == planfile.OptionLikeForLike { // that is today's cluster, which has its own row
			return nil
		}
		v = v.withSetting(rank.best().marginSetting)
	}

	o := rank.bestWithMargins().PlanOption
	o.Kind, o.Flags = kind, v.flags
	return []planfile.PlanOption{o}
}

// cheaperOptions is like options for a variant that gives up a safeguard of best. It omits a cluster that saves nothing.
func (v variant) cheaperOptions(
	ctx context.Context, kind planfile.OptionKind, best *planfile.PlanOption, loss planfile.Change,
) []planfile.PlanOption {
	list := v.options(ctx, kind)
	if len(list) == 0 || !(planfile.BillDifference(best, &list[0]) > 0) { // the difference of unknown bills is NaN
		return nil
	}
	list[0].Obstacle.Change = loss
	return list
}
