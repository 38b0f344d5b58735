package daemon

import (
	"context"
	"headroom/node/status"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

func TestReplicasThatReturnADayAfterAReviveWaitForTheOperator(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 2, asAP(oneReplicaOnDevices(t)), func(b *bubble) {
		const keys = 40
		b.fill(keys)
		only := b.nodes[2].Status().Namespaces[0].Records
		b.crash(2)
		b.await("a view of one", func() bool { return b.agreed(1) })
		b.nodes[1].Revive("default")
		b.await("service", b.settled)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := b.put(keys, keys); err != nil {
			t.Fatal(err)
		}
		if err := b.c.Delete(ctx, client.Key{Value: record.Int(keys)}); err != nil {
			t.Fatal(err)
		}
		b.c.Close()
		b.crash(1)
		time.Sleep(26 * time.Hour)
		b.start(1, 11, 0)
		time.Sleep(21 * time.Minute) // until the time is proven and the grace period has ended
		b.with = withSeed(b.with, b.nodes[1].Addr())
		b.start(2, 12, 0)

		aside := func(id byte) []status.SetAside { return b.nodes[id].Status().Namespaces[0].SetAside }
		b.await("replicas that are set aside", func() bool { return len(aside(1)) == 1 && len(aside(2)) == 1 && b.settled() })
		a := aside(2)[0]
		if a.Node != "node2" || a.Records != int64(only) || only == 0 || !strings.Contains(a.Advice("default"), "--addr "+b.nodes[2].Addr()) {
			t.Errorf("set aside: %+v, want the %d records of node2", a, only)
		}
		b.await("a reason not to stop node2", func() bool { _, why := b.nodes[2].SafeToStop(); return strings.Contains(why, "set aside") })
		if o := b.nodes[2].handleAdminChange(AdminResolve, "keep default").(Outcome); o.Error == "" {
			t.Errorf("an unknown action: %+v", o)
		}
		if o := b.nodes[2].handleAdminChange(AdminResolve, ResolveMerge+" default").(Outcome); !strings.Contains(o.Done, "is merging") {
			t.Fatalf("resolve: %+v", o)
		}
		b.await("the merge", func() bool {
			return len(aside(1)) == 0 && b.redundant() && b.sumOver(func(ns *status.Namespace) int { return int(ns.LiveRecords) }) == keys
		})
	})
}

func oneReplicaOnDevices(t *testing.T) func(byte, *Config) {
	devices := onMemoryDevices(t, 4<<20)
	return func(id byte, c *Config) {
		devices(id, c)
		c.Namespaces[0].ReplicationFactor = 1
	}
}
