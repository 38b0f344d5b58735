package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/planner/fit"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/workloads"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

const (
	// deviceRequestsInFlight is the number of concurrent requests in a device test: twice the reads that a node keeps in flight.
	deviceRequestsInFlight = 64
	// deviceDeadline is long enough for deviceRequestsInFlight requests to queue at a hard disk.
	deviceDeadline = 20 * time.Second
	// saturatedUtilization is the utilization of a node's readers or writers at which the device is
	// taken to be the bottleneck.
	saturatedUtilization = 0.75
	// cpuBoundUtilization is the share of its cores above which a node may keep the device waiting. A node alternates
	// between submitting reads and handling them. On a faster device, it used only 0.72 to 0.81 of its core in ten runs.
	cpuBoundUtilization = 0.5
	// emulatedIOPS is the rate to which an emulated device is slowed. Any machine can drive it, and
	// a few seconds give enough requests to count.
	emulatedIOPS = 4000
	// deviceTolerance is the factor by which a device's throughput may vary between short runs.
	deviceTolerance = 1.5
	// bytesTolerance is the ratio of measured to planned bytes that partly filled pages and rounding can explain.
	bytesTolerance = 1.05

	deviceBytesFindingName = "device bytes per record"
)

func (v *verifier) onFlash() bool { return v.evaluator.Demand.FlashRecordBytes > 0 }

func (v *verifier) onRealDevice() bool { return v.onFlash() && strings.HasPrefix(v.Device, "file") }

// loadTestUsesDevice reports whether a real device was given, and all planned reads are served from flash.
func (v *verifier) loadTestUsesDevice() bool {
	d := &v.evaluator.Demand
	return v.onRealDevice() && d.FlashReads >= d.Reads
}

// maxDeviceDataBytes returns the most bytes of records that a test keeps on one node's device.
func (v *verifier) maxDeviceDataBytes() int64 { return fullOrQuick[int64](v, 128<<20, 64<<20) }

// deviceSize returns the size of a node's device. It has space for defragmentation and for a full
// write queue. The node caches a 128th of it, so nearly all reads reach the device.
func deviceSize(dataBytes, blockBytes int64) int64 {
	const queueBytes = 96 << 20
	return (4*dataBytes + max(queueBytes, 64*blockBytes)) / blockBytes * blockBytes
}

// checkDeviceDirectory returns an error if the device directory is not writable or has too little free space.
func (v *verifier) checkDeviceDirectory() error {
	dir, ok := strings.CutPrefix(v.Device, "file:")
	if !ok || !v.onFlash() || v.Hosts != nil { // hosts have a preflight check
		return nil
	}
	need := units.Bytes(int64(v.recommended.Copies+1) * deviceSize(v.maxDeviceDataBytes(), 1<<20))
	_, err := rig.CheckSpace(dir, need)
	return err
}

// deviceSpec returns Config.Device in the form of experiment.ParseStorage, or "" for no device.
func (v *verifier) deviceSpec() (string, error) {
	text := v.Device
	if d := v.recommended.Device; text == "" && d != nil && d.Origin != model.Measured &&
		slices.Contains(profile.ShippedNames(), d.Profile) {
		text = d.Profile
	}
	if text == "" || text == "dram" {
		return "", nil
	}

	// A directory selects the real device below it. One that is named like a shipped profile needs the prefix.
	dir, isFile := strings.CutPrefix(text, "file:")
	if info, err := os.Stat(dir); err == nil && info.IsDir() && (isFile || !slices.Contains(profile.ShippedNames(), text)) {
		return "file:" + dir, nil
	}
	isRemoteDir := isFile && v.Hosts != nil
	if text == "file" || isRemoteDir {
		return text, nil
	}
	if isFile {
		return "", fmt.Errorf("device %s: %s is not a directory", text, dir)
	}

	// Anything else names a profile to emulate.
	text = emulate.PathPrefix + strings.TrimPrefix(text, emulate.PathPrefix)
	spec, err := emulate.ParseSpec(text + ":file")
	if err != nil {
		return "", err
	}
	p, err := profile.Load(spec.Profile)
	if err != nil {
		return "", err
	}

	// Unless the user or the profile sets a dilation, the device is slowed down to emulatedIOPS.
	if spec.Dilation == 0 {
		dilation := min(math.Ceil(p.MaxRate(profile.Read, model.PageBytes)/emulatedIOPS), profile.MaxDilation)
		text += fmt.Sprintf("@%g", cmp.Or(p.Dilation, dilation))
	}
	return text, nil
}

// deviceTests saturate one node's device with reads and with writes. They count the requests and
// bytes per operation, and compare the device's throughput with the plan's limits.
func (v *verifier) deviceTests() (list []test) {
	if !v.onFlash() {
		return nil
	}
	length := startupTime + warmupDuration + v.closedLoopDuration()
	reads := test{"measuring device reads", []string{resourceDeviceIO, resourceDeviceSpace}, length, v.runDeviceReads}
	if v.emulatedReadTarget() != nil {
		reads.resources = append(reads.resources, resourceLatency)
		reads.duration += warmupDuration + v.PhaseDuration
	}
	list = append(list, reads)
	if v.evaluator.Demand.FlashWrites > 0 {
		list = append(list, test{"measuring device writes", []string{resourceDeviceIO}, length, v.runDeviceWrites})
	}
	return list
}

