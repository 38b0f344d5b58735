package record

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// A read of all bins makes Apply decode every bin.
func TestBinsThatStayEncodedDoNotChangeTheResult(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		const names = 60
		value := func() Value { return []Value{{}, Int(7), Int(-2), String("ab")}[random.IntN(4)] }

		var bins []Bin
		for _, i := range random.Perm(names)[:random.IntN(names)] {
			bins = append(bins, Bin{strconv.Itoa(i), value()})
		}
		body, _ := AppendBody(nil, "set", Value{}, bins)

		var ops []Op
		for range 1 + random.IntN(5) {
			kinds := []OpKind{OpRead, OpRead, OpWrite, OpWrite, OpWrite, OpAdd, OpAppend, OpTouch, OpClear}
			op := Op{kinds[random.IntN(len(kinds))], strconv.Itoa(random.IntN(names)), value()}
			if op.Kind == OpTouch || op.Kind == OpClear {
				op.Bin = ""
			}
			ops = append(ops, op)
		}

		got, gotResults, _, gotErr := Apply(body, ops, nil)
		want, wantResults, _, wantErr := Apply(body, append([]Op{{Kind: OpRead}}, ops...), nil)
		if gotErr != wantErr {
			t.Fatalf("seed %d: error %v, want %v", seed, gotErr, wantErr)
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("seed %d: body %q, want %q", seed, got, want)
		}
		if gotErr == nil && !slices.Equal(gotResults, wantResults[Body(body).Count():]) {
			t.Fatalf("seed %d: results %v, want %v", seed, gotResults, wantResults[Body(body).Count():])
		}
	}
}
