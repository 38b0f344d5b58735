package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/membership"
	"headroom/node/retention"
	"headroom/node/storage"
	"headroom/node/wire"
)

// otherCluster lets two separately founded clusters with the same name reach each other. They must stay
// apart if one could harm the records of the other, and merge otherwise. No record may be lost.
var otherCluster = scenario{"other-cluster", onData(func(seed uint64, log func(string)) (*DataPlane, int, error) {
	e := encounters[rand.New(rand.NewPCG(seed, 0xe)).IntN(len(encounters))]
	return runEncounter(e, seed, log)
})}

const faultOtherCluster = "nodes from another cluster"

// settleTime is enough for a cluster that has all its seeds to count as settled.
const settleTime = 4 * time.Second

// encounter is a history of two separately founded clusters, which then reach each other.
type encounter struct {
	name    string
	devices bool // it requires records that survive a restart
	memory  bool // it requires that a restarted node is empty
	merges  bool // the two must become one cluster; otherwise they must stay apart
	unicast bool // it requires that nodes find each other only through seeds
	aways   int  // the size of the second cluster; zero: 1 to 3
	prepare func(m *twoClusters)
}

var encounters = []encounter{
	{name: "eviction", prepare: func(m *twoClusters) {
		m.write(m.home)
		m.evict(m.away)
		m.maybeRestart(m.away)
	}},
	{name: "eviction by the larger cluster", prepare: func(m *twoClusters) {
		m.write(m.away)
		m.evict(m.home)
		m.maybeRestart(m.away)
	}},
	{name: "truncation", prepare: func(m *twoClusters) {
		m.write(m.home)
		m.truncate(m.away)
		m.maybeRestart(m.away)
	}},
	{name: "truncation by more nodes", aways: 3, memory: true, prepare: func(m *twoClusters) {
		m.write(m.home)
		m.truncate(m.away)
	}},
	{name: "rosters", devices: true, prepare: func(m *twoClusters) {
		m.writeStrong(m.home)
		m.writeStrong(m.away)
	}},
	{name: "one unused roster", devices: true, merges: true, prepare: func(m *twoClusters) {
		m.writeStrong(m.home)
		m.write(m.away)
	}},
	{name: "stored deletes and overwrites", devices: true, prepare: func(m *twoClusters) {
		m.write(m.home)
		m.overwrite(m.away, m.home.records)
		m.restart(0, m.away.nodes...)
	}},
	{name: "simultaneous start", merges: true, prepare: func(m *twoClusters) {
		m.write(m.home)
		m.write(m.away)
		m.write(m.home)
	}},
	{name: "writes after the other's truncation", merges: true, prepare: func(m *twoClusters) {
		m.truncate(m.home)
		m.write(m.home)
		m.write(m.away)
	}},
	{name: "lost data-dir that serves first", devices: true, merges: true, prepare: func(m *twoClusters) {
		m.write(m.home)
		m.restart(0, m.home.nodes...)
		m.write(m.away)
	}},
	{name: "older records and longer service", devices: true, merges: true, prepare: func(m *twoClusters) {
		m.stopAll(m.home)
		m.write(m.away)
		m.age(m.away)
		for _, n := range m.home.nodes {
			m.wipe(n)
			n.Start()
		}
		m.write(m.home)
	}},
	{name: "one empty node with newer views", merges: true, aways: 3, devices: true, prepare: func(m *twoClusters) {
		m.age(m.away)
		m.write(m.home)
		m.stopAll(m.away)
		m.away.nodes = m.away.nodes[:1]
		m.away.nodes[0].Start()
	}},
	{name: "reused machines", aways: 2, unicast: true, prepare: func(m *twoClusters) {
		m.connect()
		m.use(&subcluster{nodes: m.World.Nodes})
		m.run(settleTime)
		m.stopAll(m.away)
		m.separate()
		for _, n := range m.away.nodes {
			m.wipe(n)
			n.Seeds = []string{m.away.nodes[0].addr()}
			n.Start()
		}
		m.write(m.home)
		m.overwrite(m.away, m.home.records)
		m.run(settleTime)
	}},
}

// subcluster is one of the two clusters.
type subcluster struct {
	nodes   []*Node
	records []*expected
}

// twoClusters is the state of an encounter. The clusters use the same name and each other's addresses
// as seeds, and only the network separates them at first.
type twoClusters struct {
	*timeline
	home, away *subcluster
	devices    bool
}

