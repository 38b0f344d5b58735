package daemon

import (
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
)

// strongly gives each node two strong namespaces, with two and with three copies.
func strongly(t *testing.T) func(id byte, c *Config) {
	dir := t.TempDir()
	return func(id byte, c *Config) {
		c.DataDir = filepath.Join(dir, fmt.Sprint(id))
		c.Namespaces = []NamespaceConfig{{Name: "default", Strong: true}, {Name: "rf3", ReplicationFactor: 3, Strong: true}}
	}
}

// vote makes all members voters of both namespaces.
func (b *bubble) vote(casting cluster.NodeID) {
	b.t.Helper()
	for _, name := range []string{"default", "rf3"} {
		if o := b.principal().SetRoster(RosterChange{Namespace: name, Casting: casting}); o.Error != "" {
			b.t.Fatal(o.Error)
		}
		b.await("roster of "+name, func() bool {
			return b.open(name) && !slices.ContainsFunc(b.principal().Status().Namespaces, func(ns status.Namespace) bool {
				return ns.Name == name && ns.Strong.Roster.Follows != (casting == 0)
			})
		})
	}
}

func (b *bubble) principal() *Node {
	for _, n := range b.nodes {
		if v := n.View(); v != nil && v.Principal() == n.ID() {
			return n
		}
	}
	b.t.Fatal("no principal")
	return nil
}

// open reports whether all nodes answer for a strong namespace.
func (b *bubble) open(name string) bool {
	for _, n := range b.nodes {
		for _, ns := range n.Status().Namespaces {
			if ns.Name == name && !ns.Strong.Open {
				return false
			}
		}
	}
	return true
}

// lose ends nodes at the same moment and waits for the View of the others.
func (b *bubble) lose(nodes string) {
	b.t.Helper()
	for _, h := range []byte(nodes) {
		b.nodes[h-'0'].Close()
		delete(b.nodes, h-'0')
	}
	if len(b.nodes) > 0 {
		b.await("View of those that are left", func() bool { return b.agreed(len(b.nodes)) })
		b.await("an end of the sealing", func() bool {
			for _, n := range b.nodes {
				for _, ns := range n.Status().Namespaces {
					if ns.Strong.Why == "sealing" {
						return false
					}
				}
			}
			return true
		})
	}
}

// left says how much of a namespace is served, in the words of the page.
func (b *bubble) left(name string) string {
	served := -1
	for _, n := range b.nodes {
		for _, ns := range n.Status().Namespaces {
			if ns.Name != name {
				continue
			}
			if served >= 0 && ns.Strong.Served != served {
				b.t.Errorf("nodes disagree: %d and %d partitions of %s are served", served, ns.Strong.Served, name)
			}
			served = ns.Strong.Served
		}
	}
	switch {
	case served == cluster.Partitions:
		return "all"
	case served == 0:
		return "none"
	}
	return fmt.Sprintf("%.0f %%", 100*float64(served)/cluster.Partitions)
}

