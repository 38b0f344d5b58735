package result

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// filledAudit returns an audit in which every field is set. Each number is scale times the
// position of its field.
func filledAudit(t *testing.T, scale int) Audit {
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		for i := range v.NumField() {
			switch field := v.Field(i); {
			case field.Type() == reflect.TypeFor[*Witnesses](): // see TestSummedWitnessesClaimOnlyWhatEachPartShows
			case field.CanInt():
				field.SetInt(int64(scale * (i + 1)))
			case field.CanFloat():
				field.SetFloat(float64(scale * (i + 1)))
			case field.Kind() == reflect.Bool:
				field.SetBool(true)
			case field.Kind() == reflect.String:
				field.SetString(v.Type().Field(i).Name)
			case field.Kind() == reflect.Pointer:
				field.Set(reflect.New(field.Type().Elem()))
				fill(field.Elem())
			default:
				t.Fatalf("cannot fill %s: extend SumAudits and this test", v.Type().Field(i).Name)
			}
		}
	}
	var a Audit
	fill(reflect.ValueOf(&a).Elem())
	return a
}

func wantAudit(t *testing.T, got, want Audit) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("audit (-want +got):\n%s", diff)
	}
}

func TestSumAuditsCoversEveryField(t *testing.T) {
	parts := []Audit{filledAudit(t, 1), filledAudit(t, 100), filledAudit(t, 10)}
	want := filledAudit(t, 111)
	want.StaleAgeMaxMS = parts[1].StaleAgeMaxMS
	want.CostReadNS, want.CostWriteNS, want.CostCPUPct = 0, 0, 0
	wantAudit(t, SumAudits(parts), want)
	wantAudit(t, parts[0], filledAudit(t, 1)) // the parts are unchanged
}

func TestSumAuditsKeepsTheCaveatsOfEveryPart(t *testing.T) {
	got := SumAudits([]Audit{
		{Enabled: true, NotChecked: "3 scans"},
		{Why: "values are too short", NotChecked: "5 batches", EvictedWhy: "INFO is denied"},
		{Enabled: true, NotChecked: "3 scans", Linear: &LinearizabilityCheck{Promised: true, Violations: 1, First: "key 1"}},
		{Enabled: true, Linear: &LinearizabilityCheck{Violations: 2, First: "key 2"}},
		{Enabled: true},
	})
	wantAudit(t, got, Audit{Why: "values are too short", NotChecked: "3 scans; 5 batches", EvictedWhy: "INFO is denied",
		Linear: &LinearizabilityCheck{Promised: true, Violations: 3, First: "key 1"}})
	wantAudit(t, SumAudits(slices.Repeat([]Audit{{Enabled: true, Lost: 3}}, 2)), Audit{Enabled: true, Lost: 6})

	// The list stops growing at 2,000 bytes.
	for length, want := range map[int]int{1999: 1999 + len("; more"), 2000: 2000} {
		got := SumAudits([]Audit{{NotChecked: strings.Repeat("x", length)}, {NotChecked: "more"}})
		if len(got.NotChecked) != want {
			t.Errorf("a list of %d bytes grew to %d, want %d", length, len(got.NotChecked), want)
		}
	}
}

func TestSinceSubtractsEveryCounter(t *testing.T) {
	now, earlier, diff := filledAudit(t, 100), filledAudit(t, 1), filledAudit(t, 99)
	want := now
	for i, field := range reflect.VisibleFields(reflect.TypeFor[Audit]()) {
		if field.Type.Kind() == reflect.Int64 {
			reflect.ValueOf(&want).Elem().Field(i).Set(reflect.ValueOf(diff).Field(i))
		}
	}
	wantAudit(t, now.Since(&earlier), want)
}

func TestSummedWitnessesClaimOnlyWhatEachPartShows(t *testing.T) {
	a := Witnesses{Shards: 3, IntervalMS: 10, ResolutionMS: 40, FromSec: -1, Outages: []Outage{{StartSec: 1}},
		Pauses: []Pause{{5, 6}}, Replacements: []Replacement{{AtSec: 2, Primary: "a"}}}
	b := Witnesses{Shards: 2, IntervalMS: 20, ResolutionMS: 30, FromSec: 0.5, Unchecked: "why", Outages: []Outage{{StartSec: 2}},
		Pauses: []Pause{{3, 4}}, Replacements: []Replacement{{AtSec: 2.1, Primary: "a"}}}
	want := Witnesses{Shards: 2, IntervalMS: 20, ResolutionMS: 40, FromSec: 0.5, Unchecked: "why",
		Outages: []Outage{{StartSec: 1}, {StartSec: 2}}, Pauses: []Pause{{3, 4}, {5, 6}}, Replacements: a.Replacements}
	wantAudit(t, SumAudits([]Audit{{Witnesses: &a}, {}, {Witnesses: &b}}), Audit{Witnesses: &want})
}
