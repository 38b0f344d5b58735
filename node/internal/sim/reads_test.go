package sim

import (
	"testing"
	"time"

	"headroom/node/internal/member"
	"headroom/node/wire"
)

// A touch reads its record from the device. Before the read completes, the record is replaced, as in a
// merge, and the new version is again only on the device.
func TestADelayedDeviceReadIsRevalidated(t *testing.T) {
	d := NewDataPlane(Config{Nodes: 1, Seed: 1}, DataConfig{Namespaces: []NamespaceConfig{{RF: 1, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 4096, Latency: 5 * time.Millisecond}}}})
	defer d.Close()
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	c := d.NewClient(1)
	_ = d.World.Run(200 * time.Millisecond) // a later call returns any error
	if err := d.WriteAllKeys(c); err != nil {
		t.Fatal(err)
	}
	s := d.World.Node(1).proc.namespaces[0]
	k := &d.keys[0].digest
	evict := func() {
		for i := 1; ; i++ {
			if _, _, _, ready := s.store.GetNonblocking(k, nil); !ready {
				return
			}
			other := &d.keys[i].digest
			m, b, _ := s.store.Get(other, nil)
			m.Version.Stamp++
			if err := s.store.Put(other, m, b); err != nil {
				t.Fatal(err)
			}
			if err := s.store.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	reads := func() uint64 { return s.store.Devices()[0].DeviceReads }
	evict()
	before := reads()
	q := wire.Request{Digest: *k, TTL: wire.TTLNever}
	s.p.core.Receive(discardConn{}, &member.Session{}, wire.Header{Kind: wire.KindTouch}, q.Append(nil))
	for reads() == before {
		if err := d.World.Run(10 * time.Microsecond); err != nil {
			t.Fatal(err)
		}
	}
	m, _ := s.store.Meta(k)
	m.Version.Stamp++
	if err := s.store.Put(k, m, encodeBody(77, 0)); err != nil {
		t.Fatal(err)
	}
	evict()
	_ = d.World.Run(10 * time.Second)
	now, b, _ := s.store.Get(k, nil)
	if writeID(b) != 77 || now.Generation != m.Generation+1 {
		t.Errorf("the touched record is write %d of generation %d, want 77 of %d", writeID(b), now.Generation, m.Generation+1)
	}
}
