package merge

import (
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

// skewedShards returns shards of which the second began later than the others by late. The two
// highest errors of their clocks add up to 7 ms, unless the caller changes them.
func skewedShards(late time.Duration) []*shard {
	shards := threeShards()
	for i, s := range shards {
		offset := []time.Duration{20 * ms, -300 * ms, 4000 * ms}[i]
		s.MeasuredFrom = plannedStart.Add(10*ms + offset)
		s.Shard.ClockOffsetMS, s.Shard.ClockErrorMS = new(float64(offset/ms)), new([]float64{3, 4, 2}[i])
	}
	shards[1].MeasuredFrom = shards[1].MeasuredFrom.Add(late)
	return shards
}

func TestShardsThatStartedApartAreReported(t *testing.T) {
	f := func(shards []*shard, level result.Level, text string) {
		t.Helper()
		got := mustMerge(t, shards, Spec{AllowSkew: true}).Summary.Verdicts
		check(t, "verdicts", got, []result.Verdict{{Rule: "SHARD", Level: level, Text: text}})
	}
	const phases = "the shards' measured phases lie "
	f(skewedShards(43*ms), result.Info, phases+"43ms apart, within 7ms, by the clock of node1")
	f(skewedShards(43013*time.Microsecond), result.Warn, phases+"43.01ms apart, within 7ms, by the clock of node1")
	f(skewedShards(-900*ms), result.Warn, phases+"900ms apart, within 7ms, by the clock of node1")

	shards := skewedShards(0)
	for i, s := range shards {
		s.Shard.ClockReference, s.Shard.ClockErrorMS = "", new([]float64{9, 2, 3}[i])
	}
	f(shards, result.Info, phases+"0s apart, within 12ms, by the clock of each kernel's own estimate")
	for _, s := range shards {
		s.Shard.ClockOffsetMS = nil
	}
	f(shards, result.Warn, "the shards' clocks were not compared, so their offset is unknown")

	for _, change := range []func(s *result.Shard){
		func(s *result.Shard) { s.ClockErrorMS = nil },
		func(s *result.Shard) { s.ClockSource = "kernel" },
		func(s *result.Shard) { s.ClockReference = "node2" },
	} {
		shards := skewedShards(900 * ms)
		change(shards[1].Shard)
		f(shards, result.Warn, "the clocks of shards [1] were not compared with the others, so their time series may be shifted; "+
			phases+"0s apart, within 5ms, by the clock of node1")
	}
}

func TestShardsOverHalfASecondApartAreRejected(t *testing.T) {
	f := func(late time.Duration, errorMS float64, want string) {
		t.Helper()
		shards := skewedShards(late)
		shards[1].Shard.ClockErrorMS = &errorMS // the next highest error is 3 ms
		_, err := tryMerge(t, shards, Spec{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v late, within %v ms: got %v, want %q", late, errorMS, err, want)
		}
	}
	f(507*ms, 4, "")
	f(508*ms, 4, "lie 508ms apart (by the clock of node1, within 7ms)")
	f(0, 497, "")
	f(0, 498, "known only within 501ms (by the clock of node1)")
}
