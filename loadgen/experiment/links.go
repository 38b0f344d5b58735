package experiment

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/internal/xdraudit"
	"headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
)

const (
	// convergeTimeout limits the wait for the two clusters to converge after the run.
	convergeTimeout = 60 * time.Second
	// initialShipTimeout limits the wait for the second cluster to receive the loaded records.
	initialShipTimeout = 10 * time.Minute
)

// xdrState is the XDR state of a run with two clusters: the extra writes to both clusters, the faults
// and the results.
type xdrState struct {
	load       *xdraudit.Load
	stores     [2]*xdraudit.Cluster
	stopWrites func() // ends the load's writes, and waits for them
	faults     []linkFault
	result     *result.Links // nil until the clusters were compared
}

// linkFault is a fault of the link or of a node of the second cluster.
type linkFault struct {
	at time.Time
	result.LinkFault
}

// CheckClusters rejects a run with two clusters that has no local nodes, or too many.
func (sp *Spec) CheckClusters() error {
	switch {
	case sp.Clusters == 2 && sp.Nodes == 0:
		return errors.New("--clusters 2 starts --local-nodes N for each cluster: give N")
	case sp.Clusters == 2 && 2*sp.Nodes > testbed.MaxNodes:
		return fmt.Errorf("--clusters 2 with --local-nodes %d: want at most %d nodes in all", sp.Nodes, testbed.MaxNodes)
	}
	return nil
}

// checkFaultTarget rejects a fault of a node, site or link that the run will not have.
func (sp *Spec) checkFaultTarget(f testbed.Fault) error {
	if f.Node == testbed.Link && sp.Clusters < 2 {
		return fmt.Errorf("fault %q: a link fault needs two clusters: give --clusters 2", f)
	}
	if site, ok := f.Site(); ok && (sp.Sites == nil || site > sp.Sites.N) {
		return fmt.Errorf("fault %q: there is no such site: give --sites", f)
	}
	if err := f.Check(sp.Nodes*max(sp.Clusters, 1), sp.Duration); err != nil {
		return err
	}
	if (f.Action == testbed.Fill || f.Action == testbed.DeleteFill) && f.Check(sp.Nodes, sp.Duration) != nil {
		return fmt.Errorf("fault %q: %s works on nodes of the first cluster, node1 to node%d", f, f.Action, sp.Nodes)
	}
	return nil
}

// startXDR links the clusters, waits until the second one has the records that were loaded into
// the first, and starts writing to both. With one cluster it does nothing. The clusters are linked
// after the load, so that shipping does not compete with the load for CPU.
func (t *Trial) startXDR(ctx context.Context) error {
	if t.clusterPair == nil {
		return nil
	}

	t.clusterPair.Heal()
	t.recordPhase("waiting until the second cluster has the records")
	t.observer.Statusf("waiting until the second cluster has the records")
	if err := t.clusterPair.AwaitConvergence(ctx, initialShipTimeout); err != nil {
		return fmt.Errorf("the clusters are linked, but: %w", err)
	}

	xdr := &xdrState{}
	t.xdr = xdr
	var stores [2]xdraudit.Store
	for i, c := range t.clusterPair.Clusters {
		dial, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		var err error
		if xdr.stores[i], err = xdraudit.Dial(dial, c.Addrs(), c.CredentialsDir(), t.Spec.Namespace); err != nil {
			return fmt.Errorf("connect to cluster %d: %w", i+1, err)
		}
		stores[i] = xdr.stores[i]
	}

	xdr.load = xdraudit.New(stores, t.Spec.Seed)
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		xdr.load.Run(run, ctx)
	}()
	xdr.stopWrites = func() { cancel(); <-done }
	return nil
}

// close stops any remaining writes and closes the connections.
func (x *xdrState) close() {
	if x == nil {
		return
	}
	if x.stopWrites != nil {
		x.stopWrites()
	}
	for _, s := range x.stores {
		if s != nil {
			_ = s.Close() // nothing is in flight
		}
	}
}

