package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"sync"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/record"
	"headroom/planner/model"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	warmup = time.Second
	// startup is the usual time to start nodes and load their records.
	startup = 2 * time.Second
	// minValue is the smallest value that the load generator can audit.
	minValue = 40
	// maxValue leaves room for the header in the largest record.
	maxValue = record.MaxSize - 64
	// minRecords keeps a data set of large records spread across the nodes.
	minRecords = 64
	// flushTimeout bounds the wait for the loaded records to reach a slow device.
	flushTimeout = 2 * time.Minute
)

// dataset is the records of a test. They have the plan's mean encoded size, and one bin unless
// they have fields.
type dataset struct {
	records     int64
	value, body int // bytes of the value, and of the encoded record
	hashShape
}

// newDataset returns as many records as both limits allow.
func newDataset(bodyBytes float64, maxRecords, maxBytes int64) dataset {
	body := func(value int) int {
		n, _ := model.Record{Value: value}.BodyBytes() // it fails only beyond maxValue
		return n
	}
	value := min(max(int(math.Round(bodyBytes)), minValue), maxValue)
	value = max(value-(body(value)-value), minValue)
	d := dataset{value: value, body: body(value)}
	d.records = max(min(maxRecords, maxBytes/int64(model.FlashBytes(d.body))), minRecords)
	return d
}

// setup describes the cluster of a test.
type setup struct {
	nodes, copies int
	data          dataset
	readShare     float64
	onDevice      bool
	shards        int // of Valkey or Redis; zero means one
}

// readShare returns the share of reads in the planned load.
func (v *verifier) readShare() float64 {
	if d := &v.eval.Demand; d.Reads+d.Writes > 0 {
		return d.Reads / (d.Reads + d.Writes)
	}
	return 1
}

// spec returns an experiment without a load and without an audit.
func (v *verifier) spec(s setup) (*experiment.Spec, error) {
	w, err := workloads.Parse("verify", fmt.Appendf(nil, "version: 1\nname: verify\nrecords: %d\nvalue-size: %dB\nmix: {get: 100}\nkeys: {distribution: uniform}\n",
		s.data.records, s.data.value))
	if err != nil {
		return nil, err
	}
	w.Fields, w.Mix = s.data.fields, s.data.mix(s.readShare)
	spec := experiment.NewSpec(w)
	spec.Command, spec.Store, spec.Binary = []string{"headroom-planner", "verify"}, v.Plan.Store.Name, v.NodeBinary
	spec.Warmup, spec.Audit, spec.ReadBack, spec.Pin = warmup, false, 0, true
	if err := spec.UseNodes(v.Hosts, s.nodes); err != nil {
		return nil, err
	}
	flags := spec.NodeFlags
	flags["replication-factor"] = strconv.Itoa(s.copies)
	if v.sharded() {
		v.shardFlags(flags, max(s.shards, 1))
	} else if v.Plan.Requirements.Redundancy.Strong && s.copies == v.best.Copies {
		flags["consistency"] = "strong"
	} else if !v.commitsAll() {
		flags["commit"] = "master"
	}
	if rate := v.Plan.MigrateRate(); rate > 0 {
		flags["migrate-rate"] = fmt.Sprintf("%.0fB", rate)
	}
	if s.onDevice {
		block := v.blockBytes(s.data)
		size := deviceSize(s.data.records*int64(model.FlashBytes(s.data.body)), block)
		spec.Storage = v.storage
		flags["device-size"], flags["write-block-size"] = strconv.FormatInt(size, 10), strconv.FormatInt(block, 10)
		flags["commit-to-device"] = strconv.FormatBool(v.eval.Demand.SyncWrites)
		flags["defrag-lwm"] = fmt.Sprintf("%.0f", 100*v.lowWaterMark())
	}
	return spec, nil
}

// commitsAll reports whether any namespace acknowledges writes only after all replicas have them.
func (v *verifier) commitsAll() bool {
	if v.sharded() {
		return false
	}
	for i := range v.Plan.Requirements.Namespaces {
		if v.Plan.Requirements.Namespaces[i].CommitAll {
			return true
		}
	}
	return v.Plan.Requirements.Redundancy.Strong
}

// blockBytes returns the write block size: the node's default on a real device, and the smallest
// on an emulated one, whose blocks take long. A block holds at least two records.
func (v *verifier) blockBytes(d dataset) int64 {
	block := int64(1 << 20)
	if v.storage.Profile != "" {
		block = 128 << 10
	}
	return min(max(block, 2<<bits.Len(uint(model.FlashBytes(d.body)))), 8<<20)
}

