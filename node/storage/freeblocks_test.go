package storage

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	planmodel "headroom/planner/model"
	"headroom/workloads/keys"
)

const (
	churnBlock    = 16 << 10
	churnBody     = 176
	churnPerBlock = 68 // records of 240 bytes, which leave no part of a block unused
	churnBlocks   = 512
	// churnUsable is the blocks beyond those that always stay free or open.
	churnUsable = churnBlocks - (reservedBlocks + 2 + churnBlocks/16) - 2
)

// churn overwrites the records of one device, and does the background work in between.
type churn struct {
	t       *testing.T
	e       *Engine
	records int
	stamp   int
	nextKey func() int
}

// newChurn loads as many records as fit in liveBlocks. An exponent of zero selects uniform overwrites.
func newChurn(t *testing.T, liveBlocks, zipfExponent float64) *churn {
	cfg := crashConfig(disk.NewMemory("dev", volumeHeaderSize+churnBlocks*churnBlock, crashAlign), faulty.NewDir(), false)
	cfg.Log.WriteBlock, cfg.Log.StopWritesPct = churnBlock, 100
	c := &churn{t: t, e: open(t, cfg), records: int(liveBlocks * churnPerBlock)}
	for k := range c.records {
		c.put(k)
	}

	rng := rand.New(rand.NewPCG(1, 2))
	c.nextKey = func() int { return rng.IntN(c.records) }
	if zipfExponent > 0 {
		zipf, keyOfRank := keys.NewZipf(uint64(c.records), zipfExponent), rng.Perm(c.records)
		c.nextKey = func() int { return keyOfRank[zipf.Rank(rng)-1] }
	}
	return c
}

func (c *churn) put(k int) {
	c.stamp++
	putting(c.t, c.e, k, c.stamp, make([]byte, churnBody))
	if c.stamp%churnPerBlock != 0 {
		return
	}

	c.e.WriteFullBuffers()
	for c.e.Defragment() {
		c.e.WriteFullBuffers()
	}
	if c.e.log.volumes[0].needsSync() {
		work(c.t, c.e)
	}
}

// overwrite writes passes times the device's size, and returns the bytes appended per byte given.
func (c *churn) overwrite(passes int) (amplification float64) {
	before := c.e.Devices()[0]
	for range passes * churnBlocks * churnPerBlock {
		c.put(c.nextKey())
	}
	after := c.e.Devices()[0]

	if after.Overloads > 0 {
		c.t.Errorf("%d writes were rejected", after.Overloads)
	}
	return 1 + float64(after.MovedBytes-before.MovedBytes)/float64(after.UserBytes-before.UserBytes)
}

// greedyAmplification is the known result for cleaning the sparsest of many large blocks under uniform writes. The
// cleaned blocks have the live share m at which m = exp((m-1)/fill).
func greedyAmplification(fill float64) float64 {
	m := 0.0
	for range 1000 {
		m = math.Exp((m - 1) / fill)
	}
	return 1 / (1 - m)
}

func TestWriteAmplificationFollowsTheModel(t *testing.T) {
	testmark.Slow(t)
	for _, fill := range []float64{0.1, 0.25, 0.4, 0.5, 0.65, 0.8} {
		t.Run(fmt.Sprint(fill), func(t *testing.T) {
			liveBlocks := fill * churnUsable / 0.98 // the model is for large devices, which reserve 2 %
			uniform, zipfian := newChurn(t, liveBlocks, 0), newChurn(t, liveBlocks, 0.99)
			uniform.overwrite(2)
			zipfian.overwrite(4)
			gotUniform, gotZipfian := uniform.overwrite(1), zipfian.overwrite(2)

			greedy := greedyAmplification(liveBlocks / float64(churnBlocks-uniform.e.Devices()[0].FreeBlocks-1))
			planned := planmodel.WriteAmplification(planmodel.OnDemandMark(fill))
			t.Logf("uniform %.2f, greedy in theory %.2f, Zipfian %.2f, planned %.2f", gotUniform, greedy, gotZipfian, planned)
			if math.Abs(gotUniform/greedy-1) > 0.05 {
				t.Errorf("uniform writes are amplified %.3f times, want %.3f within 5 %%", gotUniform, greedy)
			}
			if worse := max(gotUniform, gotZipfian); math.Abs(worse/planned-1) > 0.05 {
				t.Errorf("writes are amplified up to %.3f times, but plans assume %.3f", worse, planned)
			}
		})
	}
}

func TestAHalfFullDeviceTakesABurstWithoutDefragmentation(t *testing.T) {
	testmark.Slow(t)
	c := newChurn(t, churnUsable/2, 0)
	c.overwrite(2)
	work(t, c.e)

	const slack = churnBlocks / 32
	for range (slack + churnUsable/20) * churnPerBlock {
		c.stamp++
		d := numbered(c.nextKey())
		if err := c.e.Put(&d, versioned(c.stamp), make([]byte, churnBody)); err != nil {
			t.Fatalf("with %d free blocks: %v", c.e.Devices()[0].FreeBlocks, err)
		}
	}
}

// The mean block is too full for defragmentation, but some blocks are cheap to free.
func TestAFullDeviceFreesItsHalfEmptyBlocks(t *testing.T) {
	c := newChurn(t, churnUsable, 0)
	for k := range 8 * churnPerBlock {
		if d := numbered(k); k%4 > 0 && !c.e.Remove(&d, versioned(k+1).Version) {
			t.Fatalf("record %d was not removed", k)
		}
	}
	for k := range 4 * churnPerBlock {
		c.put(c.records + k)
	}

	if d := c.e.Devices()[0]; d.MovedBytes == 0 {
		t.Errorf("nothing was defragmented with %d free blocks", d.FreeBlocks)
	}
}

// No background work runs during Open, so a move must free the blocks that it needs.
func TestPartitionsMoveAtOpenToADeviceFullOfDeadRecords(t *testing.T) {
	r := newRack(2)
	e, err := r.open(faulty.New(nil), false)
	if err != nil {
		t.Fatal(err)
	}

	// The second device keeps only partition 1. Each of its blocks gets a few records that stay live.
	for p := 3; p < cluster.Partitions; p += 2 {
		e.log.partitionHomes[p].Store(0)
	}
	e.log.changeCount.Add(1)
	body, stamp := make([]byte, 400), 0
	put := func(p, k int) {
		stamp++
		d := digestIn(p, uint64(k))
		if err := e.Put(&d, versioned(stamp), body); err != nil {
			t.Fatal(err)
		}
		if stamp%30 == 0 {
			work(t, e)
		}
	}
	for k := range 400 {
		put(1, k)
		for range 9 {
			put(1, 0)
		}
	}
	for k := range 2000 {
		put(2+k%(cluster.Partitions-2), k)
	}
	if err := e.Shutdown(); err != nil {
		t.Fatal(err)
	}

	if e, err = r.crashed(nil).open(faulty.New(nil), false); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if got := homesOf(e, 2); got[1] != cluster.Partitions/2 {
		t.Errorf("partitions per device: %v", got)
	}
	if e.Devices()[1].MovedBytes == 0 {
		t.Error("the move found enough free blocks, so the test proves nothing")
	}
}
