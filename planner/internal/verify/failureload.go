package verify

import (
	"context"
	"math"
	"time"

	"headroom/loadgen/drive"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/planfile"
	"headroom/planner/topology"
	"headroom/workloads/numeric"
)

// A cluster with time to spare can recover although a busy one collapses, so nodes must be killed at the planned
// utilization. One machine cannot serve the planned load of a whole cluster. Its nodes share a few cores instead, a closed
// loop measures what they can serve together, and the test offers the planned share of that.

const (
	// minFailureTestRate gives the audit enough writes, in operations per second.
	minFailureTestRate = 1000
	// capacityDuration is the length of the closed loop. A longer one would not foresee the machine's drift any better.
	capacityDuration = 2 * time.Second
	// capacityInFlight is the requests that the closed loop keeps in flight for each core. Nodes that fall behind an open loop
	// serve large batches, so the capacity must be that of large batches too. With 64, it was a quarter to two thirds as high.
	capacityInFlight = 256
	// Operations on a dead server stay in flight until their deadline. The generator must hold the arrivals of
	// inFlightSeconds, or it would fall behind during a long failover, and its backlog would fail after the recovery.
	inFlightSeconds    = 1.5 * float64(drive.DefaultDeadline) / float64(time.Second)
	maxFailureTestRate = drive.MaxInFlight / inFlightSeconds
)

// failureLoad is the load under which nodes are killed.
type failureLoad struct {
	opsPerSec float64
	// capacity is the operations per second that the survivors can serve. It is zero if it was not measured, or if the test
	// machine limited the measurement.
	capacity float64
	// sharingDelay is the time that sharing their cores may add to the nodes' recovery. The work of a view change and of a
	// rebuild does not shrink with the load, so four nodes on one core take up to four times as long for it.
	sharingDelay time.Duration
}

// chooseFailureLoad returns the stated load, or else the one that gives the survivors of f the planned utilization.
func (v *verifier) chooseFailureLoad(ctx context.Context, f failure, set testSetup) (failureLoad, error) {
	if v.failureTestRate > 0 {
		return failureLoad{opsPerSec: v.failureTestRate}, nil
	}

	spec, err := v.newSpec(set)
	if err != nil {
		return failureLoad{}, err
	}
	spec.Closed = capacityInFlight * max(v.pinnedCores, 1)
	s := v.newSession(spec)
	defer s.Close()
	m, err := s.measure(ctx, f.name+"-capacity", 0, capacityDuration)
	if err != nil {
		return failureLoad{}, err
	}

	// Nodes that share their cores leave them to the survivors. Others take their cores with them.
	capacity := m.OpsPerSec()
	if v.pinnedCores >= set.Nodes {
		capacity *= float64(set.Nodes-len(f.nodes)) / float64(set.Nodes)
	}

	rate := min(min(v.plannedUse, maxOpenLoopShare)*capacity, maxFailureTestRate)
	load := failureLoad{opsPerSec: math.Round(max(rate, min(minFailureTestRate, capacity/2), minTestRate))}

	end := m.Summary.DurationSec
	usedAllCores := v.pinnedCores > 0 && m.UsedNodeCores(0, end) >= maxOpenLoopShare*float64(v.pinnedCores)
	if usedAllCores || m.Interference == "" && m.Disturbance(0, end) == "" {
		load.capacity = capacity
		load.sharingDelay = time.Duration((set.Nodes-1)/max(v.pinnedCores, 1)) * recoveryTime
	}
	return load, nil
}

// recordLoad records the load of the run m in its trial.
func (v *verifier) recordLoad(trial *planfile.FailureTest, load failureLoad, m *rig.Run) {
	trial.OpsPerSec = load.opsPerSec
	trial.LoadShare = numeric.FiniteOrNil(v.loadShare(load.opsPerSec, m))
	if load.capacity > 0 {
		trial.Utilization = new(load.opsPerSec / load.capacity)
		trial.LoadShare = numeric.FiniteOrNil(*trial.Utilization / v.plannedUse)
	}
}

// servingCores returns the cores with which a cluster of the planned machines serves clients.
func (v *verifier) servingCores(c topology.TestCluster) float64 {
	return float64(c.Primaries()) * v.rig.ProcessCores(v.evaluator.Demand.VCPU)
}

// plannedRatePerCore returns the mean planned operations per second of a core that serves clients.
func (v *verifier) plannedRatePerCore() float64 {
	d := &v.evaluator.Demand
	return (d.Reads + d.Writes) / v.servingCores(topology.PlannedTestCluster(v.recommended))
}

// failureTestCores returns the cores that the nodes of the failure test can use, if each test machine
// has the given number.
func (v *verifier) failureTestCores(perMachine int) float64 {
	c, cores := v.failureCluster(), float64(perMachine)
	if v.Hosts != nil {
		cores *= float64(c.Nodes)
	}
	return min(cores, v.servingCores(c))
}

// loadShare returns the load per core of a run in which nodes fail, as a share of the planned one.
func (v *verifier) loadShare(opsPerSec float64, m *rig.Run) float64 {
	return opsPerSec / v.failureTestCores(m.Machine().Cores) / v.plannedRatePerCore()
}

// whyTooLight says why a recovery under the given load confirms nothing about the planned load, or returns "".
func (v *verifier) whyTooLight(opsPerSec float64, m *rig.Run) string {
	if share := v.loadShare(opsPerSec, m); share < maxOpenLoopShare {
		return "the nodes were taken down at " + explain.LoadText(share)
	}
	return ""
}
