package size

import (
	"context"
	"slices"

	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// addGroups adds the alternatives, the table of device types and the what-if scenarios to the recommended plan. Each cell and
// each scenario is the best option on any of the servers, whether measured or from the catalog.
func (j *job) addGroups(ctx context.Context) error {
	p := j.recommended.plan
	if p.Best() == nil {
		return nil
	}
	p.Options = j.listOptions(p.Sizing, analysis.Alternatives(ctx, j.recommended.input, p))

	var searches []analysis.DeviceSearch
	var usable []plan.Input
	loads := map[string]planfile.PlannedLoad{}
	listed := map[*deviceType]bool{}
	for _, o := range slices.Concat([]*devicePlan{j.recommended}, j.options) {
		if listed[o.device] || j.lacksDevice(o.device) {
			continue
		}
		listed[o.device] = true

		row := planfile.DeviceRow{Name: p.Sizing.DeviceName(o.device.label), Device: o.device.label}
		if o.device.onDevice() && !o.hasMeasuredDeviceKind() { // the row is about the catalog's drives
			row = planfile.DeviceRow{Name: analysis.DeviceClassName(o.plan.Best())}
		}
		loads[row.Device] = o.plan.PlannedLoad
		if o.row.TooSlow() {
			row.Obstacle.Outcome = planfile.Insufficient
		}
		searches = append(searches, analysis.DeviceSearch{Row: row, Inputs: o.device.inputs})

		for _, in := range o.device.inputs {
			in.OnlyDevice = ""
			if !o.row.TooSlow() || o == j.recommended {
				usable = append(usable, in)
			}
		}
	}

	if err := analysis.AddDeviceRows(ctx, p, searches); err != nil {
		return err
	}
	for i, row := range p.DeviceRows {
		if c := p.Sizing.Curve(row.Device); c != nil {
			showMeasured(&p.DeviceRows[i], c, loads[row.Device])
		}
	}
	return analysis.AddScenarios(ctx, p, usable...)
}

// showMeasured replaces the predicted throughput and latency of a row with those of its curve, so that every output shows the same.
func showMeasured(row *planfile.DeviceRow, c *result.Curve, load planfile.PlannedLoad) {
	if !c.Summary.OpsPerSecPerCore.FromMemory {
		row.MaxOpsPerSecPerCore = c.Summary.OpsPerSecPerCore.Value
	}

	// A cluster with almost no load was measured at the curve's lightest one.
	p := c.PointAt(max(load.QuotedOn(c), c.RatePerCoreOrNode(c.Points[0].OpsPerSec)))
	if row.ReadP99MS == nil || p == nil || p.Reads == nil || p.Reads.P99 == nil || p.Reads.P99.Value == 0 {
		return
	}
	row.ReadP99MS = new(p.Reads.P99.Value / 1e3)
	row.ReadP99RangeMS = &[2]float64{p.Reads.P99.Low / 1e3, p.Reads.P99.High / 1e3}
}
