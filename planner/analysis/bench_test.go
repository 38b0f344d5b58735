package analysis

import (
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/requirements"
)

// BenchmarkWholeCatalog plans each example over the whole catalog with 2,000
// samples, including the partition tables.
func BenchmarkWholeCatalog(b *testing.B) {
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		b.Fatal(err)
	}
	for _, name := range []string{"profiles", "sessions", "fraud"} {
		r, err := requirements.Load(name)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := MakePlan(b.Context(), plan.Input{Requirements: r, Types: types}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkMeasuredCatalog is the same with a measured model: every state of
// every candidate is simulated.
func BenchmarkMeasuredCatalog(b *testing.B) {
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		b.Fatal(err)
	}
	r, err := requirements.Load("profiles")
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := MakePlan(b.Context(), plan.Input{Requirements: r, Model: measuredModel(), Types: types}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkThousandNodes measures the planning of clusters of up to 1000 nodes.
func BenchmarkThousandNodes(b *testing.B) {
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		b.Fatal(err)
	}
	r, err := requirements.Load("sessions")
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := MaxCapacities(b.Context(), plan.Input{Requirements: r, Types: types}, "i4i.2xlarge", 0, []int{3, 10, 100, 1000}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkNothingMeets looks for the changes that make hard requirements
// possible.
func BenchmarkNothingMeets(b *testing.B) {
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		b.Fatal(err)
	}
	for _, set := range []string{"targets.rebuild=1s", "budget-usd-per-hour=0.1"} {
		r, err := requirements.Load("sessions")
		if err != nil {
			b.Fatal(err)
		}
		if err := r.Set(set); err != nil {
			b.Fatal(err)
		}
		b.Run(set, func(b *testing.B) {
			for b.Loop() {
				if p, err := MakePlan(b.Context(), plan.Input{Requirements: r, Types: types}); err != nil || len(p.Remedies) == 0 {
					b.Fatal(err, p)
				}
			}
		})
	}
}
