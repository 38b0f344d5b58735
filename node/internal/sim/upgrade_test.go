package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/partition"
	"headroom/node/record"
)

// This file has the conversions of the clusters that an upgrade meets. conversion_test.go tests the protocol itself.

func startConversionRunWith(t *testing.T, cfg Config, ns NamespaceConfig) conversionRun {
	cfg.Seed, cfg.Net.ReportClosedPorts = 1, true
	d := NewDataPlane(cfg, DataConfig{Namespaces: []NamespaceConfig{ns}, Keys: 48, UsedPartitions: 8})
	x := conversionRun{operatorRun{d, t}, newConverter(d, rand.New(rand.NewPCG(1, 1)))}
	t.Cleanup(x.Close)
	x.must(x.startTwoClients())
	x.must(x.WriteAllKeys(x.Clients[0]))
	x.must(x.World.Run(5 * time.Second)) // the records reach the devices
	return x
}

// startAsStrong starts nodes that are down, with consistency: strong.
func (x conversionRun) startAsStrong(ids ...cluster.NodeID) {
	for _, id := range ids {
		x.op.wantsStrong[id] = true
		x.World.Node(id).Start()
	}
}

func TestAClusterWithAWitnessConverts(t *testing.T) {
	for _, witness := range []cluster.NodeID{1, 3} { // node 3 is the principal
		x := startConversionRunWith(t, Config{Nodes: 3, Witness: witness}, apOnADevice)
		x.restartAsStrong(1, 2, 3)
		x.must(x.op.awaitStrong())

		x.World.Node(2).Crash(true)
		x.must(x.World.Run(3 * time.Second))
		if served := x.KeysServed(); served != len(x.keys) {
			t.Errorf("witness %v: one node and the witness serve %d of %d records", witness, served, len(x.keys))
		}
		x.start(2)
		x.finish()
	}
}

func TestRecordsBecomeDurableInTheSameUpgrade(t *testing.T) {
	rolling := func(x conversionRun, ids []cluster.NodeID) { x.restartAsStrong(ids...) }
	stopped := func(x conversionRun, ids []cluster.NodeID) {
		x.stop(time.Second, ids...)
		x.startAsStrong(ids...)
	}
	// The last writes are in the buffers of all nodes, and survive only on the one that stops cleanly.
	crashed := func(x conversionRun, ids []cluster.NodeID) {
		for _, id := range ids[1:] {
			x.crashWithoutUnsyncedData(x.World.Node(id))
		}
		x.stop(0, ids[0])
		x.startAsStrong(ids...)
	}
	f := func(name string, nodes int, old DeviceConfig, upgrade func(conversionRun, []cluster.NodeID)) {
		t.Run(name, func(t *testing.T) {
			x := startConversionRunWith(t, Config{Nodes: nodes}, NamespaceConfig{RF: 3, Available: true, DeviceConfig: old})
			x.must(x.WriteAllKeys(x.Clients[0]))

			durable := onOneDevice
			durable.CommitToDevice, durable.InMemory = true, old.Devices == 0
			x.cfg.Namespaces[0].DeviceConfig = durable
			upgrade(x, idsOfNodes(x.World.Nodes))

			// Each node loses power as soon as the namespace has served with strong consistency.
			x.World.RunUntil(x.World.now.Add(time.Minute), func() bool {
				s := x.World.Node(1).proc.namespaces[0].QuorumStatus()
				return s != nil && s.Open
			})
			for _, n := range x.World.Nodes {
				x.crashWithoutUnsyncedData(n)
			}
			x.start(idsOfNodes(x.World.Nodes)...)
			x.finish()
		})
	}
	f("in memory, rolling", 3, DeviceConfig{}, rolling)
	f("buffered, rolling", 3, onOneDevice, rolling)
	f("buffered, stopped", 3, onOneDevice, stopped)
	f("buffered, crashed", 3, onOneDevice, crashed)
	f("buffered, single node", 1, onOneDevice, stopped)
}

func TestAClusterInMemoryConvertsAfterAFullStop(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		x := startConversionRunWith(t, Config{Nodes: nodes}, NamespaceConfig{RF: 2, Available: true})
		x.stop(time.Second, idsOfNodes(x.World.Nodes)...)
		x.cfg.Namespaces[0].DeviceConfig = durableStrong.DeviceConfig
		x.startAsStrong(idsOfNodes(x.World.Nodes)...)
		x.must(x.op.awaitStrong())
	}
}

func TestAConversionFollowsTheRemovalOfAMemberThatIsGone(t *testing.T) {
	for nodes, remove := range map[int]memberCommand{2: removeForced, 3: removeUnforced} {
		x := startConversionRunWith(t, Config{Nodes: nodes}, apOnADevice)
		staying, gone := x.World.Nodes[:nodes-1], x.World.Nodes[nodes-1]
		gone.Crash(true)
		x.must(x.World.Run(3 * time.Second))
		x.restartAsStrong(idsOfNodes(staying)...)
		x.must(x.World.Run(10 * time.Second))
		x.wantWaiting(1, gone.ID.String()+" is absent")

		x.must(x.changeMembers(staying[0], remove, gone))
		x.must(x.Await("strong", time.Minute, func() bool { return x.op.countStrong() == len(staying) && x.IsConverged() }))
		x.cfg.Namespaces[0].Available = false
		x.must(x.stopAndCheck())
	}
}

