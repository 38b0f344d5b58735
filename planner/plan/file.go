package plan

import (
	"encoding/json"
	"fmt"
	"math"
	"os"

	"headroom/planner/catalog"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/text"
)

// Format is the format number of a plan file.
const Format = "headroom-plan/1"

// Plan is the content of a plan file. Utilizations are relative to the limits in the requirements,
// so 1 is the limit. A null number is unknown or, where listed, infinite.
type Plan struct {
	Format       string                     `json:"format"`
	Requirements *requirements.Requirements `json:"requirements"`
	Model        ModelRef                   `json:"model"`
	// Store is the database that was sized. It is zero in older files, which are for Headroom.
	Store store.Store `json:"store,omitzero"`
	// Guarantees describes the store's replication and failover.
	Guarantees []string `json:"guarantees,omitempty"`
	// Headroom describes the cluster that runs today, if the requirements name its store.
	Headroom *Headroom `json:"today_headroom,omitempty"`
	// Answer is the index of the feasible candidate with the lowest total cost, null for none.
	Answer     *int        `json:"answer"`
	Candidates []Candidate `json:"candidates"`
	// Conditions says what the probabilities assume, and which errors of the model they include.
	Conditions string `json:"probability_conditions,omitempty"`
	// Warnings describe inputs that were accepted but may not be meant.
	Warnings []string `json:"warnings,omitempty"`

	// The following fields describe the recommended candidate.
	CostItems    []BillItem `json:"cost_items,omitempty"`         // the lines of its bill
	CostExcluded []string   `json:"cost_excluded,omitempty"`      // costs that the bill does not include
	TradeOffs    []TradeOff `json:"redundancy_options,omitempty"` // its machine type at other levels of redundancy
	Summary      string     `json:"summary,omitempty"`            // a paragraph in plain words
	Page         []Section  `json:"page,omitempty"`               // the summary, section by section
	Instead      *Instead   `json:"instead,omitempty"`            // the comparison with today's cluster
	Remedies     []Remedy   `json:"remedies,omitempty"`           // without an answer: changes that make one possible
	Working      []string   `json:"arithmetic,omitempty"`         // the calculation of the bottleneck, line by line
	Shadow       []Shadow   `json:"shadow_prices,omitempty"`
	Curve        []Chance   `json:"p_feasible_by_nodes,omitempty"`
	Tornado      []Swing    `json:"tornado,omitempty"`
	LeastRegret  *int       `json:"least_regret_nodes,omitempty"`
	Full         *TimeUntil `json:"time_to_full_months,omitempty"`
	Growth       []Quarter  `json:"growth,omitempty"` // beyond horizon-months
	NodeConfig   string     `json:"node_config,omitempty"`
	// Origins lists the inputs behind the answer and where each comes from.
	Origins []InputOrigin `json:"origins,omitempty"`
	// Unevaluated lists the targets that the answer may miss, because a measurement is missing.
	Unevaluated []Unevaluated `json:"unevaluated_targets,omitempty"`
	// Basis holds the inputs that verify compares with its measurements.
	Basis *Basis `json:"basis,omitempty"`
	// Assumptions lists the assumptions behind the results, including the default estimates.
	Assumptions []Assumption `json:"assumptions"`
	// OnPaper lists the parts of the plan that verify does not test.
	OnPaper []string `json:"on_paper,omitempty"`
	// Sizing is the comparison of device types, in a plan that headroom-planner size wrote.
	Sizing *Sizing `json:"sizing,omitempty"`
	// Verification is the latest, by headroom-planner verify.
	Verification *Verification `json:"verification,omitempty"`
}

// ModelRef identifies the model behind a plan.
type ModelRef struct {
	Name  string   `json:"name"`
	Prior bool     `json:"prior"`
	Runs  []string `json:"runs,omitempty"`
	// PriorCPU and PriorPace report that the CPU costs or the rebuild rate are default estimates,
	// even if the model was fitted.
	PriorCPU  bool `json:"prior_cpu,omitempty"`
	PriorPace bool `json:"prior_pace,omitempty"`
}

// Candidate is a machine type in a layout with its fewest nodes.
type Candidate struct {
	Type       string   `json:"type"`
	Nodes      int      `json:"nodes"`
	Copies     int      `json:"rf"`
	Racks      int      `json:"racks"`        // 1: none named
	USDPerHour *float64 `json:"usd_per_hour"` // of the machines at one site
	// Cost is the whole bill. It is nil if the candidate is infeasible or has no price.
	Cost *Bill `json:"cost,omitempty"`
	// Sharding is the layout of a feasible Valkey or Redis cluster, and nil for other stores.
	Sharding *Sharding `json:"sharding,omitempty"`
	// Volume is the network disk of each node, whose name ends Type. It is nil without one.
	Volume   *catalog.Volume `json:"volume,omitempty"`
	Provider string          `json:"provider,omitempty"`
	Feasible bool            `json:"feasible"`
	Reason   string          `json:"reason,omitempty"` // why not feasible
	// TooDear candidates were not evaluated, because even their lowest estimate costs
	// more than the answer.
	TooDear bool `json:"too_dear,omitempty"`

	Binding     *Binding `json:"binding"`
	WhyNotFewer *Fewer   `json:"why_not_fewer"`
	States      []State  `json:"states,omitempty"`

	BytesPerNode       float64  `json:"bytes_per_node"`                  // the fullest node, index and records, healthy
	DeviceBytesPerNode float64  `json:"device_bytes_per_node,omitempty"` // the part of it on devices
	RebuildSec         *float64 `json:"rebuild_s"`                       // after the loss of fail-nodes nodes
	MTTDLYears         *float64 `json:"mttdl_years"`                     // until the first partition is lost
	Unavailable        *float64 `json:"unavailable_s_per_year"`
	PFeasible          float64  `json:"p_feasible"`
	LowWaterMark       *float64 `json:"low_water_mark"` // of defragmentation; null without devices
	// DriveWrites is the number of drive writes per day on the fullest node, or 0 without devices.
	// It is limited by the endurance resource if the user owns the devices.
	DriveWrites float64 `json:"drive_writes_per_day,omitempty"`

	// Device holds the device rates and their origin. It is nil if no namespace is on flash.
	Device *DeviceLimits `json:"device,omitempty"`

	Confidence  string `json:"confidence"` // of the catalog row
	Source      string `json:"source"`
	Date        string `json:"date"`
	Note        string `json:"note,omitempty"`
	Transferred bool   `json:"transferred"` // the type is not the one the model was measured on
}

