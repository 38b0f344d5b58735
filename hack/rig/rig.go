// Package rig runs a local cluster under load (an experiment.Session) for end-to-end tests and benchmarks. The load
// runs in the background until it is stopped, and the caller injects faults directly instead of by a schedule. It
// writes no run folder and evaluates nothing.
//
// Close stops everything that a rig started. It also removes the nodes' logs and data, unless KeepDir was
// called.
//
// Start reading at Rig.
package rig

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// warmup is the duration of the unmeasured phase at the start of a load.
	warmup = time.Second
	// DefaultMaxDuration is the default maximum duration of a load that the caller does not stop.
	DefaultMaxDuration = 20 * time.Minute
)

// Config describes the nodes and their load. Zero values mean defaults.
type Config struct {
	Binary          string            // path of headroom-node; by default beside this program or on PATH
	Nodes           int               // at least 1
	Flags           map[string]string // flags of every node
	Device          *string           // prefix of each node's device files; nil keeps the records in memory
	Devices         int               // device files per node, default 1
	DeviceOverrides map[string]string // overrides Device for individual files; see testbed.Config.DevicePrefixByFile

	// These fields are passed on to testbed.Config.
	Schedulers int
	CPUs       []int
	Advertise  func(addr string) (string, error)
	RedisAddrs []string

	// NodesOnly starts the nodes without a client or a watcher. The fields below then have no effect.
	NodesOnly bool

	WorkloadOverrides  []string   // alternating keys and values that override the workload ycsb-a: "records", "20k"
	Rate               units.Rate // rate of an open loop
	ClosedLoopInFlight int        // requests in flight in a closed loop
	NoAudit            bool
	Seed               uint64
	MaxDuration        time.Duration // maximum duration of one load, default DefaultMaxDuration
	Deadline           time.Duration // deadline of each operation, default drive.DefaultDeadline
}

// Rig is a cluster under load. Its methods are not safe for concurrent use.
type Rig struct {
	*experiment.Session
	Samples *LatestSamples

	cfg     Config
	dir     string
	keepDir bool
	random  *rand.Rand
	load    *runningLoad // nil when no load is running
	faults  []Fault
}

// Fault is one injected fault.
type Fault struct {
	Action     testbed.Action
	Node       string
	WallTime   time.Time
	injectedAt time.Duration // injection time on the driver's clock
}

type runningLoad struct {
	cancel context.CancelFunc
	done   chan struct{}
	report *drive.Report
	err    error
}

// Start starts the nodes and connects to them. It returns when all nodes are in the same view.
func Start(ctx context.Context, cfg Config) (*Rig, error) {
	if cfg.MaxDuration == 0 {
		cfg.MaxDuration = DefaultMaxDuration
	}
	dir, err := os.MkdirTemp("", "headroom-rig-")
	if err != nil {
		return nil, err
	}
	r := &Rig{cfg: cfg, dir: dir, random: rand.New(rand.NewPCG(cfg.Seed, 0xfa17)), Samples: newLatestSamples()}
	if err := r.start(ctx); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *Rig) start(ctx context.Context) error {
	cfg := &r.cfg
	w, err := loadWorkload(cfg.WorkloadOverrides)
	if err != nil {
		return err
	}

	spec := experiment.NewSpec(w)
	spec.Nodes = cfg.Nodes
	spec.Binary = cfg.Binary
	spec.NodeFlags = cfg.Flags
	spec.Storage.Prefix = cfg.Device

	spec.Closed = cfg.ClosedLoopInFlight
	spec.Audit = !cfg.NoAudit
	spec.Seed = cfg.Seed
	spec.Deadline = cfg.Deadline
	if cfg.Rate > 0 {
		spec.Profile = pace.ConstantProfile(cfg.Rate)
	}

	spec.Configure = func(c *testbed.Config) {
		c.Dir = r.dir
		c.DevicesPerNode = cfg.Devices
		c.DevicePrefixByFile = cfg.DeviceOverrides
		c.KeepReadCache = true
		c.GOMAXPROCS = cfg.Schedulers
		c.CPUs = cfg.CPUs
		c.Advertise = cfg.Advertise
		c.RedisAddrs = cfg.RedisAddrs
	}

	r.Session = experiment.NewSession(spec, r.Samples)
	if err := r.StartNodes(ctx); err != nil {
		return err
	}
	if cfg.NodesOnly {
		return nil
	}
	if err := r.Connect(ctx); err != nil {
		return err
	}

	// The driver records the longest response times only around planned faults. Planning one fault per second covers
	// the whole run, and costs 12 bytes per millisecond per worker.
	var planned []time.Duration
	for t := time.Duration(0); t < cfg.MaxDuration; t += time.Second {
		planned = append(planned, t)
	}
	r.Driver.SetPhases(warmup, cfg.MaxDuration, planned)
	return nil
}