func TestAConversionNamesTheSeedThatItWaitsFor(t *testing.T) {
	x := startConversionRunWith(t, Config{Nodes: 2}, apOnADevice)
	const retired = "10.0.0.99:3000"
	x.stop(time.Second, 1, 2)
	for _, n := range x.World.Nodes {
		n.Seeds = append(x.World.addrsOf(1, 2), retired)
	}
	x.startAsStrong(1, 2)
	x.wantWaiting(1, "seed")
}

func TestANodeThatIsConfiguredAsAPCannotUndoAConversion(t *testing.T) {
	x := startConversionRunWith(t, Config{Nodes: 3}, apOnADevice)
	x.restartAsStrong(1, 2, 3)
	x.finish()

	n := x.World.Node(3)
	x.op.wantsStrong[n.ID], x.cfg.Namespaces[0].Available = false, true
	x.op.wipe(n)
	_ = x.World.Run(10 * time.Second)
	if err := x.World.Err; err == nil || !strings.Contains(err.Error(), "consistency available here") {
		t.Errorf("got %v, want the node to exit", err)
	}
	if x.op.countStrong() != 2 {
		t.Error("the other nodes are not strong")
	}
}

// startWithoutMemberRecords upgrades a cluster of release 0.8 that was stopped during a network partition. That release stores
// no member records, so node 1 remembers only a view of itself. The other nodes have newer writes.
func startWithoutMemberRecords(t *testing.T, maxAbsence time.Duration) conversionRun {
	x := startConversionRunWith(t, Config{Nodes: 3, Seeds: 1}, NamespaceConfig{RF: 3, Available: true, DeviceConfig: onOneDevice})
	x.AllowSplitBrain = true
	x.groups([]cluster.NodeID{2, 3}, []cluster.NodeID{1})
	x.must(x.World.Run(15 * time.Second))
	x.must(x.WriteAllKeys(x.Clients[0]))

	x.stop(time.Second, 1, 2, 3)
	for _, n := range x.World.Nodes {
		dir := x.stateDirs[nodeNamespace{n.ID, nodeFilesNamespaceIndex}]
		x.must(dir.Remove(statefile.MembersFile))
		_ = dir.Remove(statefile.MembersFile + ".new") // the spare file may not exist
		x.must(dir.Sync())
	}
	x.cfg.MaxAbsence = maxAbsence
	x.startAsStrong(1, 2, 3)
	x.must(x.World.Run(10 * time.Second))
	if records := x.World.Node(1).proc.core.Records(); len(records) > 1 {
		t.Fatalf("proves nothing: node1 has the records %v", records)
	}
	x.wantWaiting(1, "is absent")
	return x
}

func TestAConversionWaitsForAMemberWithoutARecord(t *testing.T) {
	x := startWithoutMemberRecords(t, partition.MaxAbsence)
	x.World.Net.HealAll()
	x.must(x.op.awaitStrong())
	x.AllowSplitBrain = false
	x.finish()
}

func TestAConversionWaitsForAMemberWithoutARecordOnlyWhileItCanMerge(t *testing.T) {
	x := startWithoutMemberRecords(t, time.Minute)
	x.must(x.Await("node1 is strong", time.Minute, x.World.Node(1).proc.namespaces[0].IsStrong))
}

func TestAMinorityThatHasForcedItsConversionOverwritesNoMajority(t *testing.T) {
	x := startConversionRunWith(t, Config{Nodes: 3}, NamespaceConfig{RF: 3, Available: true, DeviceConfig: onOneDevice})
	minority, majority := x.World.Node(1), x.World.Nodes[1:]
	x.stop(time.Second, 1, 2, 3)
	x.AllowSplitBrain = true
	x.groups([]cluster.NodeID{2, 3}, []cluster.NodeID{1})
	for _, n := range x.World.Nodes {
		n.Seeds = x.World.addrsOf(n.ID, 1)
	}
	x.startAsStrong(1, 2, 3)
	x.must(x.World.Run(15 * time.Second))

	x.must(x.changeMembers(minority, removeForced, majority...))
	x.must(x.Await("the minority is strong", time.Minute, func() bool { return x.op.countStrong() == 1 }))
	x.sendKeepalives()
	x.must(x.WriteAllKeys(x.Clients[0]))
	versions := func() (list []record.Version) {
		for _, k := range x.keys {
			m, _ := majority[0].proc.namespaces[0].store.Meta(&k.digest)
			list = append(list, m.Version)
		}
		return list
	}
	written := versions()

	x.World.Net.HealAll()
	x.must(x.World.Run(20 * time.Second))
	if !slices.Equal(versions(), written) {
		t.Fatal("the writes of the majority are lost")
	}
	if why := majority[0].proc.core.Peers.Conflicts(); len(why) != 1 || !strings.Contains(why[0], "cannot be merged") {
		t.Errorf("the majority gives the reasons %q, want one that says that the records cannot be merged", why)
	}
}
