package daemon

import (
	"context"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
)

// readRack1 runs f on four nodes, of which 1 and 3 are in rack 1. b.c is a client in that rack.
func readRack1(t *testing.T, f func(b *bubble)) {
	inBubbleWith(t, 4, func(id byte, c *Config) { c.Rack = cluster.RackID(2 - id%2) }, func(b *bubble) {
		b.await("full redundancy", b.settled)
		b.fill(200)
		b.c.Close()
		var err error
		b.c, err = client.Dial(context.Background(),
			client.Config{Seeds: []string{b.net.addr(1).String()}, Insecure: true, PacketConn: b.conns[14], ReadZone: client.Zone{Rack: 1}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		f(b)
	})
}

// sentToRack2 counts the requests of b.c to nodes 2 and 4, and those that any node forwarded.
func (b *bubble) sentToRack2() (requests uint64) {
	for _, s := range b.c.Stats().Nodes {
		if s.Node%2 == 0 {
			requests += s.Sent
		}
	}
	for _, n := range b.nodes {
		requests += n.Status().Namespaces[0].Forwarded
	}
	return requests
}

func TestReadsStayInTheClientsRack(t *testing.T) {
	testmark.Slow(t)
	readRack1(t, func(b *bubble) {
		before := b.sentToRack2()
		b.check(200, same)
		var keys []client.Key
		for k := range 200 {
			keys = append(keys, client.Key{Value: record.Int(int64(k))})
		}
		results, err := b.c.BatchGet(context.Background(), keys)
		if err != nil {
			t.Fatal(err)
		}
		for k, r := range results {
			if v, _ := r.Record.Bins.Get("v"); r.Err != nil || v.String() != record.Int(int64(k)).String() {
				t.Errorf("batch item %d = %v, %v", k, v, r.Err)
			}
		}
		if n := b.sentToRack2() - before; n != 0 {
			t.Errorf("%d reads left the rack, want none", n)
		}
		for k := range 200 {
			if err := b.put(k, -k); err != nil {
				t.Fatal(err)
			}
			if got, err := b.get(k); err != nil || got != -k {
				t.Errorf("get %d after its put = %d, %v; want %d", k, got, err, -k)
			}
		}
	})
}

func TestReadsFallBackWhileTheRackIsRefilled(t *testing.T) {
	testmark.Slow(t)
	readRack1(t, func(b *bubble) {
		b.nodes[3].Close()
		delete(b.nodes, 3)
		before := b.sentToRack2()
		b.check(200, same)
		if b.sentToRack2() == before {
			t.Error("no read fell back to a master in the other rack")
		}
		b.await("full redundancy", func() bool { return b.agreed(3) && b.settled() })
		time.Sleep(time.Second)
		before = b.sentToRack2()
		b.check(200, same)
		if n := b.sentToRack2() - before; n != 0 {
			t.Errorf("%d reads left the rack after it was refilled, want none", n)
		}
	})
}
