package study

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
)

// eachSecond is an observer that calls a function after each measured second.
type eachSecond struct {
	experiment.Quiet
	call func(second int)
}

func (s eachSecond) OnSecond(p drive.Progress) {
	if p.Second >= 0 {
		s.call(p.Second)
	}
}

func TestARunFolderCanBeReadWhileTheRunLasts(t *testing.T) {
	testmark.Slow(t)
	o := nullSpec(t)
	o.Think, o.Warmup, o.Duration = time.Millisecond, 0, time.Hour
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var live *result.Run
	var liveErr error
	_, err := experiment.Run(ctx, o, eachSecond{call: func(second int) {
		if second == 1 {
			live, liveErr = summary.Open(o.Dir)
			stop()
		}
	}})
	final, openErr := summary.Open(o.Dir)
	must(t, err, liveErr, openErr)
	var ok int64
	seen := map[result.SeriesRow]bool{}
	for _, row := range final.Series {
		key := result.SeriesRow{TSec: row.TSec, Op: row.Op}
		if seen[key] {
			t.Errorf("series.csv has second %d of %s twice", row.TSec, row.Op)
		}
		seen[key] = true
		if row.TSec < 2 {
			ok += row.OK
		}
	}
	if s := &live.Summary; !s.Incomplete || s.DurationSec != 2 || s.All.OK != ok || s.All.Response.Samples != ok || s.Loop != "closed" {
		t.Errorf("during the run: %+v, want an incomplete run of 2 s with %d operations", s, ok)
	}
	if final.Summary.Incomplete {
		t.Error("the finished run is marked as incomplete")
	}
}

func TestAnInterruptedStudyReturnsWriteErrors(t *testing.T) {
	testmark.Slow(t)
	o := nullSpec(t)
	o.SLO = []result.Limit{{Percentile: "p50", P: 0.5, LatencyUS: 1e7}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	_, err := FindKnee(ctx, o, &KneeSpec{Budget: time.Hour, MaxProbeDuration: time.Minute, StartRate: 100}, eachSecond{call: func(int) {
		_ = os.Mkdir(filepath.Join(o.Dir, "runs", "001-probe-100", "meters.csv"), 0o700) // it exists after the first call
		stop()
	}})
	if !errors.Is(err, result.ErrWrite) {
		t.Errorf("knee returned %v, want a write error", err)
	}

	ctx, stop = context.WithCancel(t.Context())
	defer stop()
	m := oneCell(t, nil, func(string) error {
		stop()
		return errors.Join(ctx.Err(), result.ErrWrite)
	})
	if err := m.run(ctx, experiment.Quiet{}); !errors.Is(err, result.ErrWrite) {
		t.Errorf("matrix returned %v, want a write error", err)
	}
}
