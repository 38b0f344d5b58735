package drivers

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/node/record"
)

// fakeCluster is a Redis Cluster of fake servers with even parts of the slots.
type fakeCluster struct {
	nodes []*fakeServer

	mu    sync.Mutex // guards all below; taken after a node's
	owner [stream.NumSlots]int
	told  [stream.NumSlots]int // what CLUSTER SLOTS says
	ask   map[uint16]int       // slots that are being moved there
	asked map[int]bool         // nodes that were just told ASKING
	moved int                  // answers MOVED and ASK
}

func newFakeCluster(t *testing.T, n int) *fakeCluster {
	t.Helper()
	c := &fakeCluster{ask: map[uint16]int{}, asked: map[int]bool{}}
	for slot := range c.owner {
		c.owner[slot] = slot * n / stream.NumSlots
	}
	c.told = c.owner
	for i := range n {
		s := newFakeServer(t, "redis")
		s.mu.Lock()
		s.cluster = func(w []string) string { return c.answer(i, w) }
		s.mu.Unlock()
		c.nodes = append(c.nodes, s)
	}
	return c
}

// answer is what node i says before it does anything, or empty.
func (c *fakeCluster) answer(i int, w []string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch w[0] {
	case "PING", "INFO", "AUTH":
		return ""
	case "CLUSTER":
		return c.slotsLocked()
	case "ASKING":
		c.asked[i] = true
		return "+OK\r\n"
	case "MGET", "MSET":
		return "-CROSSSLOT Keys in request don't hash to the same slot\r\n"
	}
	asked := c.asked[i]
	c.asked[i] = false
	slot := record.RedisSlot([]byte(w[1]))
	to, moving := c.ask[slot]
	switch {
	case moving && i == to && asked:
		return ""
	case moving && i == c.owner[slot]:
		c.moved++
		return fmt.Sprintf("-ASK %d %s\r\n", slot, c.nodes[to].l.Addr())
	case i != c.owner[slot]:
		c.moved++
		return fmt.Sprintf("-MOVED %d %s\r\n", slot, c.nodes[c.owner[slot]].l.Addr())
	}
	return ""
}

func (c *fakeCluster) slotsLocked() string {
	var ranges []string
	for from := 0; from < stream.NumSlots; {
		to := from
		for to+1 < stream.NumSlots && c.told[to+1] == c.told[from] {
			to++
		}
		host, port, _ := strings.Cut(c.nodes[c.told[from]].l.Addr().String(), ":")
		ranges = append(ranges, fmt.Sprintf("*3\r\n:%d\r\n:%d\r\n*3\r\n$%d\r\n%s\r\n:%s\r\n$2\r\nid\r\n", from, to, len(host), host, port))
		from = to + 1
	}
	return fmt.Sprintf("*%d\r\n%s", len(ranges), strings.Join(ranges, ""))
}

func (c *fakeCluster) target(t *testing.T) target.Target {
	t.Helper()
	to, err := open(t, specOf(t, "redis://"+c.nodes[0].l.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { to.Close() })
	return to
}

// TestKeysHaveTheirSlots: the values are those of redis-cli's CLUSTER KEYSLOT.
func TestKeysHaveTheirSlots(t *testing.T) {
	for key, want := range map[string]uint16{"123456789": 12739, "foo": 12182, "headroom:17": 1033, "headroom:17:n": 14103} {
		if got := record.RedisSlot([]byte(key)); got != want {
			t.Errorf("slot of %s is %d, want %d", key, got, want)
		}
	}
	if stream.SlotOf(target.DefaultKeySpace, target.Read, 17) != record.RedisSlot([]byte("headroom:17")) ||
		stream.SlotOf(target.DefaultKeySpace, target.Operate, 17) != record.RedisSlot([]byte("headroom:17:n")) {
		t.Error("a record's slot is not that of its key")
	}
}

func TestEveryKindWorksOnARedisCluster(t *testing.T) {
	targettest.CheckKinds(t, newFakeCluster(t, 3).target(t))
}

// TestSlotsThatMoveLoseNothing: operations follow MOVED, whole batches too, and
// the map is learnt again.
func TestSlotsThatMoveLoseNothing(t *testing.T) {
	c := newFakeCluster(t, 3)
	d := targettest.NewRecorder(t, c.target(t), 64)
	var keys []uint64
	var values [][]byte
	for k := range uint64(40) {
		keys, values = append(keys, k), append(values, []byte(fmt.Sprint("v", k)))
	}
	turn := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for slot := range c.owner {
			c.owner[slot] = (c.owner[slot] + 1) % 3
		}
	}
	turn()
	if r := d.Do(t, target.Op{Kind: target.BatchWrite, Token: 1, Keys: keys, Values: values}); r.Outcome != target.OK {
		t.Fatalf("a batch to moved slots ends as %d, %v", r.Outcome, r.Err)
	}
	if r := d.Do(t, target.Op{Kind: target.BatchRead, Token: 2, Keys: keys}); r.Outcome != target.OK {
		t.Fatalf("a batch of reads ends as %d, %v", r.Outcome, r.Err)
	}
	got := make([]string, len(keys))
	for _, r := range d.Items[2] {
		got[r.ItemIndex] = string(r.Value)
	}
	for i, v := range values {
		if got[i] != string(v) {
			t.Errorf("record %d of the batch has %q, want %q", i, got[i], v)
		}
	}
	c.mu.Lock()
	c.told = c.owner
	moved := c.moved
	c.mu.Unlock()
	if moved < len(keys) {
		t.Errorf("%d answers named another node, want one for each of %d keys", moved, len(keys))
	}
	for token := uint64(100); ; token++ { // until the map is known again
		c.mu.Lock()
		before := c.moved
		c.mu.Unlock()
		if r := d.Do(t, target.Op{Kind: target.Read, Key: token % 40, Token: token}); r.Outcome != target.OK {
			t.Fatalf("a read ends as %d, %v", r.Outcome, r.Err)
		}
		c.mu.Lock()
		known := c.moved == before
		c.mu.Unlock()
		if known && token > 110 {
			break
		}
		if token > 10_000 {
			t.Fatal("the map of slots is never learnt")
		}
		<-time.After(time.Millisecond)
	}
}

