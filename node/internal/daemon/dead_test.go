package daemon

import (
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/record"
)

func TestStatusCountsLiveAndDeadRecordsSeparately(t *testing.T) {
	inBubble(t, 1, func(b *bubble) {
		b.fill(10)
		for key := range 40 {
			if err := b.c.Put(b.t.Context(), client.Key{Value: record.Int(int64(100 + key))},
				[]record.Bin{{Name: "v", Value: record.Int(1)}}, client.WithTTL(time.Second)); err != nil {
				b.t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Second) // of the bubble: the reaper has passed only a few partitions
		if ns := b.nodes[1].Status().Namespaces[0]; ns.LiveRecords != 10 || ns.DeadRecords < 30 ||
			ns.Records != ns.LiveRecords+ns.DeadRecords {
			b.t.Errorf("%d live and %d dead of %d records, want 10 live and about 40 dead", ns.LiveRecords, ns.DeadRecords, ns.Records)
		}
		time.Sleep(70 * time.Second)
		if ns := b.nodes[1].Status().Namespaces[0]; ns.LiveRecords != 10 || ns.Records != 10 {
			b.t.Errorf("after a lap of the reaper, %d of %d records are live, want 10 of 10", ns.LiveRecords, ns.Records)
		}
	})
}
