package rig

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/testbed"
	"headroom/planner/model"
	"headroom/planner/store/registry"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/expect"
)

func newRig(t *testing.T, name string, cfg Config) (*Rig, error) {
	t.Helper()
	s, err := registry.Open(model.StoreID{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return New(s, cfg)
}

func TestTheRigStartsExactlyTheStoresOfTheTestbed(t *testing.T) {
	for _, name := range registry.Names() {
		_, err := newRig(t, name, Config{})
		expect.Equal(t, name+" has a rig", err == nil, slices.Contains(testbed.Stores, name))
		if err != nil && !strings.Contains(err.Error(), "headroom-loadgen run --target") {
			t.Errorf("the error of %s does not say what to do instead: %v", name, err)
		}
	}
}

func TestOnlyAnInstalledServerOnHostsNeedsNoLocalProgram(t *testing.T) {
	for _, c := range []struct {
		store string
		hosts *experiment.Hosts
		want  bool
	}{{"headroom", nil, true}, {"headroom", &experiment.Hosts{}, true}, {"valkey", nil, true}, {"valkey", &experiment.Hosts{}, false}} {
		r, err := newRig(t, c.store, Config{Hosts: c.hosts})
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, fmt.Sprintf("%+v", c), r.NeedsLocalServer(), c.want)
	}
}

func TestSpecStartsTheDescribedCluster(t *testing.T) {
	r, err := newRig(t, "valkey", Config{Binary: "server"})
	if err != nil {
		t.Fatal(err)
	}
	c := Cluster{Settings: map[string]string{"save": ""}, Threads: 1}
	c.TestCluster = topology.TestCluster{Nodes: 3, Copies: 2, Racks: 3, Shards: 1, Placement: [][]int{{2, 0}}}
	spec, err := r.Spec(&workloads.Workload{}, c)
	if err != nil {
		t.Fatal(err)
	}
	AddFaults(spec, testbed.Kill, time.Second, 3, 1)
	var cfg testbed.Config
	spec.Configure(&cfg)
	expect.Equal(t, "nodes", fmt.Sprintln(spec.Store, spec.Binary, spec.Nodes, spec.Pin), "valkey server 3 true\n")
	expect.Equal(t, "settings", fmt.Sprint(spec.NodeFlags), "map[replication-factor:2 save: shards:1]")
	expect.Equal(t, "racks, placement and threads", fmt.Sprint(cfg.Racks, cfg.Placement, cfg.GOMAXPROCS), "3 [[2 0]] 1")
	expect.Equal(t, "faults", fmt.Sprint(spec.Faults), "[kill node3 @1s kill node1 @1s]")
}
