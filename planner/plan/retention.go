package plan

import (
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// deadRecords is a stream of dead records that stay on a device, with the bytes of each.
type deadRecords struct {
	store.Wait
	onDevice float64
}

// XDRTargets returns the number of clusters that each write is shipped to. The default is all
// other sites.
func XDRTargets(r *requirements.Requirements) int {
	if r.XDR.Targets > 0 {
		return r.XDR.Targets
	}
	return r.Redundancy.Sites - 1
}

// On returns the demand with the dead records that wait for a scan of this machine's devices.
// It returns d itself if there are none.
func (d *Demand) On(s *Shape, k *Machine) *Demand {
	if !d.hasDeadRecordsOn(k) {
		return d
	}
	c := *d
	c.addDeadRecords(s, k)
	return &c
}

// hasDeadRecordsOn reports whether dead records wait for a scan of the machine's devices.
func (d *Demand) hasDeadRecordsOn(k *Machine) bool { return len(d.deadRecords) > 0 && k.Device != 0 }

// addDeadRecords adds the waiting records to the demand.
func (d *Demand) addDeadRecords(s *Shape, k *Machine) {
	size := k.Device
	if k.unprovisioned {
		size = d.volumeBytes(s, model.MinMark)
	}
	// Dead records fill the device, which raises the low-water mark that they depend on.
	share := d.MaxStored(s) / size
	mark, _ := model.LowWaterMark(share * d.Flash)
	_, _, onDevice := d.countDeadRecords(s, size, mark)
	mark, _ = model.LowWaterMark(share * (d.Flash + onDevice))
	all, expired, onDevice := d.countDeadRecords(s, size, mark)
	d.deadRecords, d.Waiting = nil, all
	d.Index += d.Store.IndexBytes(d.Records+all) - d.Store.IndexBytes(d.Records)
	d.Records, d.Flash, d.Body = d.Records+all, d.Flash+onDevice, d.Body*(1+expired/d.Records)
}

// countDeadRecords returns the waiting records of one replica, the expired ones among them, and
// their bytes on the devices.
func (d *Demand) countDeadRecords(s *Shape, size, mark float64) (all, expired, onDevice float64) {
	overwrite := size / (s.States[planfile.Healthy].Writes * d.averageFlashWrites * model.WriteAmplification(mark))
	scan := size / d.scan.Block * d.scan.Step
	// A record is freed at the end of the first scan that starts after it could be removed, or
	// whose read of its older version's block comes after that block was overwritten.
	period := d.scan.Pause + scan
	longest := max(d.Req.Horizon, 12) * planfile.HoursPerMonth * 3600 // a slow leak is planned for a year
	for _, w := range d.deadRecords {
		n := d.deadRecordScale * w.Rate * min(max(overwrite-w.Ahead-scan/2, 0)+scan+period/2, longest)
		if w.Moved {
			n *= mark
		}
		all += n
		onDevice += n * w.onDevice
		if !w.Tombstone {
			expired += n
		}
	}
	return all, expired, onDevice
}
