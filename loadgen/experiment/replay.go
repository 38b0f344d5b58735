package experiment

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/workloads"
)

const (
	// maxSkippedShare is the fraction of a trace's requests that may be skipped, moved or guessed
	// without a warning.
	maxSkippedShare = 0.01
)

// controlCommands access no data, so skipping them does not change the load much. The commands
// of a script or transaction appear in a trace by themselves.
var controlCommands = []string{
	"AUTH", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "DISCARD", "ECHO", "EXEC", "HELLO", "INFO", "MULTI", "PING",
	"QUIT", "READONLY", "REPLCONF", "SELECT", "UNWATCH", "WATCH",
}

// wipingCommands change all keys at once, so skipping even one of them matters.
var wipingCommands = []string{"FLUSHALL", "FLUSHDB", "SWAPDB"}

// preload prepares the target for a replay and returns the number of records written.
func (l *localGenerator) preload(ctx context.Context) (int64, error) {
	records := l.Spec.Replay.Trace.Info.PreloadedKeys + l.Spec.Workload.LoadStepsTotal()
	if l.dataSet != nil {
		return records, l.dataSet.Preload(ctx, l.Driver)
	}
	if _, err := l.Driver.LoadCommands(ctx, l.observer.BulkProgressFunc("preload")); err != nil {
		return 0, err
	}
	return records, l.Driver.Preload(ctx, l.observer.BulkProgressFunc("preload"))
}

// replayVerdicts collects the verdicts about a replay.
type replayVerdicts []result.Verdict

func (v *replayVerdicts) add(applies bool, level result.Level, format string, args ...any) {
	if applies {
		*v = append(*v, result.RuleReplay.Verdictf(level, format, args...))
	}
}

// levelForSkipped returns Warn if n is more than maxSkippedShare of all, and Info otherwise.
func levelForSkipped(n, all int64) result.Level {
	if float64(n) > maxSkippedShare*float64(all) {
		return result.Warn
	}
	return result.Info
}

// ReplayVerdicts lists how a replay differs from the traffic that its trace recorded.
func (sp *Spec) ReplayVerdicts() []result.Verdict {
	if sp.Replay == nil {
		return nil
	}
	var list replayVerdicts
	t := &sp.Replay.Trace.Info
	list.checkOmitted(t)
	list.checkGuessed(t)
	list.checkChanged(t)
	list.add(sp.Replay.Loop, result.Info,
		"the trace is repeated as needed; keys keep their values between repetitions, which can raise the hit ratio")
	list.add(sp.Replay.Loop && t.ExpiringKeys > 0, result.Info,
		"%d preloaded keys had a TTL, but do not expire, because the trace is repeated", t.ExpiringKeys)
	length := sp.Replay.Scale(sp.Replay.Trace.Length())
	list.add(!sp.Replay.Loop && sp.Warmup+sp.Duration < length, result.Info, "the run covers only the first %.3g %% of the trace",
		100*float64(sp.Warmup+sp.Duration)/float64(length))
	if n := sp.Replay.Trace.NumRoundedTTLs(sp.Replay.Speed); sp.roundsTTLs() {
		list.add(n > 0, levelForSkipped(n, t.Requests),
			"the TTLs of %d requests become over 10 %% longer, because the target rounds them up to whole seconds", n)
	}
	return list
}

// roundsTTLs reports whether the target expires records and takes their TTLs in whole seconds.
func (sp *Spec) roundsTTLs() bool {
	return !sp.store().Supports(testbed.FeatureMillisecondTTLs) && !sp.hasNullTarget() &&
		!redis.HandlesSpec(&sp.Target) && sp.Target.Scheme != "device"
}

// checkOmitted reports the traffic that is not replayed.
func (v *replayVerdicts) checkOmitted(t *result.Trace) {
	skipped := slices.DeleteFunc(slices.Clone(t.Skipped), func(c result.Command) bool { return slices.Contains(controlCommands, c.Name) })
	n, all := skipped.Total(), skipped.Total()+t.Commands.Total()
	v.add(levelForSkipped(n, all) == result.Warn, result.Warn,
		"%.1f %% of the trace's data commands are not replayed, so the load is lighter than the original: %v",
		100*float64(n)/float64(all), skipped)
	wiping := slices.DeleteFunc(skipped, func(c result.Command) bool { return !slices.Contains(wipingCommands, c.Name) })
	v.add(len(wiping) > 0, result.Warn, "commands on whole databases are not replayed, so later misses can become hits: %v", wiping)
	v.add(t.Incomplete, result.Warn, "the capture ended early because of an error or a failover, so its last requests may be missing")
}