// injectXDRFault injects a fault of the link or of the second cluster.
func (t *Trial) injectXDRFault(ctx context.Context, f testbed.Fault, r *rand.Rand) ([]string, error) {
	at := time.Now()
	nodes, err := t.clusterPair.Inject(ctx, f, r)
	for _, n := range nodes {
		t.recorder.recordMarker(at, result.EventFault, n, result.EventCode(f.Action))
		t.observer.Logf("%s %s", f.Action, n)
		t.xdr.faults = append(t.xdr.faults, linkFault{at, result.LinkFault{Action: string(f.Action), Node: n}})
	}
	return nodes, err
}

// awaitConvergence stops the writes, heals the XDR link if it is still cut, and waits until neither cluster has records
// left to ship.
func (t *Trial) awaitConvergence(ctx context.Context) {
	xdr := t.xdr
	if xdr == nil {
		return
	}
	if ctx.Err() != nil {
		xdr.stopWrites()
		return
	}
	if t.clusterPair.IsCut() {
		_, _ = t.injectXDRFault(ctx, testbed.Fault{Action: testbed.Heal, Node: testbed.Link}, nil) // healing the link cannot fail
	}
	t.recordPhase("waiting until the clusters are equal")
	t.observer.Statusf("waiting until the clusters are equal")
	began := time.Now()
	xdr.stopWrites()
	xdr.result = &result.Links{Format: result.LinksFormat, Faults: []result.LinkFault{}}
	if err := t.clusterPair.AwaitConvergence(ctx, convergeTimeout); err != nil {
		xdr.result.NotConvergedReason = err.Error()
		return
	}
	xdr.result.ConvergedAfterSec = new(time.Since(began).Seconds())
}

// compareClusters reads the records that were written to either cluster from both, and compares them.
func (t *Trial) compareClusters(ctx context.Context) error {
	xdr := t.xdr
	if xdr == nil || ctx.Err() != nil {
		return nil
	}

	t.recordPhase("comparing the clusters")
	var examples []string
	xdr.result.WrittenToBoth, examples = xdr.load.Audit(ctx)
	for _, text := range examples {
		t.observers.OnEvent(testbed.Event{At: time.Now(), Kind: result.EventAudit, Text: text})
	}

	// The workload's records were written only to the first cluster, so a read-back from the second checks their shipping.
	if t.Spec.ReadBack == 0 || !t.Driver.Audit().Enabled {
		return nil
	}
	second := t.clusterPair.Clusters[1]
	dial, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	cfg := headroom.Config{Seeds: second.Addrs(), Credentials: second.CredentialsDir(), Namespace: t.Spec.Namespace}
	there, err := headroom.Dial(dial, cfg)
	if err != nil {
		return fmt.Errorf("connect to cluster 2: %w", err)
	}
	defer there.Close()

	var found []drive.Finding
	xdr.result.Workload, found, err = t.Driver.ReadBackFrom(ctx, there, t.Spec.ReadBack, t.observer.BulkProgressFunc("compared"))
	for i := range found {
		found[i].Text = "second cluster: " + found[i].Text
	}
	t.recordFindings(found)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("read-back at the second cluster: %w", err)
	}
	return nil
}

// writeLinks completes the results of the link, writes them and returns the verdict. zero is the
// start of the measured phase.
func (t *Trial) writeLinks(zero time.Time) []result.Verdict {
	xdr := t.xdr
	if xdr == nil || xdr.result == nil {
		return nil
	}
	all := [2][]xdraudit.Marker{xdr.load.Markers(0, zero), xdr.load.Markers(1, zero)}
	for i, list := range all {
		// The two directions are named "1-2" and "2-1".
		lag, samples := xdr.summarizeLag(fmt.Sprintf("%d-%d", i+1, 2-i), list, zero)
		xdr.result.Lag = append(xdr.result.Lag, lag)
		for _, m := range samples {
			t.recorder.writer.WriteMarker(m)
		}
	}

	for _, f := range xdr.faults {
		f.AtSec = f.at.Sub(zero).Seconds()
		if f.Action == string(testbed.Heal) {
			f.CaughtUpSec = catchUpSeconds(slices.Concat(all[0], all[1]), f.at)
		}
		xdr.result.Faults = append(xdr.result.Faults, f.LinkFault)
	}
	t.recorder.writer.WriteLinks(xdr.result)
	return []result.Verdict{linksVerdict(xdr.result)}
}

