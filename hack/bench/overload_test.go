package main

import (
	"errors"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/hlog"
	runresult "headroom/loadgen/result"
	"headroom/loadgen/target"
)

func TestALoadCountsOnlyIfTheGeneratorKeptUp(t *testing.T) {
	f := func(name string, r drive.Report, lagUS *float64, want bool) {
		t.Helper()
		r.All.SchedulingLag.P99 = lagUS
		if got := wasOffered(&r); got != want {
			t.Errorf("%s: wasOffered = %v, want %v", name, got, want)
		}
	}
	f("punctual", drive.Report{}, new(900.0), true)
	f("late", drive.Report{}, new(60_000.0), false)
	f("unknown lag", drive.Report{}, nil, false)
	f("held back", drive.Report{TimesHeldBack: 1}, new(900.0), false)
	f("shed", drive.Report{Shed: 1}, new(900.0), false)
}

// stalledTarget has one lane, which accepts calls until it is full and completes none.
type stalledTarget struct {
	target.Lane
	space int
}

func (s *stalledTarget) NewLane(inFlight int, _ func(*target.Result)) (target.Lane, error) {
	s.space = inFlight
	return s, nil
}

func (s *stalledTarget) Submit(*target.Op) error {
	if s.space == 0 {
		return target.ErrFull
	}
	s.space--
	return nil
}

func TestAFullClientFailsACallInsteadOfDelayingIt(t *testing.T) {
	lane, err := refusingTarget{new(stalledTarget), 2}.NewLane(100, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []error{nil, nil, errRefused} {
		if got := lane.Submit(new(target.Op)); !errors.Is(got, want) {
			t.Errorf("call %d: Submit = %v, want %v", i+1, got, want)
		}
	}
}

func TestTheSinkCollectsOnlyResponseTimes(t *testing.T) {
	sink := responseSink{hlog.NewCounts()}
	late := hlog.NewCounts()
	late.Record(3 * time.Second)
	for _, kind := range runresult.Kinds {
		sink.WriteInterval("update", kind, late, time.Time{}, time.Time{})
	}
	if got := sink.CountAbove(float64(2 * time.Second)); got != 1 {
		t.Errorf("%d late calls, want 1", got)
	}
}
