package verify

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/topology"
)

const (
	// maxTestNodes is the largest test cluster. The work of a view change and of a rebuild does not shrink with the load, so
	// more than maxNodesPerCore on one core would be busy with that alone.
	maxTestNodes    = 16
	maxNodesPerCore = 4
	// maxProcesses bounds the server processes of a test cluster whose nodes run several.
	maxProcesses      = 32
	maxProcessesQuick = 18
	// settleTimeout and readBackTimeout bound the waits after the load. Each usually takes a second.
	settleTimeout   = 30 * time.Second
	readBackTimeout = 15 * time.Second
	// maxRebuildOverrun bounds the time by which a second run is longer, so that its load outlasts the rebuild.
	maxRebuildOverrun = 2 * time.Minute
	// failureTestBytes makes a rebuild compete with the load for some seconds. With a quarter of it, nodes that collapse under
	// a long rebuild often passed.
	failureTestBytes = 64 << 20
	// recoveryTime is how long operations may fail after a failure was detected.
	recoveryTime = 2 * time.Second
	// minSuccessShare is the share of the operations after the recovery window that must succeed.
	minSuccessShare = 0.999
)

// failure is a set of nodes that are lost at the same instant.
type failure struct {
	name        string // the name of the run folder
	description string
	nodes       []int
	racks       int // the number of whole racks among the lost nodes
}

// failureCluster returns the cluster for the failure tests. It is the planned cluster, scaled down if that is too large
// for the test machines, with the same racks, replicas and tolerated failures.
func (v *verifier) failureCluster() topology.TestCluster {
	red := &v.Plan.Requirements.Redundancy

	// The survivors must be able to hold all replicas, and must be a majority.
	limits := topology.TestClusterLimits{
		MinNodes:     max(v.recommended.Copies+red.FailNodes, 2*red.FailNodes+1),
		MaxProcesses: fullOrQuick(v, maxProcesses, maxProcessesQuick),
	}
	maxNodes := maxTestNodes
	if v.rig.ExpectedRecovery().Rebuilds && v.pinnedCores > 0 {
		forRacks := 2 * v.recommended.Racks * min(red.FailRacks, 1) // only a rack of several nodes tests the placement
		maxNodes = min(maxNodes, max(maxNodesPerCore*v.pinnedCores, forRacks))
	}
	limits.MaxNodes = max(maxNodes, limits.MinNodes, 2*red.FailRacks+1)
	if v.Hosts != nil {
		limits.MaxNodes = max(len(v.Hosts.Inventory.Nodes), v.recommended.Copies+red.FailNodes, 2*red.FailRacks+1)
	}
	return v.rig.FailureCluster(v.recommended, limits)
}

// plannedFailures returns the failures that the plan promises to survive. Each has the nodes that are
// the worst to lose.
func (v *verifier) plannedFailures() (list []failure) {
	red := &v.Plan.Requirements.Redundancy
	c := v.failureCluster()
	if red.FailRacks > 0 {
		f := failure{name: "rack-failure", racks: red.FailRacks}
		for rank := c.Nodes - 1; rank >= 0; rank-- {
			if rank%c.Racks < red.FailRacks {
				f.nodes = append(f.nodes, v.rig.NodeToKill(c, rank))
			}
		}
		f.description = fmt.Sprintf("%d of %d zones (%d of %d nodes)", red.FailRacks, c.Racks, len(f.nodes), c.Nodes)
		list = append(list, f)
	}
	if red.FailNodes > red.FailRacks { // otherwise the rack failure already has that many nodes
		f := failure{name: "node-failure", description: fmt.Sprintf("%d of %d nodes", red.FailNodes, c.Nodes)}
		for rank := range red.FailNodes {
			f.nodes = append(f.nodes, v.rig.NodeToKill(c, rank))
		}
		list = append(list, f)
	}
	return list
}

// failureTests inject each failure under an audited load. They also measure the failover time if
// the topology has no rebuild test to do so.
func (v *verifier) failureTests() (list []test) {
	for _, f := range v.plannedFailures() {
		t := test{"losing " + f.description + " under load", []string{resourceRedundancy}, startupTime + warmupDuration + v.failureTestDuration(),
			func(ctx context.Context) ([]finding, error) { return v.runFailureTest(ctx, f) }}
		if !v.rig.ExpectedRecovery().Rebuilds {
			t.resources = append(t.resources, resourceFailover)
		}
		if v.recommended.Witnesses > 0 {
			t = untestableFailure(f)
		}
		list = append(list, t)
	}
	return list
}

// untestableFailure reports a failure of a cluster with a witness as not checked. The testbed starts no witness, and a
// cluster without it could lose a quorum that the planned one keeps.
func untestableFailure(f failure) test {
	text := "the loss of " + f.description + " was not tested, because verify cannot start the plan's witness"
	skipped := finding{resource: resourceRedundancy, name: f.name, verdict: planfile.NotChecked, text: text}
	return test{"skipping the loss of " + f.description, []string{resourceRedundancy}, 0,
		func(context.Context) ([]finding, error) { return []finding{skipped}, nil }}
}

