package migrate

import (
	"fmt"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

var bothNodes = []int{1, 2}

// leaveAndReturn takes node 2 out of the cluster while change runs. It returns the bytes of the resynchronization.
func (w *world) leaveAndReturn(change func()) int {
	w.commit(1)
	w.settle(time.Minute)
	change()

	w.sentBytes = 0
	w.commit(1, 2)
	w.settle(10 * time.Minute)
	w.check(1, 2)
	for pid := range cluster.Partitions {
		var a, b [wire.SubBuckets]uint64
		w.nodes[0].engine.BucketHashes(pid, &a)
		w.nodes[1].engine.BucketHashes(pid, &b)
		if a != b {
			w.t.Fatalf("the replicas of partition %d differ", pid)
		}
	}
	return w.sentBytes
}

func TestResynchronizationCostsAtMostTwiceWhatWasMissed(t *testing.T) {
	testmark.Slow(t)
	// At the second size, a bucket has more versions than fit into a message.
	for _, records := range []int{500_000, 1_200_000} {
		t.Run(fmt.Sprint(records), func(t *testing.T) {
			w := newWorld(t, 1, 2)
			w.commit(1, 2)
			for i := range records {
				w.write(bothNodes, 7, i, 0, false) // the size of an unchanged record has no effect
			}

			changed := records / 1000
			sent := w.leaveAndReturn(func() {
				for i := range changed {
					w.write([]int{1}, 7, i, 1024, false)
				}
			})

			ratio := float64(sent) / float64(changed*1024)
			t.Logf("%d bytes, %.2f times the changed records; %d index entries read, at most %d in one call",
				sent, ratio, w.entriesRead, w.maxEntriesPerCall)
			if ratio > 2 || w.sent() != uint64(changed) {
				t.Errorf("%d records sent for %d changed ones, with %.2f times their size; want at most 2", w.sent(), changed, ratio)
			}
			if w.maxEntriesPerCall > 4*defaultEntriesPerComparison {
				t.Errorf("one call read %d index entries", w.maxEntriesPerCall)
			}
		})
	}
}

// The replicas overlap in any way, including that one has a thousand times the records of the other.
func TestComparisonsFindEveryDifferenceInBoundedSteps(t *testing.T) {
	testmark.Slow(t)
	seeds := uint64(60)
	if testing.Short() {
		seeds = 8
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := newWorld(t, seed, 2)
			w.onDevices(seed)
			w.breaks = []float64{0, 0.02}[w.rng.IntN(2)]
			w.oneBucket = true
			step := 1 << w.rng.IntN(8)
			for _, n := range w.nodes {
				n.core.cfg.EntriesPerComparison = step
			}
			writeSome := func(group ...int) {
				for range 1 << (3 * w.rng.IntN(5)) {
					w.write(group, 7, w.rng.IntN(8000), 10, w.rng.IntN(8) == 0)
				}
			}

			w.commit(1, 2)
			writeSome(1, 2)
			w.leaveAndReturn(func() {
				w.commit(2)
				writeSome(1)
				writeSome(2)
			})
			if limit := 4 * (step + recordsAtLevel(wire.MaxRangeLevel)); w.maxEntriesPerCall > limit {
				t.Errorf("one call read %d index entries, want at most %d", w.maxEntriesPerCall, limit)
			}
		})
	}
}

func TestRecordsThatAreLostBetweenComparisonsAreResent(t *testing.T) {
	w := newWorld(t, 1, 2)
	w.commit(1, 2)
	w.write(bothNodes, 7, 0, 10, false)
	w.nodes[0].core.cfg.EntriesPerComparison = 1
	w.nodes[0].core.cfg.WindowBytes = 1
	w.drops = func(m *wire.Migrate) bool { return m.Step == wire.StepRecords && w.sentRec[m.Step] == 1 }
	w.leaveAndReturn(func() {
		for i := range 20 {
			w.write([]int{1}, 7, i, 10, false)
		}
	})
}

func TestOnlyAMigrationWithoutProgressIsReportedAsStalled(t *testing.T) {
	testmark.Slow(t)
	f := func(wantCause string, hinder func(w *world)) {
		t.Helper()
		w := newWorld(t, 1, 2)
		w.commit(1)
		for i := range 8 {
			w.write([]int{1}, 7, i, record.MaxSize/4, false)
		}
		hinder(w)
		w.commit(1, 2)
		w.run(time.Minute)

		core := w.nodes[0].core
		p := core.Progress()
		want := Stall{}
		if wantCause != "" {
			want = Stall{Partitions: 1, Partition: 7, Peer: 2, Cause: wantCause, Duration: max(p.Stall.Duration, 55*time.Second)}
		}
		if p.Stall != want || p.PartitionsLeft != 1 {
			t.Errorf("stall %+v with %d partitions left, want %+v and 1", p.Stall, p.PartitionsLeft, want)
		}

		w.drops, w.full, w.unread = nil, 0, 0
		core.SetRate(1000)
		w.run(5 * time.Second)
		if got := core.Progress().Stall; got != (Stall{}) {
			t.Errorf("stall %+v after the repair", got)
		}
	}
	f("", func(w *world) { w.nodes[0].core.SetRate(5000) })
	f("the peer does not respond", func(w *world) { w.drops = func(*wire.Migrate) bool { return true } })
	f("the peer does not acknowledge records", func(w *world) { w.full = 1 })
	f("this node cannot read records", func(w *world) { w.slow, w.unread = true, 1 })
}

func TestAFillComparesEverythingIfTheMergeFoundTooManyDifferences(t *testing.T) {
	testmark.Slow(t)
	w := newWorld(t, 1, 2)
	w.commit(1, 2)
	w.load(bothNodes, cluster.Partitions, 4*maxMergedRanges, 0)
	w.leaveAndReturn(func() { w.load([]int{1}, cluster.Partitions, 4*maxMergedRanges, 1) })
}

func TestAComparisonPausesWhileItsRecordsAreNotAcknowledged(t *testing.T) {
	w := newWorld(t, 1, 2)
	w.commit(1, 2)
	w.load(bothNodes, cluster.Partitions, 1000, 0)
	w.commit(1)
	w.load([]int{1}, cluster.Partitions, 1000, 1)

	core := w.nodes[0].core
	core.cfg.EntriesPerComparison = 1
	w.drops = func(m *wire.Migrate) bool { return m.Step == wire.StepRecords }
	w.commit(1, 2)
	w.run(20 * time.Second)
	if got := len(core.jobs[0].transfer.unacked); got != maxUnackedToCompare {
		t.Errorf("each retry resends %d messages, want %d", got, maxUnackedToCompare)
	}
}
