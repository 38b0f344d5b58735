package gateway

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/inflight"
)

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}

func awaitTicks(t *testing.T, ls *Listener, n int) {
	t.Helper()
	for range n {
		last := ls.tickTime()
		eventually(t, "the next tick", func() bool { return ls.tickTime() != last })
	}
}

func TestTheConnectionsThatHoldTheMostAreClosed(t *testing.T) {
	// The budget has 100 MiB. A negative size marks a connection that waits for the node, and not for its client.
	f := func(othersMiB int, heldMiB, want []int) {
		t.Helper()
		ls := &Listener{cfg: Config{Budget: inflight.New(100 << 20)}, log: slog.New(slog.DiscardHandler), conns: map[*Conn]struct{}{}}
		ls.cfg.Budget.Add(othersMiB << 20)
		for _, size := range heldMiB {
			c := &Conn{listener: ls, sock: socket{TCPConn: &net.TCPConn{}}}
			ls.conns[c] = struct{}{}
			c.Hold(max(size, -size) << 20)
			if size > 0 {
				c.awaitedSince.Store(1)
			}
		}

		ls.closeLargest(1)
		ls.closeLargest(1) // the closed connections have not released their bytes yet
		var got []int
		for c := range ls.conns {
			if c.isEvicted {
				got = append(got, int(c.inputBytes.Load()>>20))
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) || int(ls.stats.TimedOut.Load()) != len(want) {
			t.Errorf("of %v beside %d MiB, %v were closed, want %v", heldMiB, othersMiB, got, want)
		}
	}
	f(0, []int{10, 40, 10, 10, 10}, []int{40})
	f(0, []int{19, 18, 17, 16, 1, 15}, []int{18, 19})
	f(90, []int{10, 15}, nil)
	f(90, []int{10, 16}, []int{16})
	f(0, []int{-60, 30, 1}, []int{30})
}

func TestASlowClientIsClosedOnlyUnderPressure(t *testing.T) {
	testmark.Slow(t)
	for _, encrypted := range []bool{false, true} {
		ls, c := connect(t, encrypted)
		budget := ls.cfg.Budget
		if _, err := c.Write(make([]byte, 40<<20)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the backlog is counted", func() bool { return budget.Stats().Used > testBudget/4+1<<20 })
		awaitTicks(t, ls, 3)
		if ls.Conns() != 1 {
			t.Fatal("the client was closed without pressure")
		}

		budget.Add(testBudget / 2)
		eventually(t, "the client's memory is free", func() bool { return ls.Conns() == 0 && budget.Stats().Used == testBudget/2 })
	}
}

func TestAClientThatNeverReadsStaysWithinTheBudget(t *testing.T) {
	testmark.Slow(t)
	for _, encrypted := range []bool{false, true} {
		ls, c := connect(t, encrypted)
		_, err := c.Write(make([]byte, 2*testBudget))
		eventually(t, "the connection is closed", func() bool { return ls.Conns() == 0 })
		if s := ls.cfg.Budget.Stats(); err == nil || s.Peak >= testBudget {
			t.Errorf("%d MiB were in flight, and the write returned %v", s.Peak>>20, err)
		}
	}
}

func TestReadingAheadResumesWhenThePressureEnds(t *testing.T) {
	testmark.Slow(t)
	for _, encrypted := range []bool{false, true} {
		ls, c := connect(t, encrypted)
		roundTrip(t, c, 1)
		ls.cfg.Budget.Add(testBudget)
		time.AfterFunc(2*tickInterval, func() { ls.cfg.Budget.Add(-testBudget) })
		roundTrip(t, c, 32<<20)
	}
}

func TestAReadThatTimesOutKeepsTheGrownBuffer(t *testing.T) {
	timeOut := func([]byte) (int, error) { return 0, os.ErrDeadlineExceeded }

	c := &socket{owner: &Conn{}, readAhead: make([]byte, 1<<20)}
	if c.readAheadWith(timeOut) == nil || len(c.readAhead) != 1<<20 {
		t.Fatalf("a failed read changed the input to %d bytes, or reported some", len(c.readAhead))
	}
	if free := cap(c.readAhead) - len(c.readAhead); free < SmallReadSize {
		t.Errorf("the buffer has %d free bytes, so the next read must copy it again", free)
	}

	c = &socket{owner: &Conn{}}
	if c.readAheadWith(timeOut) == nil || c.readAhead != nil {
		t.Error("a connection without input keeps a buffer")
	}
}

// hoarder never finds the end of a request.
type hoarder struct{ echo }

func (hoarder) HandleInput(in []byte) ([]byte, error) { return in, nil }

func TestAnEndlessRequestIsClosedAtTheLimit(t *testing.T) {
	ls, err := Listen(Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), Budget: inflight.New(4 << 20)})
	if err != nil {
		t.Fatal(err)
	}
	ls.Serve(Protocol{NewHandler: func(w *Worker) Handler { return hoarder{echo{w}} }, OnTick: func() {}})
	defer ls.Close()

	c, err := net.Dial("tcp", ls.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.Write(make([]byte, 64<<20)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the write returned %v, want a reset", err)
	}

	// The buffer doubles, so it may reach twice the limit.
	eventually(t, "all bytes are released", func() bool { return ls.Conns() == 0 && ls.cfg.Budget.Stats().Used == 0 })
	if peak := ls.cfg.Budget.Stats().Peak; peak > 8<<20 {
		t.Errorf("%d MiB were in flight", peak>>20)
	}
}

func TestOnlyAGoodPartOfALargeRequestIsProgress(t *testing.T) {
	ls := new(Listener)
	c := ls.NewConn(nil)
	f := func(tick int64, inputBytes int, wantTick int64) {
		t.Helper()
		ls.lastTick.Store(tick)
		in := make([]byte, inputBytes)
		if c.recordProgress(c.awaitedSince.Load(), in, in); c.awaitedSince.Load() != wantTick+1 {
			t.Errorf("with %d bytes, the wait began at tick %d, want %d", inputBytes, c.awaitedSince.Load()-1, wantTick)
		}
	}
	f(10, 100, 10)
	f(20, progressBytes, 10)
	f(30, progressBytes+100, 30)
	f(40, progressBytes+200, 30)
}

func TestOnlyAGrowingBacklogClosesClientsThatMakeProgress(t *testing.T) {
	ls := &Listener{cfg: Config{Budget: inflight.New(32 << 20)}, log: slog.New(slog.DiscardHandler)}
	uploader := &Conn{listener: ls, sock: socket{TCPConn: &net.TCPConn{}}}
	ls.conns = map[*Conn]struct{}{uploader: {}}
	ls.cfg.Budget.Add(24 << 20)
	uploader.workerBytes.Store(24 << 20)
	uploader.awaitedSince.Store(ls.tickTime())

	transaction := ls.NewConn(nil)
	transaction.Hold(8 << 20)
	if transaction.Hold(100); uploader.isEvicted {
		t.Error("a transaction with one large command has closed another client")
	}
	if transaction.Hold(backlogBytes); !uploader.isEvicted {
		t.Error("a growing transaction has closed no client")
	}
}
