package redis

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/gateway"
	"headroom/node/internal/inflight"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// halfDownNode has no records. Its odd partitions and its truncations are unavailable until backAt.
type halfDownNode struct {
	scriptedNode
	backAt time.Time
}

func (n *halfDownNode) Submit(q *txn.Request) {
	r := wire.Reply{Status: wire.StatusNotFound}
	if q.Digest.Partition()%2 == 1 && time.Now().Before(n.backAt) {
		r.Status = wire.StatusUnavailable
	}
	respond(q, &r)
}

func (n *halfDownNode) Truncate(string) error {
	if time.Now().Before(n.backAt) {
		return gateway.ErrUnavailable
	}
	return nil
}

// manyReads returns reads of distinct keys, and the replies of a halfDownNode.
func manyReads(count int) (commands, replies []string) {
	for i := range count {
		key := fmt.Sprint("k", i)
		d := record.RedisDigest(0, []byte(key))
		commands = append(commands, "strlen "+key)
		replies = append(replies, []string{":0", "-UNAVAILABLE"}[d.Partition()%2])
	}
	return commands, replies
}

func TestEachPipelineWaitsFiveSecondsOnce(t *testing.T) {
	n := &halfDownNode{}
	w := newTestWorker(t, n)
	virtualtime.Test(t, func(t *testing.T) {
		f := func(outage time.Duration, commands, want []string) {
			t.Helper()
			start := time.Now()
			n.backAt = start.Add(outage)
			got := w.firstWords(t, strings.Join(commands, ";"))
			if took := time.Since(start).Round(time.Second); took != min(outage, 5*time.Second) || got != strings.Join(want, " ") {
				t.Errorf("%d commands in an outage of %v took %v: %.60s", len(commands), outage, took, got)
			}
		}
		commands, replies := manyReads(1000)
		f(time.Hour, commands, replies)
		f(time.Hour, commands, replies)
		f(4*time.Second, commands, strings.Fields(strings.Repeat(":0 ", 1000)))
		f(time.Hour, []string{"dbsize", "dbsize"}, []string{"-UNAVAILABLE", "-UNAVAILABLE"})
		f(4*time.Second, []string{"flushdb"}, []string{"+OK"})
		f(time.Hour, []string{"flushdb"}, []string{"-UNAVAILABLE"})
	})
}

func TestAPipelineThatSpansSeveralReadsWaitsOnce(t *testing.T) {
	n := &halfDownNode{}
	w := newTestWorker(t, n)
	commands, _ := manyReads(10)
	input := []byte(strings.Join(commands, "\n") + "\nstrl")

	virtualtime.Test(t, func(t *testing.T) {
		start := time.Now()
		n.backAt = start.Add(time.Hour)
		f := func(want time.Duration) {
			t.Helper()
			_, err := w.HandleInput(input)
			if got := time.Since(start).Round(time.Second); err != nil || got != want {
				t.Errorf("answered after %v, want %v: %v", got, want, err)
			}
		}
		f(5 * time.Second)
		f(5 * time.Second)
		time.Sleep(time.Minute) // a later failure is a new one
		f(70 * time.Second)
	})
}

func TestBatchesThatWaitForTheBudgetDoNotFailWithTheOthers(t *testing.T) {
	w := newTestWorker(t, &scriptedNode{})
	w.firstWords(t, "setrange a 99999 x")
	w.session.gaveUpAt = time.Now().Add(time.Hour)

	// The budget admits small requests, but only one large reply at a time.
	w.gateway.cfg.Budget = inflight.New(1 << 20)
	w.gateway.cfg.Budget.Add(900 << 10)
	if got := w.firstWords(t, "strlen a;strlen b;strlen c"); got != ":100000 :100000 :100000" {
		t.Errorf("got %s", got)
	}
}