// checkGuessed reports the properties of the traffic that the trace omits and the replay must assume.
func (v *replayVerdicts) checkGuessed(t *result.Trace) {
	d := &t.Deviations
	level, basis := levelForSkipped(d.GuessedReads, t.Requests), "so the hit ratio is uncertain"
	if t.HasServerHitCounts && t.HitRatio != nil {
		level, basis = result.Info, "to match the misses that the server counted"
	}
	v.add(d.GuessedReads > 0, level,
		"the trace does not show whether %d reads found their key; %d of them are replayed as misses, %s",
		d.GuessedReads, d.GuessedMisses, basis)
	v.add(d.GuessedConditions > 0, result.Info,
		"the trace does not show whether the conditions of %d conditional writes held", d.GuessedConditions)
	v.add(t.AssumedSizes > 0, result.Info,
		"the trace does not state the value size of %d of the %d preloaded keys; each got the size of its first write, or else the mean size",
		t.AssumedSizes, t.PreloadedKeys)
	v.add(d.UnknownTTLs > 0, levelForSkipped(d.UnknownTTLs, t.Keys),
		"the trace does not show whether %d of its %d keys had a TTL when it began; in the replay, they never expire",
		d.UnknownTTLs, t.Keys)
	v.add(d.CollectionRequests > 0, result.Info,
		"%d commands on lists, sets, sorted sets and streams use random members and scores; DEL and EXPIRE do not affect these keys",
		d.CollectionRequests)
	v.add(d.AssumedLengths > 0, result.Warn,
		"the trace does not state the length of %d collections; each starts empty if its first command adds to it, or else with 100 elements",
		d.AssumedLengths)
	v.add(d.PartialHashes > 0, levelForSkipped(d.PartialHashes, t.Keys),
		"%d hashes have more than %d fields and are preloaded with that many", d.PartialHashes, workloads.MaxFields)
}

// checkChanged reports the requests that are replayed at another time or in another form.
func (v *replayVerdicts) checkChanged(t *result.Trace) {
	d := &t.Deviations
	v.add(t.TruncatedValues > 0, result.Warn,
		"%d requests have values above the generator's limit of 1023 KiB per record and are replayed with that size", t.TruncatedValues)
	v.add(d.DelayedRequests > 0, levelForSkipped(d.DelayedRequests, t.Requests),
		"%d requests have an earlier timestamp than a request before them, and are moved to that request's time", d.DelayedRequests)
	v.add(d.MergedFields > 0, levelForSkipped(d.MergedFields, t.Requests),
		"%d requests name fields beyond the %d of a hash, and use other fields instead", d.MergedFields, workloads.MaxFields)
	v.add(d.RetypedKeys > 0, levelForSkipped(d.RetypedKeys, t.Keys),
		"%d keys are used both as a hash and as a plain value; the replay adds deletes and writes that give them the right type",
		d.RetypedKeys)

	var changes []string
	for _, c := range []struct {
		n    int64
		text string
	}{
		{d.SpreadRequests, "are spread over the second of their timestamp"},
		{d.SplitRequests, "are split off commands with several keys or steps"},
		{d.ApproximatedRequests, "are sent as a similar operation"},
		{d.FailedConditions, "are conditional writes without effect and are sent as touches"},
		{d.EmptyValues, "write one byte instead of an empty value"},
	} {
		if c.n > 0 {
			changes = append(changes, fmt.Sprint(c.n, " ", c.text))
		}
	}
	v.add(len(changes) > 0, result.Info, "of the %d requests, %s", t.Requests, strings.Join(changes, "; "))
	v.add(t.MeanKeyBytes > 0, result.Info,
		"the trace's keys have a mean of %d bytes; the replay uses the generator's own keys", t.MeanKeyBytes)
}

// DescribeLoad names the workload or the replay, and the size of its data set.
func (sp *Spec) DescribeLoad() string {
	w := sp.Workload
	if sp.Replay != nil {
		return fmt.Sprintf("replay %s, %d keys, %d of them preloaded", w.Name, w.Records, sp.Replay.Trace.Info.PreloadedKeys)
	}
	if !w.UsesRecords() {
		return fmt.Sprintf("workload %s, command templates", w.Name)
	}
	if w.Fields > 0 {
		return fmt.Sprintf("workload %s, %d records of %v in %d fields", w.Name, w.Records, w.ValueSize, w.Fields)
	}
	return fmt.Sprintf("workload %s, %d records of %v", w.Name, w.Records, w.ValueSize)
}
