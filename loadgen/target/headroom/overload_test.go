package headroom

import (
	"errors"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/transport/certs"
)

func TestOnlyAClosedLoopWaitsForAFullClient(t *testing.T) {
	h := one(t)
	f := func(name string, prepare func(*lane), want error) {
		t.Helper()
		// The client takes one call, which stays in flight because it is never flushed.
		cfg := client.Config{Seeds: h.cfg.Seeds, Credentials: certs.ClientDir(h.cfg.Credentials), MaxInFlight: 1, ManualFlush: true}
		c, err := client.Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		l := &lane{target: h, client: &session{Client: c}, maxInFlight: 1 << 20, onComplete: func(*target.Result) {}}
		l.group = newClientGroup([]*session{l.client}, 4)
		prepare(l)
		for i := 0; i < l.maxInFlight && err == nil; i++ {
			err = l.Submit(&target.Op{Kind: target.Read, Timeout: time.Minute})
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: Submit = %v, want %v", name, err, want)
		}
	}

	closeLoop := func(l *lane) { l.afterBurst = func() {} }
	f("open loop", func(*lane) {}, client.ErrBusy)
	f("closed loop", closeLoop, target.ErrFull)
	f("closed loop in an overload", func(l *lane) {
		closeLoop(l)
		c := l.acquireCall()
		c.session, c.Err = l.group.take(), client.ErrBusy
		c.onDone(nil)
	}, client.ErrBusy)
}
