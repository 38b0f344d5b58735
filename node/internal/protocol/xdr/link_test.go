package xdr

import (
	"encoding/binary"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

const ms = cluster.Instant(time.Millisecond)

// remoteID is the remote cluster's only node, which is the master of all partitions.
const remoteID = cluster.NodeID(7)

func digest(n int) (d record.Digest) {
	binary.LittleEndian.PutUint32(d[4:], uint32(n))
	binary.LittleEndian.PutUint16(d[:], uint16(n))
	return d
}

// marks implements QueuedSet, and never forgets a mark.
type marks map[record.Digest]bool

func (m marks) Set(d *record.Digest)   { m[*d] = true }
func (m marks) Clear(d *record.Digest) { delete(m, *d) }

func (c *Core) isMarked(d *record.Digest) bool { return c.queuedSet.(marks)[*d] }

// newSyncedCore returns a Core that has compared all partitions.
func newSyncedCore(t *testing.T, room int) *Core {
	t.Helper()
	c := New(room, marks{})
	c.UpdateRoutes(1, func(int) uint64 { return 1 })
	c.SetRemoteMasters(1, cluster.ViewKey{Counter: 1}, func(int) cluster.NodeID { return remoteID })
	c.NodeConnected(remoteID)
	if n := c.compareAll(1); n != cluster.Partitions {
		t.Fatalf("a new link compares %d partitions, want all", n)
	}
	return c
}

// compareAll runs all scheduled comparisons, finds no differences, and returns how many there were.
func (c *Core) compareAll(now cluster.Instant) (n int) {
	for x := c.NextComparison(now); x != nil; x = c.NextComparison(now) {
		c.ReceiveDifferingBuckets(c.BeginRequest(now, x, nil), 0)
		n++
	}
	return n
}

// ship sends the next batch.
func (c *Core) ship(now cluster.Instant) (id uint64, sent []record.Digest) {
	b, ok := c.NextBatch(now)
	if !ok {
		return 0, nil
	}
	for i := range b.Items {
		sent = append(sent, b.Items[i].Digest)
	}
	return c.RecordSent(now, b.To, b.Items, 100), sent
}

func TestAChangeIsShippedUntilItIsConfirmed(t *testing.T) {
	c, d := newSyncedCore(t, 0), digest(5)
	if _, wake := c.HandleWrite(10*ms, &d, false); !wake {
		t.Error("the first change wakes nobody")
	}
	id, sent := c.ship(11 * ms)
	if len(sent) != 1 || sent[0] != d {
		t.Fatalf("sent %v, want the record that changed", sent)
	}
	if lag := c.State(30 * ms).Lag; lag != 20*time.Millisecond {
		t.Errorf("lag %v while it is under way, want 20 ms", lag)
	}
	c.ReceiveShipmentReply(31*ms, id, []wire.Status{wire.StatusStopWrites})
	if _, sent := c.ship(31 * ms); sent != nil {
		t.Error("sent again at once after a refusal")
	}
	_, sent = c.ship(200 * ms)
	if len(sent) != 1 {
		t.Fatal("not sent again after a refusal")
	}
	c.NodeDisconnected(201*ms, remoteID)
	c.NodeConnected(remoteID)
	if id, sent = c.ship(300 * ms); len(sent) != 1 {
		t.Fatal("not sent again after its connection was lost")
	}
	c.HandleWrite(301*ms, &d, false)
	c.ReceiveShipmentReply(302*ms, id, []wire.Status{wire.StatusOK})
	if id, sent = c.ship(303 * ms); len(sent) != 1 {
		t.Fatal("a change while it was under way is not sent")
	}
	c.ReceiveShipmentReply(304*ms, id, []wire.Status{wire.StatusExists})
	if s := c.State(400 * ms); s.Lag != 0 || s.Queued+s.InFlight != 0 || s.Acknowledged != 2 ||
		s.AlreadyPresent != 1 || s.RejectedNoSpace != 1 {
		t.Errorf("in the end %+v", s)
	}
}

func TestTheLagIsThatOfTheOldestChange(t *testing.T) {
	c := newSyncedCore(t, 0)
	for i, n := range []int{6, 5, 5 + cluster.Partitions, 5 + 2*cluster.Partitions} { // the last three share a partition
		d := digest(n)
		c.HandleWrite(cluster.Instant(10+i)*ms, &d, false)
	}
	lag := func(when string, since cluster.Instant) {
		t.Helper()
		if got, want := c.State(100*ms).Lag, (100 * ms).Sub(since); got != want {
			t.Errorf("%s: lag %v, want %v", when, got, want)
		}
	}
	lag("changes wait", 10*ms)
	id, sent := c.ship(20 * ms)
	if len(sent) != 4 {
		t.Fatalf("%d records are sent, want 4", len(sent))
	}
	lag("they are under way", 10*ms)
	c.ReceiveShipmentReply(21*ms, id, []wire.Status{wire.StatusStopWrites, wire.StatusStopWrites, wire.StatusStopWrites, wire.StatusOK})
	lag("three were refused", 11*ms)
	c.queueRequestedRecord(22*ms, &Comparison{oldestMissingChangeAt: 5 * ms}, digest(5+3*cluster.Partitions))
	lag("a comparison has found an older one", 5*ms)
}

func TestUnsentRequestsAreRetriedAfterADelay(t *testing.T) {
	c, d := newSyncedCore(t, 0), digest(5)
	c.HandleWrite(ms, &d, false)
	b, _ := c.NextBatch(ms)
	c.SendFailed(ms, c.RecordSent(ms, b.To, b.Items, 100))
	if _, ok := c.NextBatch(ms); ok {
		t.Error("the same records are to be sent at once to a node that has just taken no more")
	}
	if _, ok := c.NextBatch(20 * ms); !ok {
		t.Error("they are not sent later")
	}
	c.SetRemoteMasters(20*ms, cluster.ViewKey{Counter: 2}, func(int) cluster.NodeID { return remoteID })
	c.SendFailed(20*ms, c.BeginRequest(20*ms, c.NextComparison(20*ms), nil))
	if x := c.NextComparison(20 * ms); x != nil {
		t.Error("the next comparison is to be sent at once")
	}
	if n := c.compareAll(40 * ms); n != cluster.Partitions {
		t.Errorf("%d partitions are compared later, want all", n)
	}
}

// A faulty remote node may send a response of the wrong kind.
func TestResponsesOfTheWrongKindAreIgnored(t *testing.T) {
	c, d := newSyncedCore(t, 0), digest(5)
	c.HandleWrite(ms, &d, false)
	id, _ := c.ship(ms)
	c.ReceiveOfferReply(2*ms, id, nil)
	c.ReceiveDifferingBuckets(id, 1)
	c.PostponeComparison(2*ms, id)
	c.SetRemoteMasters(3*ms, cluster.ViewKey{Counter: 2}, func(int) cluster.NodeID { return remoteID })
	c.ReceiveShipmentReply(4*ms, c.BeginRequest(3*ms, c.NextComparison(3*ms), nil), []wire.Status{wire.StatusOK})
	c.expireRequests(cluster.Instant(time.Minute))
	if _, sent := c.ship(cluster.Instant(time.Minute)); len(sent) != 1 {
		t.Error("a change is forgotten that nobody has confirmed")
	}
	if n := c.compareAll(cluster.Instant(time.Minute)); n != cluster.Partitions {
		t.Errorf("%d partitions are compared, want all", n)
	}
}

func TestOverflowedChangesAreFoundByComparing(t *testing.T) {
	c := newSyncedCore(t, 10)
	for i := range 12 {
		d := digest(i)
		c.HandleWrite(10*ms, &d, false)
	}
	if s := c.State(20 * ms); s.Queued != 10 || s.PartitionsBehind != 2 || s.Lag != 10*time.Millisecond {
		t.Fatalf("with room for 10 of 12 changes: %+v", s)
	}
	if x := c.NextComparison(20 * ms); x != nil {
		t.Error("compares while there is no room for what it finds")
	}
	id, sent := c.ship(20 * ms)
	c.ReceiveShipmentReply(21*ms, id, make([]wire.Status, len(sent)))
	x := c.NextComparison(22 * ms)
	c.ReceiveDifferingBuckets(c.BeginRequest(22*ms, x, nil), 1<<3)
	if x = c.NextComparison(23 * ms); x == nil || x.DifferingBuckets != 1<<3 {
		t.Fatalf("goes on with %+v, want the bucket that differs", x)
	}
	lost := digest(x.Partition)
	x.IsLastPage = true
	c.ReceiveOfferReply(24*ms, c.BeginRequest(23*ms, x, []record.Digest{lost, digest(99)}), []wire.Status{wire.StatusOK, wire.StatusExists})
	if _, sent := c.ship(25 * ms); len(sent) != 1 || sent[0] != lost {
		t.Errorf("ships %v, want %v", sent, lost)
	}
}

func TestViewChangesOnEitherSideCompare(t *testing.T) {
	c := newSyncedCore(t, 0)
	c.SetRemoteMasters(ms, cluster.ViewKey{Counter: 2}, func(int) cluster.NodeID { return remoteID })
	if n := c.compareAll(2 * ms); n != cluster.Partitions {
		t.Errorf("after a View change there %d partitions are compared, want all", n)
	}
	c.UpdateRoutes(3*ms, func(pid int) uint64 {
		switch pid {
		case 1:
			return 3 // served again
		case 2:
			return 2 // served by another node
		}
		return 1
	})
	if n := c.compareAll(4 * ms); n != 1 {
		t.Errorf("%d partitions are compared, want the one that began anew", n)
	}
	d := digest(2)
	c.HandleWrite(5*ms, &d, false)
	if _, sent := c.ship(6 * ms); sent != nil {
		t.Error("ships from a partition that another node serves")
	}
	if s := c.State(7 * ms); s.Lag != 0 {
		t.Errorf("lag %v for a partition that another node serves", s.Lag)
	}
}

func TestAHotRecordIsShippedFromASnapshot(t *testing.T) {
	c, d := newSyncedCore(t, 0), digest(9)
	c.HandleWrite(ms, &d, false)
	b, ok := c.NextBatch(2 * ms)
	if !ok || b.Items[0].Digest != d {
		t.Fatal("not sent")
	}
	c.RecordOutcome(2*ms, &b.Items[0], WriteInFlight)
	if take, _ := c.HandleWrite(3*ms, &d, false); !take {
		t.Fatal("nobody is asked for the record when its write has ended")
	}
	c.StoreSnapshot(wire.Shipment{Digest: d, Body: []byte("x")}, 1)
	if _, ok := c.Snapshot(&d, 3); ok {
		t.Error("a record that was taken before a View change counts after it")
	}
	c.StoreSnapshot(wire.Shipment{Digest: d, Body: []byte("old")}, 1)
	if take, _ := c.HandleWrite(4*ms, &d, false); !take {
		t.Error("a record that was taken is not taken again when it has changed")
	}
	if _, ok := c.Snapshot(&d, 1); ok {
		t.Error("a record that was taken counts after it has changed")
	}
	c.StoreSnapshot(wire.Shipment{Digest: d, Body: []byte("y")}, 1)
	for range 2 { // the record does not fit into the first frame
		b, _ = c.NextBatch(10 * ms)
		if s, ok := c.Snapshot(&d, 1); !ok || string(s.Body) != "y" {
			t.Errorf("got %q, %v", s.Body, ok)
		}
		c.Requeue(b.Items)
	}
	if _, sent := c.ship(11 * ms); len(sent) != 1 || c.snapshotCount != 0 {
		t.Errorf("%d records are sent and %d kept, want one and none", len(sent), c.snapshotCount)
	}
}

func TestEveryLapComparesAllPartitions(t *testing.T) {
	testmark.Slow(t)
	const lookEvery = 100 * time.Millisecond
	c := newSyncedCore(t, 0)
	n := 0
	for now := cluster.Instant(lookEvery); now < cluster.Instant(ComparisonPeriod); now = now.Add(lookEvery) {
		c.Tick(now)
		n += c.compareAll(now)
		if lag := c.State(now).Lag; lag != 0 {
			t.Fatalf("lag %v by a routine comparison", lag)
		}
	}
	if n < cluster.Partitions-5 || n > cluster.Partitions+5 {
		t.Errorf("%d comparisons in a lap, want %d", n, cluster.Partitions)
	}
}

func BenchmarkHandleWrite(b *testing.B) {
	c := New(0, marks{})
	i := 0
	for b.Loop() {
		d := digest(i % 100_000)
		c.HandleWrite(1, &d, false)
		i++
	}
}

func TestABatchRoughlyFillsAFrame(t *testing.T) {
	c := newSyncedCore(t, 0)
	for i := range 1000 {
		d := digest(i)
		c.HandleWrite(ms, &d, false)
	}
	for i := range 10 {
		b, _ := c.NextBatch(ms)
		if i == 0 && len(b.Items) != wire.MaxShipRecords || i == 9 && (len(b.Items) < 6 || len(b.Items) > 9) {
			t.Errorf("batch %d has %d records, of 10 KB each", i, len(b.Items))
		}
		fits := b.Items[:min(len(b.Items), 6)]
		for j := len(fits); j < len(b.Items); j++ {
			c.RecordOutcome(ms, &b.Items[j], Resend)
		}
		c.ReceiveShipmentReply(ms, c.RecordSent(ms, b.To, fits, 10_000*len(fits)), make([]wire.Status, len(fits)))
	}
}

// A frame may be sent over a new connection while its node still counts as down. That frame is not
// counted as in flight, so its response must not decrement the count.
func TestFramesInFlightAreCountedOnce(t *testing.T) {
	c := newSyncedCore(t, 0)
	d := digest(1)
	c.HandleWrite(10*ms, &d, false)
	b, _ := c.NextBatch(11 * ms)
	c.NodeDisconnected(11*ms, remoteID)
	id := c.RecordSent(11*ms, b.To, b.Items, 100)
	c.NodeConnected(remoteID)
	c.ReceiveShipmentReply(12*ms, id, []wire.Status{wire.StatusOK})
	frames := 0
	for i := range 2 * maxFramesInFlight {
		d := digest(i)
		c.HandleWrite(13*ms, &d, false)
		if _, sent := c.ship(13 * ms); sent != nil {
			frames++
		}
	}
	if frames != maxFramesInFlight {
		t.Errorf("%d frames in flight, want %d", frames, maxFramesInFlight)
	}
}

func TestAChangeIsMarkedUntilARecordIsToBeRead(t *testing.T) {
	c, d := newSyncedCore(t, 0), digest(5)
	waits := func(when string, want bool) {
		t.Helper()
		if got := c.isMarked(&d); got != want {
			t.Errorf("%s: marked %v, want %v", when, got, want)
		}
	}
	waits("nothing has changed", false)
	c.HandleWrite(10*ms, &d, false)
	waits("a change waits", true)
	b, _ := c.NextBatch(11 * ms)
	waits("the record is to be read", false)
	c.RecordOutcome(12*ms, &b.Items[0], Blocked)
	waits("it is to be read again", true)
	b, _ = c.NextBatch(200 * ms)
	c.RecordOutcome(200*ms, &b.Items[0], WriteInFlight)
	waits("HandleWrite has to ask for it", false)
	c.HandleWrite(202*ms, &d, false)
	c.StoreSnapshot(wire.Shipment{Digest: d}, 1)
	b, _ = c.NextBatch(203 * ms)
	c.HandleWrite(203*ms, &d, false)
	c.Requeue(b.Items)
	c.StoreSnapshot(wire.Shipment{Digest: d}, 1)
	waits("it was taken", false)

	d = digest(6)
	c.HandleWrite(10*ms, &d, false)
	c.SetDeclined(10*ms, true)
	waits("the other cluster wants nothing", false)
}