func TestOnlyLargeRepliesWaitForAShortBudget(t *testing.T) {
	budget := inflight.New(1 << 20)
	w := newWorkerWithBudget(t, &scriptedNode{}, budget)
	var sent bytes.Buffer // a large reply is sent at once
	w.Conn = w.gateway.NewConn(&sent)
	f := func(commands, want string, delayed uint64) {
		t.Helper()
		sent.Reset()
		got := w.firstWords(t, commands)
		if got = strings.ReplaceAll(sent.String(), "\r\n", " ") + got; !strings.HasSuffix(got, want) || budget.Stats().Delayed != delayed {
			t.Errorf("%s: %.40q with %+v, want %s after %d delays", commands, got, budget.Stats(), want, delayed)
		}
	}

	budget.Add(800 << 10)
	f("setrange a 99 x", ":100", 0)
	f("strlen a", ":100", 0)
	f("setrange a 99999 x", ":100000", 0)

	go func() {
		for budget.Stats().Delayed == 0 && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		budget.Add(-800 << 10)
	}()
	f("get a;strlen a", "x :100000", 1)
	if used := budget.Stats().Used; used != 0 {
		t.Errorf("%d bytes are still charged", used)
	}

	// A pipeline that has waited in vain does not wait again.
	budget.Add(800 << 10)
	w.session.gaveUpAt = time.Now().Add(time.Hour)
	f("get a;ping", "-UNAVAILABLE +PONG", 1)
}

func TestALargeRequestIsChargedAndAllocatedForItsDeclaredSize(t *testing.T) {
	f := func(declared, wantAtLeast, wantAtMost int) {
		t.Helper()
		budget := inflight.New(1 << 30)
		w := newWorkerWithBudget(t, &scriptedNode{}, budget)
		w.firstWords(t, "ping")

		in := fmt.Appendf(nil, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n%70000s", declared, "")
		grown, err := w.AdmitPartial(bytes.Clone(in))
		if err != nil || !bytes.Equal(grown, in) {
			t.Fatalf("%d bytes: the input has changed, or failed with %v", declared, err)
		}
		if got := cap(grown); got < wantAtLeast || got > wantAtMost {
			t.Errorf("%d bytes: the buffer has %d, want %d to %d", declared, got, wantAtLeast, wantAtMost)
		}
		if got := int(budget.Stats().Used) / requestCopies; got < wantAtLeast || got > wantAtMost {
			t.Errorf("%d bytes: each copy is charged with %d, want %d to %d", declared, got, wantAtLeast, wantAtMost)
		}
	}
	f(200_000, 200_000, 300_000)
	f(30<<20, record.MaxSize, record.MaxSize*3/2)
}

func TestALargeRequestThatIsNotAdmittedIsDiscardedAndFails(t *testing.T) {
	budget, node := inflight.New(1<<20), &scriptedNode{}
	w := newWorkerWithBudget(t, node, budget)
	request := fmt.Appendf(nil, "*5\r\n$3\r\nSET\r\n$1\r\na\r\n$500000\r\n%500000s\r\n$2\r\nEX\r\n$1\r\n9\r\nPING\r\n", "")
	unread := bytes.NewBuffer(bytes.Clone(request[70_000:]))
	w.Conn = w.gateway.NewConn(unread)
	w.firstWords(t, "ping")
	w.session.gaveUpAt = time.Now().Add(time.Hour)
	budget.Add(800 << 10)

	in, err := w.AdmitPartial(request[:70_000])
	if held := len(in) + unread.Len(); err != nil || held > 100 {
		t.Fatalf("%d bytes remain, and the error is %v", held, err)
	}
	w.Out = nil
	if _, err := w.HandleInput(append(in, unread.Bytes()...)); err != nil {
		t.Fatal(err)
	}
	if want := "-" + string(errNoMemory) + "\r\n+PONG\r\n"; string(w.Out) != want || node.requests != 0 {
		t.Errorf("got %q after %d requests, want %q after none", w.Out, node.requests, want)
	}
}
