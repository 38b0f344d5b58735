package health

import "slices"

// Latency holds the histograms of the requests that all nodes sampled between two polls.
// All fields are empty until a node has reported its histograms twice.
type Latency struct {
	BoundsUS []int64 `json:"bounds_us"` // inclusive upper bounds of the buckets
	// Reads and Writes have one count per element of BoundsUS, plus a final count for requests above the highest bound.
	Reads  []uint64 `json:"reads"`
	Writes []uint64 `json:"writes"`
}

// add adds the requests that one process sampled between two responses.
func (l *Latency) add(was, now *Response) {
	if secondsBetween(was, now) <= 0 || len(now.Status.LatencyBoundsUS) == 0 || len(was.Status.Namespaces) != len(now.Status.Namespaces) {
		return
	}
	if l.BoundsUS == nil {
		l.BoundsUS = now.Status.LatencyBoundsUS
		l.Reads, l.Writes = make([]uint64, len(l.BoundsUS)+1), make([]uint64, len(l.BoundsUS)+1)
	}
	if !slices.Equal(l.BoundsUS, now.Status.LatencyBoundsUS) {
		return // the node's release uses different histogram buckets
	}
	for i := range now.Status.Namespaces {
		old, ns := &was.Status.Namespaces[i], &now.Status.Namespaces[i]
		addCounterDeltas(l.Reads, old.ReadHistogram.Counts, ns.ReadHistogram.Counts)
		addCounterDeltas(l.Writes, old.WriteHistogram.Counts, ns.WriteHistogram.Counts)
	}
}

func addCounterDeltas(sum, before, after []uint64) {
	for i := range min(len(sum), len(before), len(after)) {
		sum[i] += after[i] - min(before[i], after[i])
	}
}
