package planfile

import (
	"fmt"
	"slices"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// Format is the format number of a plan file.
const Format = formatPrefix + "2"

// formatPrefix starts the format of the plans of every release.
const formatPrefix = "headroom-plan/"

// Plan is the content of a plan file. Utilizations are relative to the limits in the requirements,
// so 1 is the limit. A null number is unknown or, where listed, infinite.
type Plan struct {
	Format       string                     `json:"format"`
	Requirements *requirements.Requirements `json:"requirements"`
	Model        ModelRef                   `json:"model"`
	// Date is the day on which the plan was made, and PricesDate that of the recommended servers' price, as the catalog
	// spells it.
	Date       string `json:"date,omitempty"`
	PricesDate string `json:"prices_date,omitempty"`
	// Sources says which keys of Requirements were stated or observed. The other keys were assumed or chosen.
	Sources map[string]requirements.Source `json:"sources,omitempty"`
	// Understood says how the described servers, and the stated utilization and layout of today's cluster, were read.
	Understood fact.List `json:"understood_coded,omitempty"`
	// Unknowns lists the parts of the load that were not stated, the most important first.
	Unknowns []Unknown `json:"unknowns,omitempty"`
	// SensitiveDefaults lists the assumed inputs on which the recommended bill depends.
	SensitiveDefaults []SensitiveDefault `json:"decisive_assumptions,omitempty"`
	// MissingFacts lists the assumed facts about servers on which the recommendation depends.
	MissingFacts []MissingFact `json:"missing_facts,omitempty"`
	// AssumedCurrentFlags holds the flags that state the configuration which today's cluster is assumed to have.
	AssumedCurrentFlags []string `json:"today_assumed,omitempty"`
	// Store is the database that was sized.
	Store model.StoreID `json:"store,omitzero"`
	// UnsupportedFeatures lists the features that the application depends on and the store lacks.
	UnsupportedFeatures []requirements.Feature `json:"unserved,omitempty"`
	// UnsupportedCommands lists the entries of application.commands that the store rejects.
	UnsupportedCommands []string `json:"unsupported_commands,omitempty"`
	// Guarantees describes the store's replication and failover.
	Guarantees fact.List `json:"guarantees,omitempty"`
	// Headroom describes the cluster that runs today, if the requirements name its store.
	Headroom *Headroom `json:"today_headroom,omitempty"`
	// Memory is a safe data limit and container limit for today's cluster, if its store is sharded.
	Memory *MemoryBudget `json:"today_memory,omitempty"`
	// HitRatio is the curve of the trace that the requirements name.
	HitRatio *HitRatio `json:"hit_ratio,omitempty"`
	// RecommendedIndex is the index of the recommended candidate, null for none. The others are sorted by cost.
	RecommendedIndex *int `json:"answer"`
	// Candidates holds the smallest cluster of each server type and layout that the plan refers to. With plan --all, it
	// holds every one.
	Candidates []Candidate `json:"candidates"`
	// NearestMiss is the index of the candidate that comes closest to the requirements, if none meets them.
	NearestMiss *int `json:"nearest_miss,omitempty"`
	// Options is the table of ways to run the workload: the recommendation first, and the others by their bills.
	Options []PlanOption `json:"options,omitempty"`
	// DeviceRows is the table of device types by level of redundancy, the recommended device type first. A plan that
	// starts from a running cluster has none.
	DeviceRows []DeviceRow `json:"device_types,omitempty"`
	// Saving is the cheapest option that has other terms of purchase or another routing of reads, and is clearly cheaper.
	Saving *PlanOption `json:"saving,omitempty"`
	// Warnings describe inputs that were accepted but may be mistakes.
	Warnings fact.List `json:"warnings_coded,omitempty"`

	// The following fields describe the recommended candidate.

	CostItems    []BillItem `json:"cost_items,omitempty"`    // the lines of the recommendation's bill
	CostExcluded fact.List  `json:"cost_excluded,omitempty"` // costs that the bill does not include
	// TradeOffs lists the best option for each level of redundancy.
	TradeOffs   []RedundancyTradeOff `json:"redundancy_options,omitempty"`
	Remedies    []Remedy             `json:"remedies,omitempty"`    // changes that would make an infeasible plan feasible
	OtherStore  *PlanOption          `json:"other_store,omitempty"` // the best cluster of another store, if the plan is infeasible
	Calculation fact.List            `json:"arithmetic,omitempty"`  // the calculation of the bottleneck, line by line
	// FailoverSec is the time for which a part of the data is unavailable after the loss of a server, including its detection.
	FailoverSec *float64 `json:"failover_s,omitempty"`
	// ProbabilityCurve holds the probability of meeting the requirements for node counts around the recommended one.
	ProbabilityCurve []ProbabilityPoint `json:"p_feasible_by_nodes,omitempty"`
	MonthsUntilFull  *MonthsUntilFull   `json:"time_to_full_months,omitempty"`
	Growth           []GrowthQuarter    `json:"growth,omitempty"`      // the quarters after horizon-months
	NodeConfig       string             `json:"node_config,omitempty"` // the text of the recommended servers' configuration file
	Devices          *Devices           `json:"devices,omitempty"`     // set if a namespace is on flash
	Pod              *Pod               `json:"kubernetes,omitempty"`  // set for a new cluster that the user runs
	// MigrateRate is the migrate-rate of NodeConfig, or zero if that leaves the rate to the node's adaptive throttle.
	MigrateRate float64 `json:"migrate_bytes_per_s,omitempty"`
	// MemoryLimits holds the memory-limit of each namespace in NodeConfig, in the order of the requirements.
	MemoryLimits []float64 `json:"memory_limit_bytes,omitempty"`
	// Origins lists the inputs behind the recommendation and where each comes from.
	Origins []InputOrigin `json:"origins,omitempty"`
	// UnevaluatedTargets lists the targets that the recommendation may miss, because a measurement is missing or imprecise.
	UnevaluatedTargets []UnevaluatedTarget `json:"unevaluated_targets,omitempty"`
	// VerificationBasis holds the inputs that verify compares with its measurements.
	VerificationBasis *VerificationBasis `json:"basis,omitempty"`
	// Assumptions lists the assumptions behind the results, including the default estimates.
	Assumptions []Assumption `json:"assumptions"`
	// UntestedNotes lists the parts of the plan that verify does not test.
	UntestedNotes fact.List `json:"on_paper,omitempty"`
	// Scenarios holds the recommendation for each combination of data, load, failure tolerance and price
	// type. It is computed only for a plan that is written to a file.
	Scenarios Scenarios `json:"what_if,omitempty"`
	// PlannedLoad is the load of the recommended cluster.
	PlannedLoad PlannedLoad `json:"planned_load,omitzero"`
	// Sizing is the comparison of device types, in a plan that headroom-planner size wrote.
	Sizing *Sizing `json:"sizing,omitempty"`
	// Verification is the latest result of headroom-planner verify.
	Verification *Verification `json:"verification,omitempty"`
}

// ModelRef identifies the model behind a plan.
type ModelRef struct {
	Name              string   `json:"name"`
	IsDefaultEstimate bool     `json:"prior"`          // the model has default estimates, not measurements
	Runs              []string `json:"runs,omitempty"` // the runs that the model was fitted to
	// UsesDefaultCPU and UsesDefaultRebuildRate report that the CPU costs or the rebuild rate are default estimates,
	// even if the model was fitted.
	UsesDefaultCPU         bool `json:"prior_cpu,omitempty"`
	UsesDefaultRebuildRate bool `json:"prior_pace,omitempty"`
	// DisturbedBy names the interference with the model's measurements, if there was any.
	DisturbedBy string `json:"disturbed_by,omitempty"`
}

// Assumption is one assumption behind the results. Input is its key, if it can be changed.
// Removing it would save NodesSaved nodes at each site, and SavedUSD on the whole bill of all sites.
type Assumption struct {
	Fact              fact.Fact `json:"fact"`
	IsDefaultEstimate bool      `json:"prior"` // the assumption is a default estimate
	Input             string    `json:"input,omitempty"`
	NodesSaved        int       `json:"saves_nodes,omitempty"`
	SavedUSD          float64   `json:"saves_usd_per_hour,omitempty"`
}

// InputOrigin is one input of a plan and where its value comes from.
type InputOrigin struct {
	Input  string       `json:"input"` // the model's field, or "device" or "machine"
	Name   fact.Fact    `json:"name"`  // the display name of the input
	Origin model.Origin `json:"origin"`
}

// UnevaluatedTarget is a target of the requirements that the plan could not evaluate. The
// recommended cluster may miss it.
type UnevaluatedTarget struct {
	Target string    `json:"target"` // the key in the requirements
	Value  string    `json:"value"`
	Reason fact.Fact `json:"reason"`
	// Undecided reports that the latency was measured, and that the target lies within its interval.
	Undecided bool `json:"undecided,omitempty"`
}

// VerificationBasis holds the model and the machine behind a plan's recommendation, so that the plan file alone is
// enough to verify it. The device rates are in the recommended candidate.
type VerificationBasis struct {
	Model              *model.Model `json:"model"`
	VCPU               float64      `json:"vcpu"`
	Cores              float64      `json:"cores,omitempty"` // physical cores; zero if unknown
	RAMBytes           float64      `json:"ram_bytes"`
	DeviceBytes        float64      `json:"device_bytes"`        // all devices of a node together
	NetworkBytesPerSec float64      `json:"network_bytes_per_s"` // sustained, in each direction
	// Speed is the speed of a vCPU on the catalog's scale. The model's transfer factor includes the speed of the measured
	// machine.
	Speed         float64 `json:"cpu_speed,omitempty"`
	PacketsPerSec float64 `json:"network_packets_per_s,omitempty"` // zero means no limit
	// KernelTimeFactor is the factor on kernel time relative to the measured machine. Zero means 1.
	KernelTimeFactor float64 `json:"kernel_factor,omitempty"`
	// Service and ReservedMemory describe the node of a managed service.
	Service        string  `json:"service,omitempty"`
	ReservedMemory float64 `json:"reserved_memory_share,omitempty"`

	// FileBandwidth, SnapshotBandwidth and FsyncSec describe the disk for snapshots, append-only files or a log.
	FileBandwidth     float64 `json:"file_bytes_per_s,omitempty"`
	SnapshotBandwidth float64 `json:"snapshot_bytes_per_s,omitempty"`
	FsyncSec          float64 `json:"fsync_s,omitempty"`
	// DeviceSyncSec is the time of a sync on the devices.
	DeviceSyncSec float64 `json:"device_sync_s,omitempty"`
}

// Best returns the recommended candidate, or nil.
func (p *Plan) Best() *Candidate {
	if p.RecommendedIndex == nil {
		return nil
	}
	return &p.Candidates[*p.RecommendedIndex]
}

// Summary names the recommended cluster. Without one, it gives the reason of the candidate that comes closest to the
// requirements, or else the most common reason.
func (p *Plan) Summary() string {
	switch best := p.Best(); {
	case best != nil:
		return fmt.Sprintf("%d x %s, replication factor %d.", best.Nodes, best.Type, best.Copies)
	case len(p.Candidates) == 0:
		return "There is no server type to choose from."
	case p.NearestMiss != nil:
		c := &p.Candidates[*p.NearestMiss]
		return fmt.Sprintf("The closest is %s in %s with replication factor %d: %s.", c.Type, display.Plural(c.Racks, "zone"), c.Copies, c.Reason)
	}

	count, common := map[fact.Fact]int{}, p.Candidates[0].Reason
	for _, c := range p.Candidates {
		count[c.Reason]++
		if count[c.Reason] > count[common] {
			common = c.Reason
		}
	}
	return "The most common reason: " + common.String() + "."
}

// RecommendedStore returns the plan's store in the version that the recommended servers run.
func (p *Plan) RecommendedStore() model.StoreID {
	if b := p.Best(); b != nil {
		return StoreOn(p.Store, b.Type, b.Service)
	}
	return p.Store
}

// MigrateRateMargin is the configured migrate-rate as a multiple of the rate that the plan assumes. The margin is
// needed because a node that is briefly busy does not send faster afterwards to catch up.
const MigrateRateMargin = 1.1

// HasDefaultLatency reports whether the latency of reads or of writes is a default estimate.
func (p *Plan) HasDefaultLatency() bool {
	return slices.ContainsFunc(p.Origins, func(in InputOrigin) bool {
		return (in.Input == "read_us" || in.Input == "write_us") && in.Origin == model.Default
	})
}
