package daemon

import (
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/disk"
)

// failableDevices gives each node the namespaces in list, each on one device that a test can fail and replace.
type failableDevices struct {
	dir     string
	list    []NamespaceConfig
	devices map[byte]map[string]disk.Device // by node and namespace
}

func newFailableDevices(t *testing.T, list ...NamespaceConfig) *failableDevices {
	return &failableDevices{dir: t.TempDir(), list: list, devices: map[byte]map[string]disk.Device{}}
}

func (f *failableDevices) configure(id byte, c *Config) {
	if f.devices[id] == nil {
		f.devices[id] = map[string]disk.Device{}
	}
	c.DataDir = filepath.Join(f.dir, c.Node.String())
	c.Namespaces = slices.Clone(f.list)
	for i := range c.Namespaces {
		ns := &c.Namespaces[i]
		if f.devices[id][ns.Name] == nil {
			f.devices[id][ns.Name] = reusable{disk.NewMemory(ns.Name, 4<<20, 4096)}
		}
		device := f.devices[id][ns.Name]
		ns.Devices, ns.WriteBlock = []string{ns.Name}, 128<<10
		ns.OpenDevice = func(string, int64) (disk.Device, error) { return device, nil }
	}
}

// fail fails the device of a node's namespace, and waits for the view change. The node's next process gets a new device.
func (f *failableDevices) fail(b *bubble, id byte, nsIndex int) {
	b.t.Helper()
	delete(f.devices[id], f.list[nsIndex].Name)
	b.nodes[id].namespaces[nsIndex].store.MarkDeviceFailed(0, syscall.EIO)
	b.await("a view that lists the failure", func() bool {
		return b.agreed(len(b.nodes)) && slices.Contains(b.nodes[id].Status().Namespaces[nsIndex].WithoutDevice, b.nodes[id].id.String())
	})
	b.await("the end of the migrations", func() bool { return b.nodes[id].core.WhyMigrating() == "" })
	time.Sleep(time.Second) // all members receive each other's progress
}

func (b *bubble) wantSafeToStop(id byte, want bool, reason string) {
	b.t.Helper()
	if safe, why := b.nodes[id].core.SafeToStop(); safe != want || !strings.Contains(why, reason) || strings.Contains(why, "quiesce") {
		b.t.Errorf("node %d: safe to stop = %v, %q; want %v, %q", id, safe, why, want, reason)
	}
}

// wantProbes checks the codes of /readyz?check=serving, /readyz and /readyz?check=redundant.
func (b *bubble) wantProbes(id byte, want ...int) {
	b.t.Helper()
	for i, query := range []string{"?check=serving", "", "?check=redundant"} {
		if code, body := probe(b.nodes[id], query); code != want[i] {
			b.t.Errorf("node %d: /readyz%s: %d %q, want %d", id, query, code, body, want[i])
		}
	}
}

const isOK, isDown = http.StatusOK, http.StatusServiceUnavailable

func TestWritesContinueWhileTheDevicesOfTwoNodesFailInTurn(t *testing.T) {
	testmark.Slow(t)
	f := newFailableDevices(t, NamespaceConfig{Name: "default"})
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		b.fill(20)
		for round, failed := range []byte{2, 1} { // first the principal
			healthy := 3 - failed
			f.fail(b, failed, 0)
			b.check(20*(round+1), same)
			b.fill(20 * (round + 2))
			b.wantSafeToStop(failed, true, "no working device")
			b.wantSafeToStop(healthy, false, "the only replica")
			b.wantProbes(failed, isOK, isDown, isDown)
			b.wantProbes(healthy, isOK, isOK, isDown)
			if s := b.nodes[healthy].Status(); s.Redundant || s.Namespaces[0].Copies[b.nodes[failed].id.String()] != 0 {
				t.Errorf("redundant = %v with the replicas %v, want false and none on node %d", s.Redundant, s.Namespaces[0].Copies, failed)
			}
			if _, err := b.nodes[failed].Quiesce(false); err == nil {
				t.Error("a node without a working device was unquiesced")
			}
			b.leave(failed)
			b.with = withSeed(f.configure, b.nodes[healthy].Addr())
			b.start(failed, 10+failed, 0)
			b.await("full redundancy", func() bool { return b.agreed(2) && b.allReady("?check=redundant")() })
		}
		b.check(60, same)
	})
}

