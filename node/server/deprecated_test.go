package server

import (
	"testing"

	"headroom/node/client"
	"headroom/node/partition"
	"headroom/node/record"
)

func TestFreezeReportsAndTheNodeServesAgain(t *testing.T) {
	start := func(cfg Config) *Node {
		cfg.Listen, cfg.HTTP, cfg.Insecure = "127.0.0.1:0", "off", true
		n, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n
	}
	a := start(Config{Node: 1})
	b := start(Config{Node: 2, Seeds: []string{a.Addr()}})
	eventually(t, "node 1 has granted node 2 a lease", func() bool {
		v := a.View()
		return v != nil && len(v.Members) == 2 && a.GrantedUntil(b.id, b.incarnation) > a.monotonicNow()
	})
	if until := a.GrantedUntil(99, 1); until != 0 {
		t.Errorf("an unknown node has a lease until %v", until)
	}
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{a.Addr()}, Insecure: true, Timeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, n := range []*Node{a, b} { // one of them is the principal
		before := n.View()
		if r, err := partition.ParseMemberReport(n.Freeze(before.Key, before.Members)); err != nil || r.Namespace("default") == nil {
			t.Fatalf("Freeze() = %+v, %v", r, err)
		}
		eventually(t, "a new View follows", func() bool { return before.Key.Less(n.View().Key) })
		for i := range int64(20) {
			if err := c.Put(t.Context(), client.Key{Value: record.Int(i)}, []record.Bin{{Name: "a", Value: record.Int(i)}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	a.Close()
	if a.Freeze(a.View().Key, nil) != nil || a.GrantedUntil(b.id, b.incarnation) != 0 {
		t.Error("a closed node reports partitions or leases")
	}
}
