package store_test

import (
	"cmp"
	"math/rand/v2"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

func TestAnySetOfStoresGetsOneFill(t *testing.T) {
	random, names := rand.New(rand.NewPCG(1, 2)), registry.Names()
	for range 500 {
		r, stated := requirements.Minimal(), float64(random.IntN(2))*random.Float64()
		r.Limits.Device = model.Exact(stated)
		var stores []store.Store
		for range 1 + random.IntN(4) {
			s, err := registry.Open(model.StoreID{Name: names[random.IntN(len(names))]})
			if err != nil {
				t.Fatal(err)
			}
			stores = append(stores, s)
		}
		got, fills := store.WithSameDeviceFill(r, stores...), map[float64]bool{}
		for _, s := range stores {
			if s.Traits().Storage.Flash {
				alone := cmp.Or(stated, s.Traits().Limits.DeviceFill, 1)
				fills[cmp.Or(got.Limits.Device.P50, alone)] = true
				if got.Limits.Device.P50 > alone {
					t.Fatalf("%s is filled to %v, beyond its own %v", s.ID(), got.Limits.Device, alone)
				}
			}
		}
		if len(fills) > 1 || r.Limits.Device.P50 != stated || (stated > 0 || len(stores) == 1) && got != r {
			t.Fatalf("%d stores with limits.device=%v get the fills %v", len(stores), stated, fills)
		}
	}
}
