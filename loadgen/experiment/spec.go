package experiment

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/internal/metrics"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
	"headroom/workloads"
)

// Defaults of a Spec, and of the flags that fill it.
const (
	DefaultDuration = 30 * time.Second
	DefaultWarmup   = 5 * time.Second
	DefaultReadBack = 30 * time.Second
	DefaultSettle   = 60 * time.Second
)

// Spec describes one load test. Make one with NewSpec, then choose the target with
// UseLocalNodes or by setting Address and Target.
type Spec struct {
	Command  []string // the command line to record in the run folder, with passwords masked
	Dir      string   // the run folder to create; an earlier result in it is removed
	Workload *workloads.Workload
	GeneratorOptions

	// These fields describe a target that the experiment does not start itself.
	Address     address.Address // as the user gave it, or local:N
	Target      target.Spec
	Simulation  target.Simulated // replaces Target in tests
	Credentials string           // directory of the client's certificates

	// Hosts, if not nil, run the generators and the nodes instead of this machine; see UseHosts.
	Hosts *Hosts

	// The nodes that the experiment starts, if Nodes is not zero.
	Store     string // one of testbed.Stores; empty means the default
	Nodes     int
	Clusters  int            // 2 starts two clusters of Nodes each, linked by XDR
	Sites     *testbed.Sites // nil means one site
	Binary    string         // path of the store's server
	NodeFlags map[string]string
	Storage   Storage
	// Pin gives local nodes and this process disjoint CPUs while the session is open; see
	// testbed.SplitCPUs. It has no effect on hosts or with two clusters.
	Pin bool
	// Configure, if not nil, adjusts the cluster's configuration before the nodes start.
	Configure func(*testbed.Config)

	Replay *drive.Replay // replaces Profile, Trace and Closed; Workload is then the trace's FootprintWorkload
	// Requests ends the measured phase after this many operations; see drive.Config. It excludes Hosts and Shard.
	Requests int64
	Limits   Limits
	Shard    *result.Shard // nil if this process generates the whole load
	Faults   []testbed.Fault
	Settle   time.Duration // longest wait for full redundancy after the measured phase
	ReadBack time.Duration // longest time for reading back the written keys; zero skips it

	// StageLimits are the limits for single stages. Those of SLO and Limits hold in each stage too.
	StageLimits []StageLimit

	// HasDefaultConcurrency reports that the user has not stated the number of connections or clients, so that Saturate may raise them.
	HasDefaultConcurrency bool

	// Metrics, if not nil, receives the results of each second.
	Metrics *metrics.Server

	createdFile        string // the file that a device target creates and Close removes
	targetIsOwnCluster bool   // the target is the cluster of this generator's controller
	sharedMachine      bool   // a generator host and a node host are the same machine
}

// GeneratorOptions is the part of a Spec that is sent to the generators on hosts, so package gob
// must be able to encode its fields.
type GeneratorOptions struct {
	Insecure  bool
	Namespace string
	Clients   int               // Headroom clients, each with its own connections and lane; zero means one per core
	ReadFrom  headroom.ReadFrom // where Headroom clients read; see readFrom for the default
	Pool      target.Pool       // the connections of the measured load; see CompletePool
	// ReadsFromMaster means that the zero ReadFrom was stated.
	ReadsFromMaster bool
	// SharesPool divides Pool.Connections among the target's servers. FillsPool keeps all their pipelines full in a closed loop.
	SharesPool, FillsPool bool
	LinkSpeed             int64 // bits per second of the target's machines; zero means the value that the servers report
	TargetCores           int   // cores of each of those machines; zero means the value that the servers report
	Overwrite             bool  // destroy other data on a device target or under the generator's keys
	IgnoreCapacity        bool  // write even if the target would evict other data or stop writes
	NoLoad                bool  // reuse the data set of an earlier load

	// The load is an open loop that follows Profile or Trace, or a closed loop of Closed clients. With none of the
	// three, Run offers a quarter of the throughput of a short closed loop.
	Profile  *pace.Profile
	Trace    []time.Duration
	Closed   int
	Think    time.Duration
	Arrivals drive.Arrivals
	Burst    int // operations that a client sends together in an open loop; zero means one

	Warmup   time.Duration
	Duration time.Duration // length of the measured phase
	SLO      []result.Limit
	Audit    bool
	// WitnessInterval is the time between the witness keys of a shard, or zero for none; see UseWitnesses.
	WitnessInterval time.Duration

	// These are passed on to drive.Config.
	Deadline  time.Duration
	Seed      uint64
	Lanes     int
	InFlight  int
	Precise   Precision
	Waterfall int
}

