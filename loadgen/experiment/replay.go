package experiment

import (
	"context"
	"fmt"
	"slices"

	"headroom/loadgen/result"
)

const (
	ruleReplay = "REPLAY"
	// maxSkippedShare of a trace's commands may be skipped without a warning.
	maxSkippedShare = 0.01
)

// controlCommands access no data, so skipping them does not change the load much. The commands
// of a script or transaction appear in a trace by themselves.
var controlCommands = []string{"AUTH", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "DISCARD", "ECHO", "EXEC", "HELLO", "INFO", "MULTI", "PING",
	"QUIT", "READONLY", "REPLCONF", "SELECT", "UNWATCH", "WATCH"}

// preload prepares the target for a replay and returns the number of records written.
func (b *Session) preload(ctx context.Context) (int64, error) {
	records := b.Spec.Replay.Trace.Info.Preloaded
	if b.data != nil {
		return records, b.data.Preload(ctx, b.Driver)
	}
	return records, b.Driver.Preload(ctx, b.obs.Bulk("preload"))
}

// ReplayVerdicts lists how a replay differs from the traffic that its trace recorded.
func (o *Spec) ReplayVerdicts() (list []result.Verdict) {
	if o.Replay == nil {
		return nil
	}
	add := func(applies bool, level result.Level, format string, args ...any) {
		if applies {
			list = append(list, result.Verdict{Rule: ruleReplay, Level: level, Text: fmt.Sprintf(format, args...)})
		}
	}
	t := &o.Replay.Trace.Info
	skipped := slices.DeleteFunc(slices.Clone(t.Skipped), func(c result.Command) bool { return slices.Contains(controlCommands, c.Name) })
	share := float64(skipped.Total()) / float64(skipped.Total()+t.Commands.Total())
	add(share > maxSkippedShare, result.Warn, "%.1f %% of the trace's data commands are not replayed, so the load is lighter than the original: %v", 100*share, skipped)
	add(t.Truncated > 0, result.Warn, "%d requests have values above the generator's limit of 1023 KiB and are replayed with that size", t.Truncated)
	add(t.AssumedSizes > 0, result.Info, "the trace does not state the value size of %d of the %d preloaded keys; each got the size of its first write, or else the mean size",
		t.AssumedSizes, t.Preloaded)
	add(o.Replay.Loop, result.Info, "the trace is repeated as needed; keys keep their values between repetitions, which can raise the hit ratio")
	return list
}

// DescribeLoad names the workload or the replay, and the size of its data set.
func (o *Spec) DescribeLoad() string {
	w := o.Workload
	if o.Replay != nil {
		return fmt.Sprintf("replay %s, %d keys, %d of them preloaded", w.Name, w.Records, o.Replay.Trace.Info.Preloaded)
	}
	if w.Fields > 0 {
		return fmt.Sprintf("workload %s, %d records of %v in %d fields", w.Name, w.Records, w.ValueSize, w.Fields)
	}
	return fmt.Sprintf("workload %s, %d records of %v", w.Name, w.Records, w.ValueSize)
}
