package testbed

import (
	"slices"
	"strings"
	"testing"
)

func TestLayoutDefaultsAndErrors(t *testing.T) {
	f := func(nodes int, shards, rf string, want Layout, wantErr string) {
		t.Helper()
		flags := map[string]string{}
		for key, value := range map[string]string{"shards": shards, "replication-factor": rf} {
			if value != "" {
				flags[key] = value
			}
		}
		got, err := ParseLayout(nodes, flags)
		if wantErr == "" && (err != nil || got != want) || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
			t.Errorf("ParseLayout(%d, %v) = %+v, %v; want %+v, %q", nodes, flags, got, err, want, wantErr)
		}
	}
	f(1, "", "", Layout{1, 1, 1}, "")
	f(2, "", "", Layout{2, 1, 2}, "")
	f(2, "", "1", Layout{2, 2, 1}, "")
	f(3, "", "", Layout{3, 3, 2}, "")
	f(6, "3", "", Layout{6, 3, 2}, "")
	f(3, "1", "", Layout{}, "without a server")
	f(2, "", "3", Layout{}, "needs 3 nodes")
	f(3, "many", "", Layout{}, "want a number")
	f(3, "100", "", Layout{}, "at most 192")
}

func TestReplicasAreOnOtherNodesAndRacks(t *testing.T) {
	for _, l := range []Layout{{3, 3, 2}, {6, 3, 2}, {3, 6, 2}, {3, 3, 3}, {6, 6, 3}, {5, 5, 2}, {3, 1, 3}, {9, 3, 3}} {
		for _, rackCount := range []int{1, 3} {
			racks, load := make([]int, l.Nodes), make([]int, l.Nodes)
			for i := range racks {
				racks[i] = RackOf(i+1, rackCount)
			}
			for _, nodes := range l.placeShards(racks) {
				usedNodes, usedRacks := map[int]bool{}, map[int]bool{}
				for _, n := range nodes {
					usedNodes[n], usedRacks[racks[n]] = true, true
					load[n]++
				}
				if len(usedNodes) != l.ReplicationFactor ||
					l.Nodes%rackCount == 0 && len(usedRacks) != min(l.ReplicationFactor, rackCount) {
					t.Errorf("%+v in %d racks: a shard is on the nodes %v", l, rackCount, nodes)
				}
			}
			if slices.Min(load) == 0 || l.Nodes%rackCount == 0 && slices.Max(load) != slices.Min(load) {
				t.Errorf("%+v in %d racks: servers per node are %v", l, rackCount, load)
			}
		}
	}
}

func TestSettingsCannotExposeAServer(t *testing.T) {
	for key, value := range map[string]string{"bind": "0.0.0.0", "BIND": "0.0.0.0", "requirepass": "", "include": "x.conf", "daemonize": "yes",
		"save": "1 1\nbind 0.0.0.0", "bind 0.0.0.0": "", "tls-port": "1", "down-after-milliseconds": "soon"} {
		if valkeyServer("valkey").CheckSettings("", map[string]string{key: value}) == nil {
			t.Errorf("%q=%q is accepted", key, value)
		}
	}
	if err := valkeyServer("valkey").CheckSettings("", map[string]string{"save": "", "maxmemory-policy": "allkeys-lru", "shards": "3"}); err != nil {
		t.Error(err)
	}
	for addr, public := range map[string]bool{"192.0.2.1:1": true, "[2001:db8::1]:1": true, "10.0.0.1:1": false, "100.64.0.1:1": false, "127.0.0.1:1": false} {
		v := &valkey{Layout: Layout{Shards: 3}, shards: [][]*server{{{addr: addr, node: &node{}}}}}
		if err := v.checkBusIsPrivate(); (err != nil) != public {
			t.Errorf("a cluster bus at %s: %v", addr, err)
		}
	}
}
