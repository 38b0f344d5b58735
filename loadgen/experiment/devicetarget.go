package experiment

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"strings"
	"time"

	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/loadgen/target/rawdevice"
	"headroom/loadgen/testbed"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/workloads/units"
)

// deviceSizeFactor is the size of a new device file relative to the workload's records. The extra
// space is for inserts.
const deviceSizeFactor = 1.25

// PrepareDevice checks a --target device:PATH. It rejects a device that holds data unless Overwrite
// is set, and a workload that a device cannot run.
func (sp *Spec) PrepareDevice() error {
	if sp.Target.Scheme != "device" {
		if sp.Overwrite && !sp.isSharedTarget() {
			return fmt.Errorf("--overwrite is for a --target that holds data")
		}
		return nil
	}

	if sp.Workload.TTL > 0 {
		return fmt.Errorf("a device target does not support TTLs: add --set ttl=0s")
	}
	if sp.Shard != nil {
		return fmt.Errorf("--shard: a device cannot be shared between generators")
	}

	d := &sp.Target.Device
	d.Value = int(sp.Workload.ValueSize.Max)
	if sp.Lanes == 0 {
		sp.Lanes = min(testbed.Cores(), runtime.GOMAXPROCS(0))
	}

	// An emulated device overwrites its backing file, so that file is checked in its place.
	backing := d.Path
	if strings.HasPrefix(d.Path, emulate.PathPrefix) {
		spec, err := emulate.ParseSpec(d.Path)
		if err != nil {
			return err
		}
		backing = spec.Backing
		if strings.HasPrefix(backing, "memory:") {
			return nil
		}
	}

	create, err := device.CheckSafeToWrite(backing, sp.Overwrite)
	if err != nil {
		return err
	}
	if create {
		sp.createdFile = backing
	}

	// A file without a size of its own is sized for the workload.
	info, err := os.Stat(backing)
	isEmptyFile := err == nil && info.Mode().IsRegular() && info.Size() == 0
	if create || isEmptyFile {
		d.Size = max(d.Size, sp.deviceSize())
	}
	return nil
}

// deviceSize returns the number of bytes that a device needs for the workload's records and some
// inserts. Each record is allowed two extra blocks for its header and alignment.
func (sp *Spec) deviceSize() int64 {
	const block = 4096
	recordBytes := float64(sp.Workload.ValueSize.Max) + 2*block
	return int64(math.Ceil(deviceSizeFactor*recordBytes*float64(sp.Workload.Records)/block)) * block
}

// checkDeviceCapacity returns an error if a device target is too small for the records.
func (l *localGenerator) checkDeviceCapacity() error {
	d, ok := l.Target.(*rawdevice.Target)
	if !ok || d.Capacity() >= l.Spec.Workload.Records {
		return nil
	}
	return fmt.Errorf("%s has space for %d records of %d bytes, the workload has %d: --set records=%d, or a larger ?size=", l.Spec.Address,
		d.Capacity(), d.RecordBytes(), l.Spec.Workload.Records, d.Capacity())
}

// detectDeviceClass detects the class of a device target. It must follow the load, because reading
// a block that was never written does not access the medium.
func (l *localGenerator) detectDeviceClass(ctx context.Context) {
	d, ok := l.Target.(*rawdevice.Target)
	if !ok {
		return
	}

	path := l.Spec.Target.Device.Path
	info := &result.Device{Spec: "device:" + path, Dilation: 1}
	if e := d.EmulationReport(); e != nil {
		info.Class = e.Class
		info.ClassEvidence = "as the profile says; emulated"
		info.Profile = e.Profile
		info.Dilation = e.Dilation
	} else if _, c, why, err := class.Detect(ctx, path); err != nil {
		info.Class, info.ClassEvidence = string(class.Unknown), err.Error()
	} else {
		info.Class, info.ClassEvidence = string(c), why
	}

	l.device = info
	l.observer.Logf("%s is %s (%s)", path, info.Class, info.ClassEvidence)
}

// deviceReading holds the counters of a device target at one time.
type deviceReading struct {
	at    time.Time
	usage rawdevice.Usage
}

// readDeviceCounters returns the zero reading unless the target is a device.
func (l *localGenerator) readDeviceCounters() deviceReading {
	if d, ok := l.Target.(*rawdevice.Target); ok {
		return deviceReading{time.Now(), d.Usage()}
	}
	return deviceReading{}
}

// deviceUse returns the utilization of a device target in the measured phase, or nil for other targets.
func (m *localMeasurement) deviceUse() []result.ResourceUse {
	t := m.trial
	from, to := m.deviceAtStart, m.deviceAtEnd
	d, ok := t.Target.(*rawdevice.Target)
	seconds := to.at.Sub(from.at).Seconds()
	if !ok || from.at.IsZero() || seconds <= 0 {
		return nil
	}

	// The utilization is the ratio used/available. By default, it is the share of the queue's slots that were occupied.
	slots := float64(d.QueueDepth() * max(1, t.Driver.Config().Lanes))
	used := to.usage.ReadTime + to.usage.WriteTime - from.usage.ReadTime - from.usage.WriteTime
	queueDepth := used.Seconds() / seconds
	available := time.Duration(seconds * slots * 1e9)
	switch {
	case to.usage.Busy != nil: // an emulated device is as busy as its busiest resource
		used = 0
		available = to.at.Sub(from.at)
		for resource, us := range to.usage.Busy {
			used = max(used, time.Duration(us-from.usage.Busy[resource])*time.Microsecond)
		}
	case m.generator.device.Class == string(class.HDD): // a hard disk serves one request at a time
		available = to.at.Sub(from.at)
	}

	share := min(float64(used)/float64(available), 1)
	m.meters = append(m.meters,
		result.Meter{Name: result.MeterDeviceUseNS, To: int64(used)},
		result.Meter{Name: result.MeterDeviceCapacityNS, To: int64(available)})

	text := fmt.Sprintf("the device was %.0f %% busy, with a mean queue depth of %.3g out of %.0f", 100*share, queueDepth, slots)
	if n := to.usage.Reads - from.usage.Reads; n > 0 {
		text += ", a read took " + units.FormatMicros(1e6*(to.usage.ReadTime-from.usage.ReadTime).Seconds()/float64(n))
	}
	return []result.ResourceUse{{Resource: "device", Utilisation: share, Text: text}}
}

// deviceVerdicts states the conditions under which a device target was measured.
func (l *localGenerator) deviceVerdicts() []result.Verdict {
	d := l.device
	if d == nil {
		return nil
	}
	list := []result.Verdict{result.RuleDurability.Verdictf(result.Info,
		"durability: a write is acknowledged when the device has accepted it through direct I/O; nothing is flushed before the end")}
	if d.Dilation != 1 {
		list = append(list, result.RuleDilated.Verdictf(result.Warn,
			"the device (%s) is time-dilated %g times: "+
				"the real latency is 1/%g of the measured one, and real rates are %g times higher; compare only with runs of the same dilation",
			d.Spec, d.Dilation, d.Dilation, d.Dilation))
	}
	if e := l.Target.(*rawdevice.Target).EmulationReport(); e != nil && !e.Faithful() {
		list = append(list, result.Verdict{Rule: result.RuleEmulated, Level: result.Warn, Text: e.String()})
	}
	return list
}
