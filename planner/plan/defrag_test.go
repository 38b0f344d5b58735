package plan

import (
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
)

// onDemand returns the medians of f for a store that defragments on demand.
func onDemand(f *fixture) (*Demand, *Machine) {
	d, k := f.medians()
	traits := *d.traits
	traits.Limits.DefragsOnDemand = true
	d.traits = &traits
	return d, k
}

// Below half fill, the mark is 0.55 times the fill. The device has 400 GB, of which the healthy node fills 63 and the
// fullest 78.
func TestOnDemandDefragmentationFollowsTheFill(t *testing.T) {
	d, k := onDemand(flashFixture(t, "commit-to-device=true"))
	var l Loads
	EvaluateStates(skewedShape(), d, k, &l)

	const fullestMark, healthyMark = 0.55 * 78 / 400, 0.55 * 63 / 400
	equal(t, "mark", l.LowWaterMark, fullestMark)
	equal(t, "wear", l.DriveWritesPerDay, (0.62*80e6/(1-healthyMark)+0.62*40e3*4096)*86400/400e9) // each write pads a page

	// The page that each write syncs is read again, like the blocks.
	const written = 0.62*80e6/(1-fullestMark) + 0.62*40e3*4096
	equal(t, "bandwidth", l.Utilization[planfile.Healthy][planfile.DeviceBandwidth], ((0.22*160e3*6080+written)/2e9+written/1e9)/0.7)
}

func TestMovedRecordsAddToTheMeasuredCPUTimeOfADeviceWrite(t *testing.T) {
	f := flashFixture(t)
	f.Model.Devices = map[string]model.Device{"nvme": roundDevice(t)}
	d, k := onDemand(f)
	k.DeviceBytes = 150e9
	equal(t, "CPU time", d.deviceWriteCPU(&Layout{Nodes: 5, Copies: 3}, k)/k.deviceWriteCPU, 1/(1-0.55*60/150))
}
