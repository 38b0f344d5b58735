package daemon

import (
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/partition"
)

func TestAQuiescedNodeHandsOverAndMayBeStopped(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 4, func(b *bubble) {
		b.fill(300)
		n := b.nodes[3]
		if done, err := n.Quiesce(true); err != nil || !strings.Contains(done, "quiesced") {
			t.Fatalf("quiesce: %q, %v", done, err)
		}
		if safe, why := n.SafeToStop(); safe {
			t.Errorf("safe to stop before anybody has agreed: %s", why)
		}
		b.await("hand-over", func() bool { safe, _ := n.SafeToStop(); return safe })
		s := n.Status()
		if ns := s.Namespaces[0]; !s.Quiesced || ns.Masters["node3"] != 0 || ns.Copies["node3"] != 0 || ns.Records != 0 {
			t.Errorf("quiesced %v, masters %d, copies %d, records %d; want true and none", s.Quiesced, ns.Masters["node3"], ns.Copies["node3"], ns.Records)
		}
		for _, m := range b.nodes[1].Status().Members {
			if m.Quiesced != (m.Node == "node3") {
				t.Errorf("node1 sees %s quiesced %v", m.Node, m.Quiesced)
			}
		}
		b.check(300, same)
		n.Close()
		delete(b.nodes, 3)
		b.check(300, same)
	})
}

func TestSafeToStopRecommendsQuiesceForASingleReplica(t *testing.T) {
	single := func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", ReplicationFactor: 1}} }
	inBubbleWith(t, 2, single, func(b *bubble) {
		b.fill(100)
		n := b.nodes[2]
		b.await("the recommendation", func() bool {
			safe, why := n.SafeToStop()
			return !safe && strings.Contains(why, "only replica") && strings.Contains(why, "headroom-node quiesce")
		})
		if _, err := n.Quiesce(true); err != nil {
			t.Fatal(err)
		}
		b.await("hand-over", func() bool { safe, _ := n.SafeToStop(); return safe })
		n.Close()
		delete(b.nodes, 2)
		b.check(100, same)
	})
}

func TestUnquiesceGivesAShareBack(t *testing.T) {
	inBubble(t, 3, func(b *bubble) {
		n := b.nodes[2]
		if _, err := n.Quiesce(true); err != nil {
			t.Fatal(err)
		}
		b.await("hand-over", func() bool { safe, _ := n.SafeToStop(); return safe })
		if done, err := n.Quiesce(true); err != nil || !strings.Contains(done, "already") {
			t.Errorf("a second time: %q, %v", done, err)
		}
		if _, err := n.Quiesce(false); err != nil {
			t.Fatal(err)
		}
		b.await("share", func() bool { return n.Status().Namespaces[0].Masters["node2"] > 1000 && b.settled() })
	})
}

func TestUnquiesceGivesAWitnessNoShare(t *testing.T) {
	sites := func(id byte, c *Config) { c.Site, c.Witness = cluster.SiteID(id), id == 2 }
	inBubbleWith(t, 3, sites, func(b *bubble) {
		for _, on := range []bool{true, false} {
			if _, err := b.nodes[2].Quiesce(on); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			if v := b.nodes[1].core.View(); !v.Members[v.Index(2)].Quiesced {
				t.Errorf("after Quiesce(%v), the view has the witness as a member that holds replicas", on)
			}
		}
	})
}

func TestStatusSaysWhatKeepsCopiesFromAnEvenShare(t *testing.T) {
	f := func(rf int, want string, racks ...cluster.RackID) {
		t.Helper()
		v := &cluster.View{}
		for i, r := range racks {
			v.Members = append(v.Members, cluster.Member{Node: cluster.NodeID(len(racks) - i), Inc: 1, Rack: r})
		}
		got := balanceOf(v, partition.NewTable(v, rf))
		if want == "" && got.Note != "" || !strings.Contains(got.Note, want) {
			t.Errorf("racks %v, %d copies: %+v, want %q in the note", racks, rf, got, want)
		}
	}
	f(2, "", 0, 0, 0, 0)
	f(2, "", 1, 1, 2, 2)
	f(2, "racks differ in size (rack 1 has 1, rack 2 has 3 of 4 nodes)", 1, 2, 2, 2)
	f(2, "(site 1 has 1, site 2 has 3 of 4 nodes)", cluster.RackAtSite(1, 0), cluster.RackAtSite(2, 0), cluster.RackAtSite(2, 0), cluster.RackAtSite(2, 0))
	f(2, "(rack 4 of site 1 has 1, rack 5 of site 1 has 3 of 4 nodes)", cluster.RackAtSite(1, 4), cluster.RackAtSite(1, 5), cluster.RackAtSite(1, 5), cluster.RackAtSite(1, 5))
	f(3, "only 2 racks for 3 replicas, so some replicas share a rack", 1, 1, 2, 2)
	f(2, "1 racks for 2 replicas", 7, 7)
}
