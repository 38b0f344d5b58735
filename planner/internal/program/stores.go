package program

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/spf13/pflag"

	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/reports/capacity"
	"headroom/workloads/command"
)

func addStoreFlag(o *options, f *pflag.FlagSet) {
	f.StringSliceVar(&o.stores, "store", nil,
		"`STORE` to size, with an optional version such as redis@7.0; plan compares a list (default: the model's store, today.store or headroom)")
}

// storeIDs parses --store.
func (o *options) storeIDs() (ids []model.StoreID, err error) {
	for _, text := range o.stores {
		id, err := registry.Parse(text)
		if t, found := catalog.FindService(text); err != nil && found && text != "" {
			return nil, command.Usagef("--store: %s is a service, not a store: use --store %s --provider %s, or --today with its server type, such as 2x%s",
				t.Service, t.FirstEngine(), t.Provider, t.Name)
		} else if err != nil {
			return nil, command.Usagef("--store: %v", err)
		}
		if slices.Contains(ids, id) {
			return nil, command.Usagef("--store: %s is listed twice", id)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func openStores(ids []model.StoreID) (stores []store.Store, err error) {
	for _, id := range ids {
		s, err := registry.Open(id)
		if err != nil {
			return nil, command.Usage(err)
		}
		stores = append(stores, s)
	}
	return stores, nil
}

// storeInputs returns a plan.Input for each selected store, with the store's model but without requirements. It
// warns of flags that have no effect on any of the requirements in needs.
func (o *options) storeInputs(needs ...*requirements.Requirements) ([]plan.Input, error) {
	ids, err := o.storeIDs()
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		ids = []model.StoreID{{}} // a model, a saved plan or today's cluster selects the store below
	}

	var inputs []plan.Input
	shapes := plan.NewShapes() // all searches share their partition tables
	for _, id := range ids {
		inputs = append(inputs, plan.Input{Store: id, Shapes: shapes, Now: priceReferenceTime()})
	}

	// Without --store, a model selects its store.
	for _, path := range o.modelFiles {
		m, err := readModel(path)
		if err != nil {
			return nil, err
		}
		name, used := m.StoreID().Name, false
		for i := range inputs {
			if in := &inputs[i]; in.Store.Name == name || in.Store.Name == "" {
				if in.Model != nil {
					return nil, command.Usagef("--model: %s and an earlier file both describe the store to plan; give one model for each store",
						path)
				}
				in.Model = m
				used = true
			}
		}
		if !used {
			return nil, command.Usagef("the model %s describes %s, which --store does not list", path, name)
		}
	}

	for i := range inputs { // if the argument is a plan file, its store and model are the defaults
		in, saved := &inputs[i], o.planInput
		if saved != nil && in.Model == nil && (in.Store.Name == "" || in.Store.Name == saved.Store.Name) {
			in.Store = cmp.Or(in.Store, saved.Store)
			in.Model = saved.Model
			in.ModelFromPlan = saved.ModelFromPlan
		}
	}

	if in := &inputs[0]; in.Store.Name == "" && len(o.modelFiles) == 0 {
		in.Store = registry.CurrentStoreID(&needs[0].CurrentCluster)
		if _, err := registry.Open(in.Store); err != nil {
			return nil, command.Usagef("today.store: %v", err)
		}
	}
	return o.adaptToStores(inputs, needs)
}

// adaptToStores checks the requirements and flags against the store of each input, and applies --device.
func (o *options) adaptToStores(inputs []plan.Input, needs []*requirements.Requirements) ([]plan.Input, error) {
	var stores []store.Store
	for i := range inputs {
		s, err := registry.Open(inputs[i].StoreID())
		for _, r := range needs {
			if err == nil && len(inputs) == 1 { // a comparison lists the store as infeasible instead
				err = store.CheckNamespaces(s, r)
			}
		}
		if err != nil {
			return nil, command.Usage(err)
		}
		stores = append(stores, s)

		if o.deviceProfile != "" && s.Traits().Storage.Flash {
			if inputs[i].Model, err = cmp.Or(inputs[i].Model, s.Defaults()).WithDevice(o.deviceProfile); err != nil {
				return nil, command.Usage(err)
			}
		}
	}

	o.dropImpossibleZoneFailure(needs[0], stores)
	o.warnUnusedSettings(stores, needs...)
	if !slices.ContainsFunc(stores, func(s store.Store) bool { return s.Traits().Storage.Flash }) {
		o.warnUnusedFlags("the selected stores keep all data in memory", "device")
	} else if !slices.ContainsFunc(needs, mayUseFlash) {
		o.warnUnusedFlags("all records are in memory; add --set storage=flash to put them on the device", "device")
	}
	return inputs, nil
}

func mayUseFlash(r *requirements.Requirements) bool {
	return r.OnFlash() || r.IsAssumed(&r.Namespaces[0], "storage")
}

// loadInput returns the input for the requirements that the argument names, with all flags applied.
func (o *options) loadInput(ctx context.Context) (plan.Input, error) {
	r, err := o.loadRequirements(ctx, withOverrides)
	if err != nil {
		return plan.Input{}, err
	}
	return o.singleStoreInput(r)
}

// singleStoreInput returns the input for a command that plans a single store. The input's requirements are needs[0].
func (o *options) singleStoreInput(needs ...*requirements.Requirements) (plan.Input, error) {
	list, err := o.storeInputs(needs...)
	if err != nil {
		return plan.Input{}, err
	}
	if len(list) > 1 {
		return plan.Input{}, command.Usagef("--store: this command takes one store; plan compares several")
	}
	list[0].Requirements = needs[0]
	return list[0], nil
}

// withSameDeviceFill applies store.WithSameDeviceFill to r for the stores of the inputs.
func withSameDeviceFill(r *requirements.Requirements, inputs ...plan.Input) *requirements.Requirements {
	var stores []store.Store
	for _, in := range inputs {
		if s, err := in.Open(in.StoreID()); err == nil { // planning reports the error
			stores = append(stores, s)
		}
	}
	return store.WithSameDeviceFill(r, stores...)
}

// planEachStore returns the comparison of the stores, with the input and the plan of each.
func (o *options) planEachStore(
	ctx context.Context, r *requirements.Requirements,
) (*planfile.StoreComparison, []plan.Input, []*planfile.Plan, error) {
	inputs, err := o.storeInputs(r)
	if err != nil {
		return nil, nil, nil, err
	}
	r = withSameDeviceFill(r, inputs...)
	c := &planfile.StoreComparison{Format: planfile.ComparisonFormat, Requirements: r}
	var plans []*planfile.Plan
	for _, in := range inputs {
		in.Requirements = r
		p, err := o.makePlan(ctx, in)
		if err != nil {
			return nil, nil, nil, err
		}
		plans = append(plans, p)
		c.Stores = append(c.Stores, analysis.NewStoreResult(p))
	}

	c.Memory, c.HitRatio = plans[0].Memory, plans[0].HitRatio
	analysis.CompareStores(c, plans)
	return c, inputs, plans, nil
}

// compareStores plans each store and prints the comparison.
func (o *options) compareStores(ctx context.Context, r *requirements.Requirements, out io.Writer) error {
	c, inputs, plans, err := o.planEachStore(ctx, r)
	if err != nil {
		return err
	}
	if err := o.writeComparison(c, inputs, plans); err != nil {
		return err
	}

	// The answer lists the risks of one store only, but the user may choose another.
	for i, p := range plans {
		isRecommended := c.Recommended != nil && i == *c.Recommended
		for _, w := range p.Warnings {
			if !isRecommended && w.Topic() == fact.Application {
				o.warn(w.String())
			}
		}
	}

	err = o.print(out, capacity.ComparisonOutput(c, plans, o.detailSections()), c,
		o.outputLines("comparison file: "+o.output+", with each store's plan beside it")...)
	return cmp.Or(err, errorIf(c.Recommended == nil, errInfeasible))
}
