package size

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

func TestTheMeasuredDriveDoesNotLimitCatalogTypes(t *testing.T) {
	testmark.Slow(t)
	cfg := config(t, "file")
	cfg.Requirements = parse(t, "- {name: a, storage: flash, records: 10M, reads: 20k/s}\ncatalog: {types: [i4i.xlarge]}\ndraws: 100")
	j, err := prepareJob(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	j.host.Cores, j.host.MemBytes = 4, 32<<30
	s := j.devices[0]
	s.capacityBytes = 1e12
	s.curve = &result.Curve{Name: s.label, Device: &s.Device, Nodes: 2, Points: []result.CurvePoint{{OpsPerSec: 5000, MeetsLimits: true}}}
	compare := func() (own, listed planfile.SizingOption, best *devicePlan) {
		m := fitted(t)
		slow := m.Devices["cloud-network"]
		slow.Origin = model.Measured
		m.Devices = map[string]model.Device{s.modelName(): slow}
		j.describeDrives(m)
		if best, err = j.compareOptions(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		options := best.plan.Sizing.Options
		measured := slices.IndexFunc(options, func(o planfile.SizingOption) bool { return o.Type == planfile.MeasuredType })
		return options[measured], options[1-measured], best
	}
	if own, listed, best := compare(); own.LowerBound || own.Nodes < 12 || !listed.CatalogLimits || listed.Nodes != 3 ||
		j.verifyConfig(best).Device != "" {
		t.Errorf("undisturbed: %+v and %+v", own, listed)
	}
	dir := j.stepDir(profilePrefix + s.slug())
	if err := errors.Join(os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, disturbedFile), []byte(result.BySteal), 0o644)); err != nil {
		t.Fatal(err)
	}
	own, listed, best := compare()
	if !own.LowerBound || own.Nodes < 12 || listed.LowerBound || !listed.CatalogLimits || listed.Nodes != 3 ||
		j.verifyConfig(best).Device != "" {
		t.Errorf("disturbed: %+v and %+v", own, listed)
	}
	if !strings.Contains(fmt.Sprint(best.plan.Origins), "from the catalog") {
		t.Error(best.plan.Origins)
	}
}

func TestTheLatencyAndTheRebuildRateOfADriveApplyOnlyToItsType(t *testing.T) {
	testmark.Slow(t)
	planWith := func(hostType string, readUS, recordsPerSec float64) *planfile.Candidate {
		t.Helper()
		m := fitted(t)
		drive := m.Devices["nvme"]
		drive.Origin, drive.MigrateRecordsPerSec = model.Measured, recordsPerSec
		m.Devices, m.Host.Type = map[string]model.Device{"file": drive}, hostType
		for device, us := range map[string]float64{"": 200, "file": readUS} {
			at := model.Interval{Value: us, Low: us, High: us}
			m.SetCurve(device, model.LatencyCurve{Reads: []model.LatencyPoint{{Load: 0.1, P50: at, P99: at}}})
		}

		r := parse(t, "- {name: a, storage: flash, records: 10M, reads: 1k/s}\ncatalog: {types: [i4i.xlarge]}\ndraws: 100")
		p, err := analysis.MakePlan(t.Context(), plan.Input{Requirements: r, Model: m})
		if err != nil {
			t.Fatal(err)
		}
		return p.Best()
	}

	own, slow, fast := planWith("i4i.xlarge", 30e3, 1000), planWith(defaultTypeName, 30e3, 1000), planWith(defaultTypeName, 100, 0)
	if p99 := *own.States[0].P99; p99 < 30 || *own.RebuildSec < 3300 {
		t.Errorf("the type with the drive has a p99 of %.3g ms and rebuilds in %.0f s", p99, *own.RebuildSec)
	}
	expect.Equal(t, "p99 of another type", *slow.States[0].P99, *fast.States[0].P99)
	expect.Equal(t, "its rebuild time", *slow.RebuildSec, *fast.RebuildSec)
	if p99 := *fast.States[0].P99; p99 < 0.25 || p99 > 2 {
		t.Errorf("another type has a p99 of %.3g ms, want the node's 0.2 ms plus that of an NVMe drive", p99)
	}
}
