package sim

import (
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

var figuresFlag = flag.Bool("figures", false, "measure the control plane at full size (make sim-figures; takes minutes)")

// quantiles sorts a sample, and returns its median, 99th percentile and maximum.
func quantiles(ds []time.Duration) (p50, p99, worst time.Duration) {
	slices.Sort(ds)
	return ds[len(ds)/2], ds[len(ds)*99/100], ds[len(ds)-1]
}

// sightings records when nodes discover their peers and detect the victim's failure.
type sightings struct {
	appeared cluster.Instant // the last discovery of a peer
	first    cluster.Instant // the first detection of the victim's failure, or zero
	last     cluster.Instant
}

func (s *sightings) watch(w *World, victim cluster.NodeID) {
	w.OnEvent = func(_ *Node, e heartbeat.Event) {
		switch {
		case e.Kind == heartbeat.PeerAppeared:
			s.appeared = w.Now()
		case e.Node == victim && e.Kind != heartbeat.PeerRestarted:
			s.last = w.Now()
			if s.first == 0 {
				s.first = w.Now()
			}
		}
	}
}

// agreement returns the time to detect the event what, and the time from the detection to the last
// commit of the resulting view.
func agreement(t *testing.T, seed uint64, what string) (detected, agreed time.Duration) {
	w := NewWorld(Config{Nodes: 4, Seed: seed, Net: NetConfig{Latency: time.Millisecond, ReportClosedPorts: what == "crash, port refuses"}})
	victim := w.Nodes[int(seed)%4]
	var s sightings
	s.watch(w, victim.ID)
	up := func(members int) bool {
		return w.AllServeOneView() && len(w.Nodes[(int(seed)+1)%4].View().Members) == members
	}
	await := func(members int) {
		if !w.RunUntil(w.Now().Add(5*time.Second), func() bool { return up(members) }) {
			t.Fatalf("%s, seed %d: no common view within 5 s: %v %s", what, seed, w.Err, w.describeNodes())
		}
	}
	for i, n := range w.Nodes {
		if what != "join" || n != victim {
			w.After(time.Duration(i)*time.Duration(w.rand.Int64N(int64(20*time.Millisecond))), n.Start)
		}
	}
	_ = w.Run(100 * time.Millisecond)
	switch what {
	case "formation":
		await(4)
		return 0, w.commitTime(0).Sub(s.appeared)
	case "join":
		await(3)
		_ = w.Run(time.Second + time.Duration(seed%100)*time.Millisecond)
		victim.Start()
		await(4)
		return 0, w.commitTime(0).Sub(s.appeared)
	}
	await(4)
	_ = w.Run(time.Second + time.Duration(w.rand.Int64N(int64(200*time.Millisecond))))
	at := w.Now()
	s = sightings{}
	victim.Crash(what == "crash, silent")
	await(3)
	return s.first.Sub(at), w.commitTime(victim.ID).Sub(s.first)
}

func TestNodesAgreeOnAViewWithin300msOfDetectingAChange(t *testing.T) {
	seeds := uint64(40)
	if *figuresFlag {
		seeds = 1000
	}
	t.Logf("4 nodes, defaults, links of 1 ms, %d seeds; ms of virtual time", seeds)
	for _, what := range []string{"formation", "join", "crash, port refuses", "crash, silent"} {
		var detected, agreed []time.Duration
		for s := uint64(1); s <= seeds; s++ {
			d, a := agreement(t, s, what)
			detected, agreed = append(detected, d), append(agreed, a)
		}
		d50, d99, dmax := quantiles(detected)
		a50, a99, amax := quantiles(agreed)
		t.Logf("%-20s detected p50 %5.0f p99 %5.0f max %5.0f; from then to one view p50 %4.0f p99 %4.0f max %4.0f",
			what, ms(d50), ms(d99), ms(dmax), ms(a50), ms(a99), ms(amax))
		if a99 > 300*time.Millisecond {
			t.Errorf("%s: one view %v after detection at p99, want at most 300 ms", what, a99)
		}
		if d50 > 600*time.Millisecond || d99 > time.Second {
			t.Errorf("%s: detected after %v at p50 and %v at p99, want at most 600 ms and 1 s", what, d50, d99)
		}
	}
}

// cost is the cost of the control plane at one cluster size.
type cost struct {
	bytes  float64       // sent per node and second
	cpu    time.Duration // per node and second, codecs and simulator included
	view   time.Duration // from a crash with a closed port to a common view
	commit int           // bytes of a commit, one namespace
	table  time.Duration
}

func costOf(t *testing.T, n int) (c cost) {
	w := NewWorld(Config{Nodes: n, Seed: 1, Seeds: 3, Net: NetConfig{ReportClosedPorts: true}, SkipInvariants: true})
	for _, m := range w.Nodes {
		m.Start()
	}
	c.agree(t, w)
	_ = w.Run(500 * time.Millisecond)
	const steady = 2
	before, began := w.Net.Bytes, processTime()
	if err := w.Run(steady * time.Second); err != nil {
		t.Fatal(err)
	}
	c.cpu = (processTime() - began) / time.Duration(steady*n)
	c.bytes = float64(w.Net.Bytes-before) / float64(steady*n)
	at := w.Now()
	w.Nodes[n/2].Crash(false)
	c.agree(t, w)
	c.view = w.commitTime(w.Nodes[n/2].ID).Sub(at)
	c.commit, c.table = commitAfterACrash(n)
	return c
}

// agree waits for a common view, and checks for it once per millisecond.
func (c *cost) agree(t *testing.T, w *World) {
	for range 5000 {
		_ = w.Run(time.Millisecond)
		if w.AllServeOneView() {
			return
		}
	}
	t.Fatalf("%d nodes: no common view within 5 s: %v %s", len(w.Nodes), w.Err, w.describeNodes())
}

// processTime returns the CPU time of this process, which does not depend on the machine's other load.
func processTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// commitAfterACrash returns the size of the commit after one crash in a settled cluster of n nodes, and
// the best of three times to compute the partition table.
func commitAfterACrash(n int) (size int, table time.Duration) {
	old := &cluster.View{Key: cluster.ViewKey{Counter: 1 << 20, Proposer: cluster.NodeID(n), Inc: 1 << 20}}
	for i := n; i >= 1; i-- {
		old.Members = append(old.Members, cluster.Member{Node: cluster.NodeID(i), Inc: 1 << 20, Addr: fmt.Sprintf("192.168.100.%d:4300", i)})
	}
	var tab *partition.Table
	table = time.Hour
	for range 3 {
		began := time.Now()
		tab = partition.NewTable(old, 2)
		table = min(table, time.Since(began))
	}
	m := &wire.Commit{View: cluster.View{Key: cluster.ViewKey{Counter: 1<<20 + 1, Proposer: old.Key.Proposer, Inc: 1 << 20}}}
	for i, q := range old.Members {
		if i == n/2 {
			continue
		}
		m.View.Members = append(m.View.Members, q)
		r := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: "default", RF: 2, Report: settled(tab, old, uint16(i))}}}
		for k := range uint64(partition.MaxHistory) {
			r.History = append(r.History, cluster.ViewKey{Counter: 1<<20 - k, Proposer: old.Key.Proposer, Inc: 1 << 20})
		}
		m.Payloads = append(m.Payloads, r.Append(nil))
	}
	return len(m.Append(nil)), table
}

