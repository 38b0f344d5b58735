package headroom

import (
	"context"
	"math"
	"runtime"
	"sync"
	"testing"
	"time"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/server"
	"headroom/node/wire"
)

func TestACompletionAllocatesNothing(t *testing.T) {
	bins, err := record.AppendBins(nil, []record.Bin{{Name: target.ValueBin, Value: record.Bytes([]byte("value"))}})
	if err != nil {
		t.Fatal(err)
	}
	values := 0
	l := &lane{target: &Target{}, client: new(session), maxInFlight: 4, onComplete: func(r *target.Result) { values += len(r.Value) }}
	l.group = newClientGroup([]*session{l.client}, 4)
	if n := testing.AllocsPerRun(1000, func() {
		c := l.acquireCall()
		c.Kind, c.Bins, c.Node = wire.KindGet, bins, 1
		c.onDone(nil)
	}); n != 0 {
		t.Errorf("%v allocations per operation, want none", n)
	}
	if values != 1001*len("value") {
		t.Errorf("%d bytes read", values)
	}
}

// one starts a node in this process, on loopback.
func one(t *testing.T) *Target {
	t.Helper()
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n, err := server.Start(ctx, server.Config{Node: 1, Listen: "127.0.0.1:0", DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	h, err := Dial(ctx, Config{Seeds: []string{n.Addr()}, Credentials: dir + "/certs"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

func TestEachCoreGetsAConnection(t *testing.T) {
	cfg := one(t).cfg
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(12))
	h, err := Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for range 12 {
		targettest.CheckBursts(t, h)
	}
	for i, c := range h.clients {
		if s := c.Stats(); len(h.clients) != 12 || s.Nodes[0].Sent == 0 {
			t.Errorf("client %d of %d: %+v; want 12 clients that have all sent requests", i, len(h.clients), s)
		}
	}
}

func TestEveryKindWorksOnANode(t *testing.T) {
	h := one(t)
	targettest.CheckKinds(t, h)
	d := targettest.NewRecorder(t, h, 16)
	for i := range uint64(400) {
		if r := d.Do(t, target.Op{Kind: target.Write, Key: 1000 + i, Value: []byte("v"), Token: i}); r.Outcome != target.OK {
			t.Fatal(r.Err)
		}
	}
	if r := d.Do(t, target.Op{Kind: target.Scan, Key: 1000, ScanLen: 20, Token: 5000}); r.Outcome != target.OK {
		t.Errorf("scan: %d %v", r.Outcome, r.Err)
	}
	// A counter that outlives its record's value is no value.
	if r := d.Do(t, target.Op{Kind: target.Operate, Key: 9999, Token: 5001}); r.Outcome != target.OK {
		t.Errorf("operate on a missing record: %d %v", r.Outcome, r.Err)
	}
	if r := d.Do(t, target.Op{Kind: target.Read, Key: 9999, Token: 5002}); r.Outcome != target.NotFound {
		t.Errorf("a record with a counter only reads as %d %q", r.Outcome, r.Value)
	}
	if r := d.Do(t, target.Op{Kind: target.Read, Key: 1000, Token: 5003, SampleStages: true}); !isComplete(r.Stages) {
		t.Errorf("a sampled read tells %+v", r.Stages)
	}
	for i, op := range []target.Op{{Kind: target.Scan, Key: 1000, ScanLen: 20}, {Kind: target.BatchRead, Keys: []uint64{1000, 1001}},
		{Kind: target.BatchWrite, Keys: []uint64{1000, 1001}, Values: [][]byte{{'a'}, {'b'}}}} {
		op.Token, op.SampleStages = 6000+uint64(i), true
		if r := d.Do(t, op); !isComplete(r.Stages) {
			t.Errorf("a sampled operation of kind %d tells %+v", op.Kind, r.Stages)
		}
		op.Token, op.SampleStages = op.Token+100, false
		if d.Do(t, op).Stages != nil {
			t.Errorf("an operation of kind %d tells stages that nobody asked for", op.Kind)
		}
	}
	view, nodes := h.NodeStates()
	if view == "" || len(nodes) != 1 || nodes[0].Name != "node1" || nodes[0].OpsServed < 400 || nodes[0].MasterPartitions != h.Partitions() {
		t.Errorf("node states %q %+v", view, nodes)
	}
	if p := h.Partition(17); p < 0 || p >= h.Partitions() || h.Nodes() != 1 || h.Node(17) != 0 {
		t.Errorf("key 17 lies in partition %d on node %d of %d", p, h.Node(17), h.Nodes())
	}
}

// isComplete reports whether s has the stages of an operation on a single node. The client attributes
// to the network only what Send and Receive leave, which is nothing if its goroutines run late.
func isComplete(s *target.Stages) bool {
	return s != nil && s.Node == "node1" && s.Durations[target.StageStorage] > 0 && s.Durations[target.StageReplication] == 0 &&
		s.Durations[target.StageSend]+s.Durations[target.StageNetwork]+s.Durations[target.StageReceive] > 0
}

func TestEachStageOfTheClientKeepsItsMeaning(t *testing.T) {
	node := wire.Stages{Queue: 3, Admission: 4, Storage: 5, Replication: 6, Durable: 7, Forward: 8, Reply: 9}
	got := convertStages(&client.Stages{From: 2, Wait: 1, Send: 2, Node: node, Network: 10, Receive: 11})
	// The constants of target.Stage are in the order in which the stages happen.
	want := target.Stages{Node: "node2", Durations: [target.NumStages]time.Duration{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestANodesClockIsComparedWithinItsBound: the node here has the very clock that
// is compared with it, so the offset is at most the stated error.
func TestANodesClockIsComparedWithinItsBound(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n, err := server.Start(ctx, server.Config{Node: 1, Listen: "127.0.0.1:0", DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	cfg := Config{Credentials: dir + "/certs"}
	poller, err := NewPoller(cfg, []string{"127.0.0.1:0", n.Addr()}, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer poller.Close()
	for round := poller.PollAll(ctx); !round.AnyResponded(); round = poller.PollAll(ctx) {
		if ctx.Err() != nil {
			t.Fatalf("the second seed is not polled: %v", poller.SeedError())
		}
	}

	c, err := MeasureClockOffset(ctx, cfg, n.Addr())
	if err != nil || c.Node != "node1" || c.Error <= 0 || c.Offset.Abs() > c.Error {
		t.Errorf("offset %v within %v of %q, %v", c.Offset, c.Error, c.Node, err)
	}
}

func TestAnOffsetIsTheClockAgainstTheMiddleOfTheQuestion(t *testing.T) {
	sent := time.Unix(1000, 0)
	c := clockOffset(sent, sent.Add(10*time.Millisecond), sent.Add(-2*time.Second))
	if c.Offset != 2*time.Second+5*time.Millisecond || c.Error != 5*time.Millisecond {
		t.Errorf("offset %v within %v, want 2.005s within 5ms", c.Offset, c.Error)
	}
}

func TestHashesAndExpiryOnANode(t *testing.T) {
	h := one(t)
	targettest.CheckHashes(t, h)
	targettest.CheckExpiry(t, h, targettest.RecordExpires(t, h))
}

func TestDigestsKeptAreThoseOfTheirKeys(t *testing.T) {
	var k digestCache
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 3 {
				for _, key := range []uint64{
					0, 1, digestCacheSize, digestCacheSize + 1, 2 * digestCacheSize,
					math.MaxUint64 - 2, math.MaxUint64 - 1, math.MaxUint64,
				} {
					got, err := k.digestOf("set", key)
					want, _ := record.NewDigest("set", record.Int(int64(key)))
					if err != nil || got != want {
						t.Errorf("key %d: got %v, %v, want %v", key, got, err, want)
					}
				}
			}
		})
	}
	wg.Wait()
}

func TestReadFromParsesWhatItPrints(t *testing.T) {
	var r ReadFrom
	for _, s := range []string{"rack2", "site1", "site255/rack3", "local", "master"} {
		if err := r.Set(s); err != nil || r.String() != s {
			t.Errorf("Set(%q) gives %v, %v", s, r, err)
		}
	}
	for _, s := range []string{"", "2", "rack0", "rack-1", "site256", "rack1/site1", "rack1/rack2", "zone1/zone2", "zone1/rack2", "site1/"} {
		if err := r.Set(s); err == nil {
			t.Errorf("Set(%q) gives %v, want an error", s, r)
		}
	}
}

func TestReadFromNeedsANodeInTheZone(t *testing.T) {
	members := []client.Member{{Rack: 1}, {Rack: cluster.RackAtSite(2, 3)}}
	for zone, want := range map[string]bool{"master": true, "rack1": true, "site2": true, "site2/rack3": true, "rack3": false, "site1": false, "site2/rack1": false,
		"zone1": true, "site2/zone3": true, "zone3": false} {
		var r ReadFrom
		if err := r.Set(zone); err != nil {
			t.Fatal(err)
		}
		if err := r.check(members); (err == nil) != want {
			t.Errorf("%s: check = %v", zone, err)
		}
	}
}
