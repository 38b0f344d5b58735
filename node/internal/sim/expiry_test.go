package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// ttlWrite is one write in an expiry case.
type ttlWrite struct {
	kind opKind
	ttl  uint32
	wait time.Duration // the delay before the write
}

// expiryCases are series of writes after which a record expires within a few seconds. A replica that has
// only the initial write holds a version that outlives it.
var expiryCases = []struct {
	name   string
	first  uint32 // the TTL of the initial write
	writes []ttlWrite
}{
	{"put", wire.TTLNever, []ttlWrite{{opPut, 1, 0}}},
	{"put over a TTL of an hour", 3600, []ttlWrite{{opPut, 1, 0}}},
	{"touch", wire.TTLNever, []ttlWrite{{opTouch, 1, 0}}},
	{"operate", 3600, []ttlWrite{{opAdd, 1, 0}}},
	{"put and keep the TTL", wire.TTLNever, []ttlWrite{{opPut, 2, 0}, {opAdd, wire.TTLKeep, 0}}},
	{"extended once", wire.TTLNever, []ttlWrite{{opPut, 1, 0}, {opPut, 3, 0}}},
	{"extended twice", 3600, []ttlWrite{{opPut, 1, 0}, {opTouch, 2, 0}, {opPut, 3, 0}}},
	{"put after a delete", wire.TTLNever, []ttlWrite{{opDelete, 0, 0}, {opPut, 2, 0}}},
	{"put after it expired", wire.TTLNever, []ttlWrite{{opPut, 1, 0}, {opPut, 2, 4 * time.Second}}},
	{"no TTL in between", 3600, []ttlWrite{{opPut, wire.TTLNever, 0}, {opPut, 2, 0}}},
}

// do runs one operation, and fails the run unless it succeeds.
func (d *DataPlane) do(k *testKey, v opKind, ttl uint32) { d.doBy(d.Clients[0], k, v, ttl) }

func (d *DataPlane) doBy(c *Client, k *testKey, v opKind, ttl uint32) {
	a, over := d.newOperation(k, v), false
	a.ttl, a.delta = ttl, 1
	c.Execute(k, a, func() { over = true })
	d.World.step("the operation ends", func() bool { return over })
	if a.outcome != outcomeDone && d.World.Err == nil {
		d.World.fail("operation did not succeed: %v", a)
	}
}

// expiring starts a cluster and writes k with the TTL first. away is the node that has a replica of k
// and is not its master.
func expiring(seed uint64, first uint32, dev DeviceConfig) (d *DataPlane, k *testKey, away *Node) {
	d = NewDataPlane(Config{Nodes: 3, Seed: seed}, DataConfig{Keys: 8, UsedPartitions: 2, ReapEvery: time.Second,
		MaxAbsence: 30 * time.Second, TombstoneRetention: 32 * time.Second,
		Namespaces: []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: dev}}})
	_ = d.Start() // errors are in World.Err
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	k = d.keys[0]
	d.do(k, opPut, first)
	_ = d.World.Run(2 * time.Second) // the record reaches the devices
	m := d.master(k)
	for _, n := range d.World.Nodes {
		if s := n.proc.namespaces[0]; n != m && containsMember(s.partitionPlan(k.pid()).Replicas, s.memberIndex()) {
			return d, k, n
		}
	}
	d.World.fail("key %d has no second replica", k.index)
	return d, k, m
}

// checkExpired asserts that no node holds a live version of k, that the replicas are identical, and that
// no entry is left after the tombstone horizon.
func (d *DataPlane) checkExpired(k *testKey) error {
	_ = d.Await("redundancy at the end", 20*time.Second, d.IsConverged) // errors are in World.Err
	_ = d.World.Run(3 * time.Second)
	if d.World.Err == nil && d.CheckReplicas() == nil && d.CheckStores() == nil {
		d.checkEntries(k, func(m *record.Meta, sec uint32) bool { return !m.Live(sec) })
		_ = d.ReadAllRecorded(d.Clients[0])
		if a := k.operations[len(k.operations)-1]; a.outcome != outcomeNotFound && d.World.Err == nil {
			d.World.fail("a read of an expired record did not return not found: %v", a)
		}
	}
	if d.cfg.Namespaces[0].Devices == 0 { // with devices, an entry stays until storage.Engine.CleanIndex
		_ = d.World.Run(d.cfg.TombstoneRetention)
		d.checkEntries(k, func(*record.Meta, uint32) bool { return false })
	}
	return d.World.Err
}

