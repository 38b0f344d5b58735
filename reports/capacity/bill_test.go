package capacity

import (
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/analysis"
	"headroom/planner/plan"
	"headroom/planner/requirements"
)

func TestTheReportShowsTheWholeBill(t *testing.T) {
	testmark.Slow(t)
	r, err := requirements.Parse("zones.yaml", []byte(`version: 1
namespaces: [{name: a, storage: flash, records: 1.8G, value-size: 2kB, reads: 200k/s, writes: 100k/s, growth-per-month: 2}]
redundancy: {zones: 3, fail-zones: 1}
traffic: {read-from: master}
catalog: {types: [i4i.2xlarge]}
pipeline: 16
draws: 200
`))
	if err != nil {
		t.Fatal(err)
	}
	made, err := analysis.MakePlan(t.Context(), plan.Input{Requirements: r})
	if err != nil {
		t.Fatal(err)
	}
	if err := analysis.AddDeviceRows(t.Context(), made, analysis.CatalogDevices(plan.Input{Requirements: r}, made)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := made.Write(file); err != nil {
		t.Fatal(err)
	}
	p, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	_, md := render(t, p)
	for _, want := range []string{
		"Cost per month: **$38,664**", "Survives the loss of: **1 zone**", "$6,009 servers, $32,655 traffic",
		"| Cross-zone replication | $10,461 | 523,034 GiB at $0.02 |", "| Total | $38,664 |", "Not included: ",
		"| 1 zone (recommended) | 2 | 3 | 12 | i4i.2xlarge | $38,664 ($6,009 servers, $32,655 traffic) |", "| fail-zones |",
		"2 is read as 2%, not as 200%",
	} {
		if !strings.Contains(md, want) {
			t.Errorf("the report does not say %q", want)
		}
	}
}
