package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// crashFragment is the part of a body that a fragment holds: a block without its header, its trailer, the record's
// header and the link.
const crashFragment = crashBlock - 64 - 64 - 64 - 16

// checkBlocks returns an error unless each block counts exactly the records and fragments that the index has in it.
func checkBlocks(e *Engine) error {
	e.awaitDrops()
	for _, v := range e.volumes() {
		want := make([]int, len(v.blocks))
		heads := 0
		for p := range cluster.Partitions {
			if e.shards[p].numEntries == 0 || e.DeviceSlotOf(p) != int(v.slot) {
				continue
			}
			e.visitAll(p, func(en *entry) {
				loc := e.deviceLoc(en.loc)
				_, n, _ := splitLoc(loc)
				rest := int(en.size)
				for _, fragment := range v.fragmentsByHead[loc] {
					want[fragment] += v.writeBlockSize - 128
					rest -= v.writeBlockSize - 208
				}
				if rest != int(en.size) {
					heads++
					rest += 16
				}
				want[n] += storedRecordSize(rest)
			})
		}

		total := 0
		for n, b := range v.blocks {
			if int(b.liveBytes) != want[n] {
				return fmt.Errorf("block %d counts %d live bytes, want %d", n, b.liveBytes, want[n])
			}
			total += want[n]
		}
		if int(v.liveBytes) != total || len(v.fragmentsByHead) != heads {
			return fmt.Errorf("the device counts %d live bytes and %d heads, want %d and %d", v.liveBytes, len(v.fragmentsByHead), total, heads)
		}
	}
	return nil
}

// pieceRig is an engine on a device of small blocks.
type pieceRig struct {
	*Engine
	t        *testing.T
	mem      *disk.Memory
	dir      *faulty.Dir
	inMemory bool
}

func newPieceRig(t *testing.T, blocks int64, inMemory bool) *pieceRig {
	r := &pieceRig{t: t, mem: disk.NewMemory("dev", volumeHeaderSize+blocks*crashBlock, crashAlign), dir: faulty.NewDir(), inMemory: inMemory}
	r.open()
	return r
}

func (r *pieceRig) open() {
	c := crashConfig(r.mem, r.dir, r.inMemory)
	c.ReadCacheBytes = 64 << 10
	r.Engine = open(r.t, c)
}

// restart opens what the devices hold after a shutdown or, if clean is false, after a flush and a power cut.
func (r *pieceRig) restart(clean bool) {
	end := r.Flush
	if clean {
		end = r.shutdown
	}
	if err := end(); err != nil {
		r.t.Fatal(err)
	}
	r.mem, r.dir = r.mem.CloneAfterCrash(nil), r.dir.CloneAfterCrash(nil)
	r.Close()
	r.open()
}

func randomBody(seed uint64, size int) []byte {
	body := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(body)
	return body
}

func TestADeviceWithLargeRecordsBehavesLikeAMap(t *testing.T) {
	for seed := range uint64(4) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		r := newPieceRig(t, 128, seed%2 == 1)
		want := map[int][]byte{}
		check := func(step, k int) {
			t.Helper()
			if _, got, _ := r.GetCached(new(numbered(k)), []byte("x")); string(got) != "x"+string(want[k]) {
				t.Fatalf("seed %d, step %d: record %d has %d bytes, want the %d that were written", seed, step, k, len(got)-1, len(want[k]))
			}
		}

		var moved uint64
		for step := 1; step <= 1500; step++ {
			k, size := rnd.IntN(300), rnd.IntN(2000)
			if rnd.IntN(8) == 0 { // at or near a size that takes one more fragment
				k, size = rnd.IntN(8), (1+rnd.IntN(8))*crashFragment+[]int{-1, 0, 1, 16, 17, 3000}[rnd.IntN(6)]
			}
			want[k] = randomBody(uint64(step), size)
			putting(t, r.Engine, k, step, want[k])
			check(step, k)
			check(step, rnd.IntN(8))

			if step%250 == 0 {
				moved += r.Devices()[0].MovedBytes
				clean := step%500 == 0
				r.restart(clean)
				if rec := r.Recovery(); rec.CorruptRegions > 0 || rec.WarmStart != (clean && !r.inMemory) {
					t.Fatalf("seed %d, step %d: %+v", seed, step, rec)
				}
				for k := range want {
					check(step, k)
				}
			}
			if step%50 == 0 {
				checkLiveBytes(t, r.Engine)
			}
		}
		if moved == 0 {
			t.Errorf("seed %d: defragmentation has moved nothing", seed)
		}
	}
}

