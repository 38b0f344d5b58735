package storage

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
)

// restarts runs one process after another on a device.
type restarts struct {
	t      *testing.T
	mem    *disk.Memory
	dir    *faulty.Dir
	e      *Engine
	writes int
}

func (r *restarts) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *restarts) open() {
	var err error
	r.e, err = Open(crashConfig(r.mem, r.dir, true))
	r.must(err)
}

func (r *restarts) end(clean bool) {
	if clean {
		r.must(r.e.shutdown())
	}
	r.mem, r.dir = r.mem.CloneAfterCrash(nil), r.dir.CloneAfterCrash(nil)
	r.e.Close()
}

// put makes record k durable, and returns the positions of its block and of its body on the device.
func (r *restarts) put(k int) (blockAt, bodyAt int64) {
	r.writes++
	putting(r.t, r.e, k, r.writes, bytes.Repeat([]byte{byte(r.writes)}, 600))
	r.must(r.e.Flush())

	_, n, offset := splitLoc(r.e.deviceLoc(entryOf(r.e, new(numbered(k))).loc))
	blockAt = volumeHeaderSize + int64(n)*crashBlock
	return blockAt, blockAt + int64(offset) + recordHeaderSize
}

// startInReusedBlock opens a device, and writes until it has just begun to reuse a block. revertHeader restores the previous
// header of that block.
func startInReusedBlock(t *testing.T) (r *restarts, revertHeader func()) {
	r = &restarts{t: t, mem: disk.NewMemory("dev", crashDevice, crashAlign), dir: faulty.NewDir()}
	r.open()
	for range 500 { // uses every block at least once
		r.put(0)
	}

	var before *disk.Memory
	blockAt, _ := r.put(0)
	for first := blockAt; blockAt == first; blockAt, _ = r.put(0) {
		before = r.mem.CloneAfterCrash(nil)
	}
	return r, func() { alter(t, r.mem, blockAt, crashAlign, func(b []byte) { r.must(before.ReadAt(b, blockAt)) }) }
}

// openIntact opens the device, which must have no corruption.
func (r *restarts) openIntact() {
	r.t.Helper()
	r.open()
	if n := r.e.Recovery().CorruptRegions; n != 0 {
		r.t.Errorf("%d corrupt regions after epoch %d", n, r.e.log.epoch-1)
	}
}

func TestATornReuseIsRecognizedAfterLaterRestarts(t *testing.T) {
	for _, erasesList := range []bool{false, true} { // as an earlier release does
		r, revertHeader := startInReusedBlock(t)
		r.put(0)
		r.end(false)
		revertHeader()

		for i := range 12 {
			r.openIntact()
			r.end(i >= 6)
			if erasesList {
				alter(t, r.mem, superblockSize, crashListSize, func(b []byte) { clear(b) })
				alter(t, r.mem, volumeHeaderSize/2+superblockSize, crashListSize, func(b []byte) { clear(b) })
			}
		}
	}
}

// The run leaves no header, so only the crash list knows of its epoch.
func TestATornFirstBlockOfARunStaysTorn(t *testing.T) {
	r, _ := startInReusedBlock(t)
	r.end(true)

	r.open()
	before := r.mem.CloneAfterCrash(nil)
	blockAt, _ := r.put(0)
	r.put(0)
	r.put(0)
	r.end(false)
	alter(t, r.mem, blockAt, crashAlign, func(b []byte) { r.must(before.ReadAt(b, blockAt)) })

	for i := range 4 {
		r.openIntact()
		r.end(i%2 == 0)
	}
}

// The reuse leaves no whole record to prove it.
func TestABlockThatMayBeTornStaysSoAfterCleanShutdowns(t *testing.T) {
	r, _ := startInReusedBlock(t)
	r.put(0)
	blockAt, _ := r.put(0)
	r.end(true)

	r.open()
	var before *disk.Memory
	for at := int64(0); at != blockAt; at, _ = r.put(0) {
		before = r.mem.CloneAfterCrash(nil)
	}
	r.end(false)
	alter(t, r.mem, blockAt, crashAlign, func(b []byte) { r.must(before.ReadAt(b, blockAt)) })

	for start := range 3 {
		r.open()
		if got := r.e.Recovery(); got.CorruptRegions != 1 || got.MaybeTornRegions != 1 {
			t.Errorf("start %d: %d regions are corrupt and %d may be torn, want 1 and 1", start, got.CorruptRegions, got.MaybeTornRegions)
		}
		r.end(true)
	}
}

func TestTheOpenBlockOfAFailedDeviceIsNotCorruptInLaterRuns(t *testing.T) {
	r, _ := startInReusedBlock(t)
	r.e.MarkDeviceFailed(0, errors.New("I/O error"))
	r.e.DetachFailedDevices()
	for p := range cluster.Partitions {
		r.e.DropPartition(p)
	}
	r.end(true)

	r.open()
	if !r.e.Recovery().Clean {
		t.Fatal("the shutdown was not clean")
	}
	r.put(1)
	r.end(true)
	r.openIntact()
	r.e.Close()
}

// No later header of its epoch vouches for the last block before a shutdown.
func TestCorruptionOfTheLastBlockOfAnEarlierRunIsReported(t *testing.T) {
	for seed := range uint64(16) {
		r, revertHeader := startInReusedBlock(t)
		_, bodyAt := r.put(1)
		r.end(true)

		rng := rand.New(rand.NewPCG(seed, 0))
		for k := range int(seed / 2) {
			r.openIntact()
			r.put(2 + k)
			r.end(rng.IntN(2) == 0)
		}

		if losesHeader := seed%2 == 0; losesHeader {
			revertHeader()
		} else {
			alter(t, r.mem, bodyAt, 1, func(b []byte) { b[0] ^= 1 })
		}
		r.open()
		if got := r.e.Recovery(); got.CorruptRegions == 0 || len(got.SuspectPartitions) == 0 {
			t.Errorf("seed %d: %d corrupt regions and %d suspect partitions", seed, got.CorruptRegions, len(got.SuspectPartitions))
		}
		r.e.Close()
	}
}

func TestACrashListNeverTakesACrashForACleanShutdown(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	s := superblock{Magic: [8]byte([]byte(superblockMagic)), Format: formatVersion, Crashes: newCrashList(1)}
	want := map[uint64]uint64{}
	for s.Epoch = 1; s.Epoch < 4*maxCrashes; s.Epoch++ {
		want[s.Epoch] = math.MaxUint64
		if rng.IntN(2) == 0 {
			want[s.Epoch] = s.Epoch<<epochShift + rng.Uint64N(3)
			s.Crashes.add(want[s.Epoch])
		}

		var stored superblock
		stored.decode(s.encode())
		for epoch, seq := range want {
			mayBeUnknown := epoch+maxCrashes <= s.Epoch
			if got := stored.Crashes.durableBelow(epoch); got != seq && !(got == 0 && mayBeUnknown) {
				t.Fatalf("in epoch %d, the blocks of epoch %d are durable below %#x, want %#x", s.Epoch, epoch, got, seq)
			}
		}
	}

	// An earlier release leaves zeros in place of the list.
	b := s.encode()
	clear(b[superblockSize:])
	if ok, _ := s.decode(b); !ok || s.Crashes != newCrashList(s.Epoch) {
		t.Errorf("without a list, the superblock is intact: %v, and covers the epochs from %d", ok, s.Crashes.FirstEpoch)
	}
}
