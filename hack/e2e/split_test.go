package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// The split test partitions the network into two sides with one client each. Shared keys are written by both
// sides, but only during the partition. Each side also has its own keys, which only that side writes,
// throughout the test. The test therefore knows every acknowledged write that a merge discards: it is the
// older of two writes to a shared key.
const (
	sharedKeys        = 600
	ownKeys           = 300 // per side
	workersPerSide    = 50
	opTimeout         = 400 * time.Millisecond // short, because a third of the data partitions are on the other side
	partitionDuration = 10 * time.Second
)

// value is the content of a record: the side that wrote it, and that side's sequence number for the key.
type value struct {
	side string
	seq  int64
}

func (v value) bins() []record.Bin {
	return []record.Bin{{Name: "side", Value: record.String(v.side)}, {Name: "seq", Value: record.Int(v.seq)}}
}

func valueOf(r *client.Record) (v value, err error) {
	side, ok1 := r.Get("side")
	seq, ok2 := r.Get("seq")
	if !ok1 || !ok2 {
		return v, errors.New("a record without its bins")
	}
	v.side, _ = side.Str()
	v.seq, _ = seq.Int()
	return v, nil
}

// keyWrites tracks one side's writes to one key.
type keyWrites struct {
	sent, acked int64
	ackedAt     time.Time // comparable across sides, which share one wall clock in this test
	inDoubt     bool      // a write is in doubt
	cutting     bool      // a write was in flight while the network was cut
}

// side is one half of the cluster with its client.
type side struct {
	name    string
	c       *client.Client
	members []int

	mu     sync.Mutex // guards the fields below
	shared [sharedKeys]keyWrites
	own    [ownKeys]keyWrites
	after  [sharedKeys]value // first value read for each shared key after the merge
	finds  map[string]int
	notes  []string
	ops    map[string]int
}

// splitTest holds the test's options and its current phase, which the workers follow.
type splitTest struct {
	phase       atomic.Int32
	pauseWrites bool          // pause writes while the cut takes effect, so that no write is ambiguous
	healDelay   time.Duration // minimum delay before node 2 can reach node 4 again; zero heals all links at once
	sides       [2]*side
}

const (
	phaseConnected   int32 = iota // before the network is cut
	phaseCutting                  // the network is being cut, and the sides have not formed their own views yet
	phasePartitioned              // each side has its own view, and writes the shared keys
	phaseHealing                  // writes to the shared keys have stopped
	phaseMerged                   // both clients see one view of four nodes
	phaseDone
)

func (s *side) addFinding(what, format string, args ...any) {
	s.finds[what]++
	if len(s.notes) < 20 {
		s.notes = append(s.notes, what+": "+fmt.Sprintf(format, args...))
	}
}

func sharedKey(i int) client.Key {
	return client.Key{Set: "split", Value: record.String(fmt.Sprintf("shared%d", i))}
}

func (s *side) ownKey(i int) client.Key {
	return client.Key{Set: "split", Value: record.String(fmt.Sprintf("%s%d", s.name, i))}
}

// write writes the next value of one of this worker's keys and records the outcome in w.
func (s *side) write(ctx context.Context, a *splitTest, key client.Key, w *keyWrites) {
	s.mu.Lock()
	w.sent++
	v := value{s.name, w.sent}
	s.mu.Unlock()
	began := a.phase.Load()
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	err := s.c.Put(ctx, key, v.bins())
	s.mu.Lock()
	defer s.mu.Unlock()
	if began == phaseCutting || !a.pauseWrites && began == phaseConnected && a.phase.Load() != phaseConnected {
		w.cutting = true
	}
	switch {
	case err == nil:
		w.acked, w.ackedAt = v.seq, time.Now()
		s.ops["write"]++
	case errors.Is(err, client.ErrInDoubt):
		w.inDoubt = true
		s.ops["write in doubt"]++
	default:
		s.ops["write failed"]++
	}
}