// NewSpec returns a Spec for w with the defaults of `headroom-loadgen run` and no target.
func NewSpec(w *workloads.Workload) *Spec {
	return &Spec{
		Workload:  w,
		Clusters:  1,
		NodeFlags: map[string]string{},
		Settle:    DefaultSettle,
		ReadBack:  DefaultReadBack,
		GeneratorOptions: GeneratorOptions{
			Namespace: "default",
			Arrivals:  drive.ArrivePoisson,
			Warmup:    DefaultWarmup,
			Duration:  DefaultDuration,
			Audit:     true,
			Deadline:  drive.DefaultDeadline,
			Seed:      1,
		},
	}
}

// UseLocalNodes makes the target n node processes on this machine. See ParseStorage for
// the device. If Binary is empty, it is found by testbed.FindStore.
func (sp *Spec) UseLocalNodes(n int, device string) error {
	if n < 1 || n > testbed.MaxNodes {
		return fmt.Errorf("--local-nodes %d: want 1 to %d", n, testbed.MaxNodes)
	}
	if err := linux.Require("running nodes on this machine"); err != nil {
		return fmt.Errorf("%w; use --hosts or --kubernetes", err)
	}
	sp.Nodes, sp.Address = n, address.New(fmt.Sprintf("local:%d", n))
	return sp.useStore(device)
}

// isAutoRate reports whether the rate is left to calibration.
func (sp *Spec) isAutoRate() bool {
	return sp.Profile == nil && sp.Trace == nil && sp.Replay == nil && sp.Closed == 0
}

// hasNullTarget reports whether the target discards operations, to measure the generator alone.
func (sp *Spec) hasNullTarget() bool { return sp.Target.Scheme == "null" }

// SharesHost reports whether the target, or a part of it, runs on a generator's machine.
func (sp *Spec) SharesHost() bool {
	isSocket := slices.ContainsFunc(sp.Target.Addrs, target.IsSocketPath)
	return sp.sharedMachine || isSocket || (sp.Hosts == nil && (sp.Nodes > 0 || testbed.OnThisMachine(sp.Target.Addrs)))
}

// driverConfig returns the configuration of a driver that sends the load to t.
func (sp *Spec) driverConfig(t target.Target) drive.Config {
	var faults []time.Duration
	for _, f := range sp.Faults {
		faults = append(faults, f.At)
	}
	cfg := drive.Config{
		Workload:          sp.Workload,
		Target:            t,
		Profile:           sp.Profile,
		Trace:             sp.Trace,
		Replay:            sp.Replay,
		ClosedLoopClients: sp.Closed,
		ThinkTime:         sp.Think,
		Pool:              sp.Pool,
		Arrivals:          sp.Arrivals,
		BurstSize:         sp.Burst,
		Lanes:             cmp.Or(sp.Lanes, sp.Clients),
		MaxInFlight:       sp.InFlight,
		Deadline:          sp.Deadline,
		Warmup:            sp.Warmup,
		Duration:          sp.Duration,
		MaxRequests:       sp.Requests,
		Seed:              sp.Seed,
		NoAudit:           !sp.Audit || sp.hasNullTarget(),
		FaultTimes:        faults,
		SLO:               sp.SLO,
		Wait:              sp.WaitMethod(),
		WaterfallInterval: sp.Waterfall,
		KeepCoresAwake:    !sp.SharesHost() && sp.Target.Scheme != "device",
	}

	if n := sp.Target.Connections; !sp.Target.ThirdParty && sp.Lanes == 0 && n > runtime.GOMAXPROCS(0) {
		cfg.Lanes = min(n, drive.MaxLanes) // use every connection to a Headroom node
	}

	// A Multiplexer can serve several connections from one lane, so the driver chooses the number of lanes itself.
	if _, ok := t.(target.Multiplexer); ok && sp.Lanes == 0 {
		cfg.Clients = cfg.Lanes
		cfg.Lanes = 0
	}
	if sp.isAutoRate() {
		cfg.ClosedLoopClients = CalibrationClients
	}
	return cfg
}