// The rows of the table in node/docs/strong-consistency.md.
func TestWhatIsAvailableAfterWhichLoss(t *testing.T) {
	testmark.Slow(t)
	page, err := os.ReadFile("../../docs/strong-consistency.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		layout string
		racks  string // of nodes 1, 2, …, or their sites; empty: each has its own rack
		lost   string
		nodes  []string // lost one after the other, each with redundancy restored before; a digit is a node
		rf2    string
		rf3    string
	}{
		{"3 nodes", "", "1 node", []string{"3"}, "all", "all"},
		{"3 nodes", "", "2 nodes", []string{"23"}, "none", "none"},
		{"4 nodes, 2 racks", "1122", "the rack without the tie-breaker", []string{"34"}, "all", "all"},
		{"4 nodes, 2 racks", "1122", "the rack with the tie-breaker", []string{"12"}, "none", "none"},
		{"5 nodes", "", "1 node", []string{"5"}, "all", "all"},
		{"5 nodes", "", "2 nodes at once", []string{"45"}, "90 %", "all"},
		{"5 nodes", "", "2 nodes in sequence", []string{"4", "5"}, "all", "all"},
		{"5 nodes", "", "3 nodes", []string{"345"}, "none", "none"},
		{"6 nodes, 3 racks", "112233", "a rack", []string{"56"}, "all", "all"},
		{"6 nodes, 3 sites", "112233", "a site", []string{"56"}, "all", "all"},
		{"6 nodes, 3 sites", "112233", "a site, then a node", []string{"56", "4"}, "all", "all"},
		{"5 nodes: 2 sites and a witness", "11223", "a site", []string{"34"}, "all", "all"},
		{"5 nodes: 2 sites and a witness", "11223", "the witness", []string{"5"}, "all", "all"},
		{"5 nodes: 2 sites and a witness", "11223", "a site and the witness", []string{"345"}, "none", "none"},
	} {
		t.Run(x.layout+" lose "+x.lost, func(t *testing.T) {
			if row := fmt.Sprintf("| %s | %s | %s | %s |", x.layout, x.lost, x.rf2, x.rf3); !strings.Contains(string(page), row) {
				t.Errorf("strong-consistency.md has no row %s", row)
			}
			with := strongly(t)
			inBubbleWith(t, int(x.layout[0]-'0'), func(id byte, c *Config) {
				with(id, c)
				switch {
				case strings.Contains(x.layout, "site"):
					c.Site, c.Witness = cluster.SiteID(x.racks[id-1]-'0'), strings.Contains(x.layout, "witness") && id == 5
				case x.racks != "":
					c.Rack = cluster.RackID(x.racks[id-1] - '0')
				}
			}, func(b *bubble) {
				b.vote(1)
				b.await("full redundancy", b.settled)
				for i, nodes := range x.nodes {
					if i > 0 {
						b.await("full redundancy", b.settled)
					}
					b.lose(nodes)
				}
				if rf2, rf3 := b.left("default"), b.left("rf3"); !near(rf2, x.rf2) || rf3 != x.rf3 {
					t.Errorf("left are %s with two copies and %s with three, want %s and %s", rf2, rf3, x.rf2, x.rf3)
				}
				b.answers("default", x.rf2)
				b.answers("rf3", x.rf3)
			})
		})
	}
}

// near allows for a share of partitions that hashing does not make even.
func near(got, want string) bool {
	var a, b int
	if _, err := fmt.Sscanf(got, "%d", &a); err != nil {
		return got == want
	}
	_, err := fmt.Sscanf(want, "%d", &b)
	return err == nil && max(a-b, b-a) <= 2
}

// answers checks that clients find what the page promises.
func (b *bubble) answers(name, want string) {
	b.t.Helper()
	for k := range 10 {
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
		err := b.c.Put(ctx, client.Key{Value: record.Int(int64(k))}, []record.Bin{{Name: "v", Value: record.Int(1)}},
			client.WithNamespace(name))
		cancel()
		if want == "all" && err != nil || want == "none" && !errors.Is(err, client.ErrUnavailable) {
			b.t.Errorf("put %d to %s: %v, and %s of it should be there", k, name, err, want)
		}
	}
}

func TestAStrongNamespaceAnswersOnOneSideOfASplit(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 5, strongly(t), func(b *bubble) {
		b.vote(0)
		b.fill(100)
		cut := func(a, z byte) bool { return (a <= 2) != (z <= 2) } // the client is with nodes 3 to 5
		b.net.cut.Store(&cut)
		time.Sleep(3 * time.Second)
		for id, n := range b.nodes {
			if s := n.Status().Namespaces[0].Strong; s.Open != (id > 2) {
				t.Errorf("node %d: open %v, %s", id, s.Open, s.Why)
			}
		}
		if why := b.nodes[1].Status().Namespaces[0].Strong.Why; !strings.Contains(why, "no majority: 2 of 5") {
			t.Errorf("the smaller side says %q", why)
		}
		written := map[int]int{}
		for k := range 100 {
			if b.put(k, 1000+k) == nil {
				written[k] = 1000 + k
			}
		}
		b.net.cut.Store(nil)
		b.await("one View again", func() bool { return b.agreed(5) && b.open("default") })
		b.await("full redundancy", b.settled)
		b.check(100, func(k int) int { return max(k, written[k]) })
		if len(written) < 80 {
			t.Errorf("%d of 100 writes were acknowledged by the larger side", len(written))
		}
	})
}

func TestSafeToStopCountsVotes(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, strongly(t), func(b *bubble) {
		isSafe := func() bool { ok, _ := b.nodes[1].SafeToStop(); return ok }
		b.await("full redundancy", b.settled)
		b.await("yes with three of three votes", isSafe)
		b.lose("3")
		b.await("full redundancy", b.settled)
		b.await("yes, because a stop hands the quorum over", isSafe)
		b.leave(1)
		b.await("service by the last node", func() bool { return b.agreed(1) && b.open("default") })
	})

	inBubbleWith(t, 3, strongly(t), func(b *bubble) {
		b.vote(3)
		b.lose("3")
		b.await("no with two of three fixed votes", func() bool {
			_, why := b.nodes[1].SafeToStop()
			return strings.Contains(why, "would lose its quorum")
		})
	})
}

