package daemon

import (
	"errors"
	"log/slog"
	"time"

	"headroom/node/cgroup"
	"headroom/node/cluster"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/member/quorum"
)

// environment is what all parts of a Node may read. Start fills it in step by step, in the order below, and it is
// constant afterwards. The parts exist before those steps, so they point to it: a copy of a field could be nil.
type environment struct {
	monotonicClock
	cfg             Config
	fatalErr        chan error       // capacity 1: the reason why the node cannot continue
	usableResources cgroup.Resources // the cores and memory available at startup
	inFlightBudget  *inflight.Budget // limits the memory of requests and responses in flight

	id         cluster.NodeID
	log        *slog.Logger
	core       *member.Node
	namespaces namespaceList
	addr       string          // the advertised host:port
	done       <-chan struct{} // closed when the node stops
}

func (e *environment) fail(text string) {
	trySend(e.fatalErr, errors.New(text))
}

func (e *environment) newOutcome(done string, err error) Outcome {
	o := Outcome{Node: e.id.String(), Done: done}
	if err != nil {
		o.Error, o.Again = err.Error(), errors.Is(err, quorum.ErrViewChanging)
	}
	return o
}

// readClocks reads the monotonic and the wall clock with one call, which takes 20 ns longer than
// reading one clock. After the machine was suspended, the system corrects the wall clock before any process runs.
func (e *environment) readClocks() (cluster.Instant, int64) {
	t := time.Now()
	wall := t.UnixNano()
	if skew := e.cfg.injectedClockSkew; skew != nil {
		wall += skew.Load()
	}
	return cluster.Instant(t.Sub(e.startedAt)), wall
}

// monotonicClock is the clock of all cluster.Instant values of a node.
type monotonicClock struct{ startedAt time.Time }

// monotonicNow returns the monotonic time since the node started.
func (c *monotonicClock) monotonicNow() cluster.Instant {
	return cluster.Instant(time.Since(c.startedAt))
}
