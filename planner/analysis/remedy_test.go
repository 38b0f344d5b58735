package analysis

import (
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/planner/catalog"
)

func TestWhatNothingMeetsNamesTheCheapestChange(t *testing.T) {
	f := func(want string, sets ...string) {
		t.Helper()
		p := answer(t, flashy, sets...)
		if p.Answer != nil || len(p.Remedies) == 0 || !strings.HasPrefix(p.Remedies[0].Set, want) || !strings.Contains(p.Summary, p.Remedies[0].Set) {
			t.Errorf("%v: %+v, want %s first\n%s", sets, p.Remedies, want, p.Summary)
		}
	}
	f("budget-usd-per-hour=", "budget-usd-per-hour=0.1")
	f("max-nodes=", "max-nodes=2")
	f("catalog.types=even", "catalog.types=nodisk")
	f("redundancy.replication-factor=2", "redundancy.replication-factor=1")
	f("targets.durability-nines=", "targets.durability-nines=14", "max-nodes=20")
	f("targets.unavailable-per-year=", "targets.unavailable-per-year=0.1ms")
	f("xdr.link=", "xdr.targets=1", "xdr.link=0.01Gbps")
	p := answer(t, flashy, "budget-usd-per-hour=0.1", "max-nodes=2")
	if len(p.Remedies) != 1 || len(p.Remedies[0].Also) != 1 || !strings.Contains(p.Summary, " with max-nodes=") {
		t.Errorf("two requirements that nothing meets: %+v\n%s", p.Remedies, p.Summary)
	}
	if p := answer(t, flashy, "a.reads=9G/s"); p.Answer != nil || p.Remedies != nil || !strings.Contains(p.Summary, "No change to the budget") {
		t.Errorf("a load beyond any cluster: %+v\n%s", p.Remedies, p.Summary)
	}
	if p := answer(t, flashy); p.Remedies != nil {
		t.Errorf("an answer needs no remedy: %+v", p.Remedies)
	}
}

// TestARemedyHelps makes the changes that plans name, and plans again.
func TestARemedyHelps(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	t.Parallel()
	tried := 0
	for seed := range uint64(3 * questions) {
		rng := rand.New(rand.NewPCG(seed, 12))
		q := randomQuestion(rng)
		q.kinds = []catalog.Type{types(t)[rng.IntN(3)]}
		for _, r := range q.plan(t).Remedies {
			tried++
			again := question{text: q.text, kinds: q.kinds, sets: append([]string{r.Set}, r.Also...)}
			if p := again.plan(t); p.Answer == nil || p.Best().USDPerHour != nil && *p.Best().USDPerHour != *r.USDPerHour {
				t.Errorf("seed %d: %+v does not help: %s\n%s", seed, r, p.Summary, q.text)
			}
		}
	}
	if tried < questions/2 {
		t.Errorf("%d remedies tried: too few to say anything", tried)
	}
}