// TestASlotUnderWayIsAskedFor: ASK leads to the other node for one request.
func TestASlotUnderWayIsAskedFor(t *testing.T) {
	c := newFakeCluster(t, 2)
	d := targettest.NewRecorder(t, c.target(t), 8)
	slot := stream.SlotOf(target.DefaultKeySpace, target.Write, 5)
	c.mu.Lock()
	to := 1 - c.owner[slot]
	c.ask[slot] = to
	c.mu.Unlock()
	if r := d.Do(t, target.Op{Kind: target.Write, Key: 5, Value: []byte("x"), Token: 1}); r.Outcome != target.OK {
		t.Fatalf("the write ends as %d, %v", r.Outcome, r.Err)
	}
	if r := d.Do(t, target.Op{Kind: target.BatchRead, Keys: []uint64{5, 6}, Token: 2}); r.Outcome != target.OK || len(d.Items[2]) != 2 {
		t.Fatalf("the batch ends as %d, %v, with %d records", r.Outcome, r.Err, len(d.Items[2]))
	}
	if i := slices.IndexFunc(d.Items[2], func(r target.Result) bool { return r.ItemIndex == 0 }); string(d.Items[2][i].Value) != "x" {
		t.Errorf("the batch has %q", d.Items[2][i].Value)
	}
	c.nodes[to].mu.Lock()
	defer c.nodes[to].mu.Unlock()
	if string(c.nodes[to].data["headroom:5"]) != "x" {
		t.Error("the record is not where the slot goes")
	}
}

// TestANodeThatIsGoneFailsItsOperationsOnly: the others go on, and nothing is
// completed twice or never (door sees to that).
func TestANodeThatIsGoneFailsItsOperationsOnly(t *testing.T) {
	c := newFakeCluster(t, 2)
	d := targettest.NewRecorder(t, c.target(t), 64)
	for k := range uint64(20) {
		d.Do(t, target.Op{Kind: target.Write, Key: k, Value: []byte("x"), Token: k})
	}
	c.nodes[1].l.Close()
	c.nodes[1].cut()
	for k := range uint64(20) {
		want, budget := c.owner[stream.SlotOf(target.DefaultKeySpace, target.Read, k)] == 0, 50*time.Millisecond
		if want {
			budget = time.Minute
		}
		if r := d.Do(t, target.Op{Kind: target.Read, Key: k, Token: 100 + k, Timeout: budget}); (r.Outcome == target.OK) != want {
			t.Errorf("key %d of node %d ends as %d, %v", k, c.owner[stream.SlotOf(target.DefaultKeySpace, target.Read, k)], r.Outcome, r.Err)
		}
	}
	if r := d.Do(t, target.Op{Kind: target.BatchRead, Keys: []uint64{1, 2, 3, 4, 5, 6, 7, 8}, Token: 200,
		Timeout: 50 * time.Millisecond}); r.Outcome != target.Failed {
		t.Errorf("a batch over both nodes ends as %d, %v", r.Outcome, r.Err)
	}
}

func TestARedisClusterWithoutSlotsIsNamed(t *testing.T) {
	s := newFakeServer(t, "redis")
	s.mu.Lock()
	s.cluster = func(w []string) string {
		if w[0] == "CLUSTER" {
			return "*0\r\n"
		}
		return ""
	}
	s.mu.Unlock()
	if _, err := open(t, specOf(t, "redis://"+s.l.Addr().String())); err == nil || !strings.Contains(err.Error(), "no slots yet") {
		t.Errorf("got %v", err)
	}
}