// checkEntries asserts that ok accepts the entry of k on every node that has one.
func (d *DataPlane) checkEntries(k *testKey, ok func(m *record.Meta, sec uint32) bool) {
	for _, n := range d.World.Nodes {
		s := n.proc.namespaces[0]
		if m, found := s.store.Meta(&k.digest); found && !ok(&m, uint32(s.p.core.Now().WallMS/1000)) && d.World.Err == nil {
			d.World.fail("node%d still holds the entry %+v of an expired record", n.ID, m)
		}
	}
}

// missExpiry makes one replica miss the writes after which a record expires. Its node is paused,
// isolated, or down with the record on its device.
func missExpiry(seed uint64, how string, first uint32, writes []ttlWrite) error {
	var dev DeviceConfig
	if how == "crashed" || how == "stopped" {
		dev = DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 8 << 10, Latency: time.Millisecond, InMemory: seed%2 == 0}
	}
	d, k, away := expiring(seed, first, dev)
	defer d.Close()
	others := d.World.nodesExcept(away)
	switch how {
	case "paused":
		away.Pause()
	case "cut off":
		d.forClientLinks(away, d.World.Net.Cut) // otherwise clients might use the isolated node
		d.World.cutLinksFor(time.Hour, []*Node{away}, others, true)
	case "crashed":
		away.Crash(true)
	case "stopped":
		d.Leave(away, 10*time.Second)
		_ = d.Await("the node has left", 11*time.Second, func() bool { return !away.Up }) // errors are in World.Err
	}
	d.World.step("a view without the node", func() bool {
		return !slices.ContainsFunc(others, func(n *Node) bool { return n.View() == nil || n.View().Index(away.ID) >= 0 })
	})
	_ = d.World.Run(500 * time.Millisecond)
	for _, x := range writes {
		_ = d.World.Run(x.wait)
		d.do(k, x.kind, x.ttl)
	}
	_ = d.World.Run(6 * time.Second) // it has expired
	switch how {
	case "paused":
		away.Resume()
	case "cut off":
		d.World.Net.HealAll()
	default:
		away.Start()
	}
	_ = d.World.Run(time.Second)
	return d.checkExpired(k)
}

func TestExpiredRecordsDoNotReturn(t *testing.T) {
	testmark.Slow(t)
	for _, how := range []string{"paused", "cut off", "crashed", "stopped"} {
		for i, c := range expiryCases {
			t.Run(how+"/"+c.name, func(t *testing.T) {
				if err := missExpiry(uint64(i+1), how, c.first, c.writes); err != nil {
					t.Fatal(err)
				}
			})
		}
	}
}

// A fill reads a record before its TTL is shortened, and arrives after it has expired. The record must
// not return.
func TestADelayedFillDoesNotRestoreAnExpiredRecord(t *testing.T) {
	d, k, back := expiring(1, wire.TTLNever, DeviceConfig{})
	defer d.Close()
	sent, hold := false, true
	d.World.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, payload []byte) bool {
		var m wire.Migrate
		sent = sent || to == back.ID && kind == wire.KindMigrate && m.Parse(payload[headerBytes:]) == nil &&
			m.Step == wire.StepRecords && int(m.Partition) == k.pid()
		return false
	}
	d.World.Net.Hold = func(_, to cluster.NodeID, kind wire.Kind) bool {
		return hold && sent && to == back.ID && kind == wire.KindMigrate
	}
	back.Crash(false)
	_ = d.World.Run(50 * time.Millisecond) // errors are in World.Err
	back.Start()
	d.World.step("the fill is in flight", func() bool { return sent })
	d.do(k, opPut, 1)
	_ = d.World.Run(5 * time.Second)
	hold = false
	if err := d.checkExpired(k); err != nil {
		t.Fatal(err)
	}
	if d.Stats.Tombstoned < 2 {
		t.Errorf("proves nothing: expired records left only %d tombstones", d.Stats.Tombstoned)
	}
}

