package main

import (
	"slices"
	"testing"

	"headroom/workloads/exit"
)

func TestCasesAreSelectedByNameOrGroup(t *testing.T) {
	selected, err := selectCases([]string{"links", "footprint", "gets"})
	var got []string
	for _, c := range selected {
		got = append(got, c.name)
	}
	if want := []string{"links", "idle", "memory", "connections", "links", "gets"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("selected %v, %v; want %v", got, err, want)
	}
	for _, names := range [][]string{nil, {"gets", "unknown"}} {
		if _, err := selectCases(names); err == nil {
			t.Errorf("selectCases(%v) succeeded, want an error", names)
		}
	}
}

func TestGroupsNameKnownCasesAndNamesAreUnique(t *testing.T) {
	seen := map[string]bool{delayCommand: true}
	for name := range caseGroups {
		seen[name] = true
		if _, err := selectCases([]string{name}); err != nil {
			t.Error(err)
		}
	}
	for _, c := range allCases {
		if seen[c.name] {
			t.Errorf("the name %s is used twice", c.name)
		}
		seen[c.name] = true
	}
}

func TestAFailureRunsTheCleanupsAndEndsTheRun(t *testing.T) {
	var log string
	step := func(name string) func() { return func() { log += name } }
	err := runCases(t.Context(), new(options), []benchCase{
		{name: "first", run: func(b *bench) {
			b.cleanup(step("a"))
			b.runInScope(func() { b.cleanup(step("b")) })
			b.cleanup(step("c"))
			failf("broken")
			log += "unreachable"
		}},
		{name: "second", run: func(*bench) { log += "second" }},
	})
	if err == nil || err.Error() != "first: broken" || log != "bca" {
		t.Errorf("steps %q, error %v; want bca, and that first is broken", log, err)
	}
}

func TestOnlyARequiredTargetFailsTheRun(t *testing.T) {
	f := func(median float64, required bool, want int) {
		t.Helper()
		var continued bool
		err := runCases(t.Context(), new(options), []benchCase{
			{run: func(b *bench) { b.record("ratio", median).setTarget(atLeast, 0.95).required = required }},
			{run: func(*bench) { continued = true }},
		})
		if got := exit.Code(err); got != want || !continued {
			t.Errorf("median %v: exit code %d, continued %v; want %d, true", median, got, continued, want)
		}
	}
	f(0.9, true, exit.TargetMissed)
	f(0.95, true, exit.Done)
	f(1.1, true, exit.Done)
	f(0.9, false, exit.Done)
}

func TestEveryOtherRoundIsReversed(t *testing.T) {
	var order string
	b := &bench{options: new(options), ctx: t.Context()}
	b.interleave(3, func() { order += "a" }, func() { order += "b" })
	if order != "abbaab" {
		t.Errorf("order = %s, want abbaab", order)
	}
}
