package daemon

import (
	"context"
	"errors"
	"headroom/node/status"
	"sync"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"
	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/wire"
)

// overshoot is how far the requests that are admitted last may exceed the in-flight limit.
const overshoot = 4 << 20

func checkPeak(t *testing.T, n *Node) {
	t.Helper()
	if s := n.Status().InFlight; s.PeakBytes > s.LimitBytes+overshoot {
		t.Errorf("%v had %d MiB in flight, with a limit of %d MiB", n.ID(), s.PeakBytes>>20, s.LimitBytes>>20)
	}
}

// awaitInFlight waits in real time for a state of the node's budget.
func awaitInFlight(t *testing.T, n *Node, what string, ok func(status.InFlight) bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(patience); !ok(n.statusInFlight()); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s; %+v", patience, what, n.statusInFlight())
		}
	}
}

func patiently(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func released(s status.InFlight) bool { return s.Bytes == 0 }

func padded(size int) []record.Bin {
	return []record.Bin{{Name: "pad", Value: record.Bytes(make([]byte, size))}}
}

// Replication stalls for a moment, so writes pile up at their master, and reads behind them.
func TestLargeRequestsAreThrottledAndAllSucceed(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 2, func(_ byte, c *Config) { c.InFlightLimit = minInFlightBytes }, func(b *bubble) {
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second)
		defer cancel()
		key, bins := client.Key{Value: record.Int(1)}, padded(900_000)
		if err := b.c.Put(ctx, key, bins); err != nil {
			t.Fatal(err)
		}
		stall := func(p *simnet.Packet) bool { return lastByte(p.From) <= 2 && lastByte(p.To) <= 2 && len(p.Data) > 1000 }
		b.net.lose.Store(&stall)
		time.AfterFunc(700*time.Millisecond, func() { b.net.lose.Store(nil) })
		var wg sync.WaitGroup
		for i := range 120 {
			wg.Go(func() {
				if i%2 == 1 { // waiting reads stop the connection by their own limit, before the budget does
					time.Sleep(600 * time.Millisecond)
				}
				err := client.ErrBusy // the SDK's own send buffer is full
				for ; errors.Is(err, client.ErrBusy); time.Sleep(10 * time.Millisecond) {
					if i%2 == 0 {
						err = b.c.Put(ctx, key, bins)
					} else {
						_, err = b.c.Get(ctx, key)
					}
				}
				if err != nil {
					t.Errorf("request %d: %v", i, err)
				}
			})
		}
		wg.Wait()
		if b.nodes[1].statusInFlight().Delayed+b.nodes[2].statusInFlight().Delayed == 0 {
			t.Errorf("no request was throttled: %+v, %+v", b.nodes[1].statusInFlight(), b.nodes[2].statusInFlight())
		}
		for _, n := range b.nodes {
			checkPeak(t, n)
			b.await("release of all bytes", func() bool { return released(n.statusInFlight()) })
		}
	})
}

// deaf is a client that takes no response until resume is closed.
type deaf struct {
	raw
	resume chan struct{}
}

func (d deaf) Frames(*transport.Conn, wire.Header, []byte) { <-d.resume }

func TestClientsThatDoNotReadCannotExhaustTheNode(t *testing.T) {
	testmark.Slow(t)
	overBoth(t, func(t *testing.T, by transport.Protocol) {
		n, own, _ := twoDoors(t, func(c *Config) { c.InFlightLimit = minInFlightBytes })
		key := client.Key{Value: record.Int(1)}
		if err := own.Put(patiently(t), key, padded(500_000)); err != nil {
			t.Fatal(err)
		}
		d, err := transport.NewDialer(transport.DialerConfig{Insecure: true, Protocol: by})
		if err != nil {
			t.Fatal(err)
		}
		h := deaf{resume: make(chan struct{})}
		hangUp := sync.OnceFunc(func() {
			close(h.resume)
			d.Close()
		})
		defer hangUp()
		digest, _ := record.NewDigest(key.Set, key.Value) // the put has succeeded
		q := wire.Request{Digest: digest, DeadlineMS: uint32(patience.Milliseconds())}
		for range 12 { // each could hold 4 MiB of responses
			c, err := d.Dial(t.Context(), n.Addr(), h)
			if err != nil {
				t.Fatal(err)
			}
			for id := range uint64(100) {
				_ = c.Append(func(b []byte) []byte {
					return appendFrame(b, wire.Header{Kind: wire.KindGet, ID: id}, &q)
				}) // 100 small frames fit
			}
		}
		awaitInFlight(t, n, "all clients are throttled", func(s status.InFlight) bool { return s.Delayed >= 6 })
		if err := own.Put(patiently(t), client.Key{Value: record.Int(2)}, one); err != nil {
			t.Errorf("a small write of another client: %v", err)
		}
		checkPeak(t, n)
		hangUp()
		awaitInFlight(t, n, "the closed connections release their bytes", released)
	})
}