// read returns the value of a key, and whether the read succeeded.
func (s *side) read(ctx context.Context, key client.Key) (value, bool) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	r, err := s.c.Get(ctx, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, client.ErrNotFound):
		s.addFinding("false not found", "%v on side %s", key.Value, s.name)
		return value{}, false
	case err != nil:
		s.ops["read failed"]++
		return value{}, false
	}
	v, err := valueOf(&r)
	if err != nil {
		s.addFinding("corrupt", "%v: %v", key.Value, err)
		return value{}, false
	}
	s.ops["read"]++
	return v, true
}

// checkFreshRead reads a key that only this side can currently change. It reports a stale read if the value is older
// than the last write acknowledged before the read began.
func (s *side) checkFreshRead(ctx context.Context, key client.Key, w *keyWrites) {
	s.mu.Lock()
	acked := w.acked
	s.mu.Unlock()
	v, ok := s.read(ctx, key)
	if !ok || acked == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.side != s.name || v.seq < acked {
		s.addFinding("stale read", "%v on side %s: read %v, acknowledged %d", key.Value, s.name, v, acked)
	}
}

// checkReadAfterMerge reads a shared key after the merge. Writes to the key have stopped, so all reads on both sides
// must return the same value.
func (s *side) checkReadAfterMerge(ctx context.Context, a *splitTest, i int) {
	v, ok := s.read(ctx, sharedKey(i))
	if !ok {
		return
	}
	for _, o := range a.sides {
		o.mu.Lock()
		first := o.after[i]
		if first.side == "" && o == s {
			o.after[i] = v
		}
		o.mu.Unlock()
		if first.side != "" && first != v {
			s.mu.Lock()
			s.addFinding("stale read after the merge", "shared%d on side %s: %v, before %v on side %s", i, s.name, v, first, o.name)
			s.mu.Unlock()
		}
	}
}

