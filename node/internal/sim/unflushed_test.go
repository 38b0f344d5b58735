package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/record"
	"headroom/node/wire"
)

// checkUnflushedAge asserts that a power cut would lose at most member.MaxUnflushedAge of each partition's
// acknowledged inserts.
func (f *sharedFaults) checkUnflushedAge(inserts []*expected) {
	found := map[record.Digest]bool{}
	for _, n := range f.World.Nodes {
		f.findRecords(n, f.mediaOf(n.ID, 0).afterCrash(nil), found)
	}

	firstLost := map[int]cluster.Instant{}
	for _, e := range inserts {
		pid := e.digest.Partition()
		if e.unknown || found[e.digest] {
			continue
		}
		if firstLost[pid] == 0 {
			firstLost[pid] = e.writtenAt
		}
		if period := e.writtenAt.Sub(firstLost[pid]); period > member.MaxUnflushedAge {
			f.World.fail("a power cut would lose %v of acknowledged writes, up to %v", period, e)
		}
	}
}

// insertFor starts an insert every 20 ms for d, without waiting for the earlier ones.
func (f *sharedFaults) insertFor(d time.Duration) (added []*expected) {
	for end := f.World.now.Add(d); f.World.now < end && f.World.Err == nil; f.run(20 * time.Millisecond) {
		e := f.newRecord(0)
		q := f.change(e, wire.KindPut, 0)
		done := q.done
		e.unknown = true
		q.done = func(r *wire.Reply) {
			e.unknown = false
			done(r)
		}
		f.submit(f.World.Nodes[f.r.IntN(len(f.World.Nodes))], q)
		added = append(added, e)
	}
	f.records = append(f.records, added...)
	f.run(2 * opTimeout)
	return added
}

func TestHungSyncsLimitTheAgeOfUnflushedWrites(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0xa9e))
			nsConfig := NamespaceConfig{RF: 1 + int(seed%3), Available: true, DeviceConfig: timelineDevices}
			nsConfig.Available, nsConfig.CommitMaster = seed != 4, seed == 5
			nsConfig.CommitToDevice, nsConfig.Devices = false, 1+r.IntN(2)
			x := newSharedFaults(Config{Nodes: 3, Seed: seed}, nsConfig)
			defer x.Close()

			// The nodes hang one after another. Writes succeed for as long as each partition has a replica that flushes.
			var inserts []*expected
			for i, n := range x.shuffled(x.World.Nodes) {
				n.DelaySyncs(time.Hour)
				before := x.Stats.InDoubt
				inserts = append(inserts, x.insertFor(2*member.MaxUnflushedAge)...)
				if failed := x.Stats.InDoubt - before; failed > 0 && i+1 < nsConfig.RF {
					x.World.fail("%d writes failed while only %d nodes hang", failed, i+1)
				}
				x.checkUnflushedAge(inserts)
			}

			for _, n := range x.World.Nodes {
				n.DelaySyncs(0)
			}
			x.checkRecovered()
			if x.World.Err != nil {
				t.Fatal(x.World.Err)
			}
		})
	}
}
