package workloads

import (
	"math/rand/v2"
	"testing"
)

func randomKeyPattern(rng *rand.Rand) (k KeyPattern) {
	for range 1 + rng.IntN(3) {
		r := NumberRange{First: []int64{0, 0, 7, 95, 1 << 60}[rng.IntN(5)], Count: 1 + rng.Int64N(14)}
		r.Digits = []int{0, 0, 2, 20}[rng.IntN(4)]
		if rng.IntN(5) == 0 {
			r.First, r.Digits = -11, 0
		}
		k.Numbers = append(k.Numbers, r)
	}
	texts := []string{"a:", "1", "0", "-", "*", "?", "[0-9]", `\`, "{", "é"}
	for range 1 + rng.IntN(5) {
		part := KeyPart{RangeNumber: rng.IntN(len(k.Numbers) + 1)}
		if part.RangeNumber == 0 {
			part.Text = texts[rng.IntN(len(texts))]
		}
		k.Parts = append(k.Parts, part)
	}
	return k
}

func TestKeyPatternMatchesExactlyItsNames(t *testing.T) {
	rng := rand.New(rand.NewPCG(6, 1))
	edits := []string{"", "0", "1", "9", "-", "+", "_", " ", "*", "a", "\n"}
	for range 500 {
		k := randomKeyPattern(rng)
		names := map[string]bool{}
		for i := range k.Count() {
			names[string(k.AppendName(nil, i))] = true
		}
		for range 100 {
			name := string(k.AppendName(nil, rng.Int64N(k.Count())))
			for range rng.IntN(3) { // insert, replace or delete a byte
				at := rng.IntN(len(name) + 1)
				name = name[:at] + edits[rng.IntN(len(edits))] + name[min(len(name), at+rng.IntN(2)):]
			}
			if got := k.Matches(name); got != names[name] {
				t.Fatalf("%+v: Matches(%q) = %v", k, name, got)
			}
		}
	}
}