func (v *verifier) failureTestDuration() time.Duration {
	return timeBeforeKill + v.recoveryWindow() + v.PhaseDuration
}

// recoveryWindow returns the time after a failure in which operations may fail.
func (v *verifier) recoveryWindow() time.Duration {
	return time.Duration(math.Ceil(v.rig.FailoverWait(v.Plan.Requirements)))*time.Second + recoveryTime
}

func (v *verifier) runFailureTest(ctx context.Context, f failure) ([]finding, error) {
	d, c := &v.evaluator.Demand, v.failureCluster()
	data := newDataset(d.RecordBytes, fullOrQuick[int64](v, 100_000, 60_000), failureTestBytes)
	data = v.splitIntoFields(data, v.failureTestShape(data), minValueBytes)
	// At least a tenth of the operations are writes, so that the audit can find lost ones.
	set := testSetup{TestCluster: c, data: data, readShare: min(v.readShare(), 0.9)}
	load, err := v.chooseFailureLoad(ctx, f, set)
	if err != nil {
		return nil, err
	}

	spec, err := v.newSpec(set)
	if err != nil {
		return nil, err
	}
	spec.Duration = v.failureTestDuration()
	if v.runSuffix != "" { // the second run decides whether the cluster has collapsed, or only recovers slowly
		spec.Duration += max(load.sharingDelay, min(v.rebuildOverrun, maxRebuildOverrun))
	}
	spec.InFlight = int(min(max(load.opsPerSec, minFailureTestRate)*inFlightSeconds, drive.MaxInFlight))
	spec.Audit = true
	spec.ReadBack = readBackTimeout
	spec.Settle = settleTimeout
	spec.Pin = load.capacity > 0 // without a known utilization, the nodes may as well use every core

	// A server that loses power closes no connection. Requests pile up until the others notice its silence, and that burst
	// makes a cluster collapse that survives a killed process.
	rig.AddFaults(spec, testbed.Stop, timeBeforeKill, f.nodes...)
	m, err := v.runOnce(ctx, f.name, spec, load.opsPerSec)
	if err != nil {
		return nil, err
	}

	scale := &v.result.TestCluster
	scale.Nodes = c.Nodes
	scale.OpsPerSec = load.opsPerSec
	scale.Records = data.records
	scale.ValueSize = fmt.Sprintf("%dB", data.valueBytes)
	scale.RateScale = (d.Reads + d.Writes) / load.opsPerSec
	scale.DataScale = d.Records / float64(data.records)

	list := append(v.placementFindings(f), v.survivalFinding(m, f, c, load))
	if !v.rig.ExpectedRecovery().Rebuilds {
		list = append(list, v.failoverFinding(m, "a server freezes"))
	}
	return list, nil
}

// placementFindings refutes a plan whose own placement does not survive a failure.
func (v *verifier) placementFindings(f failure) []finding {
	risk := v.rig.PlacementRisk(v.recommended, topology.Loss{Nodes: len(f.nodes), Racks: f.racks, Text: f.description})
	if risk == "" {
		return nil
	}
	return []finding{{resource: resourceRedundancy, name: f.name + " placement", verdict: planfile.Refuted, deterministic: true, text: risk}}
}

// unhealthyStart is the doubt about a test whose cluster did not serve its load even with all nodes.
const unhealthyStart = "operations failed before the fault"

// survivalProblems lists the ways in which a cluster did not survive a failure. doubt, if not empty, explains why the
// test machine may have caused all the problems.
func (v *verifier) survivalProblems(run *rig.Run, load failureLoad, mustRebuild bool) (problems []string, doubt string) {
	// With commit: master, the requirements accept the loss of the latest writes.
	audit := &run.Summary.Audit
	lostPromisedWrites := store.WritesWait(v.store, v.Plan.Requirements) && audit.Lost+audit.FalseNotFound > 0
	if lostPromisedWrites || audit.Corrupt > 0 {
		problems = append(problems, fmt.Sprintf("%d acknowledged writes were lost, %d reads missed a record and %d values were corrupt",
			audit.Lost, audit.FalseNotFound, audit.Corrupt))
	}
	if n := run.UnavailablePartitions(); n > 0 {
		problems = append(problems, fmt.Sprintf("%d partitions stayed unavailable", n))
	}

	// An overloaded machine explains timeouts and a slow rebuild, but not the problems above. Nodes whose capacity is known
	// are meant to be busy.
	switch from, to := timeBeforeKill.Seconds(), run.Summary.DurationSec; {
	case len(problems) > 0:
	case run.FailedBefore(from) > 1-minSuccessShare:
		doubt = unhealthyStart
	case load.sharingDelay > 0 && run.SuccessShare(from+(v.recoveryWindow()+load.sharingDelay).Seconds()) >= minSuccessShare:
		doubt = "the nodes shared a core, and recovered later"
	case load.capacity > 0:
		doubt = run.Disturbance(from, to)
	default:
		doubt = run.Contention(from, to)
	}

	if audit.ReadBackFailed > 0 {
		problems = append(problems, audit.UnreadableVerdict().Text)
	}
	if share := run.SuccessShare((timeBeforeKill + v.recoveryWindow()).Seconds()); !(share >= minSuccessShare) {
		problems = append(problems, fmt.Sprintf("only %.1f%% of the operations succeeded after the failover", 100*share))
	}
	if mustRebuild && slices.ContainsFunc(run.Summary.Faults, func(f result.Fault) bool { return f.RedundancyRestoredSec == nil }) {
		problems = append(problems, "redundancy was not restored")
	}
	return problems, doubt
}

