package analysis

import (
	"fmt"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// These weights rank the changes from today's cluster. Only their order matters, and that of their sums. Keeping the
// cluster and resizing it weigh nothing, so the bill decides between them. The actions that spare a cluster which falls
// short the resizing therefore have negative weights.
const (
	effortHotKeyOnly  = -7 // relieving a hot key, with today's servers
	effortSettingOnly = -6 // a setting, with today's servers
	effortUpgradeOnly = -4 // parts, with today's servers
	effortClientsOnly = -3 // cluster clients, with today's servers
	effortSparingStep = -2 // parts, cluster clients or a relieved key besides resizing, if they spare much; see sparesServers

	effortSetting      = 1                 // another version, server or compression behind the same clients
	effortExtraStep    = 2                 // the same, if they spare little
	effortLayout       = 16                // cluster mode, data tiering, fewer replicas, or a paid edition
	effortStorage      = 64                // a move between memory, local flash and network disks
	effortLargeUpgrade = 96                // parts that amount to new servers
	effortService      = 128               // a move to, from or between managed services
	effortRetirement   = effortService + 1 // staying on a retiring service; the 1 makes a move to another service rank first
	effortOperator     = 512               // leaving managed services, or the user's own servers
	effortClients      = 2048              // other clients than today's store has, or than the user stated
)

// A property is a fact about today's cluster that takes effort to change.
type property struct {
	effort   int
	isKeptBy func(*planfile.PlanOption) bool
	// restrict narrows a search space to the clusters that keep the property. It is nil if the clusters that keep it
	// have a space of their own.
	restrict func(*searchSpace)
	// waiver returns the setting with which the user asks for the change that an option makes.
	waiver func(*planfile.PlanOption) string
}

// storeEffort returns the effort of moving from today's store to the planned one.
func storeEffort(pl *plan.Planner) int {
	switch {
	case pl.CurrentStore == nil || pl.CurrentStore.ID() == pl.Store.ID():
		return 0
	case store.SameFamily(pl.CurrentStore, pl.Store):
		return effortSetting
	}
	return effortClients
}

// propertiesToKeep returns the properties of today's cluster, except those that the requirements decide. today is nil
// unless the cluster runs a store of the planned family.
func propertiesToKeep(pl *plan.Planner, today *todayOption, knowsStorage bool) []property {
	list := append(hostingProperties(pl), editionProperty(pl, today)...)
	if today == nil {
		return list
	}

	list = append(list, layoutProperties(pl, &today.PlanOption)...)

	// A cluster that outgrows one primary needs cluster mode or data tiering. Cluster mode changes the application,
	// and data tiering slows some reads. Both therefore have the same effort, and the bill decides between them.
	addsTiering := func(o *planfile.PlanOption) bool { return allowsDataTiering(pl) && o.IsTiered() && !today.IsTiered() }
	if pl.CurrentService != "" {
		list = append(list, property{
			effort:   effortLayout,
			isKeptBy: func(o *planfile.PlanOption) bool { return !addsTiering(o) },
			waiver:   selectType,
		})
	}
	if !knowsStorage {
		return list
	}
	device := today.verdict.Cluster.MachineType.DeviceClass()
	return append(list, property{
		effort: effortStorage,
		isKeptBy: func(o *planfile.PlanOption) bool {
			return o.Storage == today.Storage || addsTiering(o) || o.Action.Parts.NewDriveBytes > 0 // the action weighs new SSDs
		},
		restrict: keepTypes(func(t *catalog.MachineType) bool { return t.DeviceClass() == device }),
		waiver:   selectType,
	}, property{
		effort:   effortSetting,
		isKeptBy: func(o *planfile.PlanOption) bool { return o.Compressed == today.Compressed },
		waiver:   selectType,
	})
}

// allowsDataTiering reports whether the planner may move a managed cluster to data tiering. It may not if the requirements
// state the storage, or a target for reads, which no model of a data tier could check.
func allowsDataTiering(pl *plan.Planner) bool {
	r := pl.Req
	statesStorage := slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return !r.IsAssumed(&n, "storage") })
	return pl.CurrentService != "" && !statesStorage && r.Targets.ReadP99 == 0 && r.Targets.DegradedReadP99 == 0
}

