package redis

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/gateway"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// busyNode stores records, and fails each request for which reject returns a status other than StatusOK.
type busyNode struct {
	scriptedNode
	reject  func(q *txn.Request) wire.Reply
	records map[record.Digest]record.Body
}

func (n *busyNode) Submit(q *txn.Request) {
	n.requests++
	r := n.reject(q)
	body, exists := n.records[q.Digest]
	switch {
	case r.Status != wire.StatusOK:
	case q.Kind == wire.KindRedis:
		result, _ := new(redis.Executor).Apply(q.Body, redis.Stored{Exists: exists, Bins: body.RawBins()}, 0)
		n.records[q.Digest], r.Bins = slices.Clone(result.Body), result.Response
	default:
		r.Status = wire.StatusNotFound
	}
	respond(q, &r)
}

func newBusyNode(reject func(*txn.Request) wire.Reply) *busyNode {
	return &busyNode{reject: reject, records: map[record.Digest]record.Body{}}
}

func alwaysOverloaded(*txn.Request) wire.Reply { return wire.Overloaded(wire.QueueReplica) }

// inVirtualTime runs test with a Gateway whose clock is virtual too.
func inVirtualTime(t *testing.T, n Node, test func(*testing.T, *worker)) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newTestWorker(t, n)
		w.gateway.Drain(0) // time does not advance while a goroutine waits for connections
		test(t, w)
	})
}

// spendRetryBudget runs a command that is rejected until it fails.
func spendRetryBudget(t *testing.T, w *worker, n *busyNode) {
	t.Helper()
	before := n.reject
	n.reject = alwaysOverloaded
	w.firstWords(t, "get spent")
	n.reject, n.requests = before, 0
}

func TestAShortOverloadFailsNoCommand(t *testing.T) {
	rejections := 5
	n := newBusyNode(func(q *txn.Request) (r wire.Reply) {
		if rejections--; rejections >= 0 {
			r = alwaysOverloaded(q)
		}
		return r
	})
	inVirtualTime(t, n, func(t *testing.T, w *worker) {
		if got := w.firstWords(t, "incr a;incr b;incr a"); got != ":1 :1 :2" {
			t.Errorf("got %s, want :1 :1 :2", got)
		}
	})
}

func TestALastingOverloadFailsCommandsAtOnce(t *testing.T) {
	n := newBusyNode(alwaysOverloaded)
	inVirtualTime(t, n, func(t *testing.T, w *worker) {
		spendRetryBudget(t, w, n)

		const commands = 1000
		for range commands {
			start := time.Now()
			w.firstWords(t, "incr a")
			if took := time.Since(start); took > 10*time.Millisecond {
				t.Fatalf("a command took %v", took)
			}
		}

		if want := "-UNAVAILABLE the cluster is overloaded; the command was not applied\r\n"; string(w.Out) != want {
			t.Errorf("got %q, want %q", w.Out, want)
		}
		if n.requests > commands*12/10 {
			t.Errorf("%d commands made %d requests", commands, n.requests)
		}
		if got := w.gateway.Errors(); got[stats.Overloaded] != commands+1 || got[stats.Unavailable] != 0 {
			t.Errorf("errors are counted as %v, want all as overloaded", got)
		}
		if got, _ := w.gateway.errorStats(); got != "errorstat_UNAVAILABLE:count=1001\r\n" {
			t.Errorf("INFO has %q", got)
		}
	})
}

func TestAnOverloadFailsAListingAtOnce(t *testing.T) {
	n := newBusyNode(alwaysOverloaded)
	inVirtualTime(t, n, func(t *testing.T, w *worker) {
		spendRetryBudget(t, w, n)
		if w.firstWords(t, "scan 0"); !strings.Contains(string(w.Out), "overloaded") || n.requests > 2 {
			t.Errorf("got %q after %d requests, want an overload after at most 2", w.Out, n.requests)
		}
	})
}

func TestAFailoverIsProbedWithOneRequestAtATime(t *testing.T) {
	var backAt time.Time
	n := newBusyNode(func(*txn.Request) (r wire.Reply) {
		if time.Now().Before(backAt) {
			r.Status = wire.StatusNotMaster
		}
		return r
	})
	inVirtualTime(t, n, func(t *testing.T, w *worker) {
		spendRetryBudget(t, w, n)
		backAt = time.Now().Add(2 * time.Second)

		commands, _ := manyReads(100)
		if got := w.firstWords(t, strings.Join(commands, ";")); strings.Contains(got, "-") {
			t.Errorf("got %.60s, want no error", got)
		}
		// Each command is sent twice. The probes are 80 ms apart, after a few quicker ones.
		if n.requests > 2*100+25+10 {
			t.Errorf("100 commands made %d requests", n.requests)
		}
		if late := time.Since(backAt); late > 100*time.Millisecond {
			t.Errorf("the commands ended %v after the failover", late)
		}
	})
}

