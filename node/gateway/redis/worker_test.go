package redis

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/script"
	"headroom/node/wire"
)

// scriptedNode has one record, and fails its first requests.
type scriptedNode struct {
	Node
	failures []wire.Status
	body     record.Body
	requests int
	cluster  Cluster
}

func (*scriptedNode) IsStrong() bool { return false }

func (n *scriptedNode) Submit(q *txn.Request) {
	n.requests++
	r := wire.Reply{Bins: n.body.RawBins()}
	switch {
	case len(n.failures) > 0:
		r.Status, n.failures = n.failures[0], n.failures[1:]
	case q.Kind == wire.KindRedis:
		result, _ := new(redis.Executor).Apply(q.Body, redis.Stored{Exists: n.body != nil, Bins: r.Bins}, 0)
		n.body, r.Bins = result.Body, result.Response
	case n.body == nil:
		r.Status = wire.StatusNotFound
	}
	respond(q, &r)
}

func respond(q *txn.Request, r *wire.Reply) { q.From.Conn.(gateway.Caller).Replied(q.From.ID, r) }

func (n *scriptedNode) QueueLookup(*member.Lookups, *record.Digest, bool)  {}
func (n *scriptedNode) NextLookup(*member.Lookups) (r wire.Reply, ok bool) { return }
func (n *scriptedNode) Prefetch(wire.Kind, []record.Digest)                {}
func (n *scriptedNode) NowMS() int64                                       { return 0 }
func (n *scriptedNode) Cluster() *Cluster                                  { return &n.cluster }
func (n *scriptedNode) CountWrite(uint8)                                   {}
func (n *scriptedNode) LastTruncation(string) uint32                       { return 0 }

func newTestWorker(t *testing.T, n Node) *worker { return newWorkerWithBudget(t, n, nil) }

func newWorkerWithBudget(t *testing.T, n Node, budget *inflight.Budget) *worker {
	t.Helper()
	requests := stats.New(func() cluster.Instant { return cluster.Instant(time.Now().UnixNano()) })
	cfg := gateway.Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), Budget: budget}
	g, err := Start(Config{Config: cfg, Node: n, Requests: requests})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)

	return &worker{Worker: g.NewWorker(g.NewConn(nil)), gateway: g}
}

// firstWords runs inline commands that are separated by semicolons, and returns the first word of each line of output.
func (w *worker) firstWords(t *testing.T, commands string) string {
	t.Helper()
	w.Out = nil
	if _, err := w.HandleInput([]byte(strings.ReplaceAll(commands+";", ";", "\n"))); err != nil {
		t.Fatal(err)
	}

	var words []string
	for line := range strings.Lines(string(w.Out)) {
		words = append(words, strings.Fields(line)[0])
	}
	return strings.Join(words, " ")
}

func TestOnlyARequestWithoutEffectIsRepeated(t *testing.T) {
	f := func(commands, want string, requests int, failures ...wire.Status) {
		t.Helper()
		n := &scriptedNode{failures: failures}
		w := newTestWorker(t, n)
		virtualtime.Test(t, func(t *testing.T) {
			if got := w.firstWords(t, commands); got != want || (requests > 0 && n.requests != requests) {
				t.Errorf("%s: %s after %d requests, want %s after %d", commands, got, n.requests, want, requests)
			}
			for i, c := range errorCodes {
				if got, sent := w.gateway.errors.Count(uint8(i)), strings.Count(want, "-"+c.name); got != uint64(sent) {
					t.Errorf("%s: %s is counted %d times, want %d", commands, c.name, got, sent)
				}
			}
		})
	}
	f("incr a;get a;incr a", ":1 $1 1 :2", 1)
	f("incr a;incr a", ":1 :2", 4, wire.StatusBusy, wire.StatusNotMaster, wire.StatusTimeout)
	f("incr a;ping;incr a", "-INDOUBT +PONG :1", 2, wire.StatusInDoubt)
	f("set a 1", "-INDOUBT", 1, wire.StatusInDoubt)
	const increment = `eval "return redis.call('incr', KEYS[1])" 1 a`
	f(increment, ":1", 3, wire.StatusNotMaster, wire.StatusTimeout)
	f(increment, "-INDOUBT", 1, wire.StatusInDoubt)
	f("get a", "$-1", 2, wire.StatusInDoubt)
	f("set a 1;get a", "-OOM $-1", 3, wire.StatusStopWrites, wire.StatusStopWrites)
	f("multi;set a 1;get a;exec", "+OK +QUEUED +QUEUED *2 -OOM -OOM", 1, wire.StatusStopWrites)
	f("mset a 1 b 1", "-OOM", 2, wire.StatusStopWrites, wire.StatusStopWrites)
	f("mset a 1 b 1", "-INDOUBT", 2, wire.StatusStopWrites, wire.StatusInDoubt)

	forever := slices.Repeat([]wire.Status{wire.StatusUnavailable}, 100_000)
	f("ping;mget a b;incr c", "+PONG -UNAVAILABLE -UNAVAILABLE", 0, forever...)
	f("dbsize;scan 0", "-UNAVAILABLE -UNAVAILABLE", 0, forever...)
}