func TestTheGatewayReportsOverloadAndRecovers(t *testing.T) {
	testmark.Slow(t)
	n, _, other := twoDoors(t, func(c *Config) { c.InFlightLimit = minInFlightBytes })
	key, _ := as.NewKey("default", "", 1)
	put := func(size int) as.Error { return other.PutBins(nil, key, as.NewBin("pad", make([]byte, size))) }
	f := func(size int, want types.ResultCode) {
		t.Helper()
		if err := put(size); want == types.OK && err != nil || want != types.OK && (err == nil || !err.Matches(want)) {
			t.Errorf("put of %d bytes with %d MiB in flight: %v, want %v", size, n.statusInFlight().Bytes>>20, err, want)
		}
	}
	n.inFlightBudget.Add(minInFlightBytes / 4 * 3)
	f(900_000, types.DEVICE_OVERLOAD)
	f(10, types.OK)
	n.inFlightBudget.Add(minInFlightBytes / 4)
	f(10, types.DEVICE_OVERLOAD)
	n.inFlightBudget.Add(-minInFlightBytes)
	f(900_000, types.OK)

	var batch []as.BatchRecordIfc // 54 MB of results from a small request
	for i := range 60 {
		k, _ := as.NewKey("default", "", 100+i)
		if err := other.PutBins(nil, k, as.NewBin("pad", make([]byte, 900_000))); err != nil {
			t.Fatal(err)
		}
		batch = append(batch, as.NewBatchWrite(nil, k, as.TouchOp(), as.GetBinOp("pad")))
	}
	if err := other.BatchOperate(nil, batch); err != nil {
		t.Fatal(err)
	}
	for i, r := range batch {
		if code := r.BatchRec().ResultCode; code != types.OK {
			t.Errorf("item %d of the batch: %v", i, code)
		}
	}
	checkPeak(t, n)
	awaitInFlight(t, n, "all bytes are released", released)
}

func TestNamespacesWithoutALimitShareTheUsableMemory(t *testing.T) {
	n, own, _ := twoDoors(t, func(c *Config) {
		c.Namespaces = []NamespaceConfig{{Name: "a"}, {Name: "b"}, {Name: "fixed", MemoryLimit: 4 << 20}}
	})
	limit := func(i int) int64 { return n.Status().Devices[i].SizeBytes }
	if usable := n.usableResources.Memory; limit(0) < usable/4 || limit(0) > usable/4*3 || limit(2) != 4<<20 {
		t.Errorf("limits %d and %d with %d bytes usable", limit(0), limit(2), usable)
	}
	if d := n.Status().Devices; !d[0].SizeDerived || d[2].SizeDerived {
		t.Errorf("SizeDerived is %t without memory-limit and %t with it", d[0].SizeDerived, d[2].SizeDerived)
	}
	n.limits.mu.Lock()
	n.usableResources.Memory = 32 << 20 // of which records may take half
	n.limits.mu.Unlock()
	stored := 0
	for _, name := range []string{"a", "b"} {
		for k := range int64(200) {
			n.limits.deriveMemoryLimits()
			if own.Put(patiently(t), client.Key{Value: record.Int(k)}, padded(100_000), client.WithNamespace(name)) != nil {
				break
			}
			stored += 100_000
		}
	}
	if s := n.Status().Namespaces; !s[0].StopWrites && s[0].Records == 200 || stored < 8<<20 || stored > 12<<20 {
		t.Errorf("a and b stored %d bytes before writes stopped, want 8 to 12 MiB", stored)
	}
}

func TestTheDefaultInFlightLimitFollowsTheMemory(t *testing.T) {
	f := func(usable, memoryLimit, want int64) {
		t.Helper()
		c := Config{Namespaces: []NamespaceConfig{{MemoryLimit: memoryLimit}}}
		if got := c.inFlightLimit(usable); got != want {
			t.Errorf("inFlightLimit with %d usable and memory-limit %d = %d, want %d", usable, memoryLimit, got, want)
		}
	}
	f(64<<30, 256<<20, 64<<20)
	f(64<<30, 1<<20, 32<<20)
	f(64<<30, 0, 256<<20)
	f(1<<30, 0, 64<<20)
}
