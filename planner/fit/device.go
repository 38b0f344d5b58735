package fit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/fio"
	"headroom/loadgen/result"
	"headroom/node/disk/profile"
	"headroom/planner/model"
	"headroom/workloads/numeric"
)

// DeviceName returns the name under which a model lists the device of a run. It is short
// enough to name a profile.
func DeviceName(d *result.Device) string {
	name := cmp.Or(d.Profile, d.Spec)
	return strings.ToValidUTF8(name[max(len(name)-100, 0):], "")
}

// resolveDevices separates the entries of Config.Devices into folders of runs, and the inputs of fio.LoadProfile.
func (c Config) resolveDevices() (runs, profiles []string) {
	runs = slices.Clone(c.Runs)
	for _, ref := range c.Devices {
		if fio.IsOtherFolder(ref) {
			runs = append(runs, ref)
		} else {
			profiles = append(profiles, ref)
		}
	}
	return runs, profiles
}

// fitDevices adds the given profiles, and the devices that the runs were made on.
func (f *fitter) fitDevices(refs []string) error {
	all := map[string]model.Device{}
	for _, ref := range refs {
		name, d, err := deviceFromProfile(ref)
		if err != nil {
			return err
		}
		all[name] = d
		if len(refs) == 1 {
			f.model.Device = name
		}
	}

	// Runs on a device refine its profile.
	byName := map[string][]*observation{}
	for _, o := range f.observations {
		if o.device != nil {
			byName[DeviceName(o.device)] = append(byName[DeviceName(o.device)], o)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		d, err := deviceFromRuns(byName[name], all[name])
		if err != nil {
			f.markUnmeasured(fmt.Sprintf("device %s is not in the model: %v", name, err))
			continue
		}

		var rates []float64
		for _, o := range byName[name] {
			rates = append(rates, o.deviceRebuildRates...)
		}
		if len(rates) > 0 {
			d.MigrateRecordsPerSec = numeric.Median(rates)
		}
		all[name] = d
	}
	if len(all) == 0 {
		return nil
	}

	// The regression has one set of CPU costs for all devices.
	for name, d := range all {
		d.ReadCPU = f.deviceReadCPU
		d.WriteCPU = f.deviceWriteCPU
		d.WakeCPU = f.deviceWakeCPU
		all[name] = d
	}
	f.model.Devices = all
	if f.deviceReadCPU == 0 {
		f.markUnmeasured("the CPU time of a device read is not measured, so plans use a default; " +
			"repeat the read and write runs with --device file --set records=2M")
	}
	return nil
}

// deviceFromProfile converts the profile that fio.LoadProfile returns.
func deviceFromProfile(ref string) (name string, d model.Device, err error) {
	p, err := fio.LoadProfile(ref)
	if err != nil {
		return "", d, err
	}
	d = model.Device{Channels: p.Channels, Origin: profileOrigin(ref, p), Source: p.Source, IsNetworkDisk: p.Class == networkClass,
		AssumedReads: p.IsAssumed(profile.Read), AssumedWrites: p.IsAssumed(profile.Write),
		LowerBounds: p.LowerBounds, UpperBounds: p.UpperBounds,
		ReadIOPS: p.MaxRate(profile.Read, model.PageBytes), WriteIOPS: p.MaxRate(profile.Write, model.PageBytes),
		ReadBytesPerSec:  p.MaxRate(profile.Read, writeBlockBytes) * writeBlockBytes,
		WriteBytesPerSec: p.MaxRate(profile.Write, writeBlockBytes) * writeBlockBytes}
	if d.ReadLatency, err = serviceDistFromProfile(p, profile.Read, model.PageBytes); err == nil {
		d.WriteLatency, err = serviceDistFromProfile(p, profile.Write, writeBlockBytes)
	}
	if err != nil {
		return "", d, fmt.Errorf("%s: %w", ref, err)
	}
	write, errWrite := serviceDistFromProfile(p, profile.Write, model.PageBytes)
	sync, errSync := serviceDistFromProfile(p, profile.Sync, 0)
	if errWrite == nil && errSync == nil { // otherwise the profile does not give the cost of a sync
		d.CommitLatency = write.Plus(sync)
	}
	return p.Name, d, nil
}

// deviceFromRuns returns the model of the device that the runs used. d is the device's profile, or
// zero if none was given. An emulated device is described by its profile alone. For a real device,
// the read limits of d are raised to the highest rates that the nodes reached; without a profile,
// the whole model is derived from the runs.
func deviceFromRuns(runs []*observation, d model.Device) (model.Device, error) {
	if spec := runs[0].device; spec.Profile != "" {
		var err error
		if d.Channels == 0 {
			_, d, err = deviceFromProfile(spec.ProfileRef())
		}
		d.Origin, d.TimeDilation = model.Emulated, spec.Dilation
		return d, err
	}

	runs = slices.DeleteFunc(slices.Clone(runs), func(o *observation) bool {
		return o.readsPerGet < minReadsPerGet || o.deviceIO.Reads == 0
	})
	hasProfile := d.Channels > 0 // every profile has a channel
	if len(runs) == 0 && hasProfile {
		return d, nil
	} else if len(runs) == 0 {
		return d, errors.New("its runs were served from memory; use more records")
	}

	// The busiest run shows the limits, and the quietest one the service times without queuing.
	byReads := func(a, b *observation) int { return cmp.Compare(a.deviceIO.Reads, b.deviceIO.Reads) }
	busiest := slices.MaxFunc(runs, byReads)
	switch {
	case hasProfile:
	case !busiest.isSaturated && busiest.utilization < saturatedUtilization:
		return d, errors.New("no run saturated it, so its limits are unknown; run with --connections 16 --pipeline 8, or a matrix with --slo")
	case busiest.isLowerBound:
		return d, errors.New("the test rig limited its fastest run, so its limits are unknown; measure it with headroom-loadgen device")
	default:
		if err := slices.MinFunc(runs, byReads).setDeviceRates(&d); err != nil {
			return d, err
		}
	}

	d.ReadIOPS = max(d.ReadIOPS, busiest.deviceIO.Reads)
	storedBytes := int(busiest.valueBytes / max(busiest.compressionRatio, 1))
	pagesPerSec := busiest.deviceIO.Reads * busiest.store.Footprint(storedBytes).ReadPages
	d.ReadBytesPerSec = max(d.ReadBytesPerSec, busiest.deviceIO.ReadBytes, pagesPerSec*model.PageBytes)
	d.Channels = max(d.Channels, int(math.Ceil(d.ReadIOPS*d.ReadLatency.Mean()/1e6))) // Little's law
	return d, nil
}

const (
	// minReadsPerGet is the minimum number of device reads per get for a run to count as a measurement of its device.
	minReadsPerGet = 0.5
	// saturatedUtilization is the utilization of the busiest resource at which an open loop is at its limit.
	saturatedUtilization = 0.7
)

// setDeviceRates sets the service times and write rates of d from a run. The rates assume one write at a time, so they
// are lower bounds.
func (o *observation) setDeviceRates(d *model.Device) error {
	h := o.serviceHistograms[readKind]
	if h == nil || h.TotalCount() == 0 || o.deviceIO.WriteBytesPerBusySec == 0 {
		return errors.New("its runs have no gets, or did not write a block to it")
	}
	d.Origin, d.IsNetworkDisk = model.Measured, o.device.Class == networkClass
	d.Source = "the highest rates that nodes reached on " + o.device.Spec + "; the device may do more"
	d.WriteBytesPerSec, d.WriteIOPS = o.deviceIO.WriteBytesPerBusySec, o.deviceIO.WriteBytesPerBusySec/writeBlockBytes
	// Nodes report mean times only, so the distributions have the shape of the gets' latency.
	shape := distFromHistogram(h).Normalized()
	scaled := func(meanUS float64) (model.Dist, error) {
		v := make([]float64, len(quantileGrid))
		for i, q := range quantileGrid {
			v[i] = shape.Quantile(q) * meanUS
		}
		return model.NewDist(quantileGrid, v)
	}
	var errRead, errWrite error
	d.ReadLatency, errRead = scaled(o.deviceIO.ReadUS)
	d.WriteLatency, errWrite = scaled(1e6 / d.WriteIOPS)
	return errors.Join(errRead, errWrite)
}

// networkClass is the device class of a network disk.
const networkClass = "network"

// writeBlockBytes is the size of the engine's large writes.
const writeBlockBytes = profile.LargeRequestBytes

// profileOrigin returns the origin of a profile. Shipped profiles are estimates. A file counts
// as measured only if its source says that `device` measured it or imported it from fio or ACT.
func profileOrigin(ref string, p *profile.Profile) model.Origin {
	switch {
	case slices.Contains(profile.ShippedNames(), ref):
		return model.Default
	case p.Emulated():
		return model.Emulated
	case p.Measured():
		return model.Measured
	}
	return model.Default
}

// serviceDistFromProfile tabulates a profile's service time in microseconds.
func serviceDistFromProfile(p *profile.Profile, op profile.Op, size int64) (model.Dist, error) {
	var v []float64
	for _, at := range quantileGrid {
		us := float64(p.Quantile(op, size, at)) / 1e3
		if us <= 0 {
			return model.Dist{}, fmt.Errorf("%v of %d bytes takes no time", op, size)
		}
		v = append(v, us)
	}
	return model.NewDist(quantileGrid, v)
}