// survivalFinding checks that a cluster kept its data, served requests and recovered as its topology should.
func (v *verifier) survivalFinding(m *rig.Run, f failure, c topology.TestCluster, load failureLoad) finding {
	audit, expected := &m.Summary.Audit, v.rig.ExpectedRecovery()
	if expected.Rebuilds && c.Nodes-len(f.nodes) < v.recommended.Copies {
		expected = topology.ExpectedRecovery{Outcome: "the cluster served requests with fewer replicas than the replication factor"}
	}
	problems, doubt := v.survivalProblems(m, load, expected.Rebuilds)

	trial := planfile.FailureTest{Nodes: c.Nodes, Killed: len(f.nodes), Racks: f.racks, Run: m.Dir,
		Passed: len(problems) == 0 && audit.LossChecked()}
	v.recordLoad(&trial, load, m)
	conditions := fmt.Sprintf(" at %.0f operations/s", trial.OpsPerSec)
	if text := explain.FailureLoadText(&trial); text != "" {
		conditions += " (" + text + ")"
	}

	out := finding{
		resource: resourceRedundancy, name: f.name, verdict: planfile.Confirmed, runDir: m.Dir, deterministic: audit.Corrupt > 0,
	}
	out.text = "after the loss of " + f.description + conditions + ", " + strings.Join(problems, ", and ")
	switch {
	case len(m.Summary.Faults) < len(f.nodes):
		out.verdict, out.text = planfile.NotChecked, "the loss of "+f.description+" could not be injected"
	case len(problems) > 0 && doubt != "":
		out.markUndecided(doubt)
		out.isVoid = doubt == unhealthyStart
	case len(problems) > 0:
		out.verdict = planfile.Refuted
	case !audit.LossChecked():
		out.verdict = planfile.NotChecked
		out.text += expected.Outcome + ", but lost writes could not be checked"
	default:
		out.text += fmt.Sprintf("%s, and %d of %d checked writes were lost", expected.Outcome, audit.Lost, audit.WritesChecked())
		out.confirmedMeasurement = "recovery from the loss of " + f.description + conditions
		if trial.LoadShare != nil && *trial.LoadShare < maxOpenLoopShare {
			out.verdict = planfile.Consistent
		}
		if smaller := v.describeScaleDown(c); smaller != "" {
			out.verdict = planfile.Consistent
			out.text += " (" + smaller + ")"
		}
		if overrun := rebuildOverrun(m); expected.Rebuilds && overrun > 0 {
			// A rebuild is slower under load, so the second run gets twice the missing time.
			out.verdict, out.isVoid, v.rebuildOverrun = planfile.Consistent, true, 2*overrun+v.PhaseDuration
			out.text += ", but the load ended before the rebuild"
		}
	}

	trial.Reason = out.text
	v.result.FailureTests = append(v.result.FailureTests, trial)
	return out
}

// rebuildOverrun returns the time for which the load should have continued to show a second of service after the last rebuild.
func rebuildOverrun(m *rig.Run) (overrun time.Duration) {
	for _, f := range m.Summary.Faults {
		if f.RedundancyRestoredSec != nil {
			seconds := f.AtSec + *f.RedundancyRestoredSec - m.Summary.DurationSec
			overrun = max(overrun, time.Duration(seconds*float64(time.Second))+time.Second)
		}
	}
	return overrun
}

// describeScaleDown says how a test cluster is smaller than the planned one, or returns "".
func (v *verifier) describeScaleDown(c topology.TestCluster) string {
	switch planned := topology.PlannedTestCluster(v.recommended); {
	case c.Nodes < planned.Nodes:
		return fmt.Sprintf("the plan has %d servers", planned.Nodes)
	case c.Shards < planned.Shards:
		return fmt.Sprintf("with %d of the planned %d shards", c.Shards, planned.Shards)
	}
	return ""
}