// selectionNode records the selection of the last request.
type selectionNode struct {
	scriptedNode
	selection wire.Selection
}

func (n *selectionNode) Submit(q *txn.Request) {
	n.selection = q.Selection
	n.scriptedNode.Submit(q)
}

func TestOnlyAReadOfTheWholeValueFetchesTheRecord(t *testing.T) {
	n := new(selectionNode)
	w := newTestWorker(t, n)
	for commands, want := range map[string]wire.Selection{
		"ttl a": wire.SelectRedis, "hget a f;hlen a": wire.SelectRedis, "type a": wire.SelectRedis,
		"get a": wire.SelectRecord, "hgetall a": wire.SelectRecord, "strlen a;get a": wire.SelectRecord,
	} {
		if w.firstWords(t, commands); n.selection != want {
			t.Errorf("%s has the selection %d, want %d", commands, n.selection, want)
		}
	}
}

func TestEachKeyOfAPipelineHasOneQueue(t *testing.T) {
	w := newTestWorker(t, new(scriptedNode))
	w.session = new(session)

	// The digests differ only outside their Place.
	const keys = 3 * maxSearchedQueues
	for i := range 2 * keys {
		if got := w.queueFor(record.Digest{byte(i % keys)}, nil); got != i%keys {
			t.Fatalf("step %d is in queue %d, want %d", i, got, i%keys)
		}
	}
}

// lateNode is a scriptedNode whose reads see the time 1,400 ms, in the last second of its record.
type lateNode struct{ scriptedNode }

func (n *lateNode) NowMS() int64 { return 1400 }

func (n *lateNode) Submit(q *txn.Request) {
	respond(q, &wire.Reply{Expiry: 2, Bins: n.body.RawBins()})
}

func TestAForwardedReadSeesTheExactExpiry(t *testing.T) {
	n := new(lateNode)
	newTestWorker(t, &n.scriptedNode).firstWords(t, "set a 1 px 1500")
	if got := newTestWorker(t, n).firstWords(t, "pttl a;pttl b"); got != ":100 :100" {
		t.Errorf("PTTL = %s, want :100 for both keys", got)
	}
}

func TestUnsafeWritesAreRejected(t *testing.T) {
	w := newTestWorker(t, &scriptedNode{})
	w.firstWords(t, "multi;incr a")
	w.Conn.Stale = true
	if got := w.firstWords(t, "exec;incr a;get a"); got != "-UNAVAILABLE -UNAVAILABLE $-1" {
		t.Errorf("after a pause: %s", got)
	}
}

func TestUnreadRepliesAreBounded(t *testing.T) {
	const size = 100_000
	for _, input := range []string{strings.Repeat("get a\n", 1000), "mget" + strings.Repeat(" a", 1000) + "\n", strings.Repeat("command\n", 1000)} {
		w := newTestWorker(t, &scriptedNode{})
		w.firstWords(t, "setrange a 99999 x")
		gone, _ := net.Pipe()
		gone.Close()
		w.Conn = w.gateway.NewConn(gone)

		_, err := w.HandleInput([]byte(input))
		if held := cap(w.Out) + w.heldReplyBytes; err != io.ErrClosedPipe || held > 2*(gateway.FlushThreshold+size) {
			t.Errorf("%.10q: %d bytes are held, %v", input, held, err)
		}
	}
}

func TestAWaveHasFewScripts(t *testing.T) {
	n := &scriptedNode{}
	w := newTestWorker(t, n)
	w.session = &session{waveSize: maxWaveSteps}
	for key := range 100 {
		w.addScript(redis.Named([]byte("eval")), [][]byte{[]byte("return"), []byte("1"), fmt.Append(nil, key)})
	}

	w.startWave()
	if n.requests != maxWaveScripts {
		t.Errorf("%d scripts are in flight", n.requests)
	}
	if err := w.drain(); err != nil || n.requests != 100 || strings.Count(string(w.Out), "$-1") != 100 {
		t.Errorf("%d scripts have run, with the replies %q and %v", n.requests, w.Out, err)
	}
}

