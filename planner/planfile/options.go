package planfile

import (
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/model"
)

// PlanOption is one way to run the workload, with its bill. Every priced cluster that a plan shows is one: a row of the
// table of options, and the best option of each group, such as a scenario. It has no nodes if no cluster is enough.
type PlanOption struct {
	Kind   OptionKind    `json:"kind,omitempty"` // set in the table of options
	Action Action        `json:"action,omitzero"`
	Store  model.StoreID `json:"store,omitzero"`
	RecordStorage
	Device string `json:"device,omitempty"` // the device type that size measured
	// Guarantee says which failures can lose an acknowledged write. It is absent if that is unknown.
	Guarantee Guarantee `json:"guarantee,omitempty"`
	// Persistence says what is lost if all replicas stop at once. It is absent if that is unknown.
	Persistence Persistence `json:"persistence,omitempty"`

	Cluster
	Servers int `json:"servers"` // the number of servers at all sites together
	// Shards and Threads are the number of shards and the threads of each process. They are zero for a store without
	// shards.
	Shards     int    `json:"shards,omitempty"`
	Threads    int    `json:"threads_per_process,omitempty"`
	Bottleneck string `json:"bottleneck,omitempty"` // the key of the resource that rules out fewer nodes
	// CPUBound reports that CPU is the bottleneck that determines the number of nodes of a managed service.
	CPUBound bool `json:"cpu_bound,omitempty"`

	USDPerMonth *float64 `json:"usd_per_month"` // the whole bill; null if unknown
	// BilledPrice is the price type of the machines. It is on-demand if their type lacks the requested one.
	BilledPrice  catalog.PriceType `json:"billed_price,omitempty"`
	NeedsLicense bool              `json:"licensed,omitempty"`    // the cluster needs a paid edition of its store
	OverBudget   bool              `json:"over_budget,omitempty"` // set only in the groups that ignore the budget

	Standing
	Recommended bool `json:"recommended,omitempty"`
	// DeviceFill is the share to which the option fills its devices. It is set where stores are compared.
	DeviceFill float64 `json:"device_fill,omitempty"`
	// ShareOfListPrice is the stated price of today's servers divided by the catalog's. It is zero unless both are known.
	ShareOfListPrice float64 `json:"share_of_list_price,omitempty"`
	// Changes lists what the option changes from today's cluster, the most costly change first.
	Changes []Change `json:"changes,omitempty"`
	// Obstacle is the outcome of today's cluster, or the main change that an alternative needs. Reason may give the details.
	Obstacle Obstacle `json:"obstacle,omitzero"`
	// LacksReplica reports that a missing replica is the reason for the option's outcome.
	LacksReplica bool `json:"lacks_replica,omitempty"`
	// AtRisk is the resource in which today's cluster lacks a default margin. Its utilization and its limit are shares
	// of the capacity. The utilization is null if it is within the limit, and only PFeasible is too low.
	AtRisk *Bottleneck `json:"at_risk,omitempty"`
	// Lifts is the key of the assumption without which the option was planned, such as "cache.full". It may be empty.
	Lifts string `json:"lifts,omitempty"`
	// HalvesBill reports that lifting that assumption lowers the bill to about half or less, or may do so if prices are unknown.
	HalvesBill bool `json:"halves_bill,omitempty"`
	// Flags are the additional flags with which plan recommends the option. A --store among them replaces the user's.
	Flags []string `json:"flags,omitempty"`
}

// NewOption returns the option of running a candidate at each of the given number of sites.
func NewOption(c *Candidate, sites int) PlanOption {
	if !c.Feasible {
		return PlanOption{Reason: c.Reason}
	}

	o := PlanOption{Cluster: c.Cluster, Servers: c.Nodes * sites, BilledPrice: c.Price}
	o.Reason = fact.Fact{} // an option's reason is that of its obstacle
	if s := c.Sharding; s != nil {
		o.Shards, o.Threads = s.Shards, s.Threads
	}
	if c.Cost != nil {
		o.USDPerMonth = &c.Cost.USDPerMonth
	}
	switch smaller := c.WhyNotFewer; {
	case smaller == nil:
	case smaller.Rule == RuleUnknownLoad:
		o.Bottleneck = string(RuleUnknownLoad)
	case smaller.LacksRedundancy():
		o.Bottleneck = Redundancy.Key()
	default:
		o.Bottleneck = smaller.Resource
	}
	return o
}