// TestWhatWaitsForADeadMasterGoesToItsSuccessor: within the deadline nothing
// fails that was never sent.
func TestWhatWaitsForADeadMasterGoesToItsSuccessor(t *testing.T) {
	c := newFakeCluster(t, 2)
	d := targettest.NewRecorder(t, c.target(t), 64)
	for k := range uint64(20) {
		d.Do(t, target.Op{Kind: target.Write, Key: k, Value: []byte("x"), Token: k})
	}
	c.nodes[1].l.Close()
	c.nodes[1].cut()
	// A write fails for certain only once the client has noticed the loss.
	for token := uint64(1000); ; token++ {
		op := target.Op{Kind: target.Write, Key: token, Value: []byte("x"), Token: token, Timeout: 20 * time.Millisecond}
		if c.owner[stream.SlotOf(target.DefaultKeySpace, op.Kind, op.Key)] == 1 && d.Do(t, op).Outcome == target.Failed {
			break
		}
		if token == 5000 {
			t.Fatal("the loss of the node is never noticed")
		}
	}
	keys := []uint64{1, 2, 3, 4, 5, 6, 7, 8}
	for _, op := range []target.Op{
		{Kind: target.Write, Key: 1, Value: []byte("y"), Token: 100},
		{Kind: target.Write, Key: 2, Value: []byte("y"), Token: 101},
		{Kind: target.BatchRead, Keys: keys, Token: 102},
	} {
		op.Timeout = time.Minute
		if err := d.Submit(&op); err != nil {
			t.Fatal(err)
		}
	}
	d.Flush()
	c.mu.Lock()
	c.owner, c.told = [stream.NumSlots]int{}, [stream.NumSlots]int{} // node 0 has all
	c.mu.Unlock()
	for token := uint64(100); token <= 102; token++ {
		if token > 100 { // what asks for the map again
			d.Do(t, target.Op{Kind: target.Read, Key: token, Token: 200 + token})
		}
		if r := d.Await(t, token); r.Outcome != target.OK { // it would fail if it waited for its deadline
			t.Errorf("operation %d ends as %d, %v", token, r.Outcome, r.Err)
		}
	}
	if n := len(d.Items[102]); n != len(keys) {
		t.Errorf("the batch reported %d of %d records", n, len(keys))
	}
}

// intercept lets reply answer for node i. The node behaves as usual if the result is empty.
func (c *fakeCluster) intercept(i int, reply func(words []string) string) {
	c.nodes[i].mu.Lock()
	defer c.nodes[i].mu.Unlock()
	c.nodes[i].cluster = func(w []string) string {
		if text := reply(w); text != "" {
			return text
		}
		return c.answer(i, w)
	}
}

func TestAClusterThatIsStillConvergingFailsNothing(t *testing.T) {
	f := func(name string, reply func(self string, words []string) string) {
		t.Helper()
		c := newFakeCluster(t, 2)
		for i, s := range c.nodes {
			left := 3 * stream.MaxRedirects
			c.intercept(i, func(w []string) string {
				text := reply(s.l.Addr().String(), w)
				if text == "" || left == 0 {
					return ""
				}
				left--
				return text
			})
		}
		d := targettest.NewRecorder(t, c.target(t), 8)
		for key := range uint64(8) {
			if r := d.Do(t, target.Op{Kind: target.BatchRead, Keys: []uint64{key, key + 1, key + 2}, Token: key}); r.Outcome != target.OK {
				t.Errorf("%s: outcome %d, %v", name, r.Outcome, r.Err)
			}
		}
	}
	f("a loop of redirects", func(self string, w []string) string {
		return map[string]string{"GET": "-MOVED 1 " + self + "\r\n"}[w[0]]
	})
	f("TRYAGAIN", func(_ string, w []string) string { return map[string]string{"GET": "-TRYAGAIN x\r\n"}[w[0]] })
	f("a gap in the map", func(self string, w []string) string {
		return map[string]string{"CLUSTER": "*1\r\n*3\r\n:0\r\n:0\r\n*2\r\n_\r\n:" + strings.Split(self, ":")[1] + "\r\n"}[w[0]]
	})
	f("a push after the last reply", func(_ string, w []string) string { return map[string]string{"GET": "_\r\n>1\r\n+a\r\n"}[w[0]] })
}

func TestTheMapOfAPrimaryThatIsCutOffIsNotTrusted(t *testing.T) {
	c := newFakeCluster(t, 2)
	stale := c.slotsLocked()
	c.intercept(0, func(w []string) string {
		return map[string]string{
			"CLUSTER SLOTS": stale, "CLUSTER INFO": "+cluster_state:fail\r\n", "GET headroom:17": "-CLUSTERDOWN x\r\n",
		}[strings.Join(w, " ")]
	})
	d := targettest.NewRecorder(t, c.target(t), 8)
	c.mu.Lock()
	for slot := range c.owner {
		c.owner[slot], c.told[slot] = 1, 1
	}
	c.mu.Unlock()

	for token := uint64(0); d.Do(t, target.Op{Kind: target.Read, Key: 17, Token: token}).Outcome == target.Failed; token++ {
		if token == 2000 {
			t.Fatal("the successor is never found")
		}
		<-time.After(10 * time.Millisecond)
	}
}