func TestEveryCommandIsDispatched(t *testing.T) {
	for _, c := range redis.Commands {
		needsHandler := !c.HasKeys() && !c.IsScript() && !slices.Contains([]string{"multi", "exec", "discard"}, c.Name)
		if (handlers[c.Name] != nil) != needsHandler {
			t.Errorf("%s needs a handler: %v", c.Name, needsHandler)
		}
	}
}

func TestAClientIsRedirectedOnceTheNewMasterKnows(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var top *topology
		move := func(master cluster.NodeID) {
			c := &Cluster{Self: 1, Members: []Member{{1, "a", 1}, {2, "b", 2}}}
			c.Masters[partitionOf(12182)] = master // the slot of "foo"
			top = newTopology(c, top, time.Now())
		}
		f := func(want string, keys ...[]byte) {
			t.Helper()
			if got := top.redirect(&redis.Command{KeyStep: 1}, keys, &slotMapEvidence{}); string(got) != want {
				t.Errorf("%s: %q, want %q", keys, got, want)
			}
		}

		move(1)
		f("", []byte("foo"), []byte("{foo}.x"))
		f("CROSSSLOT Keys in request don't hash to the same slot", []byte("foo"), []byte("bar"))

		move(2)
		move(2)
		f("", []byte("foo"))
		time.Sleep(redirectDelay)
		f("MOVED 12182 b:2", []byte("foo"))
		if got := top.nodes(); !strings.Contains(got, " a:1@0 myself,master - 0 0 0 connected 0-12179 12184-16383\n") {
			t.Errorf("CLUSTER NODES = %s", got)
		}

		move(3) // it has no gateway
		f("", []byte("foo"))
	})
}

func TestLatencyIncludesRetries(t *testing.T) {
	n := &scriptedNode{}
	w := newTestWorker(t, n)
	virtualtime.Test(t, func(t *testing.T) {
		for range 320 {
			n.failures = []wire.Status{wire.StatusNotMaster, wire.StatusNotMaster}
			w.firstWords(t, "incr a")
		}
	})

	h, samples := w.gateway.cfg.Requests.Writes.Histogram(), uint64(0)
	for _, count := range h.Counts {
		samples += count
	}
	if samples < 8 || samples > 12 || h.Sum != time.Duration(samples)*2*minRetryPause {
		t.Errorf("%d samples took %v, want about 10 with two pauses each", samples, h.Sum)
	}
}

func TestTheValuesOfASnapshotDoNotRunAsCommands(t *testing.T) {
	for _, magic := range []string{"REDIS0011", "VALKEY080"} {
		n := &scriptedNode{}
		w := newTestWorker(t, n)
		_, err := w.HandleInput([]byte(magic + "\xfa'\x00a value\nincr a\n"))
		if err == nil || n.requests > 0 || !strings.Contains(string(w.Out), "aof-use-rdb-preamble no") {
			t.Errorf("%s: %q after %d requests, %v", magic, w.Out, n.requests, err)
		}
	}
}

// usedKeysNode reports the records that gets have used.
type usedKeysNode struct {
	scriptedNode
	used chan record.Digest
}

func (n *usedKeysNode) Submit(q *txn.Request) {
	if q.Kind == wire.KindRedis {
		n.scriptedNode.Submit(q)
	} else if q.IsUse(q.Kind) {
		n.used <- q.Digest
	}
}

func TestAScriptThatRunsFromTheCacheIsRenewedInAnLRUNamespace(t *testing.T) {
	name := script.Name([]byte("return 1"))
	for _, isLRU := range []bool{false, true} {
		n := &usedKeysNode{scriptedNode: scriptedNode{cluster: Cluster{EvictsLRU: isLRU}}, used: make(chan record.Digest, 10)}
		w := newTestWorker(t, n)
		if got := w.firstWords(t, `eval "return 1" 0;evalsha `+name+" 0"); got != ":1 :1" {
			t.Fatal(got)
		}

		if isLRU {
			select {
			case d := <-n.used:
				if want := record.RedisDigest(redis.ScriptDatabase, []byte(name[:2])); d != want {
					t.Errorf("read %x, want %x", d, want)
				}
			case <-time.After(time.Minute):
				t.Fatal("the stored script was not read")
			}
		}

		w.gateway.renewUsedScripts()
		if len(n.used) > 0 {
			t.Errorf("LRU %v: %d needless reads", isLRU, len(n.used))
		}
	}
}
