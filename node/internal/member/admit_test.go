package member

import (
	"slices"
	"strings"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/partition"
	"headroom/node/wire"
)

// reportOf returns the report of a member with the given settings, nil for an older release.
// A name that ends in "!" is that of a strong namespace.
func reportOf(s *partition.Settings, names ...string) *partition.MemberReport {
	r := &partition.MemberReport{Settings: s}
	for _, name := range names {
		x := partition.NamespaceReport{Name: strings.TrimSuffix(name, "!"), RF: 2}
		if x.Name != name {
			x.Standing = &roster.Standing{Life: 7}
		}
		r.Namespaces = append(r.Namespaces, x)
	}
	return r
}

// meaningFor commits a View of members with these reports. The first is the principal.
func meaningFor(t *testing.T, reports ...*partition.MemberReport) *Meaning {
	c := &wire.Commit{View: cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 1, Inc: 1}}}
	for i, r := range reports {
		c.View.Members = append(c.View.Members, cluster.Member{Node: cluster.NodeID(len(reports) - i), Inc: 1})
		c.Payloads = append(c.Payloads, r.Append(nil))
	}
	return sit(t, 1, nil)[0].node.computeMeaning(c)
}

func TestUnsafeDifferencesStopTheNodeThatCameLast(t *testing.T) {
	joining, running := &partition.Settings{}, &partition.Settings{Running: true}
	// The first two members are compared. stops lists those of them that stop.
	f := func(why string, stops []int, reports ...*partition.MemberReport) {
		t.Helper()
		m := meaningFor(t, reports...)
		got := m.conflict(0, 1)
		if (got == "") != (why == "") || !strings.Contains(got, why) || (m.conflict(1, 0) == "") != (why == "") {
			t.Errorf("conflict = %q, want %q, in both directions", got, why)
		}
		for i := range 2 {
			if yields := why != "" && m.yieldsTo(i, 1-i); yields != slices.Contains(stops, i) {
				t.Errorf("member %d stops: %v, want %v to stop", i, yields, stops)
			}
		}
	}
	f("", nil, reportOf(joining, "archive", "default"), reportOf(running, "default"))
	f("", nil, reportOf(joining, "archive"), reportOf(running, "default"))
	f("", nil, reportOf(joining, "default"), reportOf(nil, "default"))
	f("", nil, reportOf(joining, "default", "extra!"), reportOf(nil, "default"))
	f("", nil, reportOf(&partition.Settings{Cluster: 1}, "default"), reportOf(running, "default"))

	const upgrade = "upgrade all nodes before adding or removing a namespace"
	f(upgrade, []int{0}, reportOf(joining, "archive", "default"), reportOf(nil, "default"))
	f(upgrade, []int{0}, reportOf(joining, "default"), reportOf(nil, "default", "extra"))
	f(upgrade, []int{0}, reportOf(joining, "archive", "default"), reportOf(nil, "default"), reportOf(running, "default"), reportOf(running, "default"))
	f(upgrade, []int{0}, reportOf(&partition.Settings{Running: true, Empty: true}, "archive", "default"), reportOf(nil, "default"))
	f(upgrade, nil, reportOf(running, "archive", "default"), reportOf(nil, "default")) // the older node is excluded

	f("consistency strong here and available on node1", []int{0}, reportOf(joining, "bank!"), reportOf(running, "bank"))
	f("consistency strong here and available on node1", []int{1}, reportOf(running, "bank!"), reportOf(joining, "bank"))
	f("consistency strong here", []int{0}, reportOf(joining, "bank!"), reportOf(joining, "bank"), reportOf(joining, "bank"))
	f("cluster-number is 1 here and 2 on node1", []int{1}, reportOf(&partition.Settings{Cluster: 1}, "a"), reportOf(&partition.Settings{Cluster: 2}, "a"))
}

