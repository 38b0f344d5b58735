package program

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/drive"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/loadgen/trace"
	"headroom/workloads"
	"headroom/workloads/command"
	"headroom/workloads/convert"
	"headroom/workloads/units"
)

// minReplaySpeed and maxReplaySpeed bound --speed.
const minReplaySpeed, maxReplaySpeed = 1e-6, 1e6

// addReplayFlags adds the flags of a replay. speedUsage describes --speed.
func addReplayFlags(f *pflag.FlagSet, r *rawFlags, speedUsage string) {
	f.StringVar(&r.replay, "replay", "", "replay the requests in `FILE` instead of a workload: a capture, Redis MONITOR output, or a Twitter or Meta cache trace (plain, gzip or zstd)")
	command.Var(f, &r.speed, "speed", "1", speedUsage, command.RangeParser(func(s string) (float64, error) {
		return units.ParseNumber(strings.TrimSuffix(s, "x"))
	}, minReplaySpeed, maxReplaySpeed))
}

// openTrace indexes a trace and shows the progress.
func openTrace(ctx context.Context, path string, opts trace.Options, stderr io.Writer) (*trace.Trace, error) {
	out, shown := newProgressPrinter(stderr), time.Now()
	defer out.stop()
	opts.Progress = func(rows int64) {
		if time.Since(shown) > 2*time.Second {
			shown = time.Now()
			out.Logf("reading the trace: %d rows", rows)
		}
	}
	return trace.Open(ctx, path, opts)
}

// traceName returns the workload name for a trace file.
func traceName(path string) string {
	return convert.WorkloadName(strings.TrimSuffix(strings.TrimSuffix(path, ".gz"), ".zst"))
}

// openReplay reads the trace of --replay, and derives the workload from it.
func (o *options) openReplay(ctx context.Context, r *rawFlags, stderr io.Writer) error {
	device := drivers.Scheme(r.target) == "device"
	opts := trace.Options{SkipHashes: device || strings.HasPrefix(strings.ToLower(r.target), "memcache")}
	opts.ReplayCollections = o.targetHasCollections(r)
	if device {
		opts.SkipOps = []workloads.Op{workloads.Operate, workloads.Touch}
	}
	t, err := openTrace(ctx, r.replay, opts, stderr)
	if err != nil {
		return err
	}
	o.Replay = &drive.Replay{Trace: t, Speed: r.speed}
	if o.Workload, err = t.FootprintWorkload(traceName(t.Info.File)); err != nil {
		return err
	}
	if device {
		o.Workload.TTL = 0
	}
	o.notes = append(o.notes, t.Info.String())
	return nil
}

// targetHasCollections reports whether the flags name Redis or Valkey, as the target or as the store of local nodes.
func (o *options) targetHasCollections(r *rawFlags) bool {
	if r.target == "" {
		store, _ := testbed.StoreNamed(o.Store)
		return store.Supports(testbed.FeatureCommands)
	}
	spec, err := drivers.Parse(r.target)
	return err == nil && redis.HandlesSpec(&spec)
}

// summarizeTrace converts a trace to a workload. The notes say what the workload leaves out.
func summarizeTrace(ctx context.Context, name string, in io.Reader) (*workloads.Workload, []convert.Note, error) {
	t, err := trace.Read(ctx, name, in, trace.Options{ReplayCollections: true})
	if err != nil {
		return nil, nil, err
	}
	defer t.Close()
	w, err := t.SummaryWorkload(traceName(name))
	if err != nil {
		return nil, nil, err
	}

	var notes []convert.Note
	note := func(applies bool, key string, kind convert.NoteKind, format string, args ...any) {
		if applies {
			notes = append(notes, convert.Note{Key: key, Kind: kind, Text: fmt.Sprintf(format, args...)})
		}
	}

	info := &t.Info
	note(true, "trace", convert.Approximated, "%d rows, %d requests, %d keys; %v", info.Rows, info.Requests, info.Keys, info.Commands)
	note(t.Timed, "mean rate", convert.UseFlag, "--rate %v", units.Rate(math.Max(0.01, float64(t.Rate()))))
	note(true, "records", convert.Approximated, "the keys that appear in the trace; the data set may be larger")
	note(true, "keys", convert.Approximated,
		"the hottest key has %.3g %% of the trace's requests; order, misses and key sizes are not kept", 100*t.HottestShare())
	note(info.AssumedSizes > 0, "value-size", convert.Approximated, "the trace does not state the size of %d keys", info.AssumedSizes)
	note(info.TruncatedValues > 0, "value-size", convert.Approximated,
		"%d requests have values above the limit of %v", info.TruncatedValues, units.Bytes(workloads.MaxValueSize))
	note(w.TTL > 0, "ttl", convert.Approximated, "the most frequent TTL of the writes")
	note(w.Fields > 0, "fields", convert.Approximated,
		"%.3g %% of the keys are hashes; all records get their mean number of fields, and each update or get-field uses one",
		100*t.HashShare())
	note(w.Fields == 0 && t.HashShare() > 0, "fields", convert.Approximated,
		"%.3g %% of the keys are hashes; they become plain values", 100*t.HashShare())
	note(len(w.Commands) > 0, "collections", convert.Approximated,
		"their commands become templates, which need Redis or Valkey; their keys are chosen uniformly")
	note(len(info.Skipped) > 0, "commands", convert.Dropped, "%v", info.Skipped)
	return w, notes, nil
}