func loadWorkload(set []string) (*workloads.Workload, error) {
	w, err := workloads.Load("ycsb-a")
	if err != nil {
		return nil, err
	}
	for i := 0; i+1 < len(set); i += 2 {
		if err := w.Set(set[i], set[i+1]); err != nil {
			return nil, err
		}
	}
	return w, w.Validate()
}

// Dir returns the directory that holds the nodes' logs and data.
func (r *Rig) Dir() string { return r.dir }

// KeepDir prevents Close from removing Dir, so that a failure can be investigated.
func (r *Rig) KeepDir() { r.keepDir = true }

// Close stops the load and the nodes, and removes Dir unless KeepDir was called.
func (r *Rig) Close() {
	if r.load != nil {
		r.load.cancel()
		<-r.load.done
	}
	if r.Session != nil {
		r.Session.Close()
	}
	if !r.keepDir {
		os.RemoveAll(r.dir)
	}
}

// LoadRecords writes all records once.
func (r *Rig) LoadRecords(ctx context.Context) error { return r.Driver.Load(ctx, nil) }

// StartLoad starts the load in the background and returns when the measured phase has begun. StopLoad ends the load.
func (r *Rig) StartLoad(ctx context.Context) error {
	if r.load != nil {
		return errors.New("the load runs already")
	}
	runCtx, cancel := context.WithCancel(ctx)
	l := &runningLoad{cancel: cancel, done: make(chan struct{})}
	measured := make(chan struct{})
	go func() {
		defer close(l.done)
		first := true
		l.report, l.err = r.Driver.Run(runCtx, nil, func(p drive.Progress) {
			if p.Second >= -1 && first { // second -1 is the last of the warm-up, and is reported at its end
				first = false
				close(measured)
			}
		})
	}()
	r.load = l
	select {
	case <-measured:
	case <-l.done:
	}
	return nil
}

// StopLoad ends the load and returns its measurements.
func (r *Rig) StopLoad() (*drive.Report, error) {
	if r.load == nil {
		return nil, errors.New("no load runs")
	}
	l := r.load
	r.load = nil
	l.cancel()
	<-l.done
	return l.report, l.err
}

// InjectFault injects a fault immediately. The node is a name such as "node1", or "all" or "random".
func (r *Rig) InjectFault(ctx context.Context, a testbed.Action, node string) (Fault, error) {
	var at time.Duration
	if r.Driver != nil {
		at = r.Driver.Clock().Now()
	}
	wall := time.Now()
	names, err := r.Cluster.Inject(ctx, testbed.Fault{Action: a, Node: node}, r.random)
	if err != nil {
		return Fault{}, err
	}
	r.Watcher.RecordFault(a, names, wall)
	f := Fault{Action: a, Node: names[0], WallTime: wall, injectedAt: at}
	r.faults = append(r.faults, f)
	return f, nil
}

// ServiceGap returns the longest wait and the failures of the operations around f.
func (r *Rig) ServiceGap(report *drive.Report, f Fault) drive.FaultImpact {
	return report.FaultImpactAt(f.injectedAt - report.MeasuredFrom)
}

// RecoveryTimes returns the recovery times after f, or zero if the watcher has no record of f.
func (r *Rig) RecoveryTimes(f Fault) testbed.FaultRecovery {
	for _, o := range r.Watcher.Faults() {
		if o.At.Equal(f.WallTime) && o.Action == f.Action && slices.Contains(o.Nodes, f.Node) {
			return o
		}
	}
	return testbed.FaultRecovery{}
}

// ErrNoRedundancy is returned by AwaitRedundancy when it times out.
var ErrNoRedundancy = errors.New("redundancy was not restored")

// AwaitRedundancy waits up to limit until full redundancy is restored after every fault injected so far.
func (r *Rig) AwaitRedundancy(ctx context.Context, limit time.Duration) error {
	began := time.Now()
	for r.Watcher.NumRecovering() > 0 {
		if time.Since(began) > limit {
			return fmt.Errorf("%w within %v", ErrNoRedundancy, limit)
		}
		if !timer.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// Sleep waits for d and returns nil, or returns ctx.Err when ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	timer.Sleep(ctx, d)
	return ctx.Err()
}