func newTwoClusters(seed uint64, log func(string), e encounter) *twoClusters {
	r := rand.New(rand.NewPCG(seed, 0xf0e))
	m := &twoClusters{home: &subcluster{}, away: &subcluster{}, devices: e.devices || r.IntN(3) > 0 && !e.memory}
	var media DeviceConfig
	if m.devices {
		media = DeviceConfig{Devices: 1, Blocks: timelineBlocks, WriteBlock: timelineBlock, CommitToDevice: true,
			Latency: 200 * time.Microsecond}
	}
	namespaces := []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: media}, {RF: 2, DeviceConfig: media},
		{RF: 2, Available: true, MemoryLimit: weeksCacheLimit, DeviceConfig: media}}
	homes := 2 + r.IntN(2)
	d := NewDataPlane(Config{Nodes: homes + cmp.Or(e.aways, 1+r.IntN(3)), Seed: seed, Log: log, Multicast: r.IntN(4) == 0 && !e.unicast,
		Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: namespaces, Shards: 1, Keys: 16, ReapEvery: retention.ReapPassDuration, SkipSearch: true})
	d.lateReadsDisabled = true
	m.timeline = &timeline{DataPlane: d, r: r}
	for i, at := range r.Perm(len(d.World.Nodes)) { // either cluster may have the principal
		c := m.home
		if i >= homes {
			c = m.away
		}
		c.nodes = append(c.nodes, d.World.Nodes[at])
	}
	return m
}

// runEncounter checks that no record of either cluster is lost when the two meet.
func runEncounter(e encounter, seed uint64, log func(string)) (*DataPlane, int, error) {
	m := newTwoClusters(seed, log, e)
	m.World.logf("encounter: %s", e.name)
	m.separate()
	for _, i := range m.r.Perm(len(m.World.Nodes)) {
		m.World.Nodes[i].Start()
		m.run(time.Duration(m.r.IntN(400)) * time.Millisecond)
	}
	e.prepare(m)
	m.use(m.home)
	m.World.countFault(faultOtherCluster)
	m.connect()
	if !e.merges {
		m.checkApart()
	}
	m.use(&subcluster{nodes: slices.Concat(m.home.nodes, m.away.nodes)})
	m.checkRecords(m.home.records)
	m.checkRecords(m.away.records)

	// Afterwards they are one cluster, whose truncations survive a restart and a network partition.
	m.separate()
	m.maybeRestart(m.away)
	m.truncate(m.home)
	m.connect()
	m.use(&subcluster{nodes: slices.Concat(m.home.nodes, m.away.nodes)})
	m.skip(minRunTime)
	return m.DataPlane, 1, m.World.Err
}

// checkApart checks that the clusters report and ignore each other. Then it wipes the away nodes so that
// they join, as the documentation tells an operator to do.
func (tc *twoClusters) checkApart() {
	if tc.World.Err != nil {
		return
	}
	view := tc.home.nodes[0].View().Key
	tc.run(3 * time.Second)
	tc.checkRecords(tc.home.records)
	for _, n := range tc.home.nodes {
		if got := n.proc.core.Identity.ForeignNodes(); n.View().Key != view || len(got) != len(tc.away.nodes) {
			tc.World.fail("node%d is in %v and lists %v as foreign; want the view %v, and %d nodes", n.ID, n.View(), got, view, len(tc.away.nodes))
		}
	}
	tc.restart(0, tc.home.nodes[0]) // it must rejoin its own cluster, although the other one contacts it
	tc.use(tc.home)
	tc.checkRecords(tc.home.records)
	tc.separate()
	tc.use(tc.away)
	tc.checkRecords(tc.away.records)
	tc.connect()
	tc.stopAll(tc.away)
	for _, n := range tc.away.nodes {
		tc.wipe(n)
		n.Start()
	}
	tc.away.records = nil
}

func (tc *twoClusters) connect() {
	tc.World.Net.HealAll()
	clear(tc.World.Net.cutFromMulticast)
}

func (tc *twoClusters) separate() {
	for _, n := range tc.away.nodes {
		tc.World.Net.CutMulticast(n, true)
	}
	for _, a := range tc.home.nodes {
		for _, b := range tc.World.Nodes {
			if !slices.Contains(tc.home.nodes, b) {
				tc.World.Net.Cut(a.ID, b.ID)
				tc.World.Net.Cut(b.ID, a.ID)
			}
		}
	}
}

// use waits until the nodes of c share a view without migrations, and directs requests to them.
func (tc *twoClusters) use(c *subcluster) {
	tc.side = c.nodes
	_ = tc.Await("a view of one cluster", time.Minute, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool {
			v, p := n.View(), n.proc.core.OwnProgress()
			return !n.Serves() || len(v.Members) != len(c.nodes) || v.Key != p.View || p.Migrating ||
				slices.ContainsFunc(c.nodes, func(o *Node) bool { return !v.Has(o.ID, o.Inc) })
		})
	})
	tc.run(300 * time.Millisecond)
}