func TestTheOtherNodesReplaceTheReplicasOfANodeWithoutADevice(t *testing.T) {
	testmark.Slow(t)
	for replicas, redundant := range map[int]int{2: isOK, 3: isDown} {
		f := newFailableDevices(t, NamespaceConfig{Name: "default", ReplicationFactor: replicas})
		inBubbleWith(t, 3, f.configure, func(b *bubble) {
			b.fill(20)
			f.fail(b, 1, 0)
			b.fill(40)
			b.wantProbes(2, isOK, isOK, redundant)
			b.wantSafeToStop(2, true, "another node")
			b.crash(2)
			b.await("a view of two", func() bool { return b.agreed(2) })
			b.check(40, same)
			b.fill(60)
		})
	}
}

func TestAFailedDeviceAffectsOnlyItsNamespace(t *testing.T) {
	testmark.Slow(t)
	f := newFailableDevices(t, NamespaceConfig{Name: "default"}, NamespaceConfig{Name: "other"})
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		b.fill(20)
		f.fail(b, 2, 0)
		b.fill(40)
		if s := b.nodes[2].Status(); s.Quiesced || s.Namespaces[1].Masters["node2"] == 0 {
			t.Errorf("quiesced = %v, masters of the other namespace = %v; want a share on node2", s.Quiesced, s.Namespaces[1].Masters)
		}
		b.wantProbes(2, isOK, isOK, isDown)
		b.wantSafeToStop(2, true, "another node")
		b.wantSafeToStop(1, false, "namespace default: this node holds the only replica")
		f.fail(b, 1, 1)
		b.fill(60)
		b.wantSafeToStop(2, false, "namespace other: this node holds the only replica")
		b.leave(1) // does not wait for a node that cannot take over
	})
}

func TestANodeWithoutADeviceKeepsItsVote(t *testing.T) {
	testmark.Slow(t)
	f := newFailableDevices(t, NamespaceConfig{Name: "default", Strong: true}, NamespaceConfig{Name: "rf3", ReplicationFactor: 3, Strong: true})
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		b.vote(2)
		b.fill(20)
		f.fail(b, 2, 0)
		f.fail(b, 2, 1)
		b.fill(40)
		b.check(40, same)
		b.wantSafeToStop(2, false, "quorum")
		b.crash(1)
		b.await("a view of one", func() bool { return b.agreed(1) })
		time.Sleep(time.Second)
		if got := b.nodes[2].Status().Namespaces[0].Strong; got.Served != 0 {
			t.Errorf("the tie-breaker serves %d partitions without a device, want none", got.Served)
		}
	})
}

func TestANamespaceWithoutAnyDeviceIsUnavailableAndNotRevived(t *testing.T) {
	testmark.Slow(t)
	f := newFailableDevices(t, NamespaceConfig{Name: "default", MissingFresh: true})
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		b.fill(20)
		f.fail(b, 1, 0)
		f.fail(b, 2, 0)
		view := b.nodes[1].View().Key
		time.Sleep(3 * time.Second)
		if now := b.nodes[1].View().Key; now != view {
			t.Errorf("the view keeps changing, from %v to %v", view, now)
		}
		if _, err := b.nodes[2].core.Revive("default"); err == nil {
			t.Error("revive succeeds although no node can store a replica")
		}
		b.wantProbes(1, isDown, isDown, isDown)
		b.wantSafeToStop(1, false, "unavailable")
		b.wantSafeToStop(2, false, "unavailable")
	})
}
