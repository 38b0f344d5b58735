package daemon

import (
	"context"
	"headroom/node/status"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/disk"
	"headroom/node/record"
)

// putSized writes a record with a value of size bytes.
func (b *bubble) putSized(key, size int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return b.c.Put(ctx, client.Key{Value: record.Int(int64(key))},
		[]record.Bin{{Name: "v", Value: record.Int(int64(key))}, {Name: "pad", Value: record.Bytes(make([]byte, size))}})
}

// sumOver adds up a figure of the first namespace over all nodes.
func (b *bubble) sumOver(f func(ns *status.Namespace) int) (sum int) {
	for _, n := range b.nodes {
		sum += f(&n.Status().Namespaces[0])
	}
	return sum
}

func (b *bubble) redundant() bool {
	for _, n := range b.nodes {
		if s := n.Status(); !s.Redundant || len(s.Members) != len(b.nodes) {
			return false
		}
	}
	return true
}

// waitsFor reports whether all nodes say that migrations wait for that reason.
func (b *bubble) waitsFor(reason string) bool {
	for _, n := range b.nodes {
		if s := n.Status(); s.Waiting != reason || len(s.Members) != len(b.nodes) {
			return false
		}
	}
	return true
}

// leave stops a node as SIGTERM does, and checks that it does not wait for the drain timeout.
func (b *bubble) leave(id byte) {
	b.t.Helper()
	if !b.nodes[id].Leave(context.Background()) {
		b.t.Errorf("node %d left without handing over", id)
	}
	delete(b.nodes, id)
}

// reusable is a device that survives its node.
type reusable struct{ disk.Device }

func (reusable) Close() error { return nil }

// onMemoryDevices gives each node a data directory and a device of size bytes.
func onMemoryDevices(t *testing.T, size int64) func(id byte, c *Config) {
	dir, devices := t.TempDir(), map[byte]disk.Device{}
	return func(id byte, c *Config) {
		if devices[id] == nil {
			devices[id] = reusable{disk.NewMemory("dev", size, 4096)}
		}
		c.DataDir = filepath.Join(dir, c.Node.String())
		c.Namespaces = []NamespaceConfig{{Name: "default", Devices: []string{"dev"}, WriteBlock: 128 << 10,
			OpenDevice: func(string, int64) (disk.Device, error) { return devices[id], nil }}}
	}
}

func TestReReplicationDoesNotStopWrites(t *testing.T) {
	testmark.Slow(t)
	const size = 7000
	for name, with := range map[string]func(byte, *Config){
		"memory":  func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", MemoryLimit: 6 << 20}} },
		"devices": onMemoryDevices(t, 8<<20),
	} {
		t.Run(name, func(t *testing.T) {
			inBubbleWith(t, 3, with, func(b *bubble) {
				keys := 0
				for ; keys%20 != 0 || b.sumOver(func(ns *status.Namespace) int { return int(ns.FilledPct) }) < 3*72; keys++ {
					if err := b.putSized(keys, size); err != nil {
						t.Fatal(err)
					}
				}
				b.leave(3)
				b.await("under-replication for lack of space", func() bool { return b.waitsFor(WaitingNoRoom) })
				for k := range keys + 10 { // updates must not complete the declined copies
					if err := b.putSized(k, size); err != nil {
						t.Fatalf("put %d: %v", k, err)
					}
				}
				if n := b.sumOver(func(ns *status.Namespace) int { return ns.Migrations.UnderReplicated }); n == 0 ||
					b.nodes[1].Status().Redundant {
					t.Errorf("status reports %d under-replicated partitions, or full redundancy", n)
				}
				if safe, why := b.nodes[1].SafeToStop(); safe || !strings.Contains(why, "no space") {
					t.Errorf("SafeToStop = %v, %q; want no, for lack of space", safe, why)
				}
				b.start(3, 13, 3)
				b.await("full redundancy", b.redundant)
				b.check(keys, same)
			})
		})
	}
}

func TestReReplicationResumesWhenThereIsSpace(t *testing.T) {
	testmark.Slow(t)
	limit := func(bytes int64) []NamespaceConfig { return []NamespaceConfig{{Name: "default", MemoryLimit: bytes}} }
	inBubbleWith(t, 3, func(_ byte, c *Config) { c.Namespaces = limit(4 << 20) }, func(b *bubble) {
		for k := range 560 {
			if err := b.putSized(k, 7000); err != nil {
				t.Fatal(err)
			}
		}
		b.nodes[3].Close()
		delete(b.nodes, 3)
		b.await("under-replication for lack of space", func() bool { return b.waitsFor(WaitingNoRoom) })
		for _, n := range b.nodes {
			if err := n.Apply(Config{Namespaces: limit(16 << 20)}, nil); err != nil {
				t.Fatal(err)
			}
		}
		b.await("full redundancy", b.redundant)
		if got := b.sumOver(func(ns *status.Namespace) int { return int(ns.Records) }); got != 2*560 {
			t.Errorf("the nodes hold %d records, want two copies of 560", got)
		}
	})
}