func TestOnlyMembersThatHaveANamespaceHoldIt(t *testing.T) {
	s := &partition.Settings{}
	m := meaningFor(t, reportOf(s, "default"), reportOf(s, "archive", "default"), reportOf(&partition.Settings{Removed: []string{"archive"}}, "default"))
	archive, def := m.Spaces["archive"], m.Spaces["default"]
	if len(archive.View.Members) != 1 || archive.View.Members[0].Node != 2 || !slices.Equal(archive.Lacking, []cluster.NodeID{3, 1}) || !archive.Removing {
		t.Errorf("archive is on %v, missing on %v, being removed: %v", archive.View, archive.Lacking, archive.Removing)
	}
	if !slices.Equal(def.ids, []uint8{0, 1, 0}) || len(def.Lacking) > 0 || def.Removing {
		t.Errorf("default has the ids %v, is missing on %v, being removed: %v", def.ids, def.Lacking, def.Removing)
	}
}

func TestNamespacesKeepTheirNumbers(t *testing.T) {
	member := func(counter uint64, numbers, names string) memberConfig {
		return memberConfig{Settings: partition.Settings{Numbers: strings.Fields(numbers)}, names: strings.Fields(names), counter: counter}
	}
	f := func(want string, configs ...memberConfig) {
		t.Helper()
		if got := strings.Join(assignNumbers(configs), " "); got != want {
			t.Errorf("numbers are %q, want %q", got, want)
		}
	}
	f("a b", member(0, "", "a b"))
	f("b a", member(0, "", "a b"), member(5, "b", "b"))
	f("a b c", member(5, "a b", "b c"))                        // that of a removed namespace is not reused
	f("b a", member(1, "a b", "a b"), member(5, "b", "b"))     // a new node was alone for a moment
	f("b c a", member(6, "b c", "b c"), member(5, "b a", "a")) // two sides of a split each added one
	older := member(1, "a b", "a b")
	older.older = true
	f("a b", member(5, "b a", "a b"), older)

	const used = "a b c d e f g h i j k l m n o p q r s t u v w x y z A B C D E F"
	f(strings.Replace(used, "b", "new", 1), member(5, used, "a c new"))
}

// refusing is a client's connection that keeps why it was closed.
type refusing struct {
	caller
	closed error
}

func (c *refusing) Close(reason error) { c.closed = reason }

func TestAConnectionNeverUsesANumberForTwoNamespaces(t *testing.T) {
	n := startAlone(t).node
	install := func(numbers ...string) {
		m := *n.numbering.Load().Meaning
		m.numbers, m.Spaces = numbers, map[string]*Committed{"default": m.Spaces["default"], "other": m.Spaces["default"]}
		n.installNumbers(&m)
	}
	get := func(c *refusing, number uint8) {
		n.Receive(c, &c.session, wire.Header{Kind: wire.KindGet}, (&wire.Request{Namespace: number}).Append(nil))
	}
	before := &refusing{caller: caller{t: t, session: Session{epoch: 1}}}
	install("default", "other")
	for number, want := range []wire.Status{wire.StatusNotFound, wire.StatusNotMaster, wire.StatusNamespace} {
		if get(before, uint8(number)); before.reply.Status != want || before.closed != nil {
			t.Errorf("number %d: %v, closed %v, want %v", number, before.reply.Status, before.closed, want)
		}
	}
	install("other", "default")
	if get(before, 1); before.closed != ErrRenumbered {
		t.Errorf("after the numbers were exchanged: %v, closed %v", before.reply.Status, before.closed)
	}
	after := &refusing{caller: caller{t: t, session: Session{epoch: n.numbering.Load().epoch}}}
	if get(after, 1); after.reply.Status != wire.StatusNotFound || after.closed != nil {
		t.Errorf("on a new connection: %v, closed %v", after.reply.Status, after.closed)
	}
}

// A request may be forwarded to a node that has just restarted with other namespaces.
func TestAForwardedRequestForAnotherNamespaceIsRejected(t *testing.T) {
	n := startAlone(t).node
	f := func(id uint64, want wire.Status) {
		t.Helper()
		c := &caller{t: t, session: Session{Class: Replication, Peer: 7}}
		if n.Receive(c, &c.session, wire.Header{Kind: wire.KindGet, ID: id}, (&wire.Request{}).Append(nil)); c.answers != 1 || c.reply.Status != want {
			t.Errorf("id %x: %d answers, %v, want %v", id, c.answers, c.reply.Status, want)
		}
	}
	f(nameTag("default")|1, wire.StatusNotFound)
	f(nameTag("archive")|1, wire.StatusNotMaster)
	f(1, wire.StatusNotMaster) // from an older release that is not a member
}