// work runs one worker, which owns every key i with i % workersPerSide == id.
func (s *side) work(ctx context.Context, a *splitTest, id int) {
	r := rand.New(rand.NewPCG(uint64(id), uint64(len(s.name))<<8|uint64(s.name[0])))
	pick := func(n int) int { return r.IntN(n/workersPerSide)*workersPerSide + id }
	for ctx.Err() == nil {
		phase := a.phase.Load()
		i, j := pick(sharedKeys), pick(ownKeys)
		switch r.IntN(4) {
		case 0:
			if phase != phaseCutting || !a.pauseWrites {
				s.write(ctx, a, s.ownKey(j), &s.own[j])
			}
		case 1:
			s.checkFreshRead(ctx, s.ownKey(j), &s.own[j])
		case 2:
			if phase == phasePartitioned {
				s.write(ctx, a, sharedKey(i), &s.shared[i])
			}
		case 3:
			switch phase {
			case phasePartitioned:
				s.checkFreshRead(ctx, sharedKey(i), &s.shared[i])
			case phaseMerged:
				s.checkReadAfterMerge(ctx, a, i)
			default:
				s.read(ctx, sharedKey(i))
			}
		}
		_ = sleep(ctx, 10*time.Millisecond)
		if a.phase.Load() == phaseDone {
			return
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitViewSize waits until the side's client has a view of n members.
func (s *side) awaitViewSize(t *testing.T, n int, limit time.Duration) {
	t.Helper()
	began := time.Now()
	for len(s.c.Members()) != n {
		if time.Since(began) > limit {
			t.Fatalf("side %s sees %d members after %v, want %d", s.name, len(s.c.Members()), limit, n)
		}
		wait(t, 5*time.Millisecond)
	}
}

func newSide(t *testing.T, m *machines, name string, machine int, members ...int) *side {
	t.Helper()
	return &side{name: name, c: m.dial(t, name, machine, members...), members: members, finds: map[string]int{}, ops: map[string]int{}}
}

// prepare writes every key once.
func (s *side) prepare(t *testing.T) {
	t.Helper()
	put := func(key client.Key, v value) {
		if err := s.c.Put(t.Context(), key, v.bins()); err != nil {
			t.Fatal(err)
		}
	}
	for i := range ownKeys {
		s.own[i] = keyWrites{sent: 1, acked: 1}
		put(s.ownKey(i), value{s.name, 1})
	}
	if s.name == "A" {
		for i := range sharedKeys {
			put(sharedKey(i), value{"both", 1})
		}
	}
}

func TestASplitHealsWithEveryDiscardedWriteCounted(t *testing.T) {
	testmark.Exhaustive(t)
	runSplitTest(t, &splitTest{pauseWrites: true})
}

// Node 1 joins the other side before node 2 does. Node 2 has writes in flight at that moment,
// which their clients resend to the other side. heal fails the test if that view does not form.
func TestASplitThatHealsInTwoViewsIsNotCountedTooLow(t *testing.T) {
	testmark.Exhaustive(t)
	runSplitTest(t, &splitTest{pauseWrites: true, healDelay: 1500 * time.Millisecond})
}

// A write that is in flight when the network is cut may be applied on both sides, so the expected conflict
// count is a range. The test mainly checks that no write is lost, and that no read is stale or falsely "not
// found".
func TestASplitUnderWritesLosesNothing(t *testing.T) { runSplitTest(t, &splitTest{}) }

// defaultReplicas is the default replication factor.
const defaultReplicas = 2

var threeMembers = regexp.MustCompile(`\[node\d node\d node\d\]`)

// mergedInTwoViews reports whether the sides merged in two views, whichever node joined last. It reads
// each node's log from the last view of the node's own side.
func (m *machines) mergedInTwoViews() bool {
	for log := range strings.SplitSeq(m.logs(), "--- node") {
		apart := max(strings.LastIndex(log, "[node2 node1]"), strings.LastIndex(log, "[node4 node3]"))
		if apart >= 0 && threeMembers.MatchString(log[apart:]) {
			return true
		}
	}
	return false
}

func runSplitTest(t *testing.T, a *splitTest) {
	t.Helper()
	m := newMachines(t, splitTestNodes)
	m.flags = []string{"--consistency", "available"}
	m.startNodes(t)
	m.await(t, time.Minute)
	a.sides = [2]*side{newSide(t, m, "A", m.clientA(), 1, 2), newSide(t, m, "B", m.clientB(), 3, 4)}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer a.phase.Store(phaseDone)
	for _, s := range a.sides {
		s.awaitViewSize(t, splitTestNodes, settleLimit)
		s.prepare(t)
	}
	for _, s := range a.sides {
		for id := range workersPerSide {
			wg.Go(func() { s.work(t.Context(), a, id) })
		}
	}
	wait(t, time.Second)
	partitionAndHeal(t, m, a)
	a.phase.Store(phaseDone)
	wg.Wait()
	m.await(t, redundancyTimeout)
	checkFinalValues(t, m, a)
}

// partitionAndHeal partitions the network, lets both sides write, heals the partition and waits for the merge.
func partitionAndHeal(t *testing.T, m *machines, a *splitTest) {
	t.Helper()
	a.phase.Store(phaseCutting)
	if a.pauseWrites {
		wait(t, 2*opTimeout) // let in-flight operations finish
	}
	began := time.Now()
	m.attachToSide(t, "right")
	for _, s := range a.sides {
		s.awaitViewSize(t, 2, settleLimit)
	}
	t.Logf("two Views %v after the cut", time.Since(began).Round(time.Millisecond))
	a.phase.Store(phasePartitioned)
	wait(t, partitionDuration)
	a.phase.Store(phaseHealing)
	wait(t, 2*opTimeout) // let in-flight writes to shared keys finish
	began = time.Now()
	m.heal(t, a.healDelay)
	for _, s := range a.sides {
		s.awaitViewSize(t, splitTestNodes, settleLimit)
	}
	t.Logf("one View %v after the heal", time.Since(began).Round(time.Millisecond))
	a.phase.Store(phaseMerged)
	m.await(t, redundancyTimeout)
	t.Logf("full redundancy %v after the heal", time.Since(began).Round(10*time.Millisecond))
	wait(t, 2*time.Second)
}

// writeOutcomes counts the outcomes of the writes made during the network partition.
type writeOutcomes struct {
	both, atLeast, atMost, olderWon, wonByA, lost int

	olderBy time.Duration // largest margin by which a winning write was acknowledged before the losing one
}

// checkFinalValues reads all keys back and compares them with the acknowledged writes.
func checkFinalValues(t *testing.T, m *machines, a *splitTest) {
	t.Helper()
	var v writeOutcomes
	for i := range sharedKeys {
		v.checkSharedKey(t, a, i)
	}
	for _, s := range a.sides {
		for i := range ownKeys {
			v.checkOwnKey(t, s, i)
		}
		t.Logf("side %s: %v", s.name, s.ops)
		for what, n := range s.finds {
			t.Errorf("side %s: %s: %d", s.name, what, n)
		}
		for _, note := range s.notes {
			t.Log(note)
		}
	}
	got := int(m.conflicts(t))
	t.Logf("%d keys were written and acknowledged on both sides; the older write won on %d, side A's on %d; conflicts_discarded %d, want %d to %d",
		v.both, v.olderWon, v.wonByA, got, v.atLeast, v.atMost)
	if v.olderBy > opTimeout { // within opTimeout, the write acknowledged later may have the earlier timestamp
		t.Errorf("a write won against one that was acknowledged %v later", v.olderBy)
	}
	if m.mergedInTwoViews() { // each merge may count a record once per replica that it reconciles
		v.atMost *= defaultReplicas
	}
	if got < v.atLeast || got > v.atMost {
		t.Errorf("conflicts_discarded = %d, want %d to %d", got, v.atLeast, v.atMost)
	}
	if v.lost > 0 {
		t.Errorf("%d acknowledged writes are lost and were in no conflict", v.lost)
	}
	if v.both == 0 {
		t.Error("no key was written on both sides: the test shows nothing")
	}
	if t.Failed() {
		t.Log(m.logs())
	}
}

func readFinal(t *testing.T, s *side, key client.Key) value {
	t.Helper()
	r, err := s.c.Get(t.Context(), key)
	if err != nil {
		t.Errorf("final read of %v: %v", key.Value, err)
		return value{}
	}
	v, err := valueOf(&r)
	if err != nil {
		t.Error(err)
	}
	return v
}

func (o *writeOutcomes) checkSharedKey(t *testing.T, a *splitTest, i int) {
	t.Helper()
	final := readFinal(t, a.sides[i%2], sharedKey(i))
	wrote, might := 0, 0
	for _, s := range a.sides {
		w := &s.shared[i]
		if w.acked > 0 {
			wrote++
		}
		if w.acked > 0 || w.inDoubt {
			might++
		}
		if first := s.after[i]; first.side != "" && first != final {
			t.Errorf("stale: shared%d was %v after the merge on side %s, is %v", i, first, s.name, final)
		}
		if w.acked > 0 && final.side == s.name && final.seq < w.acked || w.acked > 0 && final.side == "both" {
			o.lost++
		}
	}
	if wrote == 1 && final.side != "both" { // only one side has an acknowledged write
		for _, s := range a.sides {
			if w := &s.shared[i]; w.acked > 0 && final.side != s.name && might == 1 {
				o.lost++
			}
		}
	}
	if might == 2 {
		o.atMost++
	}
	if wrote == 2 {
		o.both++
		o.atLeast++
		if final.side == "A" {
			o.wonByA++
		}
		wA, wB := a.sides[0].shared[i].ackedAt, a.sides[1].shared[i].ackedAt
		if by := wB.Sub(wA); final.side == "A" && by > 0 || final.side == "B" && by < 0 {
			o.olderWon++
			if !a.sides[0].shared[i].inDoubt && !a.sides[1].shared[i].inDoubt { // an in-doubt write may have won, and be later than ackedAt
				o.olderBy = max(o.olderBy, by.Abs())
			}
		}
	}
}

func (o *writeOutcomes) checkOwnKey(t *testing.T, s *side, i int) {
	t.Helper()
	w := &s.own[i]
	if final := readFinal(t, s, s.ownKey(i)); final.side != s.name || final.seq < w.acked {
		o.lost++
		t.Logf("lost: %s%d is %v, acknowledged %d", s.name, i, final, w.acked)
	}
	// A write that was in flight when the network was cut may have been applied on the other side, while its
	// retry was acknowledged on this side.
	if w.cutting {
		o.atMost++
	}
}
