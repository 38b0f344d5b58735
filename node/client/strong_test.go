package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"headroom/node/client/route"
	"headroom/node/record"
	"headroom/node/wire"
)

// strong makes a node refuse writes that may be sent twice, as that of a strong
// namespace does, and counts those that it takes.
func (w *world) strong(taken *atomic.Int32, then func(l *fakeLink, h wire.Header, p []byte) bool) {
	for id := range w.nodes {
		w.take(id, func(l *fakeLink, h wire.Header, p []byte) bool {
			switch h.Kind {
			case wire.KindGet, wire.KindGetHeader, wire.KindBatchGet, wire.KindScan:
				return false
			}
			if h.Flags&wire.FlagAtMostOnce == 0 {
				l.reply(h.ID, wire.Reply{Status: wire.StatusStrong})
				return true
			}
			taken.Add(1)
			return then != nil && then(l, h, p)
		})
	}
}

func TestAStrongNamespaceIsLearnedFromItsRefusal(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		var taken atomic.Int32
		w.strong(&taken, nil)
		k := w.keyOn(t, 2)
		begin := time.Now()
		if err := c.Put(t.Context(), k, bins(1)); err != nil || time.Since(begin) > 0 {
			t.Errorf("put: %v after %v, want success without a pause", err, time.Since(begin))
		}
		if err := c.Put(t.Context(), k, bins(2)); err != nil || w.count(2, wire.KindPut) != 3 {
			t.Errorf("second put: %v, %d sent in all, want 3: the refused one and two", err, w.count(2, wire.KindPut))
		}
	})
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		var taken atomic.Int32
		w.strong(&taken, nil)
		list, err := c.BatchPut(t.Context(), []KeyBins{{w.keyOn(t, 1), bins(1)}, {w.keyOn(t, 2), bins(2)}})
		if err != nil || list[0].Err != nil || list[1].Err != nil || taken.Load() != 2 {
			t.Errorf("batch put: %v, %v, %d taken", list, err, taken.Load())
		}
	})
}

func TestNoWriteInDoubtIsSentAgainToAStrongNamespace(t *testing.T) {
	calls := map[string]func(*Client, *testing.T, Key) error{
		"put":    func(c *Client, t *testing.T, k Key) error { return c.Put(t.Context(), k, bins(2)) },
		"delete": func(c *Client, t *testing.T, k Key) error { return c.Delete(t.Context(), k) },
		"touch":  func(c *Client, t *testing.T, k Key) error { return c.Touch(t.Context(), k, time.Hour) },
		"batch": func(c *Client, t *testing.T, k Key) error {
			list, err := c.BatchPut(t.Context(), []KeyBins{{k, bins(3)}})
			return errors.Join(err, list[0].Err)
		},
	}
	ends := map[string]func(l *fakeLink, h wire.Header){
		"lost": func(l *fakeLink, _ wire.Header) { l.Close(nil) },
		"in doubt": func(l *fakeLink, h wire.Header) {
			if h.Kind != wire.KindBatchPut {
				l.reply(h.ID, wire.Reply{Status: wire.StatusInDoubt})
				return
			}
			item := wire.Reply{Status: wire.StatusInDoubt}
			l.send(wire.KindBatchReply, h.ID, func(b []byte) []byte { return wire.AppendBytes(b, item.Append(nil)) })
		},
	}
	for name, call := range calls {
		for how, end := range ends {
			t.Run(name+" "+how, func(t *testing.T) {
				inWorld(t, 3, func(t *testing.T, w *world, c *Client) {
					var taken atomic.Int32
					w.strong(&taken, func(l *fakeLink, h wire.Header, _ []byte) bool { end(l, h); return true })
					if err := call(c, t, w.keyOn(t, 3)); !errors.Is(err, ErrInDoubt) || taken.Load() != 1 {
						t.Errorf("got %v, sent %d times, want in doubt and once", err, taken.Load())
					}
				})
			})
		}
	}
}

