package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/partition"
	"headroom/node/sizing"
	"headroom/node/wire"
)

// changeScenarios repeat scenarios with hot keys on records that are large enough to be replicated as changes. The network
// also loses changes, and repeats them after later writes and failovers.
var changeScenarios = []scenario{
	{"changes-strong", onData(withChanges(strongFaults))},
	{"changes-operations", onData(withChanges(operations))},
	{"changes-compressed", onData(withChanges(withCompression(strongFaults)))},
}

// changeSeed marks a seed for which dataWorldOn calls enlargeRecords and disturbChanges.
const changeSeed = 1 << 41

const (
	changeLoss        = 0.05
	changeRepeats     = 0.2
	minAppliedChanges = 10
)

func withChanges(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := withRedis(run, checkRedisLinearizable)(seed|changeSeed|hotSeed, log)
		if err == nil && d.Stats.AppliedChanges < minAppliedChanges {
			err = fmt.Errorf("proves nothing: only %d changes were applied", d.Stats.AppliedChanges)
		}
		return d, faults, err
	}
}

// enlargeRecords configures fewer and larger records. Their migrations are slow, so that changes meet replicas without the base.
func enlargeRecords(dc *DataConfig) {
	dc.MinPaddingBytes = sizing.MinChangedRecordBytes
	dc.Keys = 64
	dc.MigrationRate = 500
	for i := range dc.Namespaces {
		dc.Namespaces[i].Blocks *= 3
	}
}

// disturbChanges loses some changes and compressed records, and sends others again up to three seconds later.
func (d *DataPlane) disturbChanges(r *rand.Rand) {
	w := d.World
	w.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, payload []byte) bool {
		if kind != wire.KindChange && kind != wire.KindCompressed {
			return false
		}
		if r.Float64() < changeRepeats {
			sender, repeat := w.Node(from).proc, slices.Clone(payload)
			w.After(time.Duration(float64(3*time.Millisecond)*approxPow10(3*r.Float64())), func() {
				if sender.alive() && !sender.n.Paused {
					sender.n.send(to, channel{class: framing.Replication}, kind, repeat)
				}
			})
		}
		return r.Float64() < changeLoss
	}
}

// A single seed may have no replica that lacks a base, so the sweep does not require one.
func TestReplicasApplyChangesOrRequestTheRecord(t *testing.T) {
	testmark.Slow(t)
	for _, s := range changeScenarios {
		var rejected uint64
		for seed := uint64(1); seed <= 5 && rejected == 0; seed++ {
			r, err := s.run(seed, nil)
			r.close()
			if err != nil {
				t.Fatalf("seed %d (%s): %v", seed, s.name, err)
			}
			rejected = r.d.Stats.RejectedChanges
		}
		if rejected == 0 {
			t.Errorf("%s: no replica requested a whole record", s.name)
		}
	}
}

// trafficToNode3 starts three nodes with compressible records of 2 kB, and returns the bytes by kind that node 3 is sent while it
// is refilled, and while each record is replaced and then touched.
func trafficToNode3(t *testing.T, isCompressed bool, release wire.Release, devices DeviceConfig) map[wire.Kind]int {
	t.Helper()
	d := NewDataPlane(Config{Nodes: 3, Seed: 1}, DataConfig{
		Namespaces: []NamespaceConfig{{RF: 3, Available: true, DeviceConfig: devices}},
		Keys:       64, MinPaddingBytes: 2000, Compression: isCompressed,
	})
	defer d.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d.editReport(3, func(r *partition.MemberReport) { r.Settings.Release = release })
	check(d.startTwoClients())
	check(d.WriteAllKeysRecorded(d.Clients[0]))

	hasDictionaries := func() bool {
		return !slices.ContainsFunc(d.World.Nodes, func(n *Node) bool { return n.proc.namespaces[0].store.Dictionary() == nil })
	}
	check(d.Await("dictionaries", time.Minute, func() bool { return !isCompressed || hasDictionaries() }))
	d.cfg.Compression = false // the nodes keep their setting and their dictionaries from here on

	sent := map[wire.Kind]int{}
	d.World.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, payload []byte) bool {
		if to == 3 {
			sent[kind] += len(payload)
		}
		return false
	}
	n := d.World.Node(3)
	n.Crash(false)
	d.unplug(n)
	d.putDisk(n, nil)
	n.Start()
	check(d.Await("node 3 is refilled", time.Minute, d.IsConverged))
	for range 8 {
		check(d.WriteAllKeysRecorded(d.Clients[0]))
	}
	check(d.runOnAllKeys(d.Clients[0], opTouch, d.keys))
	check(d.CheckReplicas())
	return sent
}

func TestCompressedRecordsTravelCompressed(t *testing.T) {
	replicated := func(sent map[wire.Kind]int) int {
		return sent[wire.KindReplicate] + sent[wire.KindCompressed] + sent[wire.KindDictionary]
	}
	for name, devices := range map[string]DeviceConfig{"memory": {}, "devices": durableStrong.DeviceConfig} {
		t.Run(name, func(t *testing.T) {
			plain := trafficToNode3(t, false, wire.CurrentRelease, devices)
			compressed := trafficToNode3(t, true, wire.CurrentRelease, devices)
			if got, limit := replicated(compressed), replicated(plain)/3; got > limit {
				t.Errorf("replication takes %d bytes, want at most %d", got, limit)
			}
			if got, limit := compressed[wire.KindMigrate], plain[wire.KindMigrate]/2; got > limit {
				t.Errorf("the migration takes %d bytes, want at most %d", got, limit)
			}
			if compressed[wire.KindChange] == 0 {
				t.Error("no touch of a compressed record was sent as a change")
			}
		})
	}
}

func TestTheOldestReleaseGetsOnlyWholeUncompressedRecords(t *testing.T) {
	sent := trafficToNode3(t, true, wire.OldestRelease, DeviceConfig{})
	for _, kind := range []wire.Kind{wire.KindChange, wire.KindCompressed, wire.KindDictionary} {
		if sent[kind] > 0 {
			t.Errorf("the node is sent %d bytes of kind %d", sent[kind], kind)
		}
	}
	if got, want := sent[wire.KindMigrate], 64*2000; got < want {
		t.Errorf("the migration takes %d bytes, want at least the %d of the uncompressed records", got, want)
	}
}
