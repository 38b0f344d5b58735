package daemon

import (
	"context"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
)

const (
	// A node becomes idle after sweepsUntilIdle consecutive runs of the periodic tasks (one second) have found nothing
	// in flight. The control plane then runs the periodic tasks during its own turns, at most once per idleInterval, so
	// that the process wakes up once for both. As a result, a node that is idle takes longer to resend a lost message.
	sweepsUntilIdle = 100
	idleInterval    = 50 * time.Millisecond
	// maxIdleInterval is the longest interval between periodic tasks if the control plane has no turn, as with
	// a long heartbeat interval.
	maxIdleInterval = 250 * time.Millisecond
)

// periodicTasks schedules a node's periodic tasks: resending lost messages, expiring requests, reporting
// migration progress, setting the migration rate and detecting overload.
type periodicTasks struct {
	*environment
	ready    *readiness
	join     *joinState
	governor *migrationGovernor
	load     loadMonitor

	mu               sync.Mutex // guards all below; held during the periodic tasks
	timer            *time.Timer
	idle             bool            // whether the control plane runs the periodic tasks; see sweepsUntilIdle
	emptySweeps      int             // consecutive runs that found nothing in flight
	lastRun          cluster.Instant // when the periodic tasks last ran
	nextRateAdjustAt cluster.Instant // when to next report progress to the peers and adjust the migration rate
}

// run runs the periodic tasks until ctx ends, except when the control plane has just run them.
func (t *periodicTasks) run(ctx context.Context) {
	defer t.timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.timer.C:
		}
		t.mu.Lock()
		t.runLocked()
		t.scheduleLocked()
		t.mu.Unlock()
	}
}

// runIfIdle runs the periodic tasks if the node is idle and they are due. It does not reset the timer
// while the node stays idle, because that would wake a thread.
func (t *periodicTasks) runIfIdle() {
	if !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	if !t.idle {
		return
	}
	t.runLocked()
	if !t.idle { // this run has found work
		t.scheduleLocked()
	}
}

// scheduleLocked sets the timer for the next run.
func (t *periodicTasks) scheduleLocked() {
	period := member.SweepEvery
	if t.idle {
		period = maxIdleInterval
	}
	t.timer.Reset(period)
}

// runLocked runs the periodic tasks, unless the node is idle and they have just run.
func (t *periodicTasks) runLocked() {
	now := t.monotonicNow()
	if t.idle && now.Sub(t.lastRun) < idleInterval {
		return
	}
	t.lastRun = now
	t.emptySweeps++
	if t.core.SweepRequests() {
		t.emptySweeps = 0
	}

	if now >= t.nextRateAdjustAt {
		// Subtract half a sweep interval, so that a timer that fires slightly late does not delay the adjustment by
		// a whole sweep.
		t.nextRateAdjustAt = now.Add(throttleInterval - member.SweepEvery/2)
		t.core.SendProgress()
		t.ready.update()
		t.join.updateCaughtUp()
		if t.governor.adjustMigrationRate() {
			t.emptySweeps = 0 // do not become idle: a running migration needs regular rate adjustments
		}
	}

	if now.Sub(t.load.measuredAt) >= usageInterval {
		t.load.update(t.log, now, t.load.measure(t.environment, now))
	}

	t.idle = t.emptySweeps > sweepsUntilIdle
}
