package fit

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/workloads"
)

// counterRate returns how fast the sum of a counter of all nodes grew per second between two
// instants. It returns NaN unless every node has two samples of it in that time.
func counterRate(r *result.Run, from, to float64, counter func(*result.NodeSample) float64) float64 {
	sum := 0.0
	for _, samples := range r.Nodes {
		var first, last *result.NodeSample
		for i := range samples {
			if n := &samples[i]; n.Up && counter(n) > 0 && n.TSec >= from && n.TSec <= to {
				first, last = cmp.Or(first, n), n
			}
		}
		if first == last {
			return math.NaN()
		}
		sum += (counter(last) - counter(first)) / (last.TSec - first.TSec)
	}
	return sum
}

// bytes takes the network bytes per message and the memory per record from a run.
func (o *observation) bytes(r *result.Run, w *workloads.Workload, from, to float64) {
	o.requestBytes, o.recordBytes = math.NaN(), math.NaN()
	body, err := model.Record{Value: int(math.Round(o.value)), Bins: 1, BinName: 1}.BodyBytes()
	if err != nil {
		return
	}
	// These are the planner's equations for the two directions, solved for the overhead.
	reads, writes, replicas := o.readRate, o.writeRate, o.writeRate*float64(o.copies-1)
	sent := counterRate(r, from, to, func(n *result.NodeSample) float64 { return float64(n.NetSentBytes) })
	received := counterRate(r, from, to, func(n *result.NodeSample) float64 { return float64(n.NetReceivedBytes) })
	o.requestBytes = max((sent-(reads+replicas)*float64(body))/(reads+writes+replicas), (received-(writes+replicas)*float64(body))/(reads+2*writes+replicas))

	if o.device != nil || w.Issues(workloads.Insert) || w.Issues(workloads.Delete) || w.TTL > 0 && w.TTL < time.Hour || r.Summary.Generator.LocalNodes == 0 && r.Summary.Device == nil {
		return // the number of records in memory is not known
	}
	used := 0.0
	for _, samples := range r.Nodes {
		if i := slices.IndexFunc(samples, func(n result.NodeSample) bool { return n.Up && n.TSec >= from }); i >= 0 {
			used += float64(samples[i].UsedBytes)
		}
	}
	if o.records = float64(w.Records); used > 0 && w.ValueSize.Min == w.ValueSize.Max && w.Fields == 0 {
		o.recordBytes = used / (o.records * float64(o.copies))
		o.modelBytes = model.ClusterIndexBytes(o.records)/o.records + float64(model.SlotBytes(body))
	}
}

// network fits the bytes of a message beyond its record. It prefers busy runs without pipelining,
// where each request has its own packet, and small values, because a small error in the rate of
// large ones outweighs the overhead.
func (f *fitter) network() {
	var all []float64
	best := 0
	for _, o := range f.loaded {
		rank := 0
		for _, preferred := range []bool{o.value <= 1024, o.clients.Pipeline < 2, o.saturated} {
			if rank *= 2; preferred {
				rank++
			}
		}
		if !(o.requestBytes > 0) || rank < best {
			continue
		}
		if rank > best {
			all, best = nil, rank
		}
		all = append(all, o.requestBytes)
	}
	if len(all) == 0 {
		f.unmeasured("no run under load has the nodes' network counters: request_bytes is the default", "request_bytes")
		return
	}
	f.m.RequestBytes = tripleOf(all)
}

// memory compares the bytes per record of the largest data set with the planner's formula.
func (f *fitter) memory() {
	var largest *observation
	for _, o := range f.seen {
		if o.recordBytes > 0 && (largest == nil || o.records*o.value > largest.records*largest.value) {
			largest = o
		}
	}
	if o := largest; o != nil {
		f.r.Record = &RecordFit{ValueBytes: o.value, Measured: o.recordBytes, Predicted: o.modelBytes}
		f.m.Errors.Bytes = min(math.Abs(o.modelBytes/o.recordBytes-1), 1)
	}
}