// Brief returns the option without the fields that only the table of options needs, which keeps a plan file small.
func (o PlanOption) Brief() PlanOption {
	o.Kind, o.Action, o.Standing, o.Recommended = "", Action{}, Standing{}, false
	o.Store, o.Guarantee, o.Persistence = model.StoreID{}, "", ""
	o.Changes, o.Flags = nil, nil
	return o
}

// OptionKind says why an option is in the table.
type OptionKind string

// The kinds of option.
const (
	OptionPlanned       OptionKind = "planned"        // the best new cluster of a store on one kind of storage
	OptionCurrent       OptionKind = "today"          // the cluster that runs today
	OptionHosting       OptionKind = "hosting"        // a managed service instead of plain machines, or the reverse
	OptionLowestCost    OptionKind = "lowest_cost"    // the cluster with the lowest bill
	OptionFewestServers OptionKind = "fewest_servers" // the cluster with the fewest servers
	OptionProvider      OptionKind = "provider"       // the best cluster on another cloud
	OptionGrowth        OptionKind = "growth"         // the best cluster that lasts 12 months
	OptionLikeForLike   OptionKind = "like_for_like"  // the best cluster without failover, if today's has none
	OptionWitness       OptionKind = "witness"        // the best cluster with a witness in place of a spare server
	OptionWeakerMode    OptionKind = "weaker_mode"    // the best cluster without strong consistency
	OptionBuffered      OptionKind = "buffered"       // the best cluster without commit-to-device
	OptionMemoryOnly    OptionKind = "memory_only"    // the best cluster without a log
	OptionAssumption    OptionKind = "assumption"     // the best cluster without another assumption, which halves the bill
)

// GivesUpSafeguard reports whether options of the kind are cheaper because they lack a safeguard of the recommendation.
func (k OptionKind) GivesUpSafeguard() bool {
	return slices.Contains([]OptionKind{OptionWitness, OptionWeakerMode, OptionBuffered, OptionMemoryOnly}, k)
}

// Guarantee is what a cluster promises for an acknowledged write. That of several namespaces is the weakest of theirs.
type Guarantee string

// The values of Guarantee.
const (
	StronglyConsistent Guarantee = "strong"       // neither a failover nor a network partition loses it
	Synchronous        Guarantee = "synchronous"  // it has reached the replicas, but a network partition can lose it
	Asynchronous       Guarantee = "asynchronous" // a failover can lose it
	Unreplicated       Guarantee = "unreplicated" // only one server has it
)

// Persistence is what a cluster keeps if all replicas stop at once. That of several namespaces is the weakest of theirs.
type Persistence string

// The values of Persistence.
const (
	Synced   Persistence = "synced"      // every acknowledged write
	Buffered Persistence = "buffered"    // all but the latest writes
	Volatile Persistence = "memory_only" // nothing
)

// UnnamedType is the name of today's server type if the requirements state none.
const UnnamedType = "current server"

// GrowthMonths is the horizon of OptionGrowth.
const GrowthMonths = 12

// Storage is the medium that holds the records of an option.
type Storage string

// The values of Storage.
const (
	InMemory       Storage = "memory"
	OnFlash        Storage = "flash"
	Mixed          Storage = "mixed" // some namespaces are in memory, and the others on devices
	OnNetworkDisks Storage = "network_disks"
)

// RecordStorage says how a cluster stores its records.
type RecordStorage struct {
	Storage    Storage `json:"storage,omitempty"`
	Compressed bool    `json:"compressed,omitempty"` // records are compressed with a dictionary
	// DeviceName is the display name of a measured device type or of described hard disks, such as "local flash". It is
	// empty if the servers have another kind of device.
	DeviceName string `json:"device_name,omitempty"`
}

// UsesDevices reports whether any records are on devices.
func (s RecordStorage) UsesDevices() bool { return s.Storage != "" && s.Storage != InMemory }

// Comparable reports whether the option meets the requirements and has a bill that can be compared with the others.
func (o *PlanOption) Comparable() bool {
	isEnough := !o.Obstacle.Outcome.FallsShort() && o.Obstacle.Outcome != Unchecked
	return isEnough && o.USDPerMonth != nil && o.Obstacle.Change != OtherRegion
}

// IsTiered reports whether the option is a managed service with data tiering.
func (o *PlanOption) IsTiered() bool { return o.Service != "" && o.Storage == Mixed }

// TrafficShare returns the share of the option's bill that pays for traffic between zones.
func (o *PlanOption) TrafficShare() float64 {
	if o.Cost == nil || o.Cost.USDPerMonth == 0 {
		return 0
	}
	return (o.Cost.Replication + o.Cost.Clients) / o.Cost.USDPerMonth
}

