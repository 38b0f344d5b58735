package experiment

import (
	"fmt"
	"net/netip"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/workloads/units"
)

const (
	// A run gets a warning if the p99 of the delay that the relay adds to a path's latency exceeds
	// both maxAddedDelayShare of that latency and addedDelayFloorUS.
	maxAddedDelayShare = 0.1
	addedDelayFloorUS  = 1000.0
)

// clientSites places the clients at the sites of the nodes. It returns nil without sites.
func (sp *Spec) clientSites() *headroom.ClientSites {
	if sp.Sites == nil {
		return nil
	}
	var from []netip.Addr
	for site := 1; site <= sp.Sites.N; site++ {
		from = append(from, sp.Sites.ClientAddr(site))
	}
	return &headroom.ClientSites{SourceAddrs: from, SiteOfNode: func(node uint64) int { return sp.Sites.SiteOfNode(int(node)) }}
}

// writeSites writes the placement of the nodes, the latency between sites and the cost of each
// cut. It returns the verdicts on the relay.
func (t *Trial) writeSites(report *drive.Report) []result.Verdict {
	s := t.Spec.Sites
	if s == nil {
		return nil
	}

	latency, logs, seconds := report.Sites()
	out := &result.Sites{Format: result.SitesFormat, Latency: latency, UntilSec: report.Duration.Seconds(), Cuts: []result.SiteCut{}}
	for site := 1; site <= s.N; site++ {
		out.Sites = append(out.Sites, result.SiteNodes{Site: site, Nodes: s.Nodes(site, t.Spec.Nodes)})
	}
	for _, b := range t.relayStats {
		added := result.Summarize(b.AddedDelay, 0)
		out.Pairs = append(out.Pairs, result.SitePair{A: b.A, B: b.B, LatencyMS: toMillis(b.Latency),
			Datagrams: b.Datagrams, Bytes: b.Bytes,
			Dropped: b.Dropped, AddedDelayP50US: added.P50, AddedDelayP99US: added.P99})
	}
	if len(t.Spec.Faults) > 0 {
		out.UntilSec = max(0, (t.Spec.Faults[0].At - drive.SiteLatencyFaultMargin).Seconds())
	}

	// A cut lasts until its site is healed, or else until the end of the run.
	for _, f := range t.faults {
		site, ok := f.fault.Site()
		at := (f.at - report.MeasuredFrom).Seconds()
		switch {
		case ok && f.fault.Action == testbed.Cut:
			out.Cuts = append(out.Cuts, result.SiteCut{Site: site, AtSec: at, HealedSec: report.Duration.Seconds()})
		case ok:
			for i := range out.Cuts {
				if c := &out.Cuts[i]; c.Site == site && c.HealedSec > at {
					c.HealedSec = at
				}
			}
		}
	}
	for i := range out.Cuts {
		c := &out.Cuts[i]
		c.Cost = result.CutImpactOf(seconds, c.AtSec, c.HealedSec)
	}

	t.sites = out
	t.recorder.writer.WriteSites(out, seconds, logs, report.MeasuredFromWall, report.MeasuredFromWall.Add(report.Duration))
	return relayVerdicts(out.Pairs)
}

// downgradePartitionReads downgrades a failed audit to a warning if its only anomalies are stale or missing
// reads while a site was cut off. An AP namespace serves both sides of a network partition.
func (t *Trial) downgradePartitionReads(list []result.Verdict) {
	a := &t.Summary.Audit
	onlyInPartition := t.partitionReadAnomalies > 0 && t.partitionReadAnomalies >= a.StaleReads+a.FalseNotFound
	isAP := a.Linear != nil && !a.Linear.Promised
	if !onlyInPartition || !isAP || a.Lost+a.ReadBackFailed+a.Corrupt > 0 {
		return
	}
	for i := range list {
		if v := &list[i]; v.Rule == result.RuleAudit && v.Level == result.Fail {
			v.Level = result.Warn
			v.Text = fmt.Sprintf("%d reads returned stale or no data while a site was cut off: an AP namespace serves both sides of a network partition",
				t.partitionReadAnomalies)
			if a.LossChecked() {
				v.Text += fmt.Sprintf(". Of %d checked writes none was lost", a.WritesChecked())
			}
		}
	}
}

// isPartitioned reports whether the sites are partitioned or still merging, so that nodes may serve reads
// without having each other's writes.
func (t *Trial) isPartitioned() bool {
	if t.Cluster == nil || t.Spec.Sites == nil {
		return false
	}
	return len(t.Cluster.IsolatedNames()) > 0 || t.Watcher.IsMerging()
}

// relayVerdicts warns if the relay distorted the results, by dropping datagrams or by the delay that
// it added on its worst path.
func relayVerdicts(pairs []result.SitePair) []result.Verdict {
	var dropped, all int64
	var worst *result.SitePair
	worstRatio := 1.0 // the worst added delay, as a multiple of the tolerated one
	for i := range pairs {
		p := &pairs[i]
		dropped += p.Dropped
		all += p.Dropped + p.Datagrams
		if p.AddedDelayP99US != nil {
			toleratedUS := max(maxAddedDelayShare*1e3*p.LatencyMS, addedDelayFloorUS)
			if ratio := *p.AddedDelayP99US / toleratedUS; ratio > worstRatio {
				worst, worstRatio = p, ratio
			}
		}
	}

	v := result.Verdict{Rule: result.RuleRelayLimited, Level: result.Warn}
	switch {
	case dropped > 0:
		v.Text = fmt.Sprintf("the relay between the sites dropped %d of %d datagrams: lower the rate", dropped, all)
	case worst != nil && worst.A == worst.B:
		v.Text = fmt.Sprintf("within site %d the relay delayed 1 %% of the datagrams by %s or more: high percentiles include this delay",
			worst.A, units.FormatMicros(*worst.AddedDelayP99US))
	case worst != nil:
		v.Text = fmt.Sprintf("between sites %d and %d the relay delayed 1 %% of the datagrams by %s or more beyond the latency of %s: high percentiles include this delay",
			worst.A, worst.B, units.FormatMicros(*worst.AddedDelayP99US), units.FormatMicros(1e3*worst.LatencyMS))
	default:
		return nil
	}
	return []result.Verdict{v}
}
