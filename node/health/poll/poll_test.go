package poll

import (
	"context"
	"headroom/node/status"
	"testing"
	"time"

	"headroom/node/health"
	"headroom/node/internal/daemon"
)

func TestANodeThatIsGoneForLongIsForgotten(t *testing.T) {
	n, err := daemon.Start(t.Context(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	d, err := n.Dialer()
	if err != nil {
		t.Fatal(err)
	}
	p := New(d, n.Addr(), 0)
	defer p.Close()
	for end := time.Now().Add(time.Minute); len(p.PollAll(t.Context()).Responses) != 1; { // a round waits only briefly
		if time.Now().After(end) {
			t.Fatal("the node does not respond")
		}
	}
	// Another node has the address of the one that is gone, so that one is silent.
	gone := func(name string, ago time.Duration) {
		p.nodes[name] = &polledNode{Response: health.Response{Node: name, Addr: n.Addr()}, lastSeenAsMember: time.Now().Add(-ago)}
	}
	gone("node4", silentNodeRetention/2)
	gone("node5", 2*silentNodeRetention)
	ended := make(chan health.PollRound, 1)
	go func() { ended <- p.PollAll(t.Context()) }()
	select {
	case r := <-ended:
		if len(r.Responses) != 2 || r.Responses[1].Node != "node4" {
			t.Errorf("%+v", r.Responses)
		}
	case <-time.After(time.Minute):
		t.Fatal("the round does not end")
	}
}

func TestANodeThatHasJustDiedDoesNotCostTheWholeTimeout(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	start := func(cfg daemon.Config) *daemon.Node {
		cfg.Listen, cfg.HTTP = "127.0.0.1:0", "off"
		n, err := daemon.Start(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n
	}
	first := start(daemon.Config{Node: 1, Insecure: true})
	awaitSecond := func(state string) {
		for s := first.Status(); s.MemberState("node2") != state; s = first.Status() {
			if ctx.Err() != nil {
				t.Fatalf("node2 does not become %s", state)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	d, err := first.Dialer()
	if err != nil {
		t.Fatal(err)
	}
	p := New(d, first.Addr(), time.Hour)
	defer p.Close()

	second := start(daemon.Config{Node: 2, Insecure: true, Seeds: []string{first.Addr()}})
	awaitSecond(status.MemberPresent)
	second.Close()
	awaitSecond(status.MemberAbsent)

	for round := range 2 {
		r := p.PollAll(ctx)
		if ctx.Err() != nil {
			t.Fatalf("round %d waits for the dead node", round)
		}
		if len(r.Responses) != 2 {
			t.Errorf("round %d has %d nodes, want 2", round, len(r.Responses))
		}
	}
}

func TestAShutdownBetweenTwoRoundsIsNotTakenForACrash(t *testing.T) {
	p := &Poller{nodes: map[string]*polledNode{"node2": {}}}
	f := func(record status.MemberRecord, link status.VitalsLink, want bool) {
		t.Helper()
		p.nodes["node1"] = &polledNode{Response: health.Response{
			Status: &status.Status{MemberRecords: []status.MemberRecord{record}},
			Vitals: &status.Vitals{Links: []status.VitalsLink{link}},
		}}
		if got := p.isReportedStopped("node2"); got != want {
			t.Errorf("with %+v and %+v, node2 is stopped: %v, want %v", record, link, got, want)
		}
	}
	f(status.MemberRecord{Node: "node2", Stopped: true}, status.VitalsLink{}, true)
	f(status.MemberRecord{Node: "node2"}, status.VitalsLink{From: "node2", Left: true}, true)
	f(status.MemberRecord{Node: "node2", State: status.MemberAbsent}, status.VitalsLink{From: "node2"}, false)
	f(status.MemberRecord{Node: "node3", Stopped: true}, status.VitalsLink{From: "node3", Left: true}, false)
}