// checkRecords fails unless all records are as they were written.
func (tc *twoClusters) checkRecords(records []*expected) {
	if evicted := tc.audit(records); len(evicted) > 0 {
		tc.World.fail("%d records were evicted by another cluster, such as %v", len(evicted), evicted[0])
	}
}

// write inserts records with and without a TTL, and deletes some.
func (tc *twoClusters) write(c *subcluster) {
	tc.use(c)
	added := slices.Concat(tc.insert(durableNamespace, 30, 0), tc.insert(cacheNamespace, 30, 10*day))
	tc.delete(added[:5])
	c.records = append(c.records, added...)
}

// overwrite deletes or replaces the keys of another cluster's records.
func (tc *twoClusters) overwrite(c *subcluster, records []*expected) {
	tc.use(c)
	var puts []request
	for _, x := range records {
		own := &expected{nsIndex: x.nsIndex, digest: x.digest}
		c.records, puts = append(c.records, own), append(puts, tc.change(own, wire.KindPut, 0))
	}
	tc.send(puts)
	tc.delete(c.records[:len(c.records)/2])
}

// evict fills the cache until it evicts.
func (tc *twoClusters) evict(c *subcluster) {
	tc.use(c)
	added := tc.insert(cacheNamespace, 500*max(len(c.nodes), 2), weeksCacheTTL)
	tc.step = func() {
		for _, n := range c.nodes {
			n.proc.namespaces[cacheNamespace].Eviction.SetThreshold(weeksEvictUsed)
			n.proc.namespaces[cacheNamespace].Eviction.Step()
			n.scheduleTick()
		}
	}
	tc.run(2 * time.Second)
	tc.step = nil
	tc.run(300 * time.Millisecond)
	for _, n := range c.nodes {
		_ = n.proc.namespaces[cacheNamespace].store.Flush() // stores the cutoffs, as the next write would
	}
	evicted := tc.audit(added)
	if len(evicted) == 0 {
		tc.World.fail("proves nothing: the cache has not evicted")
	}
	for _, x := range evicted {
		x.value = 0
	}
	c.records = append(c.records, added...)
}

// truncate truncates a namespace.
func (tc *twoClusters) truncate(c *subcluster) {
	tc.use(c)
	n, done := c.nodes[0], false
	n.proc.namespaces[durableNamespace].Truncate("", 0, func(err error) {
		done = true
		if err != nil {
			tc.World.fail("truncate: %v", err)
		}
	})
	n.runControlTurn()
	n.scheduleTick()
	_ = tc.Await("the truncation", 10*time.Second, func() bool { return done })
}

// writeStrong inserts records into the strong-consistency namespace.
func (tc *twoClusters) writeStrong(c *subcluster) {
	tc.use(c)
	c.records = append(c.records, tc.insert(strongNamespace, 30, 0)...)
}

// age gives a cluster more views than a node remembers, and lets two days pass.
func (tc *twoClusters) age(c *subcluster) {
	for range membership.HistoryLen + 2 {
		tc.use(c)
		for _, n := range c.nodes {
			n.Membership.Recluster(n.Now())
			n.runControlTurn()
			n.scheduleTick()
		}
	}
	tc.idle(2 * day)
}

// maybeRestart restarts a cluster in half of the runs, if that keeps its records.
func (tc *twoClusters) maybeRestart(c *subcluster) {
	if tc.devices && tc.r.IntN(2) == 0 {
		tc.run(1500 * time.Millisecond)
		tc.restart(0, c.nodes...)
	}
}

func (tc *twoClusters) stopAll(c *subcluster) {
	for _, n := range c.nodes {
		tc.stop(n, true)
	}
}

// wipe deletes the data directory and the devices of a node that is down.
func (tc *twoClusters) wipe(n *Node) {
	tc.unplug(n)
	for i := range tc.cfg.Namespaces {
		tc.wipeNamespace(n, i)
	}
	delete(tc.stateDirs, nodeNamespace{n.ID, nodeFilesNamespaceIndex})
	n.Disk, n.newestCommitted = membership.State{}, cluster.ViewKey{}
	n.Inc += 1 << 10
}

// wipeNamespace deletes the devices and files of a namespace.
func (tc *twoClusters) wipeNamespace(n *Node, nsIndex int) {
	if tc.devices {
		tc.setMedia(n.ID, nsIndex, newMedia(&tc.cfg.Namespaces[nsIndex].DeviceConfig))
	}
	delete(tc.stateDirs, nodeNamespace{n.ID, nsIndex})
	tc.removeFile(n, namespaceName(nsIndex)+".origin")
}

