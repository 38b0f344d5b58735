package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"headroom/node/record"
	"headroom/node/wire"
)

// congestion is a client whose window for node 1 is full, while that node has stopped responding.
type congestion struct {
	t      *testing.T
	w      *world
	c      *Client
	key    Key    // a key of node 1
	resume func() // lets node 1 respond at full speed
	calls  []*countedCall
}

type countedCall struct {
	Call
	completions atomic.Int32
}

// inCongestion runs f, and then checks that each call has completed exactly once.
func inCongestion(t *testing.T, f func(g *congestion)) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		resumed := make(chan struct{})
		g := &congestion{t: t, w: w, c: c, key: w.keyOn(t, 1), resume: sync.OnceFunc(func() { close(resumed) })}
		defer g.resume()

		var isStopped atomic.Bool
		w.take(1, func(l *fakeLink, _ wire.Header, _ []byte) bool {
			if !isStopped.Load() {
				time.Sleep(2 * time.Millisecond)
				return false
			}
			select {
			case <-resumed:
				return false
			case <-l.done:
				return true
			}
		})
		for g.held() == 0 {
			if len(g.calls) == 2000 {
				t.Fatal("no call is held after 2 s at twice the capacity")
			}
			g.submit(time.Minute)
			time.Sleep(time.Millisecond)
		}
		isStopped.Store(true)
		time.Sleep(10 * time.Millisecond)

		f(g)
		g.resume()
		time.Sleep(2 * time.Minute)
		for i, call := range g.calls {
			if got := call.completions.Load(); got != 1 {
				t.Fatalf("call %d has completed %d times", i, got)
			}
		}
	})
}

func (g *congestion) held() int {
	synctest.Wait()
	cn := g.c.routes.Load().master(0, g.key.digest.Partition()).conn.Load()
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.window.Held()
}

// submit submits an increment, which the client never repeats if it may have been applied.
func (g *congestion) submit(timeout time.Duration) *countedCall {
	g.t.Helper()
	body, err := wire.AppendOps(nil, "", record.Value{}, []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}})
	if err != nil {
		g.t.Fatal(err)
	}
	call := &countedCall{Call: Call{Kind: wire.KindOperate, Digest: g.key.digest, Body: body, Deadline: timeout}}
	call.Done = func(*Call) { call.completions.Add(1) }
	if err := g.c.Submit(&call.Call); err != nil {
		g.t.Fatal(err)
	}
	g.calls = append(g.calls, call)
	return call
}

// hold submits a call, and checks that the window holds it.
func (g *congestion) hold(timeout time.Duration) *countedCall {
	g.t.Helper()
	before := g.held()
	call := g.submit(timeout)
	if g.held() != before+1 {
		g.t.Fatal("the call is not held")
	}
	return call
}

// wantAfter checks that a call has completed within d, with one of the given errors.
func (g *congestion) wantAfter(d time.Duration, call *countedCall, attempts uint32, want ...error) {
	g.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if call.completions.Load() == 0 {
		g.t.Errorf("the call has not completed after %v", d)
		return
	}
	if call.Attempts != attempts {
		g.t.Errorf("the call was sent %d times, want %d", call.Attempts, attempts)
	}
	for _, err := range want {
		if call.Err == err {
			return
		}
	}
	g.t.Errorf("the call ends with %v, want one of %v", call.Err, want)
}

func TestAHeldCallIsSentWhenTheNodeResponds(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		call := g.hold(time.Minute)
		g.resume()
		g.wantAfter(time.Second, call, 1, nil)
		if got := g.w.count(1, wire.KindOperate); got != len(g.calls) {
			g.t.Errorf("%d requests for %d calls", got, len(g.calls))
		}
	})
}

func TestAHeldCallEndsByItsDeadlineAndIsInDoubtOnlyIfItWasSent(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		call := g.hold(time.Minute)
		time.Sleep(time.Minute + 10*time.Millisecond)
		synctest.Wait()
		if call.Attempts == 0 {
			g.wantAfter(0, call, 0, ErrBusy, ErrTimeout)
		} else {
			g.wantAfter(0, call, 1, ErrInDoubt)
		}
	})
}

func TestAHeldCallEndsByItsDeadlineBehindCallsWithLaterOnes(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		g.wantAfter(110*time.Millisecond, g.hold(100*time.Millisecond), 0, ErrBusy, ErrTimeout)
	})
}

func TestAHeldCallIsNotSentAfterItsDeadline(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		call := g.hold(100 * time.Millisecond)
		time.Sleep(150 * time.Millisecond)
		g.resume()
		g.wantAfter(time.Second, call, 0, ErrBusy, ErrTimeout)
	})
}

func TestAnImpatientCallDoesNotFailTheOtherHeldCalls(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		g.hold(20 * time.Millisecond)
		patient := g.hold(time.Minute)
		time.Sleep(100 * time.Millisecond)
		g.resume()
		g.wantAfter(time.Second, patient, 1, nil)
	})
}

func TestCloseEndsAHeldCallWithoutDoubt(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		call := g.hold(time.Minute)
		g.c.Close()
		g.wantAfter(0, call, 0, ErrClosed)
	})
}

