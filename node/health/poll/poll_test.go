package poll

import (
	"testing"
	"time"

	"headroom/node/health"
	"headroom/node/server"
)

func TestANodeThatIsGoneForLongIsForgotten(t *testing.T) {
	n, err := server.Start(t.Context(), server.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: t.TempDir()})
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
	if r := p.PollAll(t.Context()); len(r.Responses) != 1 {
		t.Fatalf("%+v", r)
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
