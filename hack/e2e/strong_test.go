package e2e

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
)

// strongRig starts a cluster under load, by default with a strong-consistency namespace and replication
// factor 2.
func strongRig(t *testing.T, cfg rig.Config) *rig.Rig {
	t.Helper()
	flags := map[string]string{"replication-factor": "2", "consistency": "strong"}
	maps.Copy(flags, cfg.Flags)
	cfg.Binary, cfg.Flags, cfg.Seed = program("node"), flags, 1
	cfg.WorkloadOverrides = []string{"records", "5k", "value-size", "200B", "mix.get", "50", "mix.update", "50"}
	return startUnderLoad(t, cfg)
}

// checkLinearizable stops the load and fails the test unless the recorded history is linearizable. It returns the
// numbers of failed and in-doubt operations.
func checkLinearizable(t *testing.T, r *rig.Rig, faults []rig.Fault) (failed, inDoubt int64) {
	t.Helper()
	report, failed, inDoubt := finishLoadWithReport(t, r, faults)
	var s result.Summary
	r.Driver.Summarize(report, &s)
	l := s.Audit.Linear
	if l == nil || !l.Promised || l.Operations == 0 {
		t.Fatalf("no history was judged: %+v", l)
	}
	t.Logf("%d operations on %d keys judged, %d histories undecided", l.Operations, l.Keys, l.Undecided)
	if l.Violations > 0 {
		dataError(t, "%d histories are not linearizable: %s", l.Violations, l.First)
	}
	return failed, inDoubt
}

func TestAnyNodeOfAStrongNamespaceMayBeKilled(t *testing.T) {
	r := strongRig(t, rig.Config{Nodes: 3, Rate: 1000})
	var faults []rig.Fault
	for _, n := range r.Cluster.Names() {
		faults = append(faults, injectFault(t, r, testbed.Kill, n))
		wait(t, 2*time.Second)
		faults = append(faults, injectFault(t, r, testbed.Restart, n))
		awaitRedundancy(t, r)
	}
	checkLinearizable(t, r, faults)
}

// register tracks a record that clients on both sides of a network partition write. The record's value is the
// sequence number of the last applied write, so a stale read is recognizable.
type register struct {
	mu    sync.Mutex // held during a write, so that the writes are totally ordered
	last  int64      // sequence number of the last write sent
	acked atomic.Int64
}

const strongKeys = 40

func registerKey(i int) client.Key {
	return client.Key{Set: "strong", Value: record.Int(int64(i))}
}

// strongSide is the client on one side of a network partition, with its operation counts.
type strongSide struct {
	name                                string
	c                                   *client.Client
	timeout                             time.Duration // timeout of each operation
	written, read                       atomic.Int64
	writtenInPartition, readInPartition atomic.Int64 // successful operations during the network partition
	stale, doubt, other                 atomic.Int64
}

// work reads and writes registers until ctx ends.
func (s *strongSide) work(ctx context.Context, seed uint64, keys []register, apart *atomic.Bool) {
	r := rand.New(rand.NewPCG(seed, 7))
	for ctx.Err() == nil {
		i := r.IntN(len(keys))
		if k := &keys[i]; r.IntN(2) == 0 {
			s.write(ctx, registerKey(i), k, apart)
		} else {
			s.checkRead(ctx, registerKey(i), k, apart)
		}
		_ = sleep(ctx, 5*time.Millisecond)
	}
}

// write writes the record's next sequence number, conditional on the record's generation. An in-doubt write
// therefore takes effect before the next write, or never.
func (s *strongSide) write(ctx context.Context, key client.Key, k *register, apart *atomic.Bool) {
	if !k.mu.TryLock() {
		return
	}
	defer k.mu.Unlock()
	began := apart.Load()
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	old, err := s.c.Get(ctx, key)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		s.other.Add(1)
		return
	}
	k.last++
	switch err := s.c.Put(ctx, key, []record.Bin{{Name: "seq", Value: record.Int(k.last)}}, client.WithGeneration(old.Generation)); {
	case err == nil:
		k.acked.Store(k.last)
		s.written.Add(1)
		if began && apart.Load() {
			s.writtenInPartition.Add(1)
		}
	case errors.Is(err, client.ErrInDoubt):
		s.doubt.Add(1)
	default:
		s.other.Add(1)
	}
}

func (s *strongSide) checkRead(ctx context.Context, key client.Key, k *register, apart *atomic.Bool) {
	acked, began := k.acked.Load(), apart.Load()
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	r, err := s.c.Get(ctx, key)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		s.other.Add(1)
		return
	}
	s.read.Add(1)
	if began && apart.Load() {
		s.readInPartition.Add(1)
	}
	v, _ := r.Get("seq")
	if n, _ := v.Int(); n < acked {
		s.stale.Add(1)
	}
}

// The network partitions five nodes into groups of two and three. Clients on both sides read and write the
// same records.
func TestOneSideOfASplitAnswersForAStrongNamespace(t *testing.T) {
	testmark.Exhaustive(t)
	m := newMachines(t, 5, "--consistency", "strong")
	m.startNodes(t)
	m.await(t, time.Minute)
	m.command(t, 1, "roster", "set", "--nodes", "all")
	m.await(t, time.Minute)
	sides := []*strongSide{{name: "two", timeout: opTimeout}, {name: "three", timeout: opTimeout}}
	keys, apart := make([]register, strongKeys), &atomic.Bool{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for i, s := range sides {
		s.c = m.dial(t, s.name, []int{m.clientA(), m.clientB()}[i], []int{1, 3}[i])
		for w := range 10 {
			wg.Go(func() { s.work(ctx, uint64(100*i+w), keys, apart) })
		}
	}
	wait(t, 2*time.Second)
	m.attachToSide(t, "right") // isolates machines 3 to 5 from the others
	wait(t, 3*time.Second)
	apart.Store(true)
	wait(t, 5*time.Second)
	majorityServed := func() bool {
		return sides[1].writtenInPartition.Load() >= 100 && sides[1].readInPartition.Load() >= 100
	}
	for deadline := time.Now().Add(settleLimit); !majorityServed() && time.Now().Before(deadline); {
		wait(t, 100*time.Millisecond)
	}
	apart.Store(false)
	m.attachToSide(t, "left")
	m.await(t, time.Minute)
	wait(t, time.Second)
	cancel()
	wg.Wait()
	checkRegisters(t, sides, keys)
	if sides[0].writtenInPartition.Load()+sides[0].readInPartition.Load() != 0 || !majorityServed() {
		t.Error("while apart, the side of three should answer, and the side of two nothing")
	}
	if t.Failed() {
		t.Log(m.logs())
	}
}

// checkRegisters fails the test if a read was stale, or an acknowledged write is lost.
func checkRegisters(t *testing.T, sides []*strongSide, keys []register) {
	t.Helper()
	for _, s := range sides {
		t.Logf("side of %s: %d written, %d read; apart %d and %d; in doubt %d, refused %d",
			s.name, s.written.Load(), s.read.Load(), s.writtenInPartition.Load(), s.readInPartition.Load(),
			s.doubt.Load(), s.other.Load())
		if n := s.stale.Load(); n > 0 {
			t.Errorf("side of %s: %d stale reads", s.name, n)
		}
	}
	for i := range keys {
		r, err := sides[0].c.Get(t.Context(), registerKey(i))
		v, _ := r.Get("seq")
		if n, _ := v.Int(); err != nil || n < keys[i].acked.Load() {
			t.Errorf("record %d is %d, %v: write %d was acknowledged", i, n, err, keys[i].acked.Load())
		}
	}
}