// emulatedReadTarget returns the read latency target if the load test cannot check it on the device.
func (v *verifier) emulatedReadTarget() *latencyTarget {
	if v.Device == "" || v.loadTestUsesDevice() {
		return nil
	}

	for _, t := range v.latencyTargets() {
		if t.op == workloads.Get.String() && t.onDevice {
			t.name = "device " + t.name
			return &t
		}
	}
	return nil
}

func (v *verifier) newDeviceSession(readShare float64) (*session, dataset, error) {
	records := fullOrQuick[int64](v, 400_000, 100_000)
	bytes := v.maxDeviceDataBytes()
	if v.storage.Profile != "" {
		bytes = 12 << 20 // a slow device writes this much in about a second
		v.result.TestCluster.EmulatedDevice = "the device, as " + v.storage.Spec
		v.result.TestCluster.TimeDilation = v.storage.Dilation
	}
	if v.evaluator.Demand.SyncWrites {
		records /= 10 // each write waits for the device
	}

	// The plan has the stored size of a record. The generator needs its size without the header, before compression.
	stored := v.evaluator.Demand.FlashRecordBytes - float64(v.store.Footprint(0).Device)
	data := newDataset(stored*max(v.plannedCompressionRatio(), 1), records, bytes)

	spec, err := v.newSpec(testSetup{TestCluster: v.rig.ReplicationGroup(1, 1), data: data, readShare: readShare, onDevice: true})
	if err != nil {
		return nil, data, err
	}
	spec.Clients = fit.ClientsPerCore
	spec.Closed = deviceRequestsInFlight
	spec.Deadline = deviceDeadline
	return v.newSession(spec), data, nil
}

func (v *verifier) runDeviceReads(ctx context.Context) ([]finding, error) {
	s, data, err := v.newDeviceSession(1)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	run, err := s.measureClosedLoop(ctx, "device-reads")
	if err != nil {
		return nil, err
	}

	size := v.storedFootprint(data)
	list := []finding{v.evaluateStoredSize(measuredCost{
		resource: resourceDeviceSpace, name: deviceBytesFindingName, unit: "B", tolerance: bytesTolerance,
		deterministic: true, runDir: run.Dir,
		planned:       cmp.Or(v.evaluator.Model.DeviceFactor, 1) * float64(size.Device),
		measured:      run.UsedBytes(run.Summary.DurationSec) / float64(data.records),
		setCorrection: func(c *plan.Correction, ratio float64) { c.DeviceBytes = ratio },
	}, run, data)}
	demand, costs := &v.evaluator.Demand, &v.evaluator.Costs
	if demand.FlashReads == 0 {
		return list, nil
	}

	r := run.DeviceRates()
	scale := func(c *plan.Correction, ratio float64) { c.DeviceRead = cmp.Or(c.DeviceRead, 1) * ratio }
	// Cache hits need no device request and lower the count, so correct the plan only if the count is higher than planned.
	scaleUpOnly := func(c *plan.Correction, ratio float64) { scale(c, max(ratio, 1)) }
	list = append(list,
		v.evaluateCost(measuredCost{
			resource:      resourceDeviceIO,
			name:          "the number of device requests per read",
			tolerance:     countTolerance,
			runDir:        run.Dir,
			planned:       1,
			measured:      r.Reads / r.Operations,
			whyUnreliable: whyCountUnreliable(run),
			setCorrection: scaleUpOnly,
		}),
		v.evaluateCost(measuredCost{
			resource:      resourceDeviceIO,
			name:          "device traffic per read",
			unit:          "B",
			tolerance:     countTolerance,
			runDir:        run.Dir,
			planned:       size.ReadPages * model.PageBytes,
			measured:      r.ReadBytes / r.Operations,
			whyUnreliable: whyCountUnreliable(run),
			setCorrection: scaleUpOnly,
		}),
		v.throughputFinding(run, measuredCost{name: "device read throughput", unit: "IOPS", measured: r.Reads, setCorrection: scale},
			max(r.Reads/costs.ReadIOPS, r.ReadBytes/costs.ReadBytesPerSec)))

	t := v.emulatedReadTarget()
	if t == nil || !v.isSelected(resourceLatency) {
		return list, nil
	}

	// Latency is measured at the planned rate of one device of the busiest node, if the test can sustain that rate.
	rate := demand.FlashReads * demand.BusiestNodeShare / demand.Devices / v.storage.Dilation
	maxRate := maxOpenLoopShare * run.OpsPerSec()
	timed, err := s.measureOpenLoop(ctx, "device-latency", max(min(rate, maxRate), 10))
	if err != nil {
		return nil, err
	}
	runs := latencyRuns{nearestRun: timed, lightRun: timed, servedPlannedLoad: rate <= maxRate, timeDilation: v.storage.Dilation}
	return append(list, latencyFinding(*t, runs)), nil
}

