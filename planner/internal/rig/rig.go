// Package rig builds the experiments of size and verify, and reads run folders for verify and fit.
// The callers decide what to measure and what a result means.
//
// The invariant to know: the rig does not depend on a particular store. The shape of a cluster comes
// from the store's topology.Tester, and its settings from the store's store.Testbed.
//
// Start reading at Rig.Spec, then run.go.
package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"headroom/loadgen/experiment"
	"headroom/loadgen/testbed"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/units"
)

// Rig starts test clusters of one store, on this machine or on hosts.
type Rig struct {
	Config
	store.Testbed
	topology.Tester
	storeName string // the name of the store
}

// Config says where and with which program a Rig runs its nodes.
type Config struct {
	// Binary is the path of the store's server. The default is the result of FindServer.
	Binary string
	// Hosts, if not nil, run the nodes and the load generators instead of this machine.
	Hosts *experiment.Hosts
	// Command is the command line that run folders record.
	Command []string
}

// New returns the rig of a store, or an error if the testbed cannot start the store.
func New(s store.Store, cfg Config) (*Rig, error) {
	testbed, ok := s.Testbed()
	if !ok {
		return nil, fmt.Errorf("does not start %s: measure a running cluster with headroom-loadgen run --target, then use fit",
			s.ID().Title())
	}
	return &Rig{Config: cfg, Testbed: testbed, Tester: s.Topology(), storeName: s.ID().Name}, nil
}

// NeedsLocalServer reports whether the store's server binary must be on this machine. If not, the preflight check looks
// for the binary on the remote hosts.
func (r *Rig) NeedsLocalServer() bool { return r.Hosts == nil || !r.Traits().InstalledByUser }

// FindServer sets Binary if it is empty and needed. Its error says how to install the server.
func (r *Rig) FindServer() (err error) {
	if r.Binary == "" && r.NeedsLocalServer() {
		r.Binary, err = testbed.FindStore(r.storeName)
	}
	return err
}

// Cluster describes the nodes of one experiment.
type Cluster struct {
	topology.TestCluster
	// Settings are added to the node settings that are derived from the TestCluster.
	Settings map[string]string
	// Storage holds the records. Nil means memory.
	Storage *experiment.Storage
	// Threads is the number of threads with which a node serves requests. Zero leaves it to the testbed.
	Threads int
}

// Spec returns an experiment that starts the cluster and loads the records of w. It has no load
// yet and does not read its writes back. Local nodes and the load generator get disjoint cores. The nodes compress
// their records if w has a dictionary ratio.
func (r *Rig) Spec(w *workloads.Workload, c Cluster) (*experiment.Spec, error) {
	spec := experiment.NewSpec(w)
	spec.Command = r.Command
	spec.Store = r.storeName
	spec.Binary = r.Binary
	spec.Pin = true
	spec.ReadBack = 0
	if err := spec.UseNodes(r.Hosts, c.Nodes); err != nil {
		return nil, err
	}
	if c.Storage != nil {
		spec.Storage = *c.Storage
	}

	maps.Copy(spec.NodeFlags, c.Settings)
	spec.NodeFlags["replication-factor"] = strconv.Itoa(c.Copies)
	if key := r.Traits().CompressionSetting; key != "" && w.DictionaryRatio > 0 {
		spec.NodeFlags[key] = "true"
	}
	if c.Shards > 0 {
		spec.NodeFlags["shards"] = strconv.Itoa(c.Shards)
	}

	spec.Configure = func(cfg *testbed.Config) {
		if c.Racks > 0 {
			cfg.Racks, cfg.Placement = c.Racks, c.Placement
		}
		if c.Threads > 0 {
			cfg.GOMAXPROCS = c.Threads
		}
	}
	return spec, nil
}

// AddFaults adds a fault to spec for each of the given nodes, which are numbered from 1. at is the time since the start of the
// measured phase.
func AddFaults(spec *experiment.Spec, action testbed.Action, at time.Duration, nodes ...int) {
	for _, n := range nodes {
		spec.Faults = append(spec.Faults, testbed.Fault{Action: action, Node: fmt.Sprint("node", n), At: at})
	}
}

// Measure runs an experiment on a cluster of its own, and opens its run folder dir.
func Measure(ctx context.Context, spec *experiment.Spec, dir string) (*Run, error) {
	spec.Dir = dir
	r, err := experiment.Run(ctx, spec, experiment.Quiet{})
	if err != nil || ctx.Err() != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	return openRun(dir, r.Interference)
}

// CheckSpace checks that dir is writable and has need bytes free. It returns the size of the file system in bytes.
func CheckSpace(dir string, need units.Bytes) (size float64, err error) {
	var fs unix.Statfs_t
	if err := cmp.Or(unix.Access(dir, unix.W_OK), unix.Statfs(dir, &fs)); err != nil {
		return 0, fmt.Errorf("%s is not writable: %w", dir, err)
	}
	if free := units.Bytes(fs.Bavail * uint64(fs.Bsize)); free < need {
		return 0, fmt.Errorf("too little disk space in %s: %s free, the tests need %s", dir, free.Human(), need.Human())
	}
	return float64(fs.Blocks * uint64(fs.Bsize)), nil
}