// Binding is the bottleneck: the state and resource with the highest utilization.
type Binding struct {
	State       string   `json:"state"`
	Resource    string   `json:"resource"`
	Utilisation *float64 `json:"utilisation"`
}

// Fewer explains why the next smaller cluster is not feasible.
type Fewer struct {
	Nodes       int      `json:"nodes"`
	State       string   `json:"state"` // "structure": a rule forbids it
	Resource    string   `json:"resource"`
	Utilisation *float64 `json:"utilisation"`
	// Failing is the share of Monte-Carlo draws in which that many fail.
	Failing float64 `json:"draws_failing"`
	// These are set for the recommendation. EnoughAt and FewerAt are the resource's utilization
	// with the recommended and with fewer nodes, at the quantile Level of the samples. Level is the
	// quantile at which both are farthest from the limit.
	Level    float64  `json:"level,omitempty"`
	EnoughAt *float64 `json:"enough_at_level,omitempty"`
	FewerAt  *float64 `json:"at_level,omitempty"`
	Text     string   `json:"text"`
}

// State is one state of a candidate.
type State struct {
	State       string              `json:"state"`
	Nodes       int                 `json:"nodes"` // that are up
	Resources   map[string]*float64 `json:"resources"`
	Unavailable int                 `json:"unavailable_partitions"`
	RebuildSec  *float64            `json:"rebuild_s,omitempty"`
	P50         *float64            `json:"p50_ms"` // of reads
	P99         *float64            `json:"p99_ms"`
	P999        *float64            `json:"p99_9_ms"`
	WriteP50    *float64            `json:"write_p50_ms"`
	WriteP99    *float64            `json:"write_p99_ms"`
	WriteP999   *float64            `json:"write_p99_9_ms"`
	// P99Range is P99 widened by the model's known error. Its upper end includes device stalls.
	P99Range    *[2]float64 `json:"p99_ms_range,omitempty"`
	Unsupported []string    `json:"unsupported,omitempty"`
	Infinite    []string    `json:"infinite,omitempty"`
}

// Shadow is the shadow price of a constraint: the additional amount of a resource per node that
// makes the next smaller cluster feasible. If Together is set, both listed amounts are needed.
type Shadow struct {
	Resource string  `json:"resource"`
	More     float64 `json:"more"` // 0.18: 18 % more
	Amount   string  `json:"amount"`
	Saves    int     `json:"saves_nodes"`
	USD      float64 `json:"saves_usd_per_hour"`
	Together bool    `json:"together,omitempty"`
}

// Chance is the probability that a node count is enough, and the expected regret of choosing it.
type Chance struct {
	Nodes     int     `json:"nodes"`
	PFeasible float64 `json:"p_feasible"`
	Regret    float64 `json:"regret"`
}

// Swing is the sensitivity to one uncertain input: the fewest nodes with that input at its p10 and
// at its p90, and all others at their medians.
type Swing struct {
	Input string `json:"input"`
	P10   int    `json:"nodes_p10"`
	P90   int    `json:"nodes_p90"`
}

// TimeUntil is when the plan is full, in months from now; null: not within
// ten years.
type TimeUntil struct {
	P10 *float64 `json:"p10"`
	P50 *float64 `json:"p50"`
	P90 *float64 `json:"p90"`
}

// Assumption is one assumption behind the results. Input is its key, if it can be changed.
// Removing it would save Saves nodes.
type Assumption struct {
	Text  string  `json:"text"`
	Prior bool    `json:"prior"`
	Input string  `json:"input,omitempty"`
	Saves int     `json:"saves_nodes,omitempty"`
	USD   float64 `json:"saves_usd_per_hour,omitempty"`
}

// finite returns v, or nil where JSON has no number for it.
func finite(v float64) *float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return nil
	}
	return &v
}

// maxPlan bounds a plan file.
const maxPlan = 64 << 20

// Read reads a plan file.
func Read(path string) (*Plan, error) {
	b, err := text.Read(path, maxPlan)
	if err != nil {
		return nil, err
	}
	p := &Plan{}
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("%s: not a plan that headroom-planner wrote: %w", path, err)
	}
	if p.Format != Format {
		return nil, fmt.Errorf("%s: the format is %q, but this program reads %q: run plan again", path, p.Format, Format)
	}
	if p.Answer != nil && (*p.Answer < 0 || *p.Answer >= len(p.Candidates)) {
		return nil, fmt.Errorf("%s: corrupt plan: the recommendation is candidate %d of %d", path, *p.Answer, len(p.Candidates))
	}
	return p, nil
}

// Best returns the recommended candidate, or nil if there is none.
func (p *Plan) Best() *Candidate {
	if p.Answer == nil {
		return nil
	}
	return &p.Candidates[*p.Answer]
}

// Write writes the plan file.
func (p *Plan) Write(path string) error {
	text, err := json.MarshalIndent(p, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
