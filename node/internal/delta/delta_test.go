package delta

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// similarFields returns about n bytes of fields that all have the same value.
func similarFields(n int) (b []byte) {
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "field%d=%s", i, strings.Repeat("x", 100))
	}
	return b
}

// roundTrip returns the delta from base to result, after checking that it yields result.
func roundTrip(t *testing.T, base, result []byte) []byte {
	t.Helper()
	d, ok := Append(nil, base, result, math.MaxInt)
	if !ok {
		t.Fatal("Append fails without a limit")
	}
	got, err := Apply([]byte("kept"), base, d, len(result))
	if err != nil || !bytes.Equal(got, append([]byte("kept"), result...)) {
		t.Fatalf("Apply returns %d bytes and %v, want the prefix and the result of %d bytes", len(got), err, len(result))
	}
	return d
}

func TestTheSizeOfADeltaFollowsTheEdits(t *testing.T) {
	const size = 100 << 10
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		base := [][]byte{randomBytes(r, size), similarFields(size), make([]byte, size)}[seed%3]

		// The edits replace, insert and delete. They run from the end, so that their positions refer to the base.
		result, written := slices.Clone(base), 0
		edits := r.IntN(6)
		for i := edits - 1; i >= 0; i-- {
			at := i*size/edits + r.IntN(size/edits/2)
			text := randomBytes(r, r.IntN(2)*r.IntN(1000))
			result = slices.Replace(result, at, at+r.IntN(2)*r.IntN(1000), text...)
			written += len(text)
		}

		if got, want := len(roundTrip(t, base, result)), 16+written+edits*24; got > want {
			t.Errorf("seed %d: %d edits that write %d bytes take %d bytes, want at most %d", seed, edits, written, got, want)
		}
	}
}

func TestAppendRespectsItsLimit(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	base := randomBytes(r, 5000)
	for _, result := range [][]byte{base, append(slices.Clone(base), "more"...), randomBytes(r, 5000)} {
		size := len(roundTrip(t, base, result))
		if _, ok := Append([]byte("kept"), base, result, size); !ok {
			t.Errorf("a delta of %d bytes does not fit into as many", size)
		}
		if got, ok := Append([]byte("kept"), base, result, size-1); ok || string(got) != "kept" {
			t.Errorf("with one byte too few, Append returns %d bytes and %v, want dst and false", len(got), ok)
		}
	}
}

func TestApplyRejectsWhatIsNotTheResult(t *testing.T) {
	base := randomBytes(rand.New(rand.NewPCG(1, 3)), 2000)
	result := slices.Insert(slices.Clone(base), 700, []byte("new")...)
	d := roundTrip(t, base, result)
	f := func(name string, base, d []byte, maxBytes int) {
		t.Helper()
		if got, err := Apply(nil, base, d, maxBytes); !errors.Is(err, ErrMismatch) || len(got) > 0 {
			t.Errorf("%s: Apply returns %d bytes and %v, want ErrMismatch", name, len(got), err)
		}
	}

	other := slices.Clone(base)
	other[1500]++
	f("a base with another byte", other, d, len(result))
	f("a shorter base", base[:1999], d, len(result))
	f("a result beyond the limit", base, d, len(result)-1)
	for i := range d {
		f(fmt.Sprintf("the first %d bytes", i), base, d[:i], len(result))
	}
}

func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add(similarFields(300), similarFields(500)[50:])
	f.Fuzz(func(t *testing.T, base, result []byte) { roundTrip(t, base, result) })
}

func FuzzApply(f *testing.F) {
	const maxBytes = 1000
	base := similarFields(300)
	d, _ := Append(nil, base, append([]byte("new"), base...), maxBytes)
	f.Add(base, d)
	f.Fuzz(func(t *testing.T, base, d []byte) {
		if got, _ := Apply(nil, base, d, maxBytes); len(got) > maxBytes {
			t.Errorf("the result has %d bytes, want at most %d", len(got), maxBytes)
		}
	})
}

func BenchmarkOneLongerField(b *testing.B) {
	base := similarFields(100 << 10)
	result := slices.Insert(slices.Clone(base), len(base)/2, []byte("longer")...)
	var d, buf []byte
	for b.Loop() {
		d, _ = Append(d[:0], base, result, len(result))
		buf, _ = Apply(buf[:0], base, d, len(result))
	}
}