func TestAHeldCallSurvivesItsConnection(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		call := g.hold(time.Minute)
		g.w.kill(1, false)
		time.Sleep(10 * time.Millisecond)
		g.w.push(g.w.without(1))
		g.wantAfter(time.Second, call, 1, nil)
	})
}

func TestAHeldCallMovesToANewMaster(t *testing.T) {
	f := func(name string, next func(w *world) *wire.Map) {
		t.Run(name, func(t *testing.T) {
			inCongestion(t, func(g *congestion) {
				call := g.hold(time.Minute)
				g.w.push(next(g.w))
				g.wantAfter(100*time.Millisecond, call, 1, nil)
			})
		})
	}
	f("handover", func(w *world) *wire.Map { return w.moved(2) })
	f("failover", func(w *world) *wire.Map { return w.without(1) })
}

// putBatchDuring runs disturb while the part of a BatchPut for node 1 is held, and returns that part's error.
func (g *congestion) putBatchDuring(disturb func()) error {
	g.t.Helper()
	ctx := context.Background()
	var results []Result
	var err error
	var wg sync.WaitGroup
	before := g.held()
	wg.Go(func() { results, err = g.c.BatchPut(ctx, []KeyBins{{g.key, bins(-1)}, {g.w.keyOn(g.t, 2), bins(-2)}}) })
	if g.held() != before+1 {
		g.t.Error("the batch is not held")
	}
	disturb()
	wg.Wait()

	if err != nil {
		g.t.Fatal(err)
	}
	if results[1].Err != nil {
		g.t.Errorf("the put for the other node: %v", results[1].Err)
	}
	return results[0].Err
}

func TestAHeldBatchIsNeverInDoubt(t *testing.T) {
	f := func(name string, want error, disturb func(g *congestion)) {
		t.Run(name, func(t *testing.T) {
			inCongestion(t, func(g *congestion) {
				if err := g.putBatchDuring(func() { disturb(g) }); !errors.Is(err, want) {
					g.t.Errorf("the put ends with %v, want %v", err, want)
				}
			})
		})
	}
	f("response", nil, func(g *congestion) { g.resume() })
	f("close", ErrClosed, func(g *congestion) { g.c.Close() })
	f("failover", nil, func(g *congestion) { g.w.push(g.w.without(1)) })
	f("lost connection", nil, func(g *congestion) {
		g.w.kill(1, false)
		time.Sleep(10 * time.Millisecond)
		g.w.push(g.w.without(1))
	})
}

func TestAHeldBatchIsSentWithItsOwnRecordsAndItsRemainingTime(t *testing.T) {
	inCongestion(t, func(g *congestion) {
		var sent wire.Batch
		g.w.take(1, func(_ *fakeLink, h wire.Header, p []byte) bool {
			if h.Kind == wire.KindBatchPut {
				if err := sent.Parse(p, true); err != nil {
					g.t.Error(err)
				}
			}
			return false
		})
		err := g.putBatchDuring(func() {
			time.Sleep(200 * time.Millisecond)
			g.resume()
		})
		if got := g.w.count(1, wire.KindBatchPut); got != 1 {
			g.t.Errorf("node 1 has received %d batches, want 1", got)
		}
		if err != nil || len(sent.Items) != 1 || sent.Items[0].Digest != g.key.digest {
			g.t.Errorf("the put ends with %v, and node 1 has received %+v", err, sent.Items)
		}
		if used := g.c.cfg.Timeout - time.Duration(sent.DeadlineMS)*time.Millisecond; used < 100*time.Millisecond || used > time.Second {
			g.t.Errorf("the batch has used %v of its timeout, want about 200 ms", used)
		}
	})
}

func TestRejectedCallsAreRepeatedOnlyWithinTheBudget(t *testing.T) {
	const calls = 1000
	f := func(name string, kind wire.Kind, put func(c *Client, key Key) error) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, func(t *testing.T, w *world, c *Client) {
				rejection := wire.Overloaded(wire.QueueRecord)
				w.take(1, func(l *fakeLink, h wire.Header, _ []byte) bool {
					if h.Kind == wire.KindBatchPut {
						l.send(wire.KindBatchReply, h.ID, func(b []byte) []byte { return wire.AppendBytes(b, rejection.Append(nil)) })
					} else {
						l.reply(h.ID, rejection)
					}
					return true
				})
				for i := range calls {
					if err := put(c, w.keyOn(t, 1)); !errors.Is(err, ErrBusy) {
						t.Fatalf("call %d: %v, want ErrBusy", i, err)
					}
				}
				if got := w.count(1, kind); got <= calls || got > calls*3/2 {
					t.Errorf("%d requests for %d calls, want some retries, but at most one for two calls", got, calls)
				}
			})
		})
	}
	f("put", wire.KindPut, func(c *Client, key Key) error { return c.Put(context.Background(), key, bins(1)) })
	f("batch", wire.KindBatchPut, func(c *Client, key Key) error {
		results, err := c.BatchPut(context.Background(), []KeyBins{{key, bins(1)}})
		if err != nil {
			return err
		}
		return results[0].Err
	})
}