// session is a cluster that is measured several times on the same records. It starts with the first
// measurement, and the caller must close it.
type session struct {
	*experiment.Session // nil until it starts
	v                   *verifier
	spec                *experiment.Spec
	setup               string // the conditions of its runs, apart from the rate
	queues              *queueWatcher
}

// queueWatcher remembers when each node last reported blocks that wait for its device.
type queueWatcher struct {
	experiment.Quiet
	mu    sync.Mutex
	empty map[string]time.Time // of the latest sample, if its queue was empty
}

// Sample implements experiment.Observer.
func (w *queueWatcher) Sample(s testbed.Sample) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.empty, s.Node); s.Up && s.DeviceQueued == 0 {
		w.empty[s.Node] = s.At
	}
}

func (w *queueWatcher) emptySince(t time.Time) (nodes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, at := range w.empty {
		if at.After(t) {
			nodes++
		}
	}
	return nodes
}

func (v *verifier) newSession(spec *experiment.Spec) *session {
	return &session{v: v, spec: spec, setup: conditions(spec), queues: &queueWatcher{empty: map[string]time.Time{}}}
}

// start starts the nodes and loads the records, unless the session has done so.
func (s *session) start(ctx context.Context) error {
	if s.Session != nil {
		return nil
	}
	s.Session = experiment.NewSession(s.spec, s.queues)
	if err := s.Open(ctx); err != nil || s.spec.Storage.Prefix == nil {
		return err
	}
	return s.awaitFlush(ctx)
}

func (s *session) close() {
	if s.Session != nil {
		s.Close()
	}
}

// awaitFlush waits until the records are on the devices. Until then they are read from memory.
func (s *session) awaitFlush(ctx context.Context) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for loaded := time.Now(); s.queues.emptySince(loaded) < s.Spec.Nodes; {
		if time.Since(loaded) > flushTimeout {
			return fmt.Errorf("the device did not write the test records within %v", flushTimeout)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
	return nil
}

// saturate measures the closed loop that the session was opened with.
func (s *session) saturate(ctx context.Context, name string) (*measurement, error) {
	return s.measure(ctx, name, 0, s.v.saturationPhase())
}

func (v *verifier) saturationPhase() time.Duration { return min(v.Phase, 5*time.Second) }

// offer measures an open loop. The session cannot saturate afterwards.
func (s *session) offer(ctx context.Context, name string, rate float64) (*measurement, error) {
	return s.measure(ctx, name, rate, s.v.Phase)
}

// measure runs at a rate, or in the session's closed loop if the rate is zero.
func (s *session) measure(ctx context.Context, name string, rate float64, length time.Duration) (*measurement, error) {
	return s.v.measured(name, fmt.Sprint(s.setup, rate), func(dir string) (*measurement, error) {
		if err := s.start(ctx); err != nil {
			return nil, err
		}
		if s.Driver.SetPhases(warmup, length, nil); rate > 0 {
			s.Driver.SetRate(units.Rate(rate))
		}
		t, err := s.NewTrial(dir)
		if err != nil {
			return nil, err
		}
		report, err := t.Measure(ctx, nil, nil)
		if err := errors.Join(err, t.Finish(report), ctx.Err()); err != nil {
			return nil, err
		}
		return s.v.openMeasurement(t.Dir, s.spec, t.Interference())
	})
}

// runOnce carries out an experiment that has its own cluster, at a constant rate.
func (v *verifier) runOnce(ctx context.Context, name string, spec *experiment.Spec, rate float64) (*measurement, error) {
	return v.measured(name, fmt.Sprint(conditions(spec), rate), func(dir string) (*measurement, error) {
		spec.Dir, spec.Profile = dir, pace.Steady(units.Rate(rate))
		r, err := experiment.Run(ctx, spec, experiment.Quiet{})
		if err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		return v.openMeasurement(dir, spec, r.Interference)
	})
}

func (v *verifier) openMeasurement(dir string, spec *experiment.Spec, by result.Interference) (*measurement, error) {
	r, err := result.Open(dir)
	m := &measurement{Run: r, interference: by}
	if spec.Pin {
		m.pinnedCores = v.pinnedCores
	}
	return m, err
}
