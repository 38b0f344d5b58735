package result

import (
	"fmt"
	"strings"
)

// Replay describes a run whose requests came from a trace.
type Replay struct {
	// Speed is how many times faster than recorded the trace was replayed. It is zero for a
	// trace without timestamps, and for a knee search that found no rate.
	Speed float64 `json:"speed"`
	// HitRatio is the share of the measured gets and get-fields that found their data.
	HitRatio *float64 `json:"hit_ratio"`
	Trace    Trace    `json:"trace"`
}

// Trace describes a whole trace file, whichever part of it was replayed.
type Trace struct {
	File        string  `json:"file"`
	Format      string  `json:"format"`     // capture, monitor, twitter or meta
	Rows        int64   `json:"rows"`       // the rows of the file, including skipped ones
	Requests    int64   `json:"requests"`   // operations on one key each
	Keys        int64   `json:"keys"`       // distinct keys
	DurationSec float64 `json:"duration_s"` // zero if the trace has no timestamps
	// PreloadedKeys counts the keys that are read before they are written. AssumedSizes counts the preloaded keys
	// whose value size the trace does not state.
	PreloadedKeys int64 `json:"preloaded_keys"`
	AssumedSizes  int64 `json:"assumed_sizes"`
	// ExpiringKeys counts the preloaded keys whose remaining TTL the trace states.
	ExpiringKeys int64 `json:"expiring_keys"`
	// TruncatedValues counts the requests whose value is larger than the generator can write.
	TruncatedValues int64 `json:"truncated_values"`
	// HitRatio is the hit ratio of the traced system; nil if the trace does not record responses.
	HitRatio *float64 `json:"hit_ratio"`
	Commands Commands `json:"commands"` // the commands that are replayed
	Skipped  Commands `json:"skipped"`  // the commands that are not replayed
	// MeanKeyBytes is zero if the trace does not state the sizes of its keys.
	MeanKeyBytes int64 `json:"mean_key_bytes"`
	// HasServerHitCounts reports that a capture has the server's own count of hits and misses.
	HasServerHitCounts bool `json:"server_counted"`
	// Incomplete reports that a capture ended early because of an error.
	Incomplete bool       `json:"incomplete"`
	Deviations Deviations `json:"deviations"`
}

// Deviations counts the ways in which a replay differs from its trace. Each field counts requests, unless its
// description says otherwise.
type Deviations struct {
	DelayedRequests      int64 `json:"moved"`   // requests that were delayed because their timestamps were out of order
	SpreadRequests       int64 `json:"spread"`  // requests that were spread over a second because their timestamps are whole seconds
	SplitRequests        int64 `json:"split"`   // requests that were split off a command with several keys or steps
	ApproximatedRequests int64 `json:"similar"` // requests replayed as an operation that only resembles the command
	// FailedConditions counts the conditional writes that change nothing and are replayed as a
	// touch. GuessedConditions counts those whose condition the trace cannot decide.
	FailedConditions  int64 `json:"failed_conditions"`
	GuessedConditions int64 `json:"guessed_conditions"`
	// GuessedReads counts the reads for which the trace does not show whether the key existed. GuessedMisses
	// counts how many of these reads are replayed as misses.
	GuessedReads  int64 `json:"guessed_reads"`
	GuessedMisses int64 `json:"guessed_misses"`
	UnknownTTLs   int64 `json:"unknown_ttls"`   // keys that never expire, because the trace does not show the TTL that they had
	EmptyValues   int64 `json:"empty_values"`   // empty values, which are written with one byte
	MergedFields  int64 `json:"merged_fields"`  // requests for a field beyond the maximum number of fields
	PartialHashes int64 `json:"partial_hashes"` // keys of which a capture has listed only some fields
	RetypedKeys   int64 `json:"retyped_keys"`   // keys that are used both as a hash and as a plain value
	// CollectionRequests counts the commands on lists, sets, sorted sets and streams, which get synthetic members and scores.
	// AssumedLengths counts their keys whose length the trace does not state.
	CollectionRequests int64 `json:"collection_requests,omitempty"`
	AssumedLengths     int64 `json:"assumed_lengths,omitempty"`
}

// Command counts one command of a trace, under the name that the trace uses.
type Command struct {
	Name  string `json:"name"`
	Count int64  `json:"count"`
}

// Commands lists commands, the most frequent first.
type Commands []Command

// Total returns the sum of the counts.
func (cm Commands) Total() (n int64) {
	for _, c := range cm {
		n += c.Count
	}
	return n
}

// String lists the most frequent commands with their counts: "GET 12, SET 3".
func (cm Commands) String() string {
	const shown = 12
	var parts []string
	for _, c := range cm[:min(len(cm), shown)] {
		parts = append(parts, fmt.Sprintf("%s %d", c.Name, c.Count))
	}
	if len(cm) > shown {
		parts = append(parts, fmt.Sprintf("others %d", cm[shown:].Total()))
	}
	return strings.Join(parts, ", ")
}

// String returns the counts of the trace in one line.
func (t *Trace) String() string {
	return fmt.Sprintf("%s (%s): %d rows, %d requests, %d keys; %v", t.File, t.Format, t.Rows, t.Requests, t.Keys, t.Commands)
}

// String states the speed, the hit ratio and the skipped commands in one line.
func (r *Replay) String() string {
	text := "replay of " + r.Trace.File
	if r.Speed > 0 {
		text += fmt.Sprintf(" at speed %.4g", r.Speed)
	}
	if r.HitRatio == nil {
		text += ": hit ratio not measured"
	} else {
		text += fmt.Sprintf(": hit ratio %.1f %%", 100**r.HitRatio)
	}
	if r.Trace.HitRatio != nil {
		text += fmt.Sprintf(" (%.1f %% in the trace)", 100**r.Trace.HitRatio)
	} else if r.Trace.Format == "monitor" {
		text += " (the source's misses are unknown, because MONITOR does not show them; record with 'headroom-loadgen capture' to keep them)"
	}
	if len(r.Trace.Skipped) == 0 {
		return text + "; no commands skipped"
	}
	return fmt.Sprintf("%s; %d commands skipped (%v)", text, r.Trace.Skipped.Total(), r.Trace.Skipped)
}

// ReadHitRatio is like Operation.HitRatio, but for the gets and get-fields of a run together.
func ReadHitRatio(ops map[string]Operation) *float64 {
	get, field := ops["get"], ops["get-field"]
	get.OK, get.NotFound = get.OK+field.OK, get.NotFound+field.NotFound
	return get.HitRatio()
}

// HitRatio returns the share of the successful operations that found their record, or nil if
// none succeeded.
func (o Operation) HitRatio() *float64 {
	if o.OK == 0 {
		return nil
	}
	return new(1 - float64(o.NotFound)/float64(o.OK))
}
