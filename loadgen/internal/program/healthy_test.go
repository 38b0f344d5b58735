package program

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
)

// healthyServers serve 500 requests a second. A server with stallsOnceAt stalls at a random time of each test.
var healthyServers = map[string]behavior{
	"distant":         {cost: 2 * ms, roundTrip: 20 * ms},
	"constant errors": {cost: 2 * ms, errorShare: 0.001},
	"slow tail":       {cost: 2 * ms, slowShare: 0.01, slowDelay: 30 * ms},
	"one stall":       {cost: 2 * ms, stallsOnceAt: 1},
}

// healthyKnee is the rate at which 1 % of the requests to such a server wait for 60 to 80 ms. In an M/D/1 queue, the
// share that waits longer than t is about exp(-2 (1-load) t / (load cost)), which gives a load of 93 to 95 %.
const healthyKnee = 470

func TestEveryCommandPassesAHealthyServerNineTimesInTen(t *testing.T) {
	testmark.Slow(t)
	runs := 10
	if !testmark.IsExhaustive {
		runs = 1
	}

	// Unless the run is exhaustive, each of these commands gets only the server that it is most likely to misjudge.
	slowColumns := map[string]string{"knee": "one stall", "compare": "one stall", "compare-rate": "slow tail", "survey": "constant errors"}
	for name, b := range healthyServers {
		for _, c := range verdictColumns {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				if server, isSlow := slowColumns[c.name]; isSlow && server != name {
					testmark.Exhaustive(t)
				}

				// Goroutines make even a seeded run vary, so a failure is followed by enough runs to measure the rate.
				passed, tried := 0, 0
				for ; tried < runs || passed < tried && tried < 20; tried++ {
					b.seed = uint64(tried)
					simulate(t, fmt.Sprint(tried), time.Hour, func(ctx context.Context, t *testing.T) {
						if passesHealthy(ctx, t, c, b) {
							passed++
						}
					})
				}
				t.Logf("%d of %d passed", passed, tried)
				if 10*passed < 9*tried {
					t.Error("want nine in ten")
				}
			})
		}
	}
}

// passesHealthy reports whether a command passes a healthy server, and finds its knee. The baseline behaves alike, but
// does not stall.
func passesHealthy(ctx context.Context, t *testing.T, c verdictColumn, b behavior) bool {
	line, length := c.line, 5*time.Second
	switch c.name {
	case "run-connections":
		if b.roundTrip > 0 { // two requests in flight cannot carry the rate
			line += " --pipeline 32"
		}
	case "knee":
		line, length = "knee"+serverFlags+" --slo p99=80ms --start 200/s --resolution 10% --probe 6s --confirm 10s", 80*time.Second
	case "survey":
		length = 35 * time.Second
	case "compare", "compare-rate":
		line, length = line+" --budget 40s", 40*time.Second
	case "overload":
		length = 20 * time.Second
	}

	if !strings.HasPrefix(c.name, "compare") {
		line += fmt.Sprint(" --seed ", b.seed+1)
	}

	baseline := b
	baseline.seed += 1000
	baseline.stallsOnceAt = 0
	if b.stallsOnceAt > 0 {
		b.stallsOnceAt = time.Second + time.Duration(rand.New(rand.NewPCG(b.seed, 2)).Int64N(int64(length)))
		if c.name == "merge" { // it waits for --start-at
			b.stallsOnceAt += 4 * time.Second
		}
		if c.name != "knee" { // a single run with the stall truly misses a lower limit
			line = strings.Replace(line, "p99=80ms", "p99=1s", 1)
		}
	}

	got := execute(withServers(ctx, newSimulatedServer(baseline), newSimulatedServer(b)), t, line)
	if _, why := got.Conclude(); why != nil {
		t.Log(why.Text)
		return false
	}
	if c.name != "knee" {
		return true
	}
	knee := *decode[result.Knee](t, got).KneeOpsPerSec
	t.Logf("the knee is %.0f", knee)
	return math.Abs(knee/healthyKnee-1) <= 0.15
}
