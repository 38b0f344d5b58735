package observe

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/planner/requirements"
)

// fillAtRandom sets most of the exported numbers in v, so that the test also covers a field that is added later.
func fillAtRandom(v reflect.Value, rng *rand.Rand) {
	switch {
	case !v.CanSet():
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fillAtRandom(v.Field(i), rng)
		}
	case v.Kind() == reflect.Float64 && rng.IntN(4) > 0:
		v.SetFloat(float64(2 + rng.IntN(90)))
	}
}

func TestTheReadingsAndTheFileDescribeTheSameSystem(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 4))
		var n Namespace
		fillAtRandom(reflect.ValueOf(&n).Elem(), rng)
		n.Name = "a"
		n.Flash, n.SyncWrite = seed%2 == 0, seed%4 == 0
		n.Storage = requirements.StorageOptions{FlashIndex: n.Flash}
		n.Records.Value++
		n.Sizes = []requirements.SizeShare{{Bytes: 10, Share: 0.25}, {Bytes: 900, Share: 0.75}}
		n.Load.PeakFactor, n.Load.PeakSource = 1.5, "a test"
		for _, share := range []*float64{&n.ExpiringShare, &n.Costs.CollectionShare, &n.Costs.HashShare, &n.Costs.HotShardShare} {
			*share /= 100
		}

		s := Observation{Name: "test", Namespaces: []Namespace{n}, Mode: []string{"sc", "ap"}[seed%2], SinglePointOfFailure: "one host",
			Servers: SourcedValue{Value: 6}, Copies: SourcedValue{Value: float64(1 + seed%3)},
			CurrentCluster: requirements.CurrentCluster{Store: StoreID("redis", "7.2"), Shards: 3},
			Settings:       requirements.Store{AOF: "always", EvictionPolicy: "allkeys-lru", NodeTimeout: float64(seed % 2)}}
		s.AddDependency(requirements.Lists)
		fillAtRandom(reflect.ValueOf(&s.Clients).Elem(), rng)

		want, err := requirements.Parse("file", s.Requirements(time.Now()))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, s.Readings(), cmpopts.EquateApprox(1e-9, 0), cmpopts.IgnoreFields(*want, "Sources")); diff != "" {
			t.Fatalf("seed %d (-file +readings):\n%s", seed, diff)
		}
	}
}
