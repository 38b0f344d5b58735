package drive

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/expect"
)

func TestARunSendsExactlyItsRequestsInEachStage(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w, each := mixOf(t, "get:100"), 1+rng.Int64N(300)
		for _, op := range []workloads.Op{workloads.Put, workloads.Get, workloads.Get} {
			s := workloads.Stage{Duration: time.Second, Factor: 1, RampTo: -1, RampToFactor: -1}
			s.Mix[op] = 100
			w.Stages = append(w.Stages, s)
		}
		cfg := Config{Workload: w, Target: targettest.NewFake(), Lanes: 1 + rng.IntN(4),
			ClosedLoopClients: 1 + rng.IntN(50), MaxRequests: 3 * each,
			Duration: time.Hour}
		if seed%3 == 0 {
			cfg.ClosedLoopClients, cfg.Rate = 0, 50_000
		}
		d := start(t, cfg)
		for range 2 {
			r, err := d.Run(t.Context(), nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			put, get := r.Operations["put"], r.Operations["get"]
			expect.DeepEqual(t, fmt.Sprint("seed ", seed),
				[]any{put.OK, get.OK, r.Offered, r.TimesHeldBack, r.Interrupted, r.Duration < time.Minute},
				[]any{each, 2 * each, 3 * each, int64(0), false, true})
			var sum float64
			for _, m := range r.Meters {
				if strings.HasPrefix(m.Name, result.MeterActiveNSPrefix) {
					sum += m.Diff() / 1e9
				}
			}
			if sum < 0.999*r.Duration.Seconds() && each > 50 ||
				sum > 1.001*r.Duration.Seconds() && each > 50 {
				t.Errorf("seed %d: at their own rates the stages take %v s, but the run took %v", seed, sum, r.Duration)
			}
		}
	}
}
