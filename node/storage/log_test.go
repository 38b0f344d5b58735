package storage

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
)

func numbered(k int) (d record.Digest) {
	binary.LittleEndian.PutUint64(d[:], uint64(k)*0x9e3779b97f4a7c15)
	binary.LittleEndian.PutUint64(d[8:], uint64(k))
	return d
}

func versioned(n int) record.Meta {
	return record.Meta{Version: record.Version{Regime: 1, Stamp: hlc.Stamp(n), Node: 1}, Generation: 1}
}

// putting stores a record, doing the background work when there is no room.
func putting(tb testing.TB, e *Engine, k, n int, body []byte) {
	tb.Helper()
	d := numbered(k)
	for try := 0; ; try++ {
		err := e.Put(&d, versioned(n), body)
		if err == nil {
			return
		}
		if !errors.Is(err, ErrOverload) || try == 100 {
			tb.Fatalf("put %d: %v", n, err)
		}
		work(tb, e)
	}
}

func work(tb testing.TB, e *Engine) {
	for e.Defragment() {
		e.WriteFullBuffers()
	}
	if err := e.Flush(); err != nil {
		tb.Fatal(err)
	}
}

func fileConfig(tb testing.TB, dir string, size int64) Config {
	d, err := disk.Open(filepath.Join(dir, "dev"), disk.Options{Size: size})
	if err != nil {
		tb.Fatal(err)
	}
	return Config{Log: &LogConfig{Name: "bench", Devices: []disk.Device{d}, Dir: disk.OSDir(dir), NewID: rand.Uint64, StopWritesPct: 100}}
}

func fileEngine(tb testing.TB, records int) (*Engine, string) {
	dir := tb.TempDir()
	size := int64(records)*256*2 + 128<<20
	e, err := Open(fileConfig(tb, dir, size))
	if err != nil {
		tb.Fatal(err)
	}
	body := make([]byte, 100)
	for k := range records {
		putting(tb, e, k, 1, body)
	}
	work(tb, e)
	return e, dir
}

const loggedRecords = 500_000

func BenchmarkDevicePut100B(b *testing.B) {
	e, _ := fileEngine(b, loggedRecords)
	defer e.Close()
	body := make([]byte, 100)
	b.ReportAllocs()
	n := 1
	for b.Loop() {
		n++
		putting(b, e, n%loggedRecords, n, body)
	}
}

func BenchmarkDeviceGet100B(b *testing.B) {
	e, _ := fileEngine(b, loggedRecords)
	defer e.Close()
	rnd := rand.New(rand.NewPCG(1, 1))
	var body []byte
	b.ReportAllocs()
	for b.Loop() {
		d := numbered(rnd.IntN(loggedRecords))
		_, got, ok := e.Get(&d, body[:0])
		if body = got; !ok || len(body) != 100 {
			b.Fatal("record is not there")
		}
	}
}

func BenchmarkRestart(b *testing.B) {
	for _, warm := range []bool{false, true} {
		name := "scan"
		if warm {
			name = "warm"
		}
		b.Run(name, func(b *testing.B) {
			e, dir := fileEngine(b, loggedRecords)
			for b.Loop() {
				b.StopTimer()
				if warm {
					if err := e.Shutdown(); err != nil {
						b.Fatal(err)
					}
				} else {
					e.Close()
				}
				c := fileConfig(b, dir, 0)
				b.StartTimer()
				var err error
				if e, err = Open(c); err != nil {
					b.Fatal(err)
				}
				if e.Recovery().WarmStart != warm || e.Stats().Records != loggedRecords {
					b.Fatalf("restart: %+v", e.Recovery())
				}
			}
			b.ReportMetric(float64(loggedRecords)*float64(b.N)/b.Elapsed().Seconds(), "records/s")
			e.Close()
		})
	}
}

// An entry that was removed goes when no older version of its record is left, which a
// restart after a crash would bring back. A device whose records were invalidated has none.
func TestIndexCleanupKeepsEntriesThatHideAnOlderVersion(t *testing.T) {
	dead := false
	s := faulty.New(func(faulty.Op) faulty.Fault {
		if dead {
			return faulty.Error
		}
		return faulty.None
	})
	c := crashConfig(disk.NewMemory("dev", crashDevice, crashAlign), faulty.NewDir(), false)
	c.Log.Devices = append(c.Log.Devices, s.WrapDevice(disk.NewMemory("dead", crashDevice, crashAlign)))
	e := open(t, c)
	body := make([]byte, 500)
	for k := range 40 {
		putting(t, e, 100+k, 1, body)
	}
	work(t, e)
	dead = true
	clear(e.log.volumes[1].buffersByBlock) // a larger device keeps only its last blocks there
	e.MarkDeviceFailed(1, disk.ErrGone)
	dropFailedDevices(e)
	putting(t, e, 0, 1, body)
	work(t, e)
	d, m := numbered(0), versioned(2)
	neighbor := digestIn(d.Partition(), 1<<40) // without it, Remove would drop the partition
	if err := e.Put(&neighbor, m, nil); err != nil {
		t.Fatal(err)
	}
	m.Tombstone = true
	if err := e.Put(&d, m, nil); err != nil {
		t.Fatal(err)
	}
	e.Remove(&d, m.Version)
	keeps := func(when string, want bool) {
		t.Helper()
		e.CleanIndex(func() bool { return true })
		if _, got := e.Meta(&d); got != want {
			t.Errorf("%s: the entry is there: %v, want %v", when, got, want)
		}
	}
	keeps("the older version is on the device", true)
	for n := range 5 * crashDevice / len(body) {
		putting(t, e, 1+n%20, 3+n, body)
	}
	work(t, e)
	keeps("every block was filled again", false)
}
