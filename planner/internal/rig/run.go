package rig

import (
	"cmp"
	"fmt"
	"math"
	"regexp"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads"
)

// Run is a run folder. Its methods take times in seconds since the start of the measured phase.
type Run struct {
	*result.Run
	// Interference is the cause that limited or disturbed the run. Only a run that this process
	// measured has one.
	Interference result.Interference
	// PinnedCores is the number of cores that all nodes together had to themselves. The folder
	// does not record it, so the caller sets it if the nodes were pinned.
	PinnedCores int
	// Reference is the time of the reference load during a Session's closed loop on this machine, or else zero.
	Reference result.ReferenceTime
}

// Open reads a run folder.
func Open(dir string) (*Run, error) { return openRun(dir, "") }

func openRun(dir string, by result.Interference) (*Run, error) {
	r, err := result.Open(dir)
	if err != nil {
		return nil, err
	}
	return &Run{Run: r, Interference: by}, nil
}

var leadingVersionPattern = regexp.MustCompile(`^\d{1,3}(\.\d{1,4}){0,3}`)

// Store returns the store that the run measured. A run without servers measured the default store.
func (r *Run) Store() (store.Store, error) {
	if len(r.Summary.Servers) == 0 {
		return registry.Open(model.StoreID{})
	}
	first := &r.Summary.Servers[0]
	s, err := registry.Open(model.StoreID{Name: first.Product, Version: leadingVersionPattern.FindString(first.Version)})
	if err != nil || first.Product == "" {
		return nil, fmt.Errorf("the target was %s, which the planner does not model", first.Product)
	}
	return s, nil
}

// IsSaturatingLoad reports whether the load was a closed loop without think time.
func (r *Run) IsSaturatingLoad() bool {
	return r.Summary.Loop == "closed" && r.Summary.Generator.ThinkMS == 0
}

// Clients returns the number of connections and the pipeline depth that the run used for each primary.
func (r *Run) Clients(primaries int) model.Clients {
	s := &r.Summary
	workers, connections := max(s.Generator.Lanes, 1), 0
	setting, recorded := s.DriverSettings["connections"]
	if _, err := fmt.Sscan(setting, &connections); recorded && err != nil {
		return model.Clients{PipelineDepth: 1} // each operation in flight has its own connection
	}
	if s.Clients != nil {
		connections = s.Clients.Connections
	} else if r.sharesConnections() {
		connections *= max(len(s.MergedShards), 1)
	} else {
		connections *= workers
	}
	connections = cmp.Or(max(connections, 0), workers)
	if r.IsSaturatingLoad() {
		return model.ClosedLoop(connections, s.Generator.InFlightMax, primaries)
	}
	return model.Clients{Connections: float64(connections), PipelineDepth: float64(max(s.Generator.Burst, 1))}
}

// allOps selects the operations of every kind.
const allOps = ""

// completedOps returns the successful operations of one kind between two times. A part of a second counts proportionally.
func (r *Run) completedOps(op string, from, to float64) (n float64) {
	for _, row := range r.Series {
		if at := float64(row.TSec); op == allOps || row.Op == op {
			overlap := max(min(to, at+1)-max(from, at), 0)
			n += float64(row.OK) * overlap
		}
	}
	return n
}

// OpsPerSec returns the rate of successful operations.
func (r *Run) OpsPerSec() float64 {
	return r.completedOps(allOps, 0, r.Summary.DurationSec) / r.Summary.DurationSec
}

// ReadShare returns the share of reads among the successful operations.
func (r *Run) ReadShare() float64 {
	end := r.Summary.DurationSec
	reads := r.completedOps(workloads.Get.String(), 0, end) + r.completedOps(workloads.GetField.String(), 0, end)
	for op := range r.Summary.Operations {
		if IsReadTemplate(op) {
			reads += r.completedOps(op, 0, end)
		}
	}
	return reads / r.completedOps(allOps, 0, end)
}

// SuccessShare returns the share of the operations that succeeded among those that ended after the given time.
func (r *Run) SuccessShare(from float64) float64 {
	var ok, all int64
	for _, row := range r.Series {
		if float64(row.TSec) >= from {
			ok += row.OK
			all += row.OK + row.Failed + row.InDoubt
		}
	}
	if all == 0 {
		return 0
	}
	return float64(ok) / float64(all)
}

// FailedBefore returns the share of the operations that failed or were in doubt in the seconds that end by the given time.
func (r *Run) FailedBefore(until float64) float64 {
	var failed, all int64
	for _, row := range r.Series {
		if row.TSec >= 0 && float64(row.TSec+1) <= until {
			failed += row.Failed + row.InDoubt
			all += row.OK + row.Failed + row.InDoubt
		}
	}
	return float64(failed) / float64(max(all, 1))
}

// Latency returns an operation's latency histogram, merged from the one-second intervals between from and to, with half
// a second of tolerance at each end. The histogram is empty if the run has no such operation.
func (r *Run) Latency(op string, kind result.Kind, from, to float64) (*hdr.Histogram, error) {
	h := result.NewHistogram()
	intervals, err := r.Intervals(op, kind)
	for _, i := range intervals {
		at := i.From.Sub(r.Summary.MeasuredFrom).Seconds()
		if at >= from-0.5 && at+1 <= to+0.5 {
			h.Merge(i.Hist)
		}
	}
	return h, err
}

// Quantile returns a percentile of an operation's latency in microseconds. It is infinite if there are
// no samples, or if the percentile falls among failed operations.
func (r *Run) Quantile(op string, kind result.Kind, percentile float64) float64 {
	h, err := r.Histogram(op, kind)
	if o := r.Summary.Operations[op]; err != nil || h.TotalCount() == 0 || float64(o.OK) < percentile/100*float64(o.Count) {
		return math.Inf(1)
	}
	return float64(h.ValueAtQuantile(percentile)) / 1e3
}

// BestSecondP99 returns the lowest p99 of the service time in any second, in microseconds.
func (r *Run) BestSecondP99(op string) float64 {
	best := math.Inf(1)
	for _, row := range r.Series {
		if row.Op == op && row.TSec >= 0 && float64(row.TSec+1) <= r.Summary.DurationSec && row.ServiceP99US < best {
			best = row.ServiceP99US
		}
	}
	return best
}

// sharesConnections reports whether all workers of a load generator used one connection to each node.
func (r *Run) sharesConnections() bool {
	s, err := r.Store()
	if err != nil {
		return false
	}
	testbed, ok := s.Testbed()
	return ok && testbed.Traits().SharedConnections
}