// hostingProperties returns the properties that say who operates today's servers.
func hostingProperties(pl *plan.Planner) []property {
	service := pl.CurrentService
	if pl.CurrentCluster.Servers == 0 && service == "" {
		return nil
	}
	list := []property{{
		effort:   effortService,
		isKeptBy: func(o *planfile.PlanOption) bool { return o.Service == service },
		restrict: keepTypes(func(t *catalog.MachineType) bool { return t.Service == service }),
		waiver:   selectType,
	}}

	if service != "" {
		return append(list, property{
			effort:   effortOperator,
			isKeptBy: func(o *planfile.PlanOption) bool { return o.Service != "" },
			restrict: keepTypes((*catalog.MachineType).Managed),
			waiver:   selectType,
		}, property{
			effort:   effortRetirement,
			isKeptBy: func(o *planfile.PlanOption) bool { return explain.RetirementDate(o) == "" },
			restrict: keepTypes(func(t *catalog.MachineType) bool { return pl.Terms(t).RetirementDate == "" }),
			waiver:   selectType,
		})
	}

	if pl.StaysOnOwnServers() {
		list = append(list, property{
			effort:   effortOperator,
			isKeptBy: func(o *planfile.PlanOption) bool { return o.Provider == "" },
			waiver:   selectType,
		})
	}
	return list
}

// layoutProperties returns the cluster mode and the replicas of today's cluster.
func layoutProperties(pl *plan.Planner, today *planfile.PlanOption) (list []property) {
	if pl.Req.IsAssumed(nil, "store.shards") {
		list = append(list, property{
			effort:   effortLayout,
			isKeptBy: func(o *planfile.PlanOption) bool { return !switchesClusterMode(today, o) },
			restrict: require(func(r *requirements.Requirements) {
				r.RequiresClusterMode = today.Shards > 1
				if today.Shards == 1 {
					r.Store.Shards = 1
				}
			}),
			waiver: func(*planfile.PlanOption) string { return "store.shards=0" },
		})
	}

	if pl.Req.IsAssumed(nil, requirements.KeyCopies) {
		list = append(list, property{
			effort:   effortLayout,
			isKeptBy: func(o *planfile.PlanOption) bool { return o.Copies >= min(today.Copies, today.Nodes) },
			restrict: require(func(r *requirements.Requirements) { r.Redundancy.Copies = []int{today.Copies} }),
			waiver:   func(o *planfile.PlanOption) string { return fmt.Sprint(requirements.KeyCopies, "=", o.Copies) },
		})
	}
	return list
}

// editionProperty returns the free edition as a list of at most one property. Today's cluster keeps its edition. A new
// cluster avoids a paid one until the user states the fee, because an unknown fee is not zero. today may be nil.
func editionProperty(pl *plan.Planner, today *todayOption) []property {
	s, hasEditions := pl.Store.(store.Licensor)
	waiver := requirements.KeyLicensePerNode + "=0"
	applies := !pl.Req.License.Priced() && pl.Req.IsAssumed(nil, requirements.KeyLicensePerNode)
	if today != nil {
		waiver = fmt.Sprint("max-servers=", pl.Req.MaxNodes)
		applies = !today.NeedsLicense && pl.Req.IsAssumed(nil, "max-nodes")
	}
	if !hasEditions || !applies {
		return nil
	}

	return []property{{
		effort:   effortLayout,
		isKeptBy: func(o *planfile.PlanOption) bool { return !o.NeedsLicense },
		restrict: require(func(r *requirements.Requirements) { r.MaxNodes = min(r.MaxNodes, s.FreeNodes()) }),
		waiver:   func(*planfile.PlanOption) string { return waiver },
	}}
}

func keepTypes(keep func(*catalog.MachineType) bool) func(*searchSpace) {
	return func(s *searchSpace) { s.planner = s.planner.WithTypes(keep) }
}

func require(change func(*requirements.Requirements)) func(*searchSpace) {
	return func(s *searchSpace) { s.planner = s.planner.Variant(change) }
}

func selectType(o *planfile.PlanOption) string { return "catalog.types=" + o.Type }
