package verify

import (
	"fmt"
	"math"

	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/display"
)

// measurement is a run folder, with the quantities that the checks need.
type measurement struct {
	*result.Run
	interference result.Interference
	pinnedCores  int // that the nodes had to themselves together; zero if they were not pinned
}

// completed returns the successful operations of one kind between two times. An empty op means
// all kinds. A part of a second counts proportionally.
func (m *measurement) completed(op string, from, to float64) (n float64) {
	for _, row := range m.Series {
		if at := float64(row.TSec); op == "" || row.Op == op {
			n += float64(row.OK) * max(min(to, at+1)-max(from, at), 0)
		}
	}
	return n
}

// window returns a node's first and last sample between two times.
func window(samples []result.NodeSample, from, to float64) (first, last result.NodeSample, ok bool) {
	for _, s := range samples {
		if s.Up && s.TSec >= from && s.TSec <= to {
			if last = s; !ok {
				first, ok = s, true
			}
		}
	}
	return first, last, ok && last.TSec > first.TSec
}

// perOperation returns the growth of a counter on all nodes together, divided by the operations
// that clients completed meanwhile. It is NaN if a node has too few samples.
func (m *measurement) perOperation(counter func(*result.NodeSample) float64) (sum float64) {
	for _, samples := range m.Nodes {
		first, last, ok := window(samples, 0, m.Summary.DurationSec)
		if !ok {
			return math.NaN()
		}
		sum += (counter(&last) - counter(&first)) / m.completed("", first.TSec, last.TSec)
	}
	return sum
}

// readShare returns the share of reads among the successful operations.
func (m *measurement) readShare() float64 {
	end := m.Summary.DurationSec
	return (m.completed(workloads.Get.String(), 0, end) + m.completed(workloads.GetField.String(), 0, end)) / m.completed("", 0, end)
}

// opsPerSec returns the rate of successful operations.
func (m *measurement) opsPerSec() float64 {
	return m.completed("", 0, m.Summary.DurationSec) / m.Summary.DurationSec
}

// cpuShares returns how busy the machine was between two times, and how much of that was due to
// programs other than the nodes and the generator. Both are shares of all cores.
func (m *measurement) cpuShares(from, to float64) (host, others float64) {
	if host, others, ok := m.hostShares(); ok {
		return host, others
	}
	own, n := 0.0, 0.0
	for _, g := range m.Generator {
		if g.HostCPUPct >= 0 && g.TSec > from && g.TSec-1 < to {
			host, own, n = host+g.HostCPUPct/100, own+g.CPUPct/100, n+1
		}
	}
	if n == 0 {
		return 1, 1 // unknown, so no result may rely on a quiet machine
	}
	host, own = host/n, own/n
	return host, max(host-(own+m.nodeCores(from, to))/float64(max(m.Environment.Cores, 1)), 0)
}

// nodeCores returns the cores that all nodes together used between two times.
func (m *measurement) nodeCores(from, to float64) (cores float64) {
	for _, samples := range m.Nodes {
		if first, last, ok := window(samples, math.Floor(from), math.Ceil(to)); ok {
			cores += (last.CPUSec - first.CPUSec) / (last.TSec - first.TSec)
		}
	}
	return cores
}

const (
	// maxHostBusy is the CPU utilization above which processes wait noticeably for a core.
	maxHostBusy = 0.85
	// maxOthersBusy is the share of the machine that other programs may use during a timing.
	maxOthersBusy = 0.25
)

// disturbance says why other programs make timings unreliable. It is empty if they do not.
func (m *measurement) disturbance(from, to float64) string {
	if _, others := m.cpuShares(from, to); others > maxOthersBusy {
		return fmt.Sprintf("other programs used %s of this machine's CPU", display.Percent(others))
	}
	if m.interference.Disturbance() {
		return m.interference.Cause() + " disturbed the run"
	}
	return ""
}

// starved reports whether other programs disturbed the run and left the machine no idle time.
func (m *measurement) starved() bool {
	host, _ := m.cpuShares(0, m.Summary.DurationSec)
	return host > maxHostBusy && m.disturbance(0, m.Summary.DurationSec) != ""
}

// contention is like disturbance, but also reports a machine that the test itself kept busy.
func (m *measurement) contention(from, to float64) string {
	if host, others := m.cpuShares(from, to); host > maxHostBusy && others <= maxOthersBusy {
		return fmt.Sprintf("the nodes and the load generator shared a machine that was %s busy", display.Percent(host))
	}
	// A rebuild is shorter than the samples around it, so half of the cores count as busy.
	if cores := float64(m.pinnedCores); cores > 0 && float64(len(m.Nodes)) > cores && m.nodeCores(from, to) > cores/2 {
		return "several busy nodes shared a core"
	}
	return m.disturbance(from, to)
}

// usedBytes returns the bytes of records on all nodes at their last sample before a time.
func (m *measurement) usedBytes(before float64) (sum float64) {
	for _, samples := range m.Nodes {
		_, last, _ := window(samples, math.Inf(-1), before)
		sum += float64(last.UsedBytes)
	}
	return sum
}