// Copies also move when the replication factor rises, and when a node joins.
func TestOtherFillsDoNotStopWrites(t *testing.T) {
	testmark.Slow(t)
	for name, change := range map[string]func(c *NamespaceConfig){
		"a higher replication factor": func(c *NamespaceConfig) { c.ReplicationFactor = 3 },
		"a smaller node":              func(c *NamespaceConfig) { c.MemoryLimit = 3 << 20 },
	} {
		t.Run(name, func(t *testing.T) {
			ns := NamespaceConfig{Name: "default", MemoryLimit: 6 << 20}
			inBubbleWith(t, 3, func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{ns} }, func(b *bubble) {
				const keys = 800
				for k := range keys {
					if err := b.putSized(k, 7000); err != nil {
						t.Fatal(err)
					}
				}
				b.nodes[3].Close() // the principal, whose replication factor applies
				change(&ns)
				b.start(3, 13, 3)
				b.await("declined copies", func() bool { return b.sumOver(func(ns *status.Namespace) int { return ns.Migrations.NoRoom }) > 0 })
				time.Sleep(5 * time.Second) // of the bubble
				for k := range keys {
					if err := b.putSized(k, 7000); err != nil {
						t.Fatalf("put %d: %v", k, err)
					}
				}
				b.check(keys, same)
			})
		})
	}
}

func bytesMoved(ns *status.Namespace) int { return int(ns.Migrations.BytesMoved) }

func TestARestartWithinTheFillDelayMovesNoData(t *testing.T) {
	testmark.Slow(t)
	onDevices := onMemoryDevices(t, 8<<20)
	inBubbleWith(t, 3, func(id byte, c *Config) {
		onDevices(id, c)
		c.MigrateFillDelay = time.Minute
	}, func(b *bubble) {
		b.fill(300)
		b.await("full redundancy", b.redundant)
		b.leave(3)
		b.await("the fill delay", func() bool { return b.waitsFor(WaitingFillDelay) })
		time.Sleep(5 * time.Second) // of the bubble
		b.check(300, same)
		if safe, why := b.nodes[1].SafeToStop(); safe {
			t.Errorf("a second node is safe to stop: %s", why)
		}
		b.start(3, 13, 3)
		b.await("full redundancy", b.redundant)
		if moved := b.sumOver(bytesMoved); moved != 0 {
			t.Errorf("%d bytes were migrated, want none", moved)
		}
		b.check(300, same)
	})
}

func TestFillsBeginWhenTheDelayEnds(t *testing.T) {
	testmark.Slow(t)
	for name, end := range map[string]func(b *bubble){
		"expired": func(*bubble) { time.Sleep(5 * time.Second) }, // of the bubble
		"set to zero": func(b *bubble) {
			for _, n := range b.nodes {
				_ = n.Apply(Config{}, nil) // the zero Config is valid
			}
			time.Sleep(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubbleWith(t, 3, func(_ byte, c *Config) { c.MigrateFillDelay = 6 * time.Second }, func(b *bubble) {
				records := func(ns *status.Namespace) int { return int(ns.Records) }
				b.fill(100)
				b.nodes[3].Close()
				delete(b.nodes, 3)
				b.await("the fill delay", func() bool { return b.waitsFor(WaitingFillDelay) })
				before := b.sumOver(records)
				for k := 100; k < 150; k++ {
					if err := b.put(k, k); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * time.Second)
				if added, moved := b.sumOver(records)-before, b.sumOver(bytesMoved); added != 2*50 || moved != 0 {
					t.Errorf("during the delay 50 writes made %d copies and %d bytes were migrated, want 100 and 0", added, moved)
				}
				end(b)
				if got := b.sumOver(records); got != 2*150 || !b.redundant() {
					t.Errorf("after the delay the nodes hold %d records, want two copies of 150 and full redundancy", got)
				}
			})
		})
	}
}

func TestANodeThatReturnsEmptyIsFilledWithoutDelay(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, func(_ byte, c *Config) { c.MigrateFillDelay = time.Hour }, func(b *bubble) {
		b.fill(100)
		b.leave(3)
		b.start(3, 13, 3)
		b.await("full redundancy", b.redundant)
		b.check(100, same)
	})
}

func TestTheOnlyCopyIsHandedOverWithoutDelay(t *testing.T) {
	inBubbleWith(t, 3, func(_ byte, c *Config) {
		c.MigrateFillDelay, c.Namespaces = time.Hour, []NamespaceConfig{{Name: "default", ReplicationFactor: 1}}
	}, func(b *bubble) {
		b.fill(100)
		b.leave(3)
		b.check(100, same)
	})
}

func TestStoppingAllNodesAtOnceDoesNotWaitForTheDrainTimeout(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, onMemoryDevices(t, 8<<20), func(b *bubble) {
		b.fill(100)
		began := time.Now()
		var wg sync.WaitGroup
		for _, n := range b.nodes {
			wg.Go(func() { n.Leave(context.Background()) })
		}
		wg.Wait()
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("stopping took %v of virtual time", took)
		}
		onDevices := b.with
		b.with = func(id byte, c *Config) {
			onDevices(id, c)
			c.Seeds = []string{b.net.addr(11).String(), b.net.addr(12).String(), b.net.addr(13).String()}
		}
		for id := byte(1); id <= 3; id++ {
			b.start(id, 10+id, 3)
		}
		b.await("full redundancy after the restart", b.redundant)
		if held := b.sumOver(func(ns *status.Namespace) int { return int(ns.Records) }); held != 2*100 {
			t.Errorf("the nodes hold %d records after the restart, want two copies of 100", held)
		}
	})
}
