package lineage

import (
	"fmt"
	"testing"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// servedBy extends a lineage by the Views with the counters from first to last, and with the given members.
func servedBy(v Views, first, last uint64, nodes ...cluster.NodeID) Views {
	var members []cluster.Member
	for _, n := range nodes {
		members = append(members, cluster.Member{Node: n})
	}
	for counter := first; counter <= last; counter++ {
		v = v.WithView(cluster.ViewKey{Counter: counter, Proposer: nodes[0]}, members)
	}
	return v
}

func TestAMergeDropsTheSameDoubtfulRecordsFromEitherReplica(t *testing.T) {
	const merge = 200
	isCache := true
	detector := func(ours, theirs Views) *ConflictDetector {
		key := cluster.ViewKey{Counter: merge, Proposer: 2}
		d := NewConflictDetector(servedBy(ours, merge, merge, 2, 1), theirs, key, []cluster.Member{{Node: 2}, {Node: 1}})
		d.IsCache = isCache
		return d
	}

	// Both nodes have forgotten their first Views. Node 1 has then continued alone.
	common := servedBy("", 1, 40, 2, 1)
	holder := servedBy(common, 41, 42, 1)
	f := func(name string, v, other record.Version, otherSide Views, want bool) {
		t.Helper()
		tombstone, dropped := detector(holder, otherSide).DeletedByThem(&record.Digest{}, record.Meta{Version: v}, other)
		if dropped != want {
			t.Errorf("%s: the master's record is dropped: %v", name, dropped)
		}
		if !tombstone.Version.Newer(v) || !tombstone.Version.Newer(other) {
			t.Errorf("%s: the tombstone %+v does not replace both versions", name, tombstone.Version)
		}
		if m, _ := detector(otherSide, holder).RecordToMerge(&record.Digest{}, other, record.Meta{Version: v}, nil); m.Tombstone != want {
			t.Errorf("%s: the duplicate's record is dropped: %v", name, m.Tombstone)
		}
	}
	write := func(regime uint32, ms hlc.Stamp, node cluster.NodeID) record.Version {
		return record.Version{Regime: regime, Stamp: ms << 16, Node: node}
	}

	var none record.Version
	base, put := write(40, 10, 2), write(41, 30, 1)
	renewal := put
	renewal.Stamp = renewal.Stamp.AsRenewal()
	apart := servedBy(common, 41, 43, 2)

	f("the other node was down", renewal, base, common, false)
	f("the other node was down and lacks the record", renewal, none, common, false)
	f("an earlier write", renewal, write(43, 20, 2), apart, true)
	f("an earlier write in a View that was not stored", renewal, write(41, 20, 2), common, true)
	f("a write that the holder may have lost", renewal, base, apart, true)
	f("a later write", renewal, write(41, 40, 2), apart, false)
	f("a delete without a tombstone", renewal, none, apart, true)
	f("both have the renewal", renewal, renewal, apart, false)

	f("a put after the other side's", put, write(43, 20, 2), apart, false)
	f("a new record", put, none, apart, false)
	f("a restart", base, none, servedBy(Restarted(cluster.ViewKey{Counter: 41, Proposer: 2}), 42, 43, 2), true)
	f("a restart may be forgotten", base, none, servedBy("", 50, 100, 2), true)

	// Node 1 has crashed in the last common View, or after it had stored the next one.
	crashIn := func(counter uint64) cluster.ViewKey { return RecoveredKey(cluster.ViewKey{Counter: counter}, 1, 7) }
	holder = servedBy(common.WithCrash(crashIn(40)), 41, 42, 1)
	f("the holder may have lost the write in a crash", renewal, base, common, true)
	f("a put after a crash", put, base, common, false)
	f("a fill has followed the crash", renewal, base, holder, false)
	holder = servedBy(servedBy(common, 41, 41, 1).WithCrash(crashIn(41)), 42, 42, 1)
	f("a crash after the other node had left", renewal, base, common, false)

	// A crash that both have merged stays harmless while they forget it.
	for last := uint64(41); last < 41+2*MaxViews; last++ {
		shared := servedBy(common.WithCrash(crashIn(40)), 41, last, 2, 1)
		holder = servedBy(shared, last+1, last+3, 1)
		f("an old crash", renewal, base, shared, false)
	}

	isCache = false
	f("a database has restored a cache's backup", renewal, none, apart, false)

	// The holder's lineage has a single View.
	isCache = true
	holder = servedBy("", 40, 40, 2, 1)
	f("a restart after the first View may be forgotten", base, none, servedBy("", 50, 100, 2), true)
}

func TestALineageShowsWhetherItsPartitionMayHaveRestarted(t *testing.T) {
	f := func(v Views, since uint64, want bool) {
		t.Helper()
		if got := v.MayHaveRestartedSince(since); got != want {
			t.Errorf("MayHaveRestartedSince(%d) = %v", since, got)
		}
	}
	restarted := servedBy(Restarted(cluster.ViewKey{Counter: 5, Proposer: 1}), 6, 9, 1)
	f(restarted, 4, true)
	f(restarted, 6, false)
	f(servedBy("", 5, 9, 1), 4, false)
	f(servedBy(restarted, 10, 50, 1), 4, true)
	f(servedBy(restarted, 10, 50, 1), 19, false)
}

func viewOf(counter uint64, nodes ...cluster.NodeID) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter, Proposer: nodes[0]}}
	for _, n := range nodes {
		v.Members = append(v.Members, cluster.Member{Node: n})
	}
	return v
}

