package serverstats

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

func TestTheCPUPeriodOfAerospikeNeverBeganEarlierThanReported(t *testing.T) {
	start := time.Unix(1e9, 0)
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 10))
		offset := time.Duration(rng.Int64N(int64(10 * time.Second)))
		usage := []int{rng.IntN(3), rng.IntN(3), rng.IntN(3), rng.IntN(3), rng.IntN(3), rng.IntN(3)} // periods may be equal
		var s serverState
		for elapsed := time.Duration(0); elapsed < 50*time.Second; elapsed += time.Second {
			period := (elapsed + offset) / (10 * time.Second)
			r := readAerospike(map[string]string{"statistics": fmt.Sprint("process_cpu_pct=", usage[period])}, "n", Limits{})
			now, began := start.Add(elapsed), start.Add((period-1)*10*time.Second-offset)
			slack := 10 * time.Second
			if period > 0 && usage[period] != usage[period-1] { // the change shows when the period ended
				slack = time.Second
			}
			if early := began.Sub(s.cpuSince(now, r)); early < 0 || early > slack {
				t.Fatalf("seed %d, after %v: the reported start is %v before the real one, want 0 to %v", seed, elapsed, early, slack)
			}
			s.lastReading, s.lastReadingAt = r, now
		}
	}
	if since := new(serverState).cpuSince(start, readRedis(nil, nil, "", Limits{})); !since.IsZero() {
		t.Errorf("a server with CPU counters has a period since %v", since)
	}
}
