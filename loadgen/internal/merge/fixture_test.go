package merge

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/loadgen/result"
)

const ms = time.Millisecond

// plannedStart is the planned start of the measured phase of all shards.
var plannedStart = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// histogramPrecision allows for the three significant digits of a histogram.
var histogramPrecision = cmpopts.EquateApprox(0.002, 0)

func check(t *testing.T, name string, got, want any, opts ...cmp.Option) {
	t.Helper()
	if d := cmp.Diff(want, got, opts...); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

// A shard is the content of the run folder of one shard.
type shard struct {
	result.Summary
	seconds []second
	write   func(w *result.Writer) // adds further files, if not nil
}

// A second holds the operations of one kind that ended in one second.
type second struct {
	sec int
	op  string
	// ok counts the successful operations by response time. The service time is half of the
	// response time, and the scheduling lag is a tenth.
	ok                        map[time.Duration]int64
	failed, inDoubt, notFound int64
}

// threeShards returns a complete load whose shards started on time and have no samples.
func threeShards() []*shard {
	var list []*shard
	for i := range 3 {
		list = append(list, &shard{Summary: result.Summary{
			Format: result.Format, Loop: "open", Workload: result.Workload{Name: "cache", SHA256: "abc"},
			MeasuredFrom: plannedStart, DurationSec: 2, Operations: map[string]result.Operation{"get": {}},
			Shard: &result.Shard{Index: i, NumShards: 3, StartAt: plannedStart,
				ClockOffsetMS: new(0.0), ClockErrorMS: new(0.0), ClockSource: "target", ClockReference: "node1"},
		}})
	}
	return list
}

func (s *shard) writeSecond(t *testing.T, w *result.Writer, x second) {
	t.Helper()
	row := result.SeriesRow{TSec: x.sec, Op: x.op, Failed: x.failed, InDoubt: x.inDoubt, NotFound: x.notFound}
	for _, n := range x.ok {
		row.OK += n
	}
	w.WriteSeriesRow(row)
	from := s.MeasuredFrom.Add(time.Duration(x.sec) * time.Second)
	for kind, divisor := range map[result.Kind]time.Duration{result.Response: 1, result.Service: 2, result.SchedulingLag: 10} {
		h := result.NewHistogram()
		for latency, n := range x.ok {
			if err := h.RecordValues(int64(latency/divisor), n); err != nil {
				t.Fatal(err)
			}
		}
		w.WriteInterval(x.op, kind, h, from, from.Add(time.Second))
	}
	op := s.Operations[x.op]
	op.Count += row.OK + x.failed + x.inDoubt
	op.OK += row.OK
	op.Failed += x.failed
	op.InDoubt += x.inDoubt
	op.NotFound += x.notFound
	s.Operations[x.op] = op
}

// writeShards writes the run folders and returns them with the last shard first, because the
// order of the arguments must not matter.
func writeShards(t *testing.T, shards []*shard) (dirs []string) {
	t.Helper()
	for _, s := range shards {
		w, err := result.Create(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range s.seconds {
			s.writeSecond(t, w, x)
		}
		if s.write != nil {
			s.write(w)
		}
		w.WriteSummary(&s.Summary)
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		dirs = append([]string{w.Dir()}, dirs...)
	}
	return dirs
}

// tryMerge merges the shards with the options of spec and reads the merged run folder.
func tryMerge(t *testing.T, shards []*shard, spec Spec) (*result.Run, error) {
	t.Helper()
	spec.Shards, spec.Dir = writeShards(t, shards), filepath.Join(t.TempDir(), "merged")
	summary, err := WriteMergedRun(&spec)
	if err != nil {
		return nil, err
	}
	run, err := result.Open(spec.Dir)
	if err != nil {
		t.Fatal(err)
	}
	check(t, "run.json against the returned summary", &run.Summary, summary, cmpopts.EquateEmpty())
	return run, nil
}

func mustMerge(t *testing.T, shards []*shard, spec Spec) *result.Run {
	t.Helper()
	run, err := tryMerge(t, shards, spec)
	if err != nil {
		t.Fatal(err)
	}
	return run
}
