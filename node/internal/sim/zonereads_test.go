package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// countInThreeZones increments Redis keys with a replica in each of three zones, of which node 3 has the given release. While
// each write is delayed on its way to node 3, reads go to random nodes. It checks that the histories are linearizable, and
// returns the KindRead frames that node 3 was sent.
func countInThreeZones(t *testing.T, release wire.Release) (readsToNode3 int) {
	t.Helper()
	namespace := NamespaceConfig{RF: 3, Available: release == wire.OldestRelease} // that release chooses no voters by itself
	d := NewDataPlane(Config{Nodes: 3, Seed: 1, Racks: []cluster.RackID{1, 2, 3}}, DataConfig{Namespaces: []NamespaceConfig{namespace}, Keys: 1})
	defer d.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d.editReport(3, func(r *partition.MemberReport) { r.Settings.Release = release })
	check(d.startTwoClients())
	check(d.Await("redundancy", time.Minute, func() bool { return d.IsConverged() && (namespace.Available || d.settledWithAllVotes()) }))

	var heldUntil cluster.Instant
	d.World.Net.Hold = func(_, to cluster.NodeID, kind wire.Kind) bool {
		return to == 3 && kind == wire.KindReplicate && d.World.now < heldUntil
	}
	d.World.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		if to == 3 && kind == wire.KindRead {
			readsToNode3++
		}
		return false
	}
	run := func(k *redisKey, words ...string) {
		c := redisCommandOf(words...)
		d.Clients[0].runRedis(k, c, func() {})
		check(d.Await(c.name, time.Second, func() bool { return c.outcome == outcomeDone && c.end != cluster.Never }))
	}

	for i := range 8 {
		k := &redisKey{name: fmt.Sprint("a counter that is large enough ", i)}
		k.digest = record.RedisDigest(0, []byte(k.name))
		run(k, "incr")

		heldUntil = d.World.now.Add(200 * time.Millisecond)
		d.Clients[1].runRedis(k, redisCommandOf("incr"), func() {})
		for range 8 {
			run(k, "get")
			run(k, "getrange", "0", "-1")
		}
		check(errors.Join(d.World.Run(time.Second), checkRedisLinearizable(k)))
	}
	if d.Stats.ZoneReads == 0 {
		t.Error("proves nothing: no master confirmed a replica's version")
	}
	return readsToNode3
}

func TestAReadInTheZoneNeverReturnsAnOlderValue(t *testing.T) {
	if countInThreeZones(t, wire.CurrentRelease) == 0 {
		t.Error("proves nothing: node 3 confirmed no read")
	}
}

func TestTheOldestReleaseGetsOnlyPlainGets(t *testing.T) {
	if n := countInThreeZones(t, wire.OldestRelease); n != 0 {
		t.Errorf("node 3 was sent %d frames that it cannot read", n)
	}
}