func TestALargeRecordIsStoredOrRejectedButNeverWaitsForever(t *testing.T) {
	stored := 0
	for fragments := 1; fragments < 40; fragments++ {
		r := newPieceRig(t, 40, false)
		for n := range 600 { // leaves few free blocks, and many sparse ones
			putting(t, r.Engine, n%37+n/100*(n%5), n+1, make([]byte, 700))
		}

		body := make([]byte, fragments*crashFragment+100)
		var err error = ErrOverload
		for try := 0; err == ErrOverload && try < 20; try++ {
			err = r.Put(new(numbered(1000)), versioned(1), body)
			work(t, r.Engine)
		}
		if err == nil {
			stored++
		} else if err != ErrDeviceFull {
			t.Errorf("%d fragments: %v", fragments, err)
		}
		checkLiveBytes(t, r.Engine)
	}
	if stored < 18 { // the small records take 6 blocks, and the reserves 12
		t.Errorf("records of up to %d fragments were stored, want at least 18", stored)
	}
}

func TestACorruptFragmentIsReported(t *testing.T) {
	for _, scans := range []bool{false, true} {
		r := newPieceRig(t, 40, false)
		d := numbered(0)
		putting(t, r.Engine, 0, 1, randomBody(1, 3*crashBlock))
		var blocks []uint32
		for _, blocks = range r.volumes()[0].fragmentsByHead {
		}
		r.restart(true)
		alter(t, r.mem, r.volumes()[0].blockOffset(blocks[1])+4000, 1, func(b []byte) { b[0]++ })

		if scans {
			r.restart(false)
			if _, exists := r.Meta(&d); exists || len(r.Recovery().SuspectPartitions) == 0 {
				t.Errorf("the scan finds the record (%v), or reports no corruption: %+v", exists, r.Recovery())
			}
		} else if m, body, _ := r.Get(&d, nil); !m.Unreadable || len(body) > 0 || r.Stats().Corrupt != 1 {
			t.Errorf("Get = %+v with %d bytes, want a corrupt record", m, len(body))
		}

		want := randomBody(2, 2*crashBlock)
		putting(t, r.Engine, 0, 2, want)
		if _, got, _ := r.Get(&d, nil); !bytes.Equal(got, want) {
			t.Error("the record was not repaired")
		}
		checkLiveBytes(t, r.Engine)
	}
}

// Release 0.10 opens a state file of format 1 or 2.
func TestRelease10RejectsADeviceOnlyOnceItHasALargeRecord(t *testing.T) {
	r := newPieceRig(t, 40, false)
	f := func(size int, wantErr error, wantFormat uint32) {
		t.Helper()
		if err := r.Put(new(numbered(size)), versioned(1), make([]byte, size)); !errors.Is(err, wantErr) {
			t.Fatal(err)
		}
		r.WriteFullBuffers()
		if s, err := r.log.loadState(); err != nil || s.Format != wantFormat {
			t.Errorf("after a body of %d bytes, the format is %d (%v), want %d", size, s.Format, err, wantFormat)
		}
		r.restart(false)
	}
	f(crashBlock-192, nil, 1)
	f(record.MaxSize+1, record.ErrTooBig, 1)
	f(crashBlock-191, nil, 3)
	f(1, nil, 3)
}
