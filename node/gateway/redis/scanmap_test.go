package redis

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// scannedPartitions is the number of partitions in which a keyedNode has a key.
const scannedPartitions = 24

// keyedNode can read every partition. Each key is the number of its partition.
type keyedNode struct{ scriptedNode }

func (n *keyedNode) Cluster() *Cluster {
	c := n.cluster
	return &c
}

func (n *keyedNode) Submit(q *txn.Request) {
	var r wire.Reply
	if p := q.Digest.Partition(); q.Kind != wire.KindRedisKeys {
		request := redis.Request{Key: []byte(strconv.Itoa(p))}
		i, _ := redis.Find([]byte("set"))
		result, _ := new(redis.Executor).Apply(redis.Commands[i].AppendCall(request.AppendHead(nil), [][]byte{nil}), redis.Stored{}, 0)
		r.Bins = record.Body(result.Body).RawBins()
	} else if p < scannedPartitions {
		r.Bins = (&wire.KeyPage{Count: 1, Digests: []record.Digest{q.Digest}}).Append(nil)
	} else {
		r.Bins = (&wire.KeyPage{}).Append(nil)
	}
	respond(q, &r)
}

// scanCluster has a connection to each of three nodes, of which the last comes and goes.
type scanCluster struct {
	workers []*worker
	size    int
}

func newScanCluster(t *testing.T) *scanCluster {
	c := &scanCluster{}
	for range 3 {
		w := newTestWorker(t, &keyedNode{})
		w.gateway.cfg.ClusterMode = true
		c.workers = append(c.workers, w)
	}
	return c
}

func (c *scanCluster) resize(size int) {
	c.size = size
	for i, w := range c.workers {
		view := Cluster{Self: cluster.NodeID(i + 1)}
		for id := range size {
			view.Members = append(view.Members, Member{ID: cluster.NodeID(id + 1), Host: "host"})
		}
		for p := range view.Masters {
			view.Masters[p] = cluster.NodeID(1 + min(p, scannedPartitions)%size)
		}

		// The periodic Refresh must not see the change first, because it has the real time.
		w.gateway.refreshMu.Lock()
		w.gateway.node.(*keyedNode).cluster = view
		w.gateway.topology.Store(newTopology(&view, w.gateway.topology.Load(), time.Now()))
		w.gateway.refreshMu.Unlock()
	}
}

// scan scans the first masters in turn, and calls beforePage before each command. It returns nil after an error.
func (c *scanCluster) scan(t *testing.T, masters int, beforePage func()) map[string]int {
	found := map[string]int{}
	for _, w := range c.workers[:masters] {
		for cursor, more := "0", true; more; more = cursor != "0" {
			beforePage()
			words := strings.Fields(w.firstWords(t, "scan "+cursor+" count 4"))
			if words[0] == "-UNAVAILABLE" {
				return nil
			}

			cursor = words[2]
			if n, _ := strconv.ParseUint(cursor, 10, 64); n >= 1<<53 {
				t.Errorf("cursor %d does not fit a JavaScript number", n)
			}
			for i := 5; i < len(words); i += 2 {
				found[words[i]]++
			}
		}
	}
	return found
}

func TestAClusterScanReturnsAllKeysOrAnError(t *testing.T) {
	testmark.Slow(t)
	c := newScanCluster(t)
	virtualtime.Test(t, func(t *testing.T) {
		// settle lets the clients learn the slot map.
		settle := func(size int) {
			c.resize(size)
			for _, w := range c.workers {
				w.firstWords(t, "cluster shards")
			}
		}

		outcomes := map[bool]int{}
		for seed := range uint64(60) {
			r := rand.New(rand.NewPCG(seed, 0))
			settle(2 + r.IntN(2))

			// The move happens before any page, and the client may then take long.
			pagesLeft := r.IntN(9)
			found := c.scan(t, c.size, func() {
				if pagesLeft--; pagesLeft == -1 {
					c.resize(5 - c.size)
					time.Sleep(time.Duration(r.IntN(2)) * time.Hour)
				}
			})
			outcomes[found != nil]++
			if found != nil && len(found) != scannedPartitions {
				t.Errorf("seed %d: %d of %d keys, and no error", seed, len(found), scannedPartitions)
			}

			settle(c.size)
			found = c.scan(t, c.size, func() {})
			for p := range scannedPartitions {
				if n := found[strconv.Itoa(p)]; n != 1 {
					t.Errorf("seed %d: a scan without a move returns key %d %d times", seed, p, n)
				}
			}
		}
		if outcomes[true] == 0 || outcomes[false] == 0 {
			t.Errorf("scans that completed: %v", outcomes)
		}
	})
}

func TestAScanCoversOldSlotsUntilItsClientKnowsTheMove(t *testing.T) {
	c := newScanCluster(t)
	send := func(commands int, command func(i int) string) {
		for _, w := range c.workers {
			for i := range commands {
				w.firstWords(t, command(i))
			}
		}
	}
	oneKey := func(int) string { return "strlen a" }
	manyKeys := func(i int) string { return "strlen " + strconv.Itoa(i) }
	reconnect := func() {
		for _, w := range c.workers {
			w.Conn.Session = nil
		}
		send(1, oneKey)
	}

	virtualtime.Test(t, func(t *testing.T) {
		// The client has the map of one master. After the moves, it calls afterMoves, and much later scans that master.
		f := func(name string, knowsMove bool, afterMoves func()) {
			c.resize(1)
			send(1, func(int) string { return "cluster shards" })
			c.resize(2)
			time.Sleep(time.Hour)
			c.resize(3)
			afterMoves()
			time.Sleep(time.Hour)
			send(1, oneKey)

			want := scannedPartitions
			if knowsMove {
				want /= 3
			}
			if found := c.scan(t, 1, func() {}); len(found) != want {
				t.Errorf("%s: the first master returns %d keys, want %d", name, len(found), want)
			}
		}

		f("idle", false, func() {})
		f("active on one key", false, func() { time.Sleep(time.Hour); send(1000, oneKey) })
		f("active only before redirects begin", false, func() { send(1000, manyKeys) })
		f("connected soon after the move", false, reconnect)
		f("active on many keys", true, func() { time.Sleep(time.Second); send(1000, manyKeys) })
		f("fetched the map", true, func() { send(1, func(int) string { return "cluster slots" }) })
		f("a new client", true, func() { time.Sleep(connectGrace); reconnect() })
	})
}
