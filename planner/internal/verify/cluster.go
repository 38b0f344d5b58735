package verify

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"strconv"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// warmupDuration is short, because loading the records has warmed up the nodes and the connections.
	warmupDuration = 500 * time.Millisecond
	// startupTime is the usual time to start nodes and load their records.
	startupTime = 2 * time.Second
	// minValueBytes is the smallest value that the load generator can audit.
	minValueBytes = 40
	// maxValueBytes is the largest value that the load generator writes.
	maxValueBytes = workloads.MaxValueSize
	// minRecords keeps a data set of large records spread across the nodes.
	minRecords = 64
)

// dataset describes the records of a test. Each record has the plan's mean encoded size. It has a single bin, unless
// hashShape divides it into fields.
type dataset struct {
	records               int64
	valueBytes, bodyBytes int // bytes of the value, and of the encoded record
	hashShape
	collections *collectionShape // nil unless the test sends command templates
}

// newDataset returns the largest data set within the limits on records and on bytes, but at least minRecords.
func newDataset(bodyBytes float64, maxRecords, maxBytes int64) dataset {
	body := func(value int) int {
		n, _ := model.RecordShape{ValueBytes: value}.BodyBytes() // it fails only beyond maxValueBytes
		return n
	}

	// The value is the body without the bytes of its encoding.
	value := min(max(int(math.Round(bodyBytes)), minValueBytes), maxValueBytes)
	value = max(value-(body(value)-value), minValueBytes)
	d := dataset{valueBytes: value, bodyBytes: body(value)}

	const header, alignment = 64, 16 // a typical overhead, so that all stores get the same records
	stored := (header + d.bodyBytes + alignment - 1) / alignment * alignment
	d.records = max(min(maxRecords, maxBytes/int64(stored)), minRecords)
	return d
}

// testSetup describes the cluster and the records of a test.
type testSetup struct {
	topology.TestCluster
	data      dataset
	readShare float64
	onDevice  bool
	threads   int // the threads of each node; zero means the default
}

// readShare returns the share of reads in the planned load.
func (v *verifier) readShare() float64 {
	if d := &v.evaluator.Demand; d.Reads+d.Writes > 0 {
		return d.Reads / (d.Reads + d.Writes)
	}
	return 1
}

// workloadTemplate is a format string whose arguments are the number of records and the bytes of a value.
const workloadTemplate = "version: 1\nname: verify\nrecords: %d\nvalue-size: %dB\nmix: {get: 100}\nkeys: {distribution: uniform}\n"

// newSpec returns an experiment with the planned settings, without a load and without an audit.
func (v *verifier) newSpec(s testSetup) (*experiment.Spec, error) {
	w, err := workloads.Parse("verify", fmt.Appendf(nil, workloadTemplate, s.data.records, s.data.valueBytes))
	if err != nil {
		return nil, err
	}
	w.Fields = s.data.numFields
	w.Mix = s.data.operationMix(s.readShare)
	if s.data.collections != nil {
		if w, err = s.data.commandWorkload(s.readShare); err != nil {
			return nil, err
		}
	}
	w.DictionaryRatio = v.plannedCompressionRatio()

	c := rig.Cluster{TestCluster: s.TestCluster, Settings: v.rig.PlannedSettings(v.Plan, v.recommended, s.onDevice), Threads: s.threads}
	if s.onDevice {
		c.Storage = &v.storage
	}
	spec, err := v.rig.Spec(w, c)
	if err != nil {
		return nil, err
	}
	if s.onDevice {
		maps.Copy(spec.NodeFlags, v.deviceSettings(s.data))
	}
	spec.Warmup = warmupDuration
	spec.Audit = false
	return spec, nil
}

// deviceSettings returns the settings of nodes that keep the records on a device.
func (v *verifier) deviceSettings(d dataset) map[string]string {
	block := v.blockBytes(d)
	size := deviceSize(d.records*int64(v.store.Footprint(d.bodyBytes).Device), block)
	return map[string]string{
		"device-size":      strconv.FormatInt(size, 10),
		"write-block-size": strconv.FormatInt(block, 10),
	}
}

// blockBytes returns the write block size. It is the node's default on a real device, and the smallest size on an
// emulated device, where writing a block is slow. If possible, a block holds at least two records.
func (v *verifier) blockBytes(d dataset) int64 {
	block := int64(1 << 20)
	if v.storage.Profile != "" {
		block = 128 << 10
	}
	const maxBlockBytes = 8 << 20
	recordBytes := uint(v.store.Footprint(d.bodyBytes).Device)
	nextPowerOfTwo := int64(1) << bits.Len(recordBytes)
	return min(max(block, 2*nextPowerOfTwo), maxBlockBytes)
}

// session is a rig.Session whose runs a PlanSeries can reuse.
type session struct {
	*rig.Session
	v    *verifier
	spec *experiment.Spec
	// conditions describes the cluster and the workload. With the rate, it is the key under which a run is cached.
	conditions string
}

func (v *verifier) newSession(spec *experiment.Spec) *session {
	return &session{Session: rig.NewSession(spec), v: v, spec: spec, conditions: describeConditions(spec)}
}

// measureClosedLoop measures the closed loop that the session was opened with.
func (s *session) measureClosedLoop(ctx context.Context, name string) (*rig.Run, error) {
	return s.measure(ctx, name, 0, s.v.closedLoopDuration())
}

func (v *verifier) closedLoopDuration() time.Duration { return min(v.PhaseDuration, 5*time.Second) }

// measureOpenLoop measures an open loop. Afterwards, the session cannot measure its closed loop.
func (s *session) measureOpenLoop(ctx context.Context, name string, rate float64) (*rig.Run, error) {
	return s.measure(ctx, name, rate, s.v.PhaseDuration)
}

// measure runs at a rate, or in the session's closed loop if the rate is zero.
func (s *session) measure(ctx context.Context, name string, rate float64, length time.Duration) (*rig.Run, error) {
	return s.v.cachedRun(name, fmt.Sprint(s.conditions, rate), func(dir string) (*rig.Run, error) {
		m, err := s.Measure(ctx, dir, rate, length)
		return s.v.withPinnedCores(m, s.spec), err
	})
}

// runOnce runs an experiment on a cluster of its own, at a constant rate.
func (v *verifier) runOnce(ctx context.Context, name string, spec *experiment.Spec, rate float64) (*rig.Run, error) {
	return v.cachedRun(name, fmt.Sprint(describeConditions(spec), rate), func(dir string) (*rig.Run, error) {
		spec.Profile = pace.ConstantProfile(units.Rate(rate))
		m, err := rig.Measure(ctx, spec, dir)
		return v.withPinnedCores(m, spec), err
	})
}

// withPinnedCores records in m how many cores the nodes of spec were pinned to, and returns the run. m may be nil.
func (v *verifier) withPinnedCores(m *rig.Run, spec *experiment.Spec) *rig.Run {
	if m != nil && spec.Pin {
		m.PinnedCores = v.pinnedCores
	}
	return m
}
