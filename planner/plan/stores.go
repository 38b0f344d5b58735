package plan

import (
	"strconv"

	"headroom/planner/model"
	"headroom/planner/store"
)

// Sharding is the layout of a Valkey or Redis cluster. Sizes are in bytes, for one process of the
// largest shard, at the planning horizon and with every input at its median.
type Sharding struct {
	Shards   int `json:"shards"`   // 1 means one primary without cluster mode, with Sentinel for failover
	Replicas int `json:"replicas"` // of each shard, besides its primary
	// Processes is the largest number of server processes on one machine.
	Processes int `json:"processes_per_node"`

	Keys         float64 `json:"keys_per_shard"`
	BytesPerKey  float64 `json:"bytes_per_key"` // including the hash tables
	DataBytes    float64 `json:"data_bytes"`
	BacklogBytes float64 `json:"backlog_bytes"`
	BufferBytes  float64 `json:"sync_buffer_bytes"` // the writes that queue up during a full synchronization
	ForkShare    float64 `json:"fork_share"`        // of DataBytes, copied while a forked child runs
	MaxMemory    float64 `json:"maxmemory_bytes"`

	// The following fields are set for the recommendation only.

	// Placement lists the machines of each shard, counted from 0, with the primary first.
	// Machine i is in zone i modulo the candidate's racks.
	Placement [][]int `json:"placement,omitempty"`
	// Settings are the lines of each process's configuration file.
	Settings []Setting `json:"settings,omitempty"`
}

// Setting is one configuration directive of a server.
type Setting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Headroom describes how much more load the cluster that runs today can take, with every input at
// its median.
type Headroom struct {
	Store   store.Store `json:"store"`
	Cluster string      `json:"cluster"` // in words, such as "6 servers of Redis 7.0.15, 3 shards"
	// Failure names the failure of the AfterFailure results. Survives reports whether all data
	// is served after it.
	Failure   string             `json:"failure"`
	Survives  bool               `json:"survives_failure"`
	Resources []ResourceHeadroom `json:"resources"`
	// Bottleneck is the name of the resource with the least headroom, and Spare and Months are
	// its results. Bottleneck is empty if no resource could be evaluated.
	Bottleneck string   `json:"bottleneck,omitempty"`
	Spare      *float64 `json:"headroom"`
	Months     *float64 `json:"months_left"`
	Text       string   `json:"text"`            // the result in one or two sentences
	Notes      []string `json:"notes,omitempty"` // assumptions, and resources that were not evaluated
}

// ResourceHeadroom is the headroom of one resource. Utilizations are at the peak rate, and 1 is
// the limit that the requirements state.
type ResourceHeadroom struct {
	Resource     string   `json:"resource"`
	Name         string   `json:"name"` // the resource in words
	Healthy      *float64 `json:"healthy"`
	AfterFailure *float64 `json:"after_failure"` // null if the cluster does not survive the failure
	// Spare is the growth in data and load at which the worse of the two reaches the limit: 0.4
	// is 40 %. It is negative if the limit is exceeded, and null if it is not within reach.
	Spare *float64 `json:"headroom"`
	// Months is the time until then at the stated growth; null without growth or beyond ten years.
	Months *float64 `json:"months_left"`
	// Origin is measured, default (estimated CPU costs), or calculated from the stated sizes and rates.
	Origin model.Origin `json:"origin"`
}

// NewStoreResult summarizes a plan for a comparison of stores. The caller sets Kill and Plan.
func NewStoreResult(p *Plan) StoreResult {
	s := p.Store.WithDefaults()
	r := StoreResult{Store: s.Name, Version: s.Version, Origin: model.Measured, Outcome: NotChecked, OutcomeText: "The plan was not verified.",
		Guarantees: p.Guarantees, Settings: map[string]string{}, Notes: UnevaluatedText(p.Unevaluated)}
	if p.Model.Prior || p.Model.PriorCPU {
		r.Origin = model.Default
	}
	if v := p.Verification; v != nil {
		r.Outcome, r.OutcomeText, r.Extrapolated = v.Outcome, v.Text, v.Extrapolated
	}
	best := p.Best()
	if best == nil {
		r.Reason = p.Summary
		return r
	}
	r.Servers, r.Type, r.Copies, r.Bottleneck = best.Nodes, best.Type, best.Copies, best.Bottleneck()
	if best.Cost != nil {
		r.USDPerMonth = &best.Cost.USDPerMonth
	}
	for _, text := range p.OnPaper {
		r.Notes = append(r.Notes, "Not verified: "+text+".")
	}
	if best.Sharding == nil {
		r.Settings["replication-factor"] = strconv.Itoa(best.Copies)
		return r
	}
	r.Shards = best.Sharding.Shards
	for _, setting := range best.Sharding.Settings {
		r.Settings[setting.Name] = setting.Value
	}
	return r
}

// Bottleneck names the resource that sets the number of nodes of a feasible candidate.
func (c *Candidate) Bottleneck() string {
	r := ResourceIndex(c.WhyNotFewer.Resource)
	if c.WhyNotFewer.State == structure || r < 0 || r == Redundant {
		return "redundancy"
	}
	return resourceWords(r)
}
