package rig

import (
	"cmp"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"slices"

	"headroom/loadgen/result"
	"headroom/node/status"
)

// LiveSamples returns the samples in the interval [from, to] that were taken while the node was up.
func LiveSamples(samples []result.NodeSample, from, to float64) (live []result.NodeSample) {
	for _, s := range samples {
		if s.Up && s.TSec >= from && s.TSec <= to {
			live = append(live, s)
		}
	}
	return live
}

// firstAndLastSample returns a node's first and last live sample between two times, and whether time passed
// between them.
func firstAndLastSample(samples []result.NodeSample, from, to float64) (first, last result.NodeSample, ok bool) {
	live := LiveSamples(samples, from, to)
	if len(live) == 0 {
		return first, last, false
	}
	first, last = live[0], live[len(live)-1]
	return first, last, last.TSec > first.TSec
}

// Counter selects a cumulative value of a node's sample.
type Counter func(*result.NodeSample) float64

// CPUTime is the Counter of a node's CPU time in seconds.
func CPUTime(s *result.NodeSample) float64 { return s.CPUSec }

// SentBytes is the Counter of the bytes that a node has sent.
func SentBytes(s *result.NodeSample) float64 { return float64(s.NetSentBytes) }

// ReceivedBytes is the Counter of the bytes that a node has received.
func ReceivedBytes(s *result.NodeSample) float64 { return float64(s.NetReceivedBytes) }

// PeerBytes is the Counter of the bytes that a node has exchanged with other nodes.
func PeerBytes(s *result.NodeSample) float64 { return float64(s.NetPeerBytes) }

// status returns the status that a Headroom node reported at the end of the run. It is zero if there is none.
func (r *Run) status(node string) (s status.Status) {
	if text, err := os.ReadFile(filepath.Join(r.Dir, "nodes", node+".json")); err == nil {
		_ = json.Unmarshal(text, &s) // an unreadable field counts as not reported
	}
	return s
}

// CounterPerOp returns the growth of a counter on all nodes together, divided by the operations
// that clients completed meanwhile. It is NaN if a node has too few samples.
func (r *Run) CounterPerOp(counter Counter) (sum float64) {
	for node := range r.Nodes {
		sum += r.NodeCounterPerOp(node, counter)
	}
	return sum
}

// NodeCounterPerOp is the part of CounterPerOp of one node.
func (r *Run) NodeCounterPerOp(node string, counter Counter) float64 {
	first, last, ok := firstAndLastSample(r.Nodes[node], 0, r.Summary.DurationSec)
	if !ok {
		return math.NaN()
	}
	return (counter(&last) - counter(&first)) / r.completedOps(allOps, first.TSec, last.TSec)
}

// UsedNodeCores returns the cores that all nodes together used between two times.
func (r *Run) UsedNodeCores(from, to float64) (cores float64) {
	for _, samples := range r.Nodes {
		if first, last, ok := firstAndLastSample(samples, math.Floor(from), math.Ceil(to)); ok {
			cores += (last.CPUSec - first.CPUSec) / (last.TSec - first.TSec)
		}
	}
	return cores
}

// UsedBytes returns the bytes of records on all nodes at their last sample before a time.
func (r *Run) UsedBytes(before float64) (sum float64) {
	for _, samples := range r.Nodes {
		_, last, _ := firstAndLastSample(samples, math.Inf(-1), before)
		sum += float64(last.UsedBytes)
	}
	return sum
}

// UnavailablePartitions returns the most unavailable partitions that any live node reports at the end of the run.
func (r *Run) UnavailablePartitions() (n int64) {
	for _, samples := range r.Nodes {
		if last := len(samples) - 1; last >= 0 && samples[last].Up {
			n = max(n, samples[last].Unavailable)
		}
	}
	return n
}

// RebuildTransfer is the part of a rebuild that one node sent.
type RebuildTransfer struct {
	Bytes    float64
	From, To float64
	CPUSec   float64 // the CPU time that the node used meanwhile
}

// LargestTransfer returns the transfer of the node with the largest migration backlog after the given time. That node
// determines the duration of the rebuild. A transfer starts at the last sample with the full backlog, and ends at the
// first sample with an empty backlog or at the end of the run.
func (r *Run) LargestTransfer(after float64) (largest RebuildTransfer) {
	var backlog int64
	for _, samples := range r.Nodes {
		var first, last result.NodeSample
		for _, s := range LiveSamples(samples, after, math.Inf(1)) {
			switch {
			case s.BytesLeft > 0 && s.BytesLeft >= first.BytesLeft:
				first, last = s, s
			case last.BytesLeft > 0:
				last = s
			}
		}

		t := RebuildTransfer{float64(first.BytesLeft - last.BytesLeft), first.TSec, last.TSec, last.CPUSec - first.CPUSec}
		winsTie := first.BytesLeft == backlog && t.To > largest.To
		if t.To > t.From && (first.BytesLeft > backlog || winsTie) {
			largest, backlog = t, first.BytesLeft
		}
	}
	return largest
}

// LargestBacklog returns the most bytes that any node had to send between two times. It errs on the
// low side, because it misses the bytes that were sent before the first sample.
func (r *Run) LargestBacklog(from, to float64) (bytes float64) {
	for _, samples := range r.Nodes {
		for _, s := range LiveSamples(samples, from, to) {
			bytes = max(bytes, float64(s.BytesLeft))
		}
	}
	return bytes
}

// CounterRate returns how fast the sum of a counter of all nodes grew between two times. It returns
// NaN unless every node has two samples of the counter in that time.
func (r *Run) CounterRate(counter Counter, from, to float64) (sum float64) {
	for _, samples := range r.Nodes {
		samples = slices.DeleteFunc(slices.Clone(samples), func(s result.NodeSample) bool { return !(counter(&s) > 0) })
		first, last, ok := firstAndLastSample(samples, from, to)
		seconds := r.Summary.SecondsUnderLoad(first.TSec, last.TSec)
		if !ok || seconds <= 0 {
			return math.NaN()
		}
		sum += (counter(&last) - counter(&first)) / seconds
	}
	return sum
}

// ReportedThreads returns the threads with which a Headroom node of the run could serve requests,
// or zero if no node reported them. A pinned node has fewer than its share of the machine.
func (r *Run) ReportedThreads() (threads float64) {
	for name := range r.Nodes {
		p := r.status(name).Process
		threads = max(threads, min(float64(p.GOMAXPROCS), p.Cores))
	}
	return threads
}

// CompressionRatio returns the lowest compression ratio that a node reported at the end of the run, or zero if none
// reported one.
func (r *Run) CompressionRatio() (lowest float64) {
	for name := range r.Nodes {
		if list := r.status(name).Namespaces; len(list) > 0 && list[0].CompressionRatio > 0 {
			ratio := list[0].CompressionRatio
			lowest = min(cmp.Or(lowest, ratio), ratio)
		}
	}
	return lowest
}
