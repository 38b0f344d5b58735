package daemon

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

func TestANodeWithAWrongClockSaysWhyAndRejoinsWhenItIsCorrected(t *testing.T) {
	testmark.Slow(t)
	var ahead atomic.Int64
	with := func(id byte, c *Config) {
		if id == 3 {
			c.injectedClockSkew = &ahead
		}
	}
	inBubbleWith(t, 3, with, func(b *bubble) {
		const records = 100
		for k := range records {
			key, bins := client.Key{Value: record.Int(int64(k))}, []record.Bin{{Name: "v", Value: record.Int(int64(k))}}
			if err := b.c.Put(context.Background(), key, bins, client.WithTTL(24*time.Hour)); err != nil {
				t.Fatal(err)
			}
		}
		b.nodes[3].Close()
		ahead.Store(int64(48 * time.Hour))
		b.start(3, 13, 3)
		time.Sleep(70 * time.Second) // a lap of the reaper
		n := b.nodes[3]
		s := n.Status()
		if s.State != "wrong-clock" || s.Clock.State != "outvoted" || s.Clock.Disagree != 2 || !strings.Contains(s.Problem, "48h0m0s ahead") {
			t.Errorf("state %q, problem %q, clock %+v; want an outvoted clock that is 48 hours ahead", s.State, s.Problem, s.Clock)
		}
		if why := n.ready.whyNotReady(checkServing); !strings.Contains(why, s.Problem) {
			t.Errorf("/readyz says %q, want %q", why, s.Problem)
		}
		if s := b.nodes[1].Status(); len(s.Members) != 2 || s.Clock.State != "confirmed" || len(s.LinkFaults) > 0 {
			t.Errorf("node 1 has members %v, clock %+v and link faults %v", s.Members, s.Clock, s.LinkFaults)
		}
		b.check(records, same)
		ahead.Store(0)
		b.await("View of three", func() bool { return b.agreed(3) })
		b.await("full redundancy", b.settled)
		b.check(records, same)
	})
}
