package diff

import (
	"cmp"
	"slices"

	"headroom/loadgen/result"
)

// evidence returns the gate's input.
func (s Comparison) evidence() result.Evidence {
	measured := cmp.Or(s.forGate, &s)
	toChange := func(d Difference) result.Change {
		c := result.Change{Baseline: d.A, Candidate: d.B, Change: d.Change, Low: d.ChangeLo, High: d.ChangeHi}
		c.Noise = c.Margin() // only a significant rise of a tail counts
		if !d.HasInterval() {
			c.Note = cmp.Or(s.Why, "too few samples for an interval")
		}
		return c
	}

	e := result.Evidence{Pairs: s.tallies, Throughput: toChange(measured.Rate)}
	if len(s.runs) > 0 && s.runs[0].Folder.Summary.Loop == "open" && s.runs[0].knee == nil {
		// The arrivals of an open loop vary by chance. Only the share of them that was served says something about the target.
		var served [2]float64 // for the baseline and the candidate
		for i, r := range s.runs {
			served[i%2] += r.Folder.Summary.AchievedOpsPerSec / r.Folder.Summary.OfferedOpsPerSec
		}
		c := served[1]/served[0] - 1
		e.Throughput.Change = c
		e.Throughput.Low = c
		e.Throughput.High = c
	}

	e.Latency = func(op string, p float64) (result.Change, bool) {
		for _, byOp := range append([]Comparison{*measured}, measured.Ops...) {
			if i := slices.IndexFunc(byOp.Points, func(d Difference) bool { return d.P == p }); i >= 0 && byOp.Op == op {
				return toChange(byOp.Points[i]), byOp.Points[i].Supported
			}
		}
		return result.Change{}, false
	}
	return e
}

// tallyRuns returns the operations, stalls and SLO results of each pair. runs alternates between baseline and
// candidate. gateRuns holds the runs from which the gate takes latency and throughput. They omit the failed operations,
// which are a metric of their own. They also omit the lone stall of either side, as result.LoneStall defines it.
func tallyRuns(runs []*Run) (tallies [][2]result.Tally, gateRuns []*Run) {
	var stalls [2][]*result.Outage
	var lengths [2][]float64
	for i, r := range runs {
		side := i % 2 // 0 for the baseline, 1 for the candidate
		for _, o := range stallsOf(&r.Folder.Summary) {
			stalls[side] = append(stalls[side], o)
			lengths[side] = append(lengths[side], o.DurationSec)
		}
	}

	tallies = make([][2]result.Tally, len(runs)/2)
	for i, r := range runs {
		pair, side := i/2, i%2
		s := &r.Folder.Summary
		tally := result.Tally{Operations: s.Operations, SLO: s.SLO}
		filtered := &Run{Name: r.Name, Folder: r.Folder, omitsFailures: true}
		lone := result.LoneStall(lengths[side])
		for _, o := range stallsOf(s) {
			hasKnownCause := len(s.Faults)+len(o.TopologyChanges) > 0
			isLone := lone >= 0 && o == stalls[side][lone]
			if isLone && !hasKnownCause && !o.Ongoing {
				filtered.omittedStall = o
				tally.SLO = nil // the stall may have caused the run to miss its SLO
			} else {
				tally.StallsSec = append(tally.StallsSec, o.DurationSec-o.GeneratorPauseMS/1000)
			}
		}

		omitsSomething := filtered.omittedStall != nil || r.All.Infinite > 0
		if omitsSomething && filtered.read() {
			r = filtered
		}
		gateRuns = append(gateRuns, r)

		for _, block := range r.Blocks {
			tally.LongestUS = append(tally.LongestUS, block.Quantile(1)/1e3)
		}
		tallies[pair][side] = tally
	}
	return tallies, gateRuns
}

// stallsOf returns the outages in which the target kept clients waiting, or failed over. Others show in the errors.
func stallsOf(s *result.Summary) (list []*result.Outage) {
	if s.Outages == nil {
		return nil
	}
	for i, o := range s.Outages.List {
		isFailover := o.Failed > 0 && len(s.Faults)+len(o.TopologyChanges) > 0
		keptClientsWaiting := o.Stalled+o.InDoubt > 0
		if (keptClientsWaiting || isFailover) && o.DurationSec > o.GeneratorPauseMS/1000 {
			list = append(list, &s.Outages.List[i])
		}
	}
	return list
}

// omitsSecond reports whether second t belongs to the omitted stall, or to the second in which its backlog drains.
func (r *Run) omitsSecond(t int) bool {
	o := r.omittedStall
	return o != nil && t >= int(o.StartSec) && t <= int(o.StartSec+o.DurationSec)+1
}
