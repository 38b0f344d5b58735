package keys

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestHeadReceivesItsShareOfTheDraws(t *testing.T) {
	const records, draws = 5000, 40_000
	for _, distribution := range Distributions {
		s := Spec{Distribution: distribution, Exponent: 0.99, HotFraction: 0.01, HotShare: 0.9, Percentile: 95, Fraction: 0.1,
			Zones: []Zone{{60, 10}, {40, 90}}, HotKeys: []uint64{3, 77, 900}, Records: records, Seed: 5}
		head := NewPopularKeys(s)
		if (head == nil) != (distribution == Sequential) {
			t.Fatalf("%s: head %v", distribution, head)
		}
		for _, n := range []uint64{records, 3 * records} { // before and after inserts
			c, err := New(s)
			if err != nil || head == nil {
				continue
			}
			r, hits := rand.New(rand.NewPCG(1, 2)), 0.0
			for range draws {
				if head.Contains(c.Next(r, n), n) {
					hits++
				}
			}
			if got, want := hits/draws, head.Share(n); math.Abs(got-want) > 0.01 {
				t.Errorf("%s, %d records: %s received %.3f, want %.3f", distribution, n, head.Name, got, want)
			}
		}
	}
}