// IsMostlyTraffic reports whether traffic between zones is more than half of the option's bill.
func (o *PlanOption) IsMostlyTraffic() bool { return o.TrafficShare() > 0.5 }

// LacksLicense reports whether the option needs a license that its bill does not include.
func (o *PlanOption) LacksLicense() bool {
	return o.NeedsLicense && o.Cost != nil && o.Cost.Licenses == 0
}

// IsCloseInCost reports whether other is not clearly cheaper than o, whatever the two change.
func (o *PlanOption) IsCloseInCost(other *PlanOption) bool {
	billed := func(o *PlanOption) Score {
		plain := *o
		plain.Standing = Standing{Overhead: o.Overhead}
		return plain.Score()
	}
	return billed(o).Cost <= billed(other).TieLimit()
}

// MaxOptions is the number of rows of a table of options, besides those that halve the bill.
const MaxOptions = 5

// Shortlist returns the table of options. rows must start with the recommended option, which stays first. Spare options
// are added, in their order, only while the table has room. Of several options for the same cluster or for
// today's, only the first is kept.
//
// CompareOptions selects and orders the alternatives, except that today's cluster and the options for other requirements
// always have a row.
func Shortlist(rows, spare []PlanOption) []PlanOption {
	var table []PlanOption
	for i, o := range slices.Concat(rows, spare) {
		o.Recommended = i == 0
		hasRoom := i < len(rows) || countPlainRows(table) < MaxOptions
		same := slices.IndexFunc(table, o.sameServers)
		switch {
		case o.Kind == OptionCurrent && FindOption(table, OptionCurrent) != nil:
		case o.Kind == OptionCurrent, same < 0 && (hasRoom || o.HalvesBill):
			table = append(table, o)
		case !o.HalvesBill:
		case same > 0 && table[same].Kind == OptionPlanned && !table[same].HalvesBill: // the row gains its assumption
			table[same] = o
		case !table[same].HalvesBill || table[same].Lifts != o.Lifts:
			table = append(table, o)
		}
	}
	if len(table) == 0 {
		return nil
	}

	slices.SortStableFunc(table[1:], CompareOptions)
	for i := len(table) - 1; i > 0 && countPlainRows(table) > MaxOptions; i-- {
		o := &table[i]
		hasOtherTerms := slices.Contains([]OptionKind{OptionCurrent, OptionGrowth, OptionLikeForLike}, o.Kind) || o.Kind.GivesUpSafeguard()
		hasOtherClients := o.Action.NeedsClusterClients() && !table[0].Action.NeedsClusterClients()
		if !hasOtherTerms && !hasOtherClients && !o.HalvesBill {
			table = slices.Delete(table, i, i+1)
		}
	}
	return table
}

func countPlainRows(table []PlanOption) int {
	return len(slices.DeleteFunc(slices.Clone(table), func(o PlanOption) bool { return o.HalvesBill }))
}

// sameServers reports whether both options describe the same servers.
func (o *PlanOption) sameServers(other PlanOption) bool {
	return o.Store.Name == other.Store.Name && o.SameMachines(&other) && o.Compressed == other.Compressed &&
		o.Servers == other.Servers && o.Witnesses == other.Witnesses && o.Guarantee == other.Guarantee && o.Persistence == other.Persistence &&
		!other.Obstacle.Outcome.FallsShort()
}

// Option returns the first option of a kind, or nil.
func (p *Plan) Option(kind OptionKind) *PlanOption { return FindOption(p.Options, kind) }

// KeepsCurrent reports whether the recommendation is today's cluster.
func (p *Plan) KeepsCurrent() bool { return len(p.Options) > 0 && p.Options[0].Kind == OptionCurrent }

// FindOption returns the first option of a kind in a table, or nil.
func FindOption(options []PlanOption, kind OptionKind) *PlanOption {
	for i := range options {
		if options[i].Kind == kind {
			return &options[i]
		}
	}
	return nil
}

// SensitiveDefault is an assumed input for which another plausible value gives a clearly different bill or cluster. Its
// option is the recommendation with that value, and has the flags that state it.
type SensitiveDefault struct {
	Key   string  `json:"key"`                     // a key of the requirements
	Bytes float64 `json:"assumed_bytes,omitempty"` // the assumed value, if it is a size
	PlanOption
}

// Further values of PlanOption.Lifts.
const (
	KeyPrice       = "catalog.price"
	KeyStorage     = "storage"
	KeyStore       = "store"
	KeyTypes       = "catalog.types"
	KeyCompression = "compression"
	KeyFullCache   = "cache.full"
	KeyMode        = "redundancy.mode"
	KeyMemoryOnly  = "memory-only"
)