func TestOnceAppliesAChangeOnce(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		var taken atomic.Int32
		w.strong(&taken, func(l *fakeLink, h wire.Header, p []byte) bool {
			switch taken.Load() % 3 {
			case 1: // lost before it is applied
				l.reply(h.ID, wire.Reply{Status: wire.StatusInDoubt})
				return true
			case 2: // and after it
				var q wire.Request
				if err := q.Parse(p); err != nil {
					panic(err)
				}
				w.apply(l, h.Kind, &q)
				l.reply(h.ID, wire.Reply{Status: wire.StatusInDoubt})
				return true
			}
			return false
		})
		k := w.keyOn(t, 2)
		add := func(old *Record) ([]record.Bin, error) {
			v, _ := old.Get("v")
			n, _ := v.Int()
			return bins(n + 1), nil
		}
		for i := range int64(2 * OnceKept) {
			id := string(rune('a' + i))
			for range 3 {
				if err := c.Once(t.Context(), k, id, add); err != nil {
					t.Fatal(err)
				}
			}
			r, err := c.Get(t.Context(), k)
			if err != nil {
				t.Fatal(err)
			}
			if v, _ := r.Get("v"); v != record.Int(i+1) {
				t.Fatalf("after change %d, each given three times, the record has %v", i+1, v)
			}
		}
		broke := errors.New("no money")
		if err := c.Once(t.Context(), k, "another", func(*Record) ([]record.Bin, error) { return nil, broke }); !errors.Is(err, broke) {
			t.Errorf("got %v, want the error of the change", err)
		}
	})
}

func TestOnceStaysInDoubtIfItsRetryIsRejected(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		var taken atomic.Int32
		w.strong(&taken, func(l *fakeLink, h wire.Header, _ []byte) bool {
			status := wire.StatusInDoubt
			if taken.Load() > 1 {
				status = wire.StatusStopWrites
			}
			l.reply(h.ID, wire.Reply{Status: status})
			return true
		})
		err := c.Once(t.Context(), w.keyOn(t, 2), "id", func(*Record) ([]record.Bin, error) { return bins(1), nil })
		if !errors.Is(err, ErrInDoubt) {
			t.Errorf("got %v, want ErrInDoubt, because the first write may still take effect", err)
		}
	})
}

// A write that may not be sent again is in doubt soon after its node has left the View. A node
// that leaves in order still answers.
func TestAStrongWriteDoesNotWaitLongForANodeThatLeft(t *testing.T) {
	for answers, want := range map[time.Duration]error{200 * time.Millisecond: nil, time.Hour: ErrInDoubt} {
		inWorld(t, 3, func(t *testing.T, w *world, c *Client) {
			var taken atomic.Int32
			w.strong(&taken, func(l *fakeLink, h wire.Header, _ []byte) bool {
				time.AfterFunc(answers, func() { l.reply(h.ID, wire.Reply{}) })
				return true
			})
			time.AfterFunc(100*time.Millisecond, func() { w.push(w.without(3)) })
			begin := time.Now()
			err := c.Put(t.Context(), w.keyOn(t, 3), bins(1))
			took := time.Since(begin)
			if !errors.Is(err, want) || took > 100*time.Millisecond+route.DepartedNodeLinger+2*timerTick || taken.Load() != 1 {
				t.Errorf("%v after %v, sent %d times; want %v, soon and once", err, took, taken.Load(), want)
			}
		})
	}
}

func TestAWriteStaysInDoubtIfItsNamespaceBecomesStrong(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		var attempts atomic.Int32
		w.take(2, func(l *fakeLink, h wire.Header, _ []byte) bool {
			if h.Kind != wire.KindPut {
				return false
			}
			status := wire.StatusStrong
			if attempts.Add(1) == 1 { // the namespace is still AP
				status = wire.StatusInDoubt
			}
			l.reply(h.ID, wire.Reply{Status: status})
			return true
		})
		if err := c.Put(t.Context(), w.keyOn(t, 2), bins(1)); !errors.Is(err, ErrInDoubt) || attempts.Load() != 2 {
			t.Errorf("Put = %v after %d attempts, want in doubt after 2", err, attempts.Load())
		}
	})
}