func writeOthers(l *AccessLog, count int) {
	for i := range count {
		l.RecordWrite(&record.Digest{6: byte(i >> 8), 7: byte(i)})
	}
}

// renewalMerge is the merge of a record that node 1 has renewed, while nodes 2 and 3 served apart in View 2.
type renewalMerge struct {
	key           record.Digest
	other         record.Version // the version of nodes 2 and 3
	evictedBefore hlc.Stamp
	laterMembers  []cluster.NodeID // the members of a View 3 on their side, or nil
}

// check runs the merge. edit acts on the logs, which are by node ID.
func (m *renewalMerge) check(t *testing.T, name string, edit func(logs []*AccessLog), wantDropped bool) {
	t.Helper()
	logs := []*AccessLog{{}, {}, {}, {}, {}}
	for id, next := range map[cluster.NodeID]*cluster.View{1: viewOf(2, 1), 2: viewOf(2, 3, 2), 3: viewOf(2, 3, 2)} {
		logs[id].Begin(id, viewOf(1, 3, 2, 1), 0)
		logs[id].Begin(id, next, 2*maxAccessKeys)
	}
	edit(logs)

	common, merge := servedBy("", 1, 1, 3, 2, 1), viewOf(4, 3, 2, 1)
	otherSide := servedBy(common, 2, 2, 3, 2)
	if m.laterMembers != nil {
		otherSide = servedBy(otherSide, 3, 3, m.laterMembers...)
	}

	d := NewConflictDetector(servedBy(common, 2, 2, 1), otherSide, merge.Key, merge.Members)
	d.IsCache = true
	d.EvictedBefore = m.evictedBefore
	for _, l := range logs {
		in := wire.NewReader(l.Report().Append(nil))
		d.Accesses = append(d.Accesses, ReadAccesses(&in)...)
		if err := in.Done(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}

	renewal := record.Meta{Version: record.Version{Regime: 2, Stamp: hlc.Stamp(30 << 16).AsRenewal(), Node: 1}}
	if _, dropped := d.DeletedByThem(&m.key, renewal, m.other); dropped != wantDropped {
		t.Errorf("%s: the record is dropped: %v", name, dropped)
	}
}

func TestARenewalStaysOnlyWithEvidenceThatTheOtherSideLeftItAlone(t *testing.T) {
	key := record.Digest{4: 0xff}
	f := func(name string, edit func(logs []*AccessLog), wantDropped bool) {
		t.Helper()
		(&renewalMerge{key: key}).check(t, name, edit, wantDropped)
	}

	f("no request", func([]*AccessLog) {}, false)
	f("a hit", func(l []*AccessLog) { l[2].RecordRead(&key, true) }, false)
	f("a miss", func(l []*AccessLog) { l[2].RecordRead(&key, false) }, true)
	f("a write", func(l []*AccessLog) { l[3].RecordWrite(&key) }, true)
	f("a write on the own side", func(l []*AccessLog) { l[1].RecordWrite(&key) }, false)
	f("other keys", func(l []*AccessLog) { writeOthers(l[3], maxAccessKeys) }, false)
	f("too many keys", func(l []*AccessLog) { writeOthers(l[3], maxAccessKeys+1) }, true)
	f("a member without a log", func(l []*AccessLog) { l[3] = &AccessLog{} }, true)
	f("a member without a log, and one that has not committed the View", func(l []*AccessLog) {
		l[1], l[2], l[3] = &AccessLog{}, &AccessLog{}, &AccessLog{}
		l[1].Begin(1, viewOf(1, 3, 2, 1), 0)
		l[3].Begin(3, viewOf(1, 3, 2, 1), 0)
		l[3].Begin(3, viewOf(2, 3, 2, 1), 1)
		l[3].RecordRead(&key, true)
	}, false)
	f("a scan", func(l []*AccessLog) { l[3].RecordScan() }, true)
	f("a hit after a master may have crashed", func(l []*AccessLog) {
		l[2].RecordRead(&key, true)
		l[1] = &AccessLog{}
	}, true)
}

func TestTheOtherSidesRenewalIsEvidenceWhenItsListsOverflow(t *testing.T) {
	var m renewalMerge
	f := func(name string, edit func(logs []*AccessLog), wantDropped bool) {
		t.Helper()
		m.check(t, name, func(l []*AccessLog) {
			writeOthers(l[3], maxAccessKeys+1)
			edit(l)
		}, wantDropped)
	}
	sharedWrite := record.Version{Regime: 1, Stamp: 10 << 16, Node: 2}
	ownWrite := record.Version{Regime: 2, Stamp: 15 << 16, Node: 2}
	m.other = record.Version{Regime: 2, Stamp: hlc.Stamp(20 << 16).AsRenewal(), Node: 2}

	f("a shared write is renewed", func(l []*AccessLog) { l[2].RecordRenewal(sharedWrite) }, false)
	f("a renewal is renewed", func(l []*AccessLog) { l[2].RecordRenewal(m.other) }, false)
	f("an own write is renewed", func(l []*AccessLog) { l[2].RecordRenewal(ownWrite) }, true)
	f("a write is abandoned", func(l []*AccessLog) { l[2].Abandon() }, true)
	f("a member without a log", func(l []*AccessLog) { l[2] = &AccessLog{} }, true)
	f("a master may have crashed", func(l []*AccessLog) { l[1] = &AccessLog{} }, true)
	f("a View with a truncation", func(l []*AccessLog) {
		l[2] = &AccessLog{}
		l[2].Begin(2, viewOf(1, 3, 2, 1), 0)
		l[2].Begin(2, viewOf(2, 3, 2), 0)
	}, true)

	// A node joins the other side in View 3.
	for id, wantDropped := range map[cluster.NodeID]bool{1: false, 4: true} {
		m.laterMembers = []cluster.NodeID{3, 2, id}
		f(fmt.Sprintf("node %d has joined", id), func(l []*AccessLog) {
			for _, member := range m.laterMembers {
				l[member].Begin(member, viewOf(3, m.laterMembers...), 1)
			}
		}, wantDropped)
	}
	m.laterMembers = nil

	m.evictedBefore = 25 << 16
	f("the earlier renewal is evicted", func([]*AccessLog) {}, true)
	m.evictedBefore = 0
	m.other.Node = 4
	f("the earlier renewal is from a third side", func([]*AccessLog) {}, true)
	m.other = ownWrite
	f("a write", func([]*AccessLog) {}, true)
}