// settled returns a member's report after all migrations of a view have finished.
func settled(tab *partition.Table, v *cluster.View, member uint16) *partition.Report {
	r := &partition.Report{}
	for pid := range cluster.Partitions {
		r.EstablishedViews[pid] = v.Key
		if slices.Contains(tab.Replicas(pid), member) {
			r.Replicas[pid] = lineage.Replica{State: lineage.Full, Key: v.Key}
		}
	}
	return r
}

func TestControlPlaneTrafficPerNodeGrowsLinearly(t *testing.T) {
	sizes := []int{4, 8, 16}
	if *figuresFlag {
		sizes = []int{4, 8, 16, 32, 64, 128}
	}
	var first cost
	t.Log(" nodes  bytes/s sent  per peer  CPU/s      crash to one view  commit    table")
	for i, n := range sizes {
		c := costOf(t, n)
		if i == 0 {
			first = c
		}
		perPeer := c.bytes / float64(n-1)
		t.Logf("%6d  %12.0f  %8.0f  %8.2f%%  %14.0f ms  %6.1f KB  %5.1f ms", n, c.bytes, perPeer,
			100*c.cpu.Seconds(), ms(c.view), float64(c.commit)/1e3, ms(c.table))
		if limit := first.bytes / 3 * 1.1; perPeer > limit {
			t.Errorf("%d nodes: %.0f bytes/s to each other node, %.0f with 4: that grows faster than linearly", n, perPeer, first.bytes/3)
		}
	}
	size, table := commitAfterACrash(128)
	t.Logf("128 nodes: a commit after one crash is %d bytes for each member and namespace; the table takes %.1f ms", size, ms(table))
	if size >= 1<<20 {
		t.Errorf("a commit of 128 nodes is %d bytes, want below 1 MB", size)
	}
	if *figuresFlag && table > 20*time.Millisecond {
		t.Errorf("the table for 128 nodes takes %v, want at most 20 ms", table)
	}
}
