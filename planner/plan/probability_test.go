package plan

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/planner/catalog"
	"headroom/planner/requirements"
)

// examplePlanner returns the planner of a shipped example with some changes.
func examplePlanner(t *testing.T, name string, sets ...string) *Planner {
	t.Helper()
	r, err := requirements.Load(name)
	if err == nil {
		err = r.Set(sets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	pl, err := New(Input{Requirements: r})
	if err != nil {
		t.Fatal(err)
	}
	return pl
}

func TestScreeningChangesNoDecision(t *testing.T) {
	t.Parallel()
	pl := examplePlanner(t, "fraud", "draws=400", "catalog.types=r6gd.2xlarge")
	c := pl.Candidates()[0]
	screening, accepted := screeningTrial(), 0
	for c.Layout.Nodes = 8; c.Layout.Nodes < 24; c.Layout.Nodes++ {
		s := pl.Shapes.Of(c.Layout)
		want, wantOver := newTrial().probability(pl, s, 1, c.Machines())
		got, gotOver := screening.probability(pl, s, 1, c.Machines())
		if want < pl.Req.Probability && got < pl.Req.Probability {
			continue
		}
		if accepted++; got != want || gotOver != wantOver {
			t.Errorf("%d nodes: the probability is %g with screening and %g without", c.Layout.Nodes, got, want)
		}
	}
	if !screening.bounded || accepted == 0 {
		t.Errorf("%d counts accepted, some rejected by a bound: %v; want both", accepted, screening.bounded)
	}
}

func TestAFailedSearchReportsAnExactProbability(t *testing.T) {
	t.Parallel()
	pl := examplePlanner(t, "fraud", "draws=150", "catalog.types=r6gd.large", "max-nodes=72")
	c := pl.Candidates()[0]
	pl.Bound(c)
	pl.FindFewest(c, 1)
	if want := pl.Probability(c.Layout, c.Machines()); c.Feasible || want == 0 || c.Probability != want {
		t.Errorf("%d nodes, feasible: %v, with a probability of %g; want a near miss with %g", c.Layout.Nodes, c.Feasible, c.Probability, want)
	}
}

// BestByPrice abandons candidates that Search evaluates.
func TestBestByPriceIsTheRecommendationOfSearch(t *testing.T) {
	t.Parallel()
	prices := []catalog.Price{catalog.Prices[0], catalog.Prices[len(catalog.Prices)-1], catalog.Prices[1]}
	for _, name := range []string{"fraud", "sessions", "carts"} {
		sets := []string{"draws=100", "max-nodes=24", "catalog.types=r6gd.*,r7g.*,i4i.*,c4a-highmem-*,E*ps_v6*"}
		pl := examplePlanner(t, name, sets...)
		for i, got := range pl.BestByPrice(t.Context(), prices) {
			own := examplePlanner(t, name, append(sets, "catalog.price="+string(prices[i]))...)
			own.Shapes = pl.Shapes
			choices, err := own.Search(t.Context())
			if err != nil || !choices[0].Feasible {
				t.Fatalf("%s, %s: no recommendation: %v", name, prices[i], err)
			}
			if d := cmp.Diff([]any{choices[0].Cluster(), choices[0].Fewer}, []any{got.Cluster(), got.Fewer}); d != "" {
				t.Errorf("%s, %s (-Search +BestByPrice):\n%s", name, prices[i], d)
			}
		}
	}
}
