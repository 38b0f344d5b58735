package headroom

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/sizing"
	"headroom/node/storage"
	"headroom/planner/model"
	"headroom/workloads/expect"
)

// encode returns the body of a record with one bin, which has a name of two bytes.
func encode(valueBytes int) (record.Body, error) {
	return record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "00", Value: record.Bytes(make([]byte, valueBytes))}})
}

func near(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if !(math.Abs(got-want) <= tolerance*math.Abs(want)) {
		t.Errorf("%s = %.6g, want %.6g within %g", what, got, want, tolerance)
	}
}

func TestMemoryIsWhatTheEngineUses(t *testing.T) {
	for _, value := range []int{1, 100, 1000, 5000} {
		e, err := storage.Open(storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		r := model.RecordShape{ValueBytes: value, BinNameBytes: 2}
		body, err := encode(value)
		if err != nil {
			t.Fatal(err)
		}
		const n = 2000
		counts := map[int]int{}
		for i := range int64(n) {
			d, err := record.NewDigest("", record.Int(i))
			if err != nil {
				t.Fatal(err)
			}
			counts[d.Partition()]++
			m := record.Meta{Version: record.Version{Regime: 1, Stamp: hlc.Stamp(i + 1), Node: 1}, Generation: 1}
			if err := e.Put(&d, m, body); err != nil {
				t.Fatal(err)
			}
		}
		index := len(counts) * sizing.MinIndexBytes
		size, _ := r.BodyBytes()
		s := e.Stats()
		if int64(index) != s.IndexBytes || int64(n*sizing.SlotBytes(size)) != s.DataBytes {
			t.Errorf("value %d: computed index %d and data %d, the engine uses %d and %d", value, index, n*sizing.SlotBytes(size), s.IndexBytes, s.DataBytes)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDeviceBytesAreWhatTheEngineUses(t *testing.T) {
	for _, value := range []int{1, 100, 5000} {
		e, err := storage.Open(storage.Config{Log: &storage.LogConfig{Name: "test", Node: 1, SerialIO: true, NewID: func() uint64 { return 7 },
			Devices: []disk.Device{disk.NewMemory("device", 64<<20, 4096)}, Dir: faulty.NewDir()}})
		if err != nil {
			t.Fatal(err)
		}
		body, err := encode(value)
		if err != nil {
			t.Fatal(err)
		}
		const n = 500
		for i := range int64(n) {
			d, err := record.NewDigest("", record.Int(i))
			if err != nil {
				t.Fatal(err)
			}
			m := record.Meta{Version: record.Version{Regime: 1, Stamp: hlc.Stamp(i + 1), Node: 1}, Generation: 1}
			if err := e.Put(&d, m, body); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := e.Devices()[0].UsedBytes, int64(n*sizing.DeviceBytes(len(body))); got != want {
			t.Errorf("value %d: the engine uses %d bytes, computed %d", value, got, want)
		}
		if s := e.Stats(); s.DataBytes != 0 {
			t.Errorf("value %d: %d bytes of bodies in memory beside the device", value, s.DataBytes)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIndexOfAClusterIsWhatTheEngineUsesAtEveryDensity(t *testing.T) {
	for _, per := range []int{1, 5, 10, 15, 25, 50, 200, 1000, 10_000} {
		e, err := storage.Open(storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		partitions := min(20_000/per, 4096)
		rng := rand.New(rand.NewPCG(1, 2))
		for i := range per * partitions {
			d := record.DigestOf("", record.KeyInt, fmt.Append(nil, i))
			binary.LittleEndian.PutUint16(d[:], uint16(rng.IntN(partitions)))
			written := hlc.Stamp(1.8e12+rng.Int64N(30*86_400_000)) << 16 // within a month
			if err := e.Put(&d, record.Meta{Version: record.Version{Regime: 1, Stamp: written, Node: 1}, Generation: 1}, nil); err != nil {
				t.Fatal(err)
			}
		}
		perPartition := sizing.IndexBytes(float64(per), 1)
		near(t, fmt.Sprint("index of ", per), float64(e.Stats().IndexBytes)/float64(partitions), perPartition, 0.1)
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if v := sizing.IndexBytes(0, 4096); v != 0 || math.IsNaN(v) {
		t.Errorf("no records take %g bytes", v)
	}
}

func TestLargeRecordsLeaveBlocksEmpty(t *testing.T) {
	if v := blockOverheadFactor(100); v > 1.001 || v < 1 {
		t.Errorf("a small record takes %g of its bytes", v)
	}
	near(t, "two of 400 KB in a block of 1 MiB", blockOverheadFactor(400_000), 1<<20/float64(2*sizing.DeviceBytes(400_000)), 1e-9)
}

func TestReadsTouchThePagesOfTheirRecord(t *testing.T) {
	for _, n := range []int{0, 100, 1039, 4000, 5000, 100_000} {
		sum, offsets := 0, model.PageBytes/sizing.DeviceAlignment
		for i := range offsets {
			sum += (i*sizing.DeviceAlignment + sizing.DeviceBytes(n) + model.PageBytes - 1) / model.PageBytes
		}
		near(t, "pages of a read", pagesPerRead(n), float64(sum)/float64(offsets), 1e-9)
	}
}

func TestSizesInMemory(t *testing.T) {
	for body, want := range map[int]int{1: 4, 125: 128, 128: 128, 129: 144, 1008: 1008, 1009: 1024, 1025: 1152, 2048: 2048,
		2049: 2304} {
		expect.Equal(t, fmt.Sprint("slot of ", body), sizing.SlotBytes(body), want)
	}
}

func TestSizesOnADevice(t *testing.T) {
	expect.Equal(t, "bytes", [3]int{sizing.DeviceBytes(0), sizing.DeviceBytes(16), sizing.DeviceBytes(17)}, [3]int{64, 80, 96})
	const largest = 1<<20 - 128 - 64
	expect.Equal(t, "fits", [2]bool{fitsWriteBlock(largest), fitsWriteBlock(largest + 1)}, [2]bool{true, false})
	expect.EqualSixDigits(t, "block share", []float64{blockOverheadFactor(400e3 - 64), blockOverheadFactor(1<<19 - 64),
		blockOverheadFactor(5<<19 - 64)},
		[]float64{1048576 / 800e3, 2, 3 / 2.5})
	expect.EqualSixDigits(t, "pages", pagesPerRead(1040), 1+1088.0/4096)
}
