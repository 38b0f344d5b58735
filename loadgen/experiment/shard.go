package experiment

import (
	"context"
	"errors"
	"fmt"
	"time"

	"headroom/loadgen/internal/merge"
	"headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/node/linux"
	"headroom/node/timer"
)

const (
	// clockTimeout is how long a shard tries to compare its clock with a node's.
	clockTimeout = 5 * time.Second
)

// UseShard reduces the load to part i of n, which starts measuring at the given time. Each
// shard has its own records, because only the process that writes a key can audit it.
func (sp *Spec) UseShard(i, n int, at time.Time) error {
	switch {
	case sp.Nodes > 0:
		return errors.New("--shard: local nodes cannot be shared between generators; start them separately and give --target")
	case sp.isAutoRate():
		return errors.New("--shard: give --rate (of all shards together), the same to every shard; auto would differ")
	case sp.Closed > 0 && sp.Closed < n:
		return fmt.Errorf("--shard: %d clients are fewer than %d shards", sp.Closed, n)
	case sp.Pool.Connections > 0 && sp.Pool.Connections < n:
		return fmt.Errorf("--shard: %d connections are fewer than %d shards", sp.Pool.Connections, n)
	}

	sp.Shard = &result.Shard{Index: i, NumShards: n, StartAt: at, ClockSource: "unknown"}
	if ahead, bound, ok := linux.ClockOffset(); ok {
		sp.Shard.ClockOffsetMS = new(ahead.Seconds() * 1e3)
		sp.Shard.ClockErrorMS = new(bound.Seconds() * 1e3)
		sp.Shard.ClockSource = "kernel"
	}

	sp.reduceToShard(i, n)
	return nil
}

// reduceToShard reduces the load to part i of n.
func (sp *Spec) reduceToShard(i, n int) {
	// Round up: all shards need the same record count, because their workload hashes must match.
	sp.Workload.Records = (sp.Workload.Records + int64(n) - 1) / int64(n)
	if sp.Profile != nil {
		sp.Profile = sp.Profile.DividedBy(n)
	}
	sp.reducePoolToShard(i, n)
	if sp.Trace != nil {
		var mine []time.Duration
		for j := i; j < len(sp.Trace); j += n {
			mine = append(mine, sp.Trace[j])
		}
		sp.Trace = mine
	}
}

// awaitStart waits until the warm-up of a shard must begin.
func (l *localGenerator) awaitStart(ctx context.Context) error {
	s := l.Spec.Shard
	if s == nil || s.ClockSource == clockSourceController { // a controller starts its generators itself
		return nil
	}

	// Give each shard its own arrival times, even if all shards have the same seed.
	l.Driver.SetSeed(l.Spec.Seed + uint64(s.Index+1)<<32)

	wait := time.Until(s.StartAt) - l.Spec.Warmup
	if wait < 0 {
		return fmt.Errorf("shard %d/%d: its warm-up should have begun %v ago: choose a later --start-at, all shards must have loaded their records by then",
			s.Index, s.NumShards, -wait.Round(time.Millisecond))
	}

	l.compareClock(ctx)
	l.observer.Logf("shard %d of %d, warm-up starts in %v%s", s.Index, s.NumShards, wait.Round(time.Millisecond), describeClockOffset(s))
	l.recordPhase("waiting for the common start")
	if !timer.Sleep(ctx, time.Until(s.StartAt)-l.Spec.Warmup) {
		return ctx.Err()
	}
	return nil
}

// compareClock measures the offset between this machine's wall clock and the clock of the node with the lowest ID, so
// that all shards use the same reference. If the measurement fails, the shard keeps the kernel's estimate of its clock.
func (l *localGenerator) compareClock(ctx context.Context) {
	if l.poller == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, clockTimeout)
	defer cancel()
	c, err := headroom.MeasureClockOffset(ctx, l.credentials, l.clockAddr)
	if err != nil {
		l.observer.Logf("this machine's clock could not be compared with a node's: %v", err)
		return
	}
	s := l.Spec.Shard
	s.ClockOffsetMS, s.ClockErrorMS = new(toMillis(c.Offset)), new(toMillis(c.Error))
	s.ClockSource, s.ClockReference = "target", c.Node
}

func toMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// describeClockOffset describes a shard's clock offset, for the log line that announces its start.
func describeClockOffset(s *result.Shard) string {
	if s.ClockOffsetMS == nil {
		return "; the offset of this machine's clock is unknown"
	}
	against := "the kernel's time source"
	if s.ClockReference != "" {
		against = s.ClockReference + "'s"
	}
	return fmt.Sprintf("; its clock is %+.2f ms from %s, within %.2f ms", *s.ClockOffsetMS, against, *s.ClockErrorMS)
}

func (t *Trial) addShardToSummary() (list []result.Verdict) {
	if t.Spec.Shard == nil {
		return nil
	}
	s := *t.Spec.Shard
	s.ID = t.Summary.ID
	t.Summary.Shard = &s
	if w := t.Spec.Workload; s.NumShards > 1 && w.HasHottestKey() {
		list = append(list, result.RuleDelivered.Verdictf(result.Warn,
			"skew differs from the workload: each of the %d shards has its own hottest key, which gets about 1/%[1]d of the stated share",
			s.NumShards))
	}
	if late := shardStartDelay(&s, t.Summary.MeasuredFrom); late.Abs() > merge.StartTimeTolerance {
		list = append(list, result.RuleShard.Verdictf(result.Warn,
			"the measured phase began %v after the common start", late.Round(time.Millisecond)))
	}
	return list
}
