package aerospike

import (
	"encoding/binary"
	"log/slog"
	"runtime"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/virtualtime"
	"headroom/node/gateway"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
	"headroom/node/wire"
)

// busyNode has no records, and fails its requests with failure until backAt.
type busyNode struct {
	shelf
	failure  wire.Reply
	backAt   time.Time
	requests int
}

func (n *busyNode) Submit(_ wire.Kind, _ *wire.Request, c gateway.Caller, id uint64) {
	n.requests++
	if time.Now().Before(n.backAt) {
		c.Replied(id, &n.failure)
	} else {
		c.Replied(id, &wire.Reply{Status: wire.StatusNotFound})
	}
}

// batchGet returns a request for count records.
func batchGet(count int) []byte {
	items := append(binary.BigEndian.AppendUint32(nil, uint32(count)), 0)
	for i := range count {
		d := record.Digest{byte(i)}
		items = append(binary.BigEndian.AppendUint32(items, uint32(i)), d[:]...)
		items = message.AppendField(append(items, 0, 0, 1, 0, 0), message.FieldNamespace, "test") // no flags, one field, no op
	}

	h := message.Head{Info1: message.Read | message.FlagBatch, Fields: 1}
	b := message.AppendField(h.Append(message.BeginFrame(nil)), message.FieldBatch, items)
	message.EndFrame(b, 0, message.TypeRecord)
	return b
}

func TestRejectionsAreRetriedWithinTheBudget(t *testing.T) {
	f := func(failure wire.Reply, outage time.Duration, want message.Result, maxRequests int) {
		t.Helper()
		for name, load := range map[string]struct {
			request        []byte
			times, records int
		}{"gets": {get(nil, record.Digest{1}), 100, 1}, "batches": {batchGet(10), 10, 10}} {
			virtualtime.Test(t, func(t *testing.T) {
				n := &busyNode{failure: failure, backAt: time.Now().Add(outage)}
				g, err := Start(Config{Config: gateway.Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}, Node: n})
				if err != nil {
					t.Fatal(err)
				}
				defer g.Close()
				g.Drain(0) // time does not advance while a goroutine waits for connections

				w := newWorker(g, g.NewWorker(g.NewConn(nil)))
				for range load.times {
					w.Out = nil
					if _, err := w.HandleInput(load.request); err != nil {
						t.Fatal(err)
					}
					for i := range load.records {
						if got := message.Result(w.Out[message.FrameHeaderSize+i*message.HeadSize+5]); got != want {
							t.Fatalf("%s, %v %v: result %d, want %d", name, failure.Status, failure.Queue(), got, want)
						}
					}
				}
				if n.requests > maxRequests {
					t.Errorf("%s, %v %v: %d requests for 100 records, want at most %d", name, failure.Status, failure.Queue(), n.requests, maxRequests)
				}
			})
		}
	}

	// The budget has 30 spare retries, and earns one for every ten requests.
	f(wire.Overloaded(wire.QueueRecord), time.Hour, message.Busy, 145)
	for _, q := range []wire.Queue{wire.QueueInput, wire.QueueReplica, wire.QueueMaster, wire.QueueDeviceReads, wire.QueueDeviceWrites} {
		f(wire.Overloaded(q), time.Hour, message.Overload, 145)
	}
	f(wire.Overloaded(wire.QueueReplica), 15*time.Millisecond, message.NotFound, 120)

	// A failover outlasts the budget, and is then retried every 40 ms.
	f(wire.Reply{Status: wire.StatusNotMaster}, 800*time.Millisecond, message.NotFound, 100+40+10*20)
}

func TestALoginBeyondTheConnectionLimitFailsAsAnOverload(t *testing.T) {
	g := start(t, &shelf{})
	for range g.MaxConns() {
		dial(t, g)
	}

	policy := as.NewClientPolicy()
	policy.User, policy.Password, policy.Timeout = "user", "password", time.Minute
	if _, err := as.NewClientWithPolicy(policy, "127.0.0.1", g.Addr().Port); err == nil || !err.Matches(types.DEVICE_OVERLOAD) {
		t.Errorf("got %v, want an overload", err)
	}
}

// stallingNode calls stall before its first reply.
type stallingNode struct {
	busyNode
	stall func()
}

func (n *stallingNode) Submit(k wire.Kind, q *wire.Request, c gateway.Caller, id uint64) {
	if n.requests == 0 {
		n.stall()
	}
	n.busyNode.Submit(k, q, c, id)
}

func TestABatchEndsWhenItsClientHangsUp(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports when a connection was closed")
	}

	began, resume := make(chan struct{}), make(chan struct{})
	n := &stallingNode{stall: func() {
		close(began)
		<-resume
	}}
	g, err := Start(Config{Config: gateway.Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}, Node: n})
	if err != nil {
		t.Fatal(err)
	}
	c := dial(t, g)
	c.Write(batchGet(2 * maxConcurrentItems))
	<-began
	time.Sleep(200 * time.Millisecond) // the client's timeout
	c.Close()
	time.Sleep(time.Second) // several ticks of the Listener
	close(resume)

	g.Drain(time.Minute)
	g.Close()
	if n.requests != maxConcurrentItems {
		t.Errorf("%d requests, want only the first round of %d", n.requests, maxConcurrentItems)
	}
}
