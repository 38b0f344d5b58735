package experiment

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
)

// injectedFault records a fault that was injected.
type injectedFault struct {
	fault        testbed.Fault
	nodes        []string
	at           time.Duration  // the time of the injection, on the driver's clock
	took         *time.Duration // nil for a fault that acts at once; a command sets it when it exits
	watcherIndex int            // index into the watcher's faults; -1 for an exec fault
}

// scheduledFaults returns the FaultFunc of the Spec's fault schedule, or nil if it has none.
func scheduledFaults(o *Spec) FaultFunc {
	if len(o.Faults) == 0 {
		return nil
	}
	return func(ctx context.Context, t *Trial, start time.Duration) {
		r := rand.New(rand.NewPCG(o.Seed, 0xfa17))
		for i, f := range o.Faults {
			if !timer.Sleep(ctx, start+f.At-t.Driver.Clock().Now()) {
				v := result.RuleFault.Undecidedf("the run ended before %d of its %d faults were injected", len(o.Faults)-i, len(o.Faults))
				if o.Limits.MaxFailover == 0 { // only a gate needs a proof for each fault
					v.Level, v.Undecided = result.Warn, false
				}
				t.faultVerdicts = append(t.faultVerdicts, v)
				return
			}
			if f.Action == testbed.Exec {
				t.startCommand(f)
			} else {
				t.Inject(ctx, f, r)
			}
		}
	}
}

// Inject injects a fault now and records it. It returns the affected nodes.
func (t *Trial) Inject(ctx context.Context, f testbed.Fault, r *rand.Rand) []string {
	out := testbed.Injection{At: time.Now()}

	// An XDR fault affects the link or the second cluster.
	isXDRFault := t.clusterPair != nil && t.clusterPair.ClusterForFault(f) != t.Cluster
	var took *time.Duration
	var err error
	switch {
	case isXDRFault:
		out.Nodes, err = t.injectXDRFault(ctx, f, r)
	case f.Action == testbed.Fill || f.Action == testbed.DeleteFill: // blocks until done, which delays the next scheduled fault
		if out.Nodes, err = t.injectFillOrEmpty(ctx, f); err == nil {
			took = new(time.Since(out.At))
			t.recordPhase("%s %s took %v", f.Action, f.Node, took.Round(time.Millisecond))
		}
	default:
		out, err = t.injectClusterFault(ctx, f, r)
	}

	if err != nil {
		t.observer.Logf("fault %v: %v", f, err)
		t.faultVerdicts = append(t.faultVerdicts, result.Verdict{Rule: result.RuleFault, Level: result.Fail,
			Text: string(f.Action) + " " + f.Node + " was not possible: " + err.Error()})
		t.recorder.recordEvent(out.At, result.EventFault, f.Node, string(f.Action)+" was not possible: "+err.Error())
	}

	if len(out.Nodes) == 0 || isXDRFault {
		return out.Nodes
	}
	for _, n := range out.Nodes {
		t.recorder.recordMarker(out.At, result.EventFault, n, result.EventCode(f.Action))
	}
	t.observer.Logf("%s %s", f.Action, strings.Join(out.Nodes, " "))
	t.faults = append(t.faults, injectedFault{
		fault:        f,
		nodes:        out.Nodes,
		at:           t.Driver.Clock().FromWall(out.At),
		took:         took,
		watcherIndex: len(t.Watcher.Faults()),
	})
	t.Watcher.RecordFault(f.Action, out.Nodes, out.At)
	return out.Nodes
}

// injectClusterFault injects a fault into the cluster. If a host timestamped the fault, a verdict states
// the accuracy of that timestamp.
func (t *Trial) injectClusterFault(ctx context.Context, f testbed.Fault, r *rand.Rand) (testbed.Injection, error) {
	out, err := t.Cluster.InjectTimed(ctx, f, r)
	if len(out.Nodes) == 0 {
		out.At = time.Now()
	} else if out.OnHosts {
		v := result.RuleFault.Verdictf(result.Info,
			"%s %s: timestamped on the host, within %.2f ms", f.Action, f.Node, toMillis(out.TimeUncertainty))
		if f.Action == testbed.Heal {
			v.Text += fmt.Sprintf("; the partition dropped %d packets", out.DroppedPackets)
			if out.DroppedPackets == 0 {
				v.Level = result.Warn
			}
		}
		t.faultVerdicts = append(t.faultVerdicts, v)
	}
	return out, err
}

// healPartitions ends the network partitions that the schedule left, so that all records can be
// read back.
func (t *Trial) healPartitions() {
	if t.Cluster == nil {
		return
	}
	for _, name := range t.Cluster.IsolatedNames() {
		if out, err := t.injectClusterFault(context.Background(), testbed.Fault{Action: testbed.Heal, Node: name}, nil); err == nil {
			t.recordPhase("healed %s, which was still cut off", name)
			t.Watcher.RecordFault(testbed.Heal, out.Nodes, out.At)
		}
	}
}

// injectFillOrEmpty injects a fill or an empty fault and returns the affected nodes.
func (t *Trial) injectFillOrEmpty(ctx context.Context, f testbed.Fault) (names []string, err error) {
	if f.Node == "random" {
		return nil, errors.New("name the node to fill, or all")
	}
	if t.filler == nil {
		if t.filler, err = headroom.NewFiller(ctx, t.Cluster.Addrs(), t.Cluster.CredentialsDir(), t.Spec.Namespace); err != nil {
			return nil, err
		}
	}
	names = t.Cluster.Names()
	if f.Node != "all" {
		names = []string{f.Node}
	}
	if f.Action == testbed.DeleteFill {
		return names, t.filler.DeleteRecords(ctx)
	}
	return names, t.filler.Fill(ctx, f.Node)
}

// recordFaults lists the injected faults, and records the events and meters from which their figures are computed.
func (t *Trial) recordFaults(report *drive.Report) []result.Fault {
	list := []result.Fault{}
	for i, f := range t.faults {
		list = append(list, result.Fault{AtSec: (f.at - report.MeasuredFrom).Seconds(), Action: string(f.fault.Action), Node: strings.Join(f.nodes, " ")})
		if f.took != nil {
			t.recorder.writer.WriteMeter(result.Meter{Name: result.FaultMeter(i), To: f.took.Microseconds()})
		}
		if f.watcherIndex < 0 {
			continue
		}

		recovery := t.Watcher.Faults()[f.watcherIndex]
		recordSettled := func(state result.EventCode, after time.Duration) {
			if after > 0 {
				t.recorder.OnEvent(testbed.Event{At: t.Driver.Clock().ToWall(f.at + after), Kind: result.EventSettled, Code: state, Fault: i + 1,
					Text: fmt.Sprintf("%s after fault %d, %s", state, i+1, list[i].Name())})
			}
		}
		recordSettled(result.ViewAgreed, recovery.ViewAgreedAfter)
		recordSettled(result.FullRedundancy, recovery.RestoredAfter)
	}
	return list
}

// faultTimes returns the times of the injected faults since the start of the measured phase.
func (t *Trial) faultTimes(report *drive.Report) (list []time.Duration) {
	for _, f := range t.faults {
		list = append(list, f.at-report.MeasuredFrom)
	}
	return list
}
