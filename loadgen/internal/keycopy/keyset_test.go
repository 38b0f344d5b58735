package keycopy

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestAKeySetAgreesWithAMap(t *testing.T) {
	const names = 200_000 // several for each bucket
	r := rand.New(rand.NewPCG(1, 0))
	randomKey := func() Key { return Key{r.IntN(2), fmt.Sprint(r.IntN(names))} }

	s := newKeySet()
	want := map[Key]bool{}
	for range 2 * names {
		k := randomKey()
		want[k] = r.IntN(3) > 0
		s.set(k, want[k])

		if k := randomKey(); s.has(k) != want[k] {
			t.Fatalf("has(%v) = %v, want %v", k, s.has(k), want[k])
		}
	}
}