// summarizeLag summarizes the replication lag of the markers that were shipped in one direction.
func (x *xdrState) summarizeLag(name string, list []xdraudit.Marker, zero time.Time) (result.LinkLag, []result.MarkerSample) {
	out := result.LinkLag{Link: name}
	var samples []result.MarkerSample
	var lags []time.Duration
	for _, m := range list {
		// A negative lag means that the marker never arrived.
		s := result.MarkerSample{TSec: m.At.Sub(zero).Seconds(), Link: name, LagMS: -1, Cut: x.wasCut(m)}
		switch {
		case m.Lag < 0:
			out.MarkersMissing++
		case !s.Cut:
			lags = append(lags, m.Lag)
		}
		if s.Cut {
			out.MarkersDuringCut++
		}
		if m.Lag >= 0 {
			s.LagMS = toMillis(m.Lag)
		}
		samples = append(samples, s)
	}

	slices.Sort(lags)
	out.Markers = int64(len(lags))
	out.P50MS = percentileMS(lags, 50)
	out.P99MS = percentileMS(lags, 99)
	out.MaxMS = percentileMS(lags, 100)
	return out, samples
}

// percentileMS returns percentile pct of sorted in milliseconds, or nil if there are too few samples. A percentile
// below 100 needs at least 100/(100-pct) samples, and the maximum needs one.
func percentileMS(sorted []time.Duration, pct int) *float64 {
	n := len(sorted)
	tooFewSamples := pct < 100 && n*(100-pct) < 100
	if n == 0 || tooFewSamples {
		return nil
	}
	return new(toMillis(sorted[min(n*pct/100, n-1)]))
}

// wasCut reports whether the link was cut while a marker was in flight.
func (x *xdrState) wasCut(m xdraudit.Marker) bool {
	var cut time.Time // the start of the current cut; zero while the link is up
	for _, f := range x.faults {
		switch {
		case f.Action == string(testbed.Cut) && cut.IsZero():
			cut = f.at
		case f.Action == string(testbed.Heal) && !cut.IsZero():
			if m.At.Before(f.at) && (m.Lag < 0 || m.At.Add(m.Lag).After(cut)) {
				return true
			}
			cut = time.Time{}
		}
	}
	return false
}

// catchUpSeconds returns the seconds from a heal until all markers written before it had arrived. It
// returns nil if one of them never arrived.
func catchUpSeconds(list []xdraudit.Marker, heal time.Time) *float64 {
	last := time.Duration(0)
	for _, m := range list {
		if m.At.After(heal) {
			continue
		}
		if m.Lag < 0 {
			return nil
		}
		last = max(last, m.At.Add(m.Lag).Sub(heal))
	}
	return new(last.Seconds())
}

// linksVerdict returns the verdict on whether the clusters converged without losing a write.
func linksVerdict(l *result.Links) result.Verdict {
	v := result.Verdict{Rule: result.RuleLinks, Level: result.Fail}
	a, b := l.WrittenToBoth, l.Workload
	switch missing := l.Lag[0].MarkersMissing + l.Lag[1].MarkersMissing; {
	case a.Bad()+b.Bad() > 0:
		v.Text = fmt.Sprintf("of %d records in two clusters %d differ, %d have lost a write, %d came back after their delete",
			a.Keys+b.Keys, a.Diverged+b.Diverged, a.Lost+b.Lost, a.Resurrected+b.Resurrected)
	case l.ConvergedAfterSec == nil:
		v.Text = "the clusters did not end up equal: " + l.NotConvergedReason
	case missing > 0:
		v.Text = fmt.Sprintf("%d markers never arrived at the other cluster", missing)
	case b.Keys == 0 && b.Unreadable > 0:
		v.Text = "no record of the workload could be read"
	case a.Keys == 0:
		v.Text = "no record was compared"
	default:
		v.Level = result.Info
		v.Text = fmt.Sprintf("both clusters are equal: %d records compared, none differs, none lost a write, no deleted one came back",
			a.Keys+b.Keys)
		if n := a.Unreadable + b.Unreadable; n > 0 {
			v.Level = result.Warn
			v.Text = fmt.Sprintf("%s; %d could not be read", v.Text, n)
		}
	}
	return v
}