// expireConflictWinner creates a conflict whose winner has both the later stamp and the later view, and
// expires. A replica of the loser, which has no TTL, is absent meanwhile. If taken is set, the merging
// side receives the winner, and otherwise it already has it. If read is set, a client's read resolves
// the conflict instead of a migration.
func expireConflictWinner(seed uint64, taken, read bool) error {
	d := NewDataPlane(Config{Nodes: 4, Seed: seed},
		DataConfig{Keys: 8, UsedPartitions: 2, ReapEvery: time.Second, MaxAbsence: 30 * time.Second,
			TombstoneRetention: 32 * time.Second, Namespaces: []NamespaceConfig{{RF: 4, Available: true}}})
	defer d.Close()
	_ = d.Start() // errors are in World.Err
	d.NewClient(0)
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	k, n := d.keys[0], d.World.Nodes
	d.splitInto(n[:2], n[2:])
	again := func(x, y *Node, times int) { // restarts x, so that y's view counter increases
		for range times {
			x.Crash(false)
			d.World.step("a view without the node", func() bool { return y.Serves() && y.View().Index(x.ID) < 0 })
			x.Start()
			d.World.step("a view with the node", func() bool { return y.Serves() && y.View().Index(x.ID) >= 0 && x.Serves() })
		}
	}
	winner, loser, goes := d.Clients[1], d.Clients[0], n[:2]
	if !taken {
		winner, loser, goes = loser, winner, n[2:]
	}
	d.doBy(loser, k, opPut, wire.TTLNever)
	_ = d.World.Run(10 * time.Millisecond)
	if taken {
		again(n[3], n[2], 1)
	} else {
		again(n[1], n[0], 2)
	}
	d.doBy(winner, k, opPut, 4)
	if taken {
		again(n[1], n[0], 3)
	}
	_ = d.Await("redundancy on both sides", 3*time.Second, func() bool { return n[0].Serves() && n[2].Serves() })
	goes[1].Pause()
	if read {
		d.setRate(1)
	}
	d.World.Net.HealAll()
	d.World.step("a view of three", func() bool { v := n[0].View(); return n[0].Serves() && v.Index(n[2].ID) >= 0 && len(v.Members) == 3 })
	if read {
		d.doBy(loser, k, opGet, 0)
		d.setRate(0)
	}
	d.World.step("the conflict is resolved", func() bool { return d.Conflicts() == 1 })
	_ = d.World.Run(8 * time.Second) // the winner has expired
	goes[1].Resume()
	_ = d.World.Run(time.Second)
	return d.checkExpired(k)
}

func TestTheLoserOfAConflictDoesNotReturnAfterTheWinnerExpires(t *testing.T) {
	testmark.Slow(t)
	for _, taken := range []bool{false, true} {
		for _, read := range []bool{false, true} {
			for seed := range uint64(4) {
				t.Run(fmt.Sprintf("taken %v, read %v, seed %d", taken, read, seed+1), func(t *testing.T) {
					if err := expireConflictWinner(seed+1, taken, read); err != nil {
						t.Fatal(err)
					}
				})
			}
		}
	}
}

// A record whose TTL is never shortened leaves no tombstone when it expires.
func TestOnlyAShortenedTTLLeavesATombstone(t *testing.T) {
	d, k, _ := expiring(1, 2, DeviceConfig{})
	defer d.Close()
	_ = d.World.Run(4 * time.Second) // errors are in World.Err
	for i := range 20 {
		d.do(k, []opKind{opPut, opTouch, opAdd}[i%3], 2+uint32(i/7))
		_ = d.World.Run(300 * time.Millisecond)
	}
	_ = d.World.Run(8 * time.Second)
	d.checkEntries(k, func(*record.Meta, uint32) bool { return false })
	if d.World.Err != nil {
		t.Fatal(d.World.Err)
	}
	if d.Stats.Tombstoned > 0 || d.Stats.Reaped < 2 {
		t.Errorf("%d expired records left tombstones and %d were removed, want none and both replicas", d.Stats.Tombstoned, d.Stats.Reaped)
	}
	// The same record with a shortened TTL does leave one.
	d.do(k, opPut, 3600)
	d.do(k, opTouch, 1)
	_ = d.World.Run(5 * time.Second)
	if d.Stats.Tombstoned != 2 {
		t.Errorf("a record with a shortened TTL left %d tombstones, want one on each replica", d.Stats.Tombstoned)
	}
}