func TestSettingsThatBreakAStrongNamespaceAreRefused(t *testing.T) {
	dir := t.TempDir()
	strong := func(change func(n *NamespaceConfig)) Config {
		c := Config{DataDir: dir, Insecure: true, HTTP: "off", Listen: "127.0.0.1:0", Namespaces: []NamespaceConfig{{Name: "bank", Strong: true}}}
		change(&c.Namespaces[0])
		return c
	}
	says(t, "commit", strong(func(n *NamespaceConfig) { n.CommitMaster = true }), "commit: master", "commit: master")
	says(t, "missing copies", strong(func(n *NamespaceConfig) { n.MissingFresh = true }), "missing-copies: fresh", "revive")
	says(t, "eviction", strong(func(n *NamespaceConfig) { n.EvictUsed, n.MemoryLimit = 50, 1<<30 }), "evict-used", "TTL")
	says(t, "leased reads", strong(func(n *NamespaceConfig) { n.Strong, n.Available, n.Leased = false, true, true }), "reads: leased", "consistency: strong")
	accepted(t, "device", strong(func(n *NamespaceConfig) { n.Devices = []string{filepath.Join(dir, "a")} }))
	homeless := strong(func(*NamespaceConfig) {})
	homeless.DataDir = ""
	says(t, "requires a data-dir", homeless, "data-dir", "vote")

	n, err := Start(t.Context(), strong(func(*NamespaceConfig) {}))
	if err != nil {
		t.Fatal(err)
	}
	// The plain command does not ask whether the loss is accepted.
	if o := n.handleAdminChange(AdminRevive, "bank").(Outcome); !strings.Contains(o.Error, "--accept-loss") {
		t.Errorf("a strong namespace is revived unasked: %+v", o)
	}
	n.Close()
	says(t, "available again", strong(func(n *NamespaceConfig) { n.Strong, n.Available = false, true }), "consistency: available", "bank.votes")
	says(t, "implied AP", strong(func(n *NamespaceConfig) { n.Strong, n.EvictLRU = false, true }), "evict-policy lru", "bank.votes")
	used, device := used(t, 32*mib)
	was := on(used, 0, device)
	was.Namespaces[0].Strong = true
	if err := was.checkConsistency(); err != nil {
		t.Errorf("a strong namespace on the devices of an available one: %v", err)
	}
	if list, err := os.ReadDir(dir); err != nil || !slices.ContainsFunc(list, func(e os.DirEntry) bool { return e.Name() == "bank.votes" }) {
		t.Errorf("%v: %v", list, err)
	}
}

// Who waits for a change must not be told how an earlier one ended.
func TestARefusedRosterIsForgottenWithTheNextChange(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, strongly(t), func(b *bubble) {
		b.vote(0)
		n := b.principal()
		set := func(nodes ...cluster.NodeID) {
			t.Helper()
			if o := n.SetRoster(RosterChange{Namespace: "default", Nodes: nodes}); o.Error != "" {
				t.Fatal(o.Error)
			}
		}
		strong := func() *status.Strong { return n.Status().Namespaces[0].Strong }
		gone := n.ID()%3 + 1
		left := gone%3 + 1
		set(n.ID(), left)
		b.await("a roster of two", func() bool { s := strong(); return s.Open && len(s.Roster.Nodes) == 2 })
		cut := func(a, z byte) bool { return (a == byte(gone)) != (z == byte(gone)) }
		b.net.cut.Store(&cut) // nobody knows yet
		set(1, 2, 3)
		b.await("a refusal", func() bool { s := strong(); return s.Open && strings.Contains(s.Why, "is absent") })
		set(n.ID())
		time.Sleep(time.Microsecond)
		if s := strong(); s.Open && s.Why != "" {
			t.Errorf("while the next change is under way, the status says %q", s.Why)
		}
		b.await("a roster of one", func() bool { s := strong(); return s.Open && len(s.Roster.Nodes) == 1 })
	})
}

func TestARosterChangeBeforeTheFirstViewMayBeRetried(t *testing.T) {
	inBubbleWith(t, 2, strongly(t), func(b *bubble) {
		b.crash(2)
		b.start(2, 12, 2)
		if o := b.nodes[2].SetRoster(RosterChange{Namespace: "default"}); !o.Again || !strings.Contains(o.Error, "not joined") {
			t.Errorf("SetRoster = %+v, want an error that allows a retry", o)
		}
	})
}
