package model

import (
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestSetCurveKeepsTheUsablePoints(t *testing.T) {
	inf, v := math.Inf(1), Interval{200, 100, 400}
	m := Priors()
	m.Errors.P99 = 0.5
	m.SetCurve("file", LatencyCurve{Reads: []LatencyPoint{{Load: 1, P50: v, P99: v}}})
	m.SetCurve("", LatencyCurve{Copies: 2, Writes: []LatencyPoint{
		{Load: 0.7, P50: Interval{Value: 50}, P99: Interval{200, 100, inf}, P999: Interval{inf, 1, inf}},
		{Load: 0.9, P50: v, P99: Interval{inf, 1, inf}},
		{Load: math.NaN(), P50: v, P99: v},
		{Load: 0.1, P50: v, P99: v, P999: v},
	}})
	want := map[string]LatencyCurve{"dram": {Copies: 2, Writes: []LatencyPoint{
		{0.1, v, v, v}, {Load: 0.7, P50: Interval{50, 50, 50}, P99: Interval{200, 100, 200}}}}}
	path := filepath.Join(t.TempDir(), "model.json")
	if err := m.Save(path); err != nil {
		t.Fatal(err)
	}
	got, err := Load(path)
	if err != nil || !reflect.DeepEqual(got.Curves, want) || got.Errors.P99 != 0 {
		t.Fatalf("loaded %+v, %v; want curves %+v and no error of the p99", got, err, want)
	}
	for _, bad := range [][]LatencyPoint{{{0.5, v, v, v}, {0.4, v, v, v}}, {{1, v, v, v}}, {{0.5, v, Interval{1, 2, 3}, v}}} {
		m.Curves["file"] = LatencyCurve{Reads: bad}
		if err := m.Validate(); err == nil || !strings.Contains(err.Error(), "latency_curves.file") {
			t.Errorf("Validate of %v = %v, want an error that names the curve", bad, err)
		}
	}
}
