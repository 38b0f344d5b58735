package result

import (
	"cmp"
	"slices"
)

const witnessesFile = "witnesses.json"

// Witnesses is witnesses.json: the observations of the witness keys of a run with faults. Witnesses are a steady stream of
// small keys on every shard, each written once and read back at the end, so the workload cannot hide their loss by
// overwriting them. Audit has their counts. Times are seconds since the start of the measured phase.
type Witnesses struct {
	Shards     int     `json:"shards"`      // the shards that received witnesses; zero if the audit was switched off
	IntervalMS float64 `json:"interval_ms"` // the planned time between two witnesses of a shard
	// ResolutionMS is the shortest loss that is certain to include a witness. It exceeds IntervalMS if the last witness
	// before an outage was written earlier than planned.
	ResolutionMS float64 `json:"resolution_ms"`
	FromSec      float64 `json:"from_s"` // the time by which every shard had acknowledged a witness
	// Unchecked is the reason why a loss may have gone unseen, or empty. If Shards is zero, it applies to an outage instead.
	Unchecked string `json:"unchecked,omitempty"`
	// Outages lists, for each shard, the periods from a witness that failed or stalled to the next acknowledgment.
	Outages      []Outage      `json:"outages,omitempty"`
	Pauses       []Pause       `json:"generator_pauses,omitempty"` // in order of time
	Replacements []Replacement `json:"replaced_primaries,omitempty"`
	Drill        *Drill        `json:"drill,omitempty"` // nil without a failover limit
}

// Pause is a period of at least StallThreshold in which the generator did not run.
type Pause struct {
	FromSec float64 `json:"from_s"`
	ToSec   float64 `json:"to_s"`
}

// Replacement records when the client learned that a server is no longer a primary.
type Replacement struct {
	AtSec   float64 `json:"at_s"`
	Primary string  `json:"primary"`
	// LongestWaitMS is the highest latency of the witnesses around the replacement. It measures a failover that is too
	// quick to be an outage.
	LongestWaitMS float64 `json:"longest_wait_ms"`
}

// sumWitnesses combines the witnesses of two generators of one load. a may be nil.
func sumWitnesses(a, b *Witnesses) *Witnesses {
	if a == nil {
		return b
	}
	sum := &Witnesses{
		Shards:       min(a.Shards, b.Shards),
		IntervalMS:   max(a.IntervalMS, b.IntervalMS),
		ResolutionMS: max(a.ResolutionMS, b.ResolutionMS),
		FromSec:      max(a.FromSec, b.FromSec),
		Unchecked:    cmp.Or(a.Unchecked, b.Unchecked),
		Outages:      slices.Concat(a.Outages, b.Outages),
		Pauses:       slices.Concat(a.Pauses, b.Pauses),
		Replacements: a.Replacements, // all generators see the same ones, and none must count twice
		Drill:        sumDrills(a.Drill, b.Drill),
	}
	slices.SortFunc(sum.Pauses, func(a, b Pause) int { return cmp.Compare(a.FromSec, b.FromSec) })
	return sum
}