func (v *verifier) runDeviceWrites(ctx context.Context) ([]finding, error) {
	s, data, err := v.newDeviceSession(0)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	run, err := s.measureClosedLoop(ctx, "device-writes")
	if err != nil {
		return nil, err
	}

	costs := &v.evaluator.Costs
	r := run.DeviceRates()
	size := v.storedFootprint(data)

	// Amplification depends on the fill, so the run is compared with the model at the fill of the test's device.
	dataBytes := data.records * int64(size.Device)
	fill := float64(dataBytes) / float64(deviceSize(dataBytes, v.blockBytes(data)))
	amplification := model.WriteAmplification(model.OnDemandMark(fill))
	planned := float64(size.Device) * size.BlockFactor * amplification
	syncs := 0.0
	if v.evaluator.Demand.SyncWrites {
		planned += min(model.SyncPadding(r.Syncs/r.Operations, float64(size.Device)), model.PageBytes)
		syncs = r.Syncs
	}

	scale := func(c *plan.Correction, ratio float64) { c.DeviceWrite = cmp.Or(c.DeviceWrite, 1) * ratio }

	// iopsShare is the share of the planned IOPS that the run used, at one request for each block and for each sync.
	iopsShare := r.ReadBytes/costs.BlockBytes/costs.ReadIOPS + (r.WriteBytes/costs.BlockBytes+syncs)/costs.WriteIOPS
	return []finding{
		// A short test may end before defragmentation starts, so correct the plan only if the traffic is higher than planned.
		v.evaluateCost(measuredCost{
			resource:       resourceDeviceIO,
			name:           "device traffic per write",
			unit:           "B",
			tolerance:      deviceTolerance,
			runDir:         run.Dir,
			conditions:     fmt.Sprintf(" on a device that was %s full", display.Percent(fill)),
			whyUnconfirmed: v.whyDefragUnconfirmed(amplification),
			planned:        planned,
			measured:       float64(size.Device) * run.WriteAmplification(v.blockBytes(data)),
			setCorrection:  func(c *plan.Correction, ratio float64) { scale(c, max(ratio, 1)) },
		}),
		v.throughputFinding(run, measuredCost{name: "device write throughput", unit: "MB/s", measured: r.WriteBytes / 1e6, setCorrection: scale},
			max(iopsShare, r.ReadBytes/costs.ReadBytesPerSec+r.WriteBytes/costs.WriteBytesPerSec)),
	}, nil
}

// whyDefragUnconfirmed says why a test with the given write amplification cannot confirm the plan's. It returns "" if it can.
func (v *verifier) whyDefragUnconfirmed(tested float64) string {
	if mark := v.recommended.LowWaterMark; mark != nil && model.WriteAmplification(*mark) > bytesTolerance*tested {
		return "the test's device was too empty for the planned defragmentation"
	}
	return ""
}

// whyCountUnreliable says why a count per successful operation is unreliable. It returns "" if the count is reliable.
func whyCountUnreliable(m *rig.Run) string {
	if all := &m.Summary.All; all.OK < 2*deviceRequestsInFlight || float64(all.OK) < 0.9*float64(all.Count) {
		return fmt.Sprintf("only %d of %d operations succeeded during the test", all.OK, all.Count)
	}
	return ""
}

// throughputFinding compares the device's throughput with the plan's. c.measured is the rate during the run, and
// plannedUse is the device utilization that the plan predicts at that rate.
func (v *verifier) throughputFinding(m *rig.Run, c measuredCost, plannedUse float64) finding {
	if v.Device == "" {
		f := finding{resource: resourceDeviceIO, name: c.name, text: c.name + " was not measured"}
		f.markNotChecked("name a directory on the device, or a profile, with --device")
		return f
	}

	c.resource = resourceDeviceIO
	c.higherIsBetter = true
	c.tolerance = deviceTolerance
	c.runDir = m.Dir
	c.planned = c.measured / plannedUse
	busy := m.DeviceRates().Utilization
	if v.storage.Profile != "" {
		// The emulator accounts for its time exactly, even if this machine cannot saturate it.
		c.measured *= v.storage.Dilation / busy
		c.whyUnconfirmed = "the device was emulated"
		c.conditions = fmt.Sprintf(" on %s, converted to real time", v.storage.Spec)
		return v.evaluateCost(c)
	}

	c.conditions = " on " + v.storage.Spec
	c.whyUnreliable = m.Disturbance(0, m.Summary.DurationSec)

	// On the planned machine type, the node must reach the planned rate even if the device is not the bottleneck. On
	// other machines, a low rate counts only if the device was saturated. A high utilization alone does not prove
	// that, because readers that wait for a core count as busy too.
	cpuBound := m.PinnedCores > 0 && m.UsedNodeCores(0, m.Summary.DurationSec) > cpuBoundUtilization*float64(m.PinnedCores)
	if c.whyUnreliable == "" && (busy < saturatedUtilization || cpuBound) && v.machineMismatch != "" {
		c.whyUnreliable = "this machine could not saturate the device"
	}
	return v.evaluateCost(c)
}
