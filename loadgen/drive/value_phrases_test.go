package drive

import (
	"math"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/compression"
	"headroom/node/record"
	"headroom/workloads"
)

// loadedBodies returns the first records of a load with the given seed, as a node encodes them.
func loadedBodies(t testing.TB, w *workloads.Workload, seed uint64, n int) (bodies [][]byte) {
	f, buf := newValueGenerator(w, seed), make([]byte, w.ValueSize.Max)
	for key := range uint64(n) {
		h := valueHeader{writerID: 77, seq: 1, key: key * 7919 % uint64(w.Records), intendedStart: 1_790_000_000e9 + int64(key)*4_000_037}
		value := f.writeValue(buf, h)
		if got, ok := parseValue(value); !ok || got != h {
			t.Fatalf("the audit reads %+v, %v, want %+v", got, ok, h)
		}
		body, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "v", Value: record.Bytes(value)}})
		if err != nil {
			t.Fatal(err)
		}
		bodies = append(bodies, body)
	}
	return bodies
}

func dictionaryWorkload(t testing.TB, size string, ratio float64) *workloads.Workload {
	w := mixOf(t, "put:100")
	if err := w.Set("value-size", size); err != nil {
		t.Fatal(err)
	}
	w.Records, w.DictionaryRatio = 100_000, ratio
	return w
}

func TestGeneratedValuesReachTheRequestedDictionaryCompressionRatio(t *testing.T) {
	testmark.Slow(t)
	for size, ratios := range map[string][]float64{"100B": {2.5}, "850B": {1.2, 2}, "uniform(200B..4KiB)": {8}, "100KiB": {2}} {
		for _, ratio := range ratios {
			w := dictionaryWorkload(t, size, ratio)
			n := min(2000, int(8<<20/w.ValueSize.Mean()))
			// As on a node, the first records train the dictionary. The others come from another generator.
			d, later := compression.Train(loadedBodies(t, w, 1, n/2)), loadedBodies(t, w, 2, n)[n/2:]
			if got := d.Ratio(later); math.Abs(got/ratio-1) > 0.06 {
				t.Errorf("values of %s compress %.2f times, want %v", size, got, ratio)
			}
		}
	}
}

func TestDictionaryWorkloadValuesBarelyCompressWithoutADictionary(t *testing.T) {
	testmark.Slow(t)
	bodies := loadedBodies(t, dictionaryWorkload(t, "850B", 2), 1, 100)
	if got := compression.Train(nil).Ratio(bodies); got > 1.2 {
		t.Errorf("values compress %.2f times on their own, want about 1", got)
	}
}

func TestARatioThatSmallValuesCannotReachIsReported(t *testing.T) {
	w := dictionaryWorkload(t, "60B", 10)
	want, _ := compression.Ratio(loadedBodies(t, w, 1, 1500))
	if got := DictionaryRatio(w); math.Abs(got/want-1) > 0.1 {
		t.Errorf("DictionaryRatio = %.2f, want the %.2f of the values", got, want)
	}
}

// BenchmarkCodec measures the node's codec on generated values, for comparison with its own BenchmarkRecords.
func BenchmarkCodec(b *testing.B) {
	bodies := loadedBodies(b, dictionaryWorkload(b, "850B", 2.5), 1, 20_000)
	d := compression.Train(bodies[:1000])
	var packed [][]byte
	for _, body := range bodies {
		if p, ok := d.Compress(nil, body); ok {
			packed = append(packed, slices.Clone(p))
		}
	}
	buf := make([]byte, 0, 4096)
	b.Run("compress", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			d.Compress(buf, bodies[i%len(bodies)])
		}
	})
	b.Run("expand", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			if _, err := d.Decompress(buf, packed[i%len(packed)]); err != nil {
				b.Fatal(err)
			}
		}
	})
}