func TestABulkLoadSlowsDownInsteadOfFailing(t *testing.T) {
	// The node admits ten requests of a wave, and nothing at all for the first second.
	var round uint64
	var inRound int
	var admitsAt time.Time
	n := newBusyNode(func(q *txn.Request) (r wire.Reply) {
		if q.From.ID>>32 != round {
			round, inRound = q.From.ID>>32, 0
		}
		if inRound++; inRound > 10 || time.Now().Before(admitsAt) {
			r = wire.Overloaded(wire.QueueDeviceWrites)
		}
		return r
	})

	f := func(valueBytes, commands int) {
		inVirtualTime(t, n, func(t *testing.T, w *worker) {
			spendRetryBudget(t, w, n)
			admitsAt = time.Now().Add(time.Second)

			var stream []byte
			for i := range commands {
				stream = fmt.Appendf(stream, "*3\r\n$3\r\nset\r\n$5\r\n%05d\r\n$%d\r\n%s\r\n", i, valueBytes, strings.Repeat("x", valueBytes))
			}
			w.Out = nil
			var in []byte
			for read := range slices.Chunk(stream, 64<<10) {
				in, _ = w.HandleInput(append(in, read...))
			}

			if got := strings.Count(string(w.Out), "+OK"); got != commands {
				t.Errorf("%d of %d commands with %d bytes succeeded", got, commands, valueBytes)
			}
			if n.requests > commands*3/2+maxWaveSteps+50 {
				t.Errorf("%d commands made %d requests", commands, n.requests)
			}

			n := n.requests
			admitsAt = time.Now().Add(time.Hour)
			start := time.Now()
			for range n { // more than the load has earned in retries
				w.firstWords(t, "get a")
			}
			if time.Since(start) >= retryTimeout {
				t.Error("a command after the load has waited like the load")
			}
		})
	}
	f(1, 1000)
	f(1, 10_000)
	f(2000, 1000)
	f(100_000, 20)
}

func TestRejectionsKeepTheOrderOfAKey(t *testing.T) {
	count := 0
	n := newBusyNode(func(q *txn.Request) (r wire.Reply) {
		if count++; count%7 < 4 {
			r = alwaysOverloaded(q)
		}
		return r
	})
	inVirtualTime(t, n, func(t *testing.T, w *worker) {
		spendRetryBudget(t, w, n)

		// The values are too large to share a request. Each reply is the key's length, which shows the writes before it.
		const valueBytes = maxMergedBytes
		failures := 0
		for range 10 {
			var in []byte
			for i := range 12 {
				in = fmt.Appendf(in, "*3\r\n$6\r\nappend\r\n$1\r\n%d\r\n$%d\r\n%s\r\n", i%3, valueBytes+i, strings.Repeat("x", valueBytes+i))
			}
			w.Out = nil
			clear(n.records)
			w.HandleInput(in)

			var lengths [3]int
			for i, reply := range slices.Collect(strings.Lines(string(w.Out))) {
				if reply[0] == '-' {
					failures++
					continue
				}
				lengths[i%3] += valueBytes + i
				if want := fmt.Sprintf(":%d\r\n", lengths[i%3]); reply != want {
					t.Errorf("command %d: got %q, want %q", i, reply, want)
				}
			}
		}
		if failures == 0 {
			t.Error("no command has failed, so the test shows nothing")
		}
	})
}

func TestOnlyTheWritesOfAClientThatHasHungUpGoOn(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports when a connection was closed")
	}

	var reads, writes atomic.Int64
	began, resume := make(chan struct{}), make(chan struct{})
	n := newBusyNode(func(q *txn.Request) (r wire.Reply) {
		if q.Kind == wire.KindRedis {
			writes.Add(1)
		} else if reads.Add(1) == 1 {
			close(began)
			<-resume
		}
		return r
	})
	g := newTestWorker(t, n).gateway
	c, err := net.Dial("tcp", g.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	commands, _ := manyReads(3 * maxWaveSteps)
	io.WriteString(c, strings.Join(commands, "\n")+"\nset a 1\n")
	<-began
	time.Sleep(200 * time.Millisecond) // the client's timeout
	c.Close()
	time.Sleep(time.Second) // several ticks of the Listener
	close(resume)

	g.Drain(time.Minute)
	if got := reads.Load(); got != maxWaveSteps {
		t.Errorf("%d reads, want only the first wave of %d", got, maxWaveSteps)
	}
	if got := writes.Load(); got != 1 {
		t.Errorf("%d writes, want 1", got)
	}
}

func TestAClientBeyondTheLimitGetsTheErrorOfRedis(t *testing.T) {
	cfg := gateway.Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), MaxConns: 1}
	g, err := Start(Config{Config: cfg, Node: &scriptedNode{}})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()

	var c net.Conn
	for range 2 {
		if c, err = net.Dial("tcp", g.Addr().String()); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if got, _ := io.ReadAll(c); string(got) != "-ERR max number of clients reached\r\n" {
		t.Errorf("got %q", got)
	}
}