func (tc *twoClusters) removeFile(n *Node, name string) {
	dir := tc.stateDirs[nodeNamespace{n.ID, nodeFilesNamespaceIndex}]
	_ = dir.Remove(name) // it may not exist
	_ = dir.Sync()
}

func (tc *twoClusters) finish(t *testing.T) {
	t.Helper()
	tc.Close()
	if tc.World.Err != nil {
		t.Fatal(tc.World.Err)
	}
}

func TestSeparateClustersJoinOnlyIfNoRecordIsAtRisk(t *testing.T) {
	testmark.Slow(t)
	for i, e := range encounters {
		t.Run(e.name, func(t *testing.T) {
			d, _, err := runEncounter(e, uint64(i+1), nil)
			d.Close()
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// startAsOne starts all nodes as one cluster.
func (tc *twoClusters) startAsOne() *subcluster {
	for _, n := range tc.World.Nodes {
		n.Start()
	}
	all := &subcluster{nodes: tc.World.Nodes}
	tc.use(all)
	return all
}

func TestANamespaceThatWasCreatedAgainIgnoresTheEvictionsOfItsPredecessor(t *testing.T) {
	m := newTwoClusters(2, nil, encounter{devices: true})
	defer m.finish(t)
	all := m.startAsOne()
	m.insert(cacheNamespace, 100, weeksCacheTTL)
	m.separate()
	m.stopAll(m.home)
	for _, n := range m.home.nodes {
		m.unplug(n)
		m.wipeNamespace(n, cacheNamespace)
		n.Start()
	}
	m.use(m.home)
	sessions := m.insert(cacheNamespace, 50, day)
	for _, n := range m.away.nodes { // they hold few partitions, but a cutoff covers all
		n.proc.namespaces[cacheNamespace].store.Evict(cutoffAt(n))
	}
	m.connect()
	m.run(3 * time.Second)
	m.use(m.home)
	m.checkRecords(sessions)
	if len(m.home.nodes[0].proc.core.Peers.Conflicts()) == 0 {
		m.World.fail("no node is reported as excluded")
	}
	m.stopAll(m.away)
	for _, n := range m.away.nodes {
		m.unplug(n)
		m.wipeNamespace(n, cacheNamespace)
		n.Start()
	}
	m.use(all)
	m.checkRecords(sessions)
}

// cutoffAt returns a cutoff that evicts every record with a TTL that was written until now.
func cutoffAt(n *Node) storage.Cutoffs {
	return storage.Cutoffs{{Expiry: storage.AnyExpiry, Before: hlc.Stamp(n.proc.core.Now().WallMS) << 16}}
}

// The files of earlier releases have no IDs, and the sides of a network partition generate different
// ones.
func TestNodesThatWereUpgradedApartKeepTheirCutoffsAndMerge(t *testing.T) {
	m := newTwoClusters(2, nil, encounter{devices: true})
	defer m.finish(t)
	all := m.startAsOne()
	m.write(all)
	m.separate()
	m.use(m.home)
	for _, n := range m.home.nodes {
		n.proc.namespaces[cacheNamespace].store.Evict(cutoffAt(n))
		_ = n.proc.namespaces[cacheNamespace].store.Flush()
	}
	for _, x := range all.records {
		if x.nsIndex == cacheNamespace {
			x.value = 0
		}
	}
	m.stopAll(all)
	for _, n := range all.nodes {
		m.removeFile(n, "node.cluster")
		for i := range m.cfg.Namespaces {
			m.removeFile(n, namespaceName(i)+".origin")
		}
		n.Start()
	}
	m.use(m.home)
	m.use(m.away)
	m.connect()
	m.use(all)
	m.checkRecords(all.records)
}

func TestARevocationDuringAViewChangeKeepsNoMemberOut(t *testing.T) {
	m := newTwoClusters(2, nil, encounter{aways: 1, devices: true})
	defer m.finish(t)
	m.separate()
	for _, n := range m.World.Nodes {
		n.Start()
	}
	m.use(m.away)
	m.write(m.home)
	m.connect()
	n := m.away.nodes[0]
	if !m.World.RunUntil(m.World.now.Add(time.Minute), n.Membership.Frozen) {
		m.World.fail("proves nothing: node%d is never frozen", n.ID)
	}
	n.proc.core.RecordRevocation()
	n.runControlTurn()
	n.Crash(false)
	m.unplug(n)
	n.Start()
	m.use(&subcluster{nodes: m.World.Nodes})
	m.checkRecords(m.home.records)
}
