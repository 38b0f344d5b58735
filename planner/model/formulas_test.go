package model

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"headroom/node/record"
	"headroom/workloads/expect"
)

func newDist(t *testing.T, q, v []float64) Dist {
	t.Helper()
	d, err := NewDist(q, v)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestPipelineDepthOfAClosedLoop(t *testing.T) {
	// Three requests reach 4 * (1 - 0.75³) = 2.3125 of four servers.
	expect.Equal(t, "spread", ClosedLoop(10, 30, 4), Clients{Connections: 10, PipelineDepth: 3 / 2.3125})
	expect.Equal(t, "fewer requests than clients", ClosedLoop(64, 31, 4), Clients{Connections: 64, PipelineDepth: 1, ExclusiveConnections: true})
	expect.Equal(t, "eight requests for each server", ClosedLoop(32, 32, 4),
		Clients{Connections: 32, PipelineDepth: 1, ExclusiveConnections: true, KeepsThreadsBusy: true})
	expect.Equal(t, "one server", ClosedLoop(2, 6, 1), Clients{Connections: 2, PipelineDepth: 3})
}

func TestBatchesOfAProcess(t *testing.T) {
	// 10,000 device reads and 30,000 pipelines a second on four connections: each window of 100 us takes in one more, which
	// leaves 20,000 batches of four operations. An operation is a write for a given peer with a chance of 1/4 * 2/5.
	load := Traffic{Clients: Clients{Connections: 4, PipelineDepth: 7.0 / 3}, Reads: 60e3, Writes: 20e3, DeviceReads: 10e3,
		Replicas: 2, Peers: 5, Threads: 2}
	const messages = 20e3 * 5 * (1 - 0.9*0.9*0.9*0.9)
	const replica = messages / (1 + messages*200e-6/5)
	expect.EqualSixDigits(t, "batches", load.BatchRates(), BatchRates{Client: 20e3, Replica: replica, Wakes: 30e3 / (1 + 3),
		ReplicaWakes: replica / (1 + replica*200e-6/2), DeviceWakes: 10e3 / (1 + 1), Turns: 30e3 / (1 + 3)})
	load.KeepsThreadsBusy = true
	expect.EqualSixDigits(t, "batches without sleeping", load.BatchRates(), BatchRates{Client: 20e3, Replica: replica, Turns: 30e3 / (1 + 3)})
	expect.EqualSixDigits(t, "a connection for each request", (&Traffic{Writes: 0.5, Peers: 1}).BatchRates(),
		BatchRates{Client: 0.5, Wakes: 0.5, Turns: 0.5})
	expect.EqualSixDigits(t, "more replicas than peers", (&Traffic{Writes: 5000, Replicas: 2, Peers: 1}).BatchRates().Replica, 5000.0/2)
	expect.EqualSixDigits(t, "no load", (&Traffic{DeviceReads: 1}).BatchRates(), BatchRates{})
}

func TestWritesThatWaitForReplicasSplitAMixedPipeline(t *testing.T) {
	f := func(name string, change func(*Traffic), want float64) {
		t.Helper()
		load := Traffic{Clients: Clients{PipelineDepth: 4}, Reads: 800, Writes: 800, Replicas: 1, Peers: 2, WritesWait: true}
		change(&load)
		expect.EqualSixDigits(t, name, load.BatchRates().Client, want)

		// The writes of a pipeline still leave together.
		replica := load.BatchRates().Replica
		load.WritesWait = false
		expect.EqualSixDigits(t, name+", to replicas", replica, load.BatchRates().Replica)
	}
	// Of 400 pipelines, one in 16 has only reads, and one in 16 only writes.
	f("half writes", func(*Traffic) {}, 400+350)
	f("a quarter writes", func(l *Traffic) { l.Reads, l.Writes = 1200, 400 }, 400*(2-82.0/256))
	f("only reads", func(l *Traffic) { l.Writes = 0 }, 200)
	f("only writes", func(l *Traffic) { l.Reads = 0 }, 200)
	f("all reads from a device", func(l *Traffic) { l.DeviceReads = 800 }, 800+200)
	f("only reads from a device", func(l *Traffic) { l.DeviceReads, l.Writes = 800, 0 }, 800)
	f("no pipelining", func(l *Traffic) { l.PipelineDepth = 1 }, 1600)
	f("no replica", func(l *Traffic) { l.Replicas = 0 }, 400)
	f("asynchronous replication", func(l *Traffic) { l.WritesWait = false }, 400)
	f("a client that awaits its whole pipeline", func(l *Traffic) { l.ExclusiveConnections = true }, 400)
}

func TestWakeUpsCostOnlyWhileACoreIsIdle(t *testing.T) {
	// b = 1 + 2 (1 - b/4) gives b = 2.
	expect.EqualSixDigits(t, "cores", []float64{BusyCores(1, 2, 4), BusyCores(1, 0, 4), BusyCores(4, 2, 4), BusyCores(5, 2, 4)},
		[]float64{2, 1, 4, 5})
}

func TestEncodedSizeAtItsLimits(t *testing.T) {
	f := func(r RecordShape, want int, wantErr error) {
		t.Helper()
		if got, err := r.BodyBytes(); got != want || !errors.Is(err, wantErr) {
			t.Errorf("%+v has %d bytes, %v; want %d, %v", r, got, err, want, wantErr)
		}
	}
	f(RecordShape{}, 2+3, nil)
	f(RecordShape{ValueBytes: 255, Bins: 2, BinNameBytes: 15, SetNameBytes: 63, KeyBytes: 128}, 1+63+1+(1+2+128)+2*16+(2+128)+(1+127), nil)
	f(RecordShape{Bins: 1024}, 1+2+1024*3, nil)
	f(RecordShape{ValueBytes: 8<<20 + 64<<10 - 8}, 8<<20+64<<10, nil)
	f(RecordShape{ValueBytes: 8<<20 + 64<<10 - 7}, 0, record.ErrTooBig)
	f(RecordShape{Bins: 1025}, 0, record.ErrBins)
	f(RecordShape{BinNameBytes: 16}, 0, record.ErrBinName)
	f(RecordShape{SetNameBytes: 64}, 0, record.ErrSet)
}

func TestLowWaterMarkAtItsEnds(t *testing.T) {
	least, most := 0.9*0.8/math.Log(5), 0.9*0.3/math.Log(1/0.7)
	near(t, "highest fill", MaxPlannedFill(), most, 1e-12)
	for fill, want := range map[float64]string{0.1: "0.200 true", least + 1e-9: "0.200 true", MaxPlannedFill(): "0.700 true",
		most + 1e-9: "0.700 false"} {
		mark, ok := LowWaterMark(fill)
		expect.Equal(t, fmt.Sprint("mark at ", fill), fmt.Sprintf("%.3f %v", mark, ok), want)
	}
	expect.Equal(t, "fill without defragmentation", MaxFill(0), 0)
}

func TestQuantilesAreInterpolatedGeometrically(t *testing.T) {
	d := newDist(t, []float64{0.2, 0.6, 0.99}, []float64{10, 160, 160})
	expect.EqualSixDigits(t, "quantiles", []float64{d.Quantile(0), d.Quantile(0.3), d.Quantile(0.5), d.Quantile(1),
		Dist{}.Quantile(0.5)}, []float64{10, 20, 80, 160, 0})
	mean := 0.2*10 + 0.4*150/math.Log(16) + 0.4*160
	near(t, "mean", d.Mean(), mean, 1e-6)
	near(t, "shape", d.Normalized().Quantile(0.3), 20/mean, 1e-6)
	near(t, "scaled", d.Scale(3).Quantile(0.3), 60, 1e-12)
	// A squared variation of 3 is a deviation of sqrt(ln 4) in the logarithm, and halves the median.
	near(t, "log-normal median", Lognormal(10, 3).Quantile(0.5), 5, 1e-9)
	near(t, "log-normal p90", Lognormal(10, 3).Quantile(0.9), 5*math.Exp(1.2815516*math.Sqrt(math.Log(4))), 1e-6)
	for _, q := range []float64{1e-5, 0.001, 0.9999, 0.9999999} {
		near(t, "exponential", Exponential(2).Quantile(q), -2*math.Log(1-q), 1e-6)
	}
	for _, q := range [][]float64{{0.5, 0.99}, {0.1, 0.989}, {-0.1, 1}, {0.1, 0.1, 1}} {
		if _, err := NewDist(q, []float64{1, 2, 3}[:len(q)]); err == nil {
			t.Errorf("the quantiles %v were accepted", q)
		}
	}
}

func TestTimeToDataLossOfSmallChains(t *testing.T) {
	f := func(c Cluster, want float64) {
		t.Helper()
		c.MTTF, c.MTTR = 12, 2
		near(t, fmt.Sprintf("%+v", c), c.MTTDL(), want, 1e-12)
	}
	f(Cluster{Nodes: 4, Copies: 1}, 3)
	// T0 = 3 + T1, and T1 = 4/3 + 2/3 T0.
	f(Cluster{Nodes: 4, Copies: 2}, 13)
	// Half of the second failures are survived: T1 = 4/3 + 2/3 T0 + T2/6, and T2 = 6/7 + 6/7 T1.
	f(Cluster{Nodes: 4, Copies: 2, SurvivalProbabilities: []float64{1, 1, 0.5}}, 3+73.0/4)
	// Half of the first failures are survived: T0 = 6 + T1/2, and T1 = 12/7 + 6/7 T0.
	f(Cluster{Nodes: 2, Copies: 1, SurvivalProbabilities: []float64{1, 0.5, 0.5}}, 12)
}

func TestProbabilitiesOfLoss(t *testing.T) {
	expect.EqualSixDigits(t, "binomials", []float64{Binomial(6, 0), Binomial(6, 2), Binomial(6, 6), Binomial(6, 7), Binomial(6, -1)},
		[]float64{1, 15, 1, 0, 0})
	expect.EqualSixDigits(t, "two random pairs of four nodes", RandomSurvival(4, 2, 2), []float64{1, 1, 25.0 / 36, 0.25})
	// Two of three nodes hold one of two partitions with a chance of 1 - (2/3)².
	near(t, "at once", LossAtOnce(3, 2, 2, 0.1), 3*0.01*0.9*5/9+0.001, 1e-12)

	// Disjoint pairs survive f failures that hit f different pairs: 2^f C(n/2, f) of C(n, f) sets.
	pairs := func(n uint16) (sets [][]uint16) {
		for i := uint16(0); i < n; i += 2 {
			sets = append(sets, []uint16{i + 1, i})
		}
		return sets
	}
	expect.EqualSixDigits(t, "four pairs", Survival(8, pairs(8), 6, 1), []float64{1, 1, 24.0 / 28, 32.0 / 56, 16.0 / 70, 0, 0})
	near(t, "sampled failures of twenty pairs", Survival(40, pairs(40), 6, 1)[6], 64*38760/3838380.0, 0.1)
	expect.EqualSixDigits(t, "no partitions", Survival(2, nil, 2, 1), []float64{1, 1, 1})
}

func TestHitCurveInterpolationAndInverse(t *testing.T) {
	c := HitCurve{Reads: 1000, Points: []HitPoint{{100, 0.2, 0.4, 0.1}, {500, 0.6, 0.6, 0.3}, {900, 0.7, 0.9, 0.5}}}
	for _, want := range []HitPoint{{Bytes: 99}, {100, 0.2, 0.4, 0.1}, {200, 0.3, 0.45, 0.15}, {800, 0.675, 0.825, 0.45},
		{5000, 0.7, 0.9, 0.5}} {
		expect.EqualSixDigits(t, "point", c.At(want.Bytes), want)
	}
	expect.Equal(t, "empty curve", new(HitCurve).At(7), HitPoint{Bytes: 7})
	for ratio, want := range map[float64]string{0.2: "100 100", 0.4: "100 500", 0.7: "900 900", 0.9: "900 0", 0.91: "0 0"} {
		expect.Equal(t, fmt.Sprint("memory for ", ratio), fmt.Sprint(c.MemoryFor(ratio)), want)
	}
	c.Reads = 999
	expect.Equal(t, "memory after too few reads", fmt.Sprint(c.MemoryFor(0.7)), "100 0")
	expect.Equal(t, "decided", [3]bool{HitPoint{High: 0.02}.IsConclusive(), HitPoint{High: 0.021}.IsConclusive(),
		HitPoint{Low: 0.5, High: 0.51}.IsConclusive()}, [3]bool{true, false, true})
}

func TestTripleBetweenAndBeyondItsPercentiles(t *testing.T) {
	const z = 1.28155157 // the normal distribution's p90
	wide, fromZero := NewEstimate(25, 100, 900), NewEstimate(0, 4, 8)
	expect.EqualSixDigits(t, "log-normal", []float64{wide.AtDeviate(-z / 2), wide.AtDeviate(z / 2), wide.AtDeviate(9), wide.AtDeviate(-9)},
		[]float64{50, 300, 100 * math.Pow(9, 2.5/z), 100 * math.Pow(4, -2.5/z)})
	expect.EqualSixDigits(t, "linear", []float64{fromZero.AtDeviate(-z / 4), fromZero.AtDeviate(-2), NewEstimate(0, 0, 6).AtDeviate(z / 2),
		NewEstimate(2, 2, 8).AtDeviate(z / 2), NewEstimate(1, 4, 4).AtDeviate(-z / 2)},
		[]float64{3, 0, 3, 4, 2})
	expect.Equal(t, "widened", wide.Widen(0.25), NewEstimate(20, 100, 1125))
	expect.Equal(t, "not narrowed", wide.Widen(-0.5), wide)
	expect.Equal(t, "times", wide.Times(2), NewEstimate(50, 200, 1800))
	expect.Equal(t, "text", fmt.Sprint(wide, Exact(1.23456)), "[25, 100, 900] 1.235")
}

func TestScalabilityLaw(t *testing.T) {
	u := USL{Gamma: 100, Alpha: 0.19, Beta: 0.01}
	expect.EqualSixDigits(t, "throughput and efficiency",
		[]float64{u.At(5), u.Efficiency(5)},
		[]float64{500 / 1.96, 1 / 1.96})
	// The errors at each size cancel, so the least squares are those of the law itself.
	got, err := FitUSL([]float64{1, 1, 2, 2, 5, 5}, []float64{90, 110, 200/1.21 - 30, 200/1.21 + 30, 500/1.96 - 5, 500/1.96 + 5})
	if err != nil {
		t.Fatal(err)
	}
	expect.EqualSixDigits(t, "fit", got, u)
	for _, bad := range [][2][]float64{{{0.5, 2, 3}, {1, 2, 3}}, {{1, 2, 3}, {0, 2, 3}}, {{1, 2, 3}, {1, 2}},
		{{1, 2, 2}, {1, 2, 3}}} {
		if _, err := FitUSL(bad[0], bad[1]); err == nil {
			t.Errorf("%v was fitted", bad)
		}
	}
}

// Repairs says whether failed replicas are restored in parallel or one at a time.
type Repairs bool

// The repair modes.
const (
	Parallel Repairs = false
	Serial   Repairs = true
)

// ReplicaMTTDL returns the mean time until all r replicas of one partition are lost, in the unit of mttf and mttr. It
// solves a birth-death chain exactly.
func ReplicaMTTDL(r int, mttf, mttr float64, repairs Repairs) float64 {
	lambda, mu := 1/mttf, 1/mttr
	// next is the mean time from k live replicas to k-1.
	next, sum := 1/(float64(r)*lambda), 1/(float64(r)*lambda)
	for k := r - 1; k >= 1; k-- {
		rate := mu
		if repairs == Parallel {
			rate = float64(r-k) * mu
		}
		next = 1/(float64(k)*lambda) + rate/(float64(k)*lambda)*next
		sum += next
	}
	return sum
}

// LossAtOnce returns the probability that some partition has all its replicas on failed nodes. Each of n nodes is down
// independently with probability p, and each partition has r randomly placed replicas (Kleppmann).
func LossAtOnce(n, r, partitions int, p float64) float64 {
	sum := 0.0
	for f := r; f <= n; f++ {
		lg := logChoose(n, f) + float64(f)*math.Log(p) + float64(n-f)*math.Log1p(-p)
		share := math.Exp(logChoose(f, r) - logChoose(n, r))
		miss := -math.Expm1(float64(partitions) * math.Log1p(-min(share, 1-1e-16)))
		if share >= 1 {
			miss = 1
		}
		sum += math.Exp(lg) * miss
	}
	return sum
}

func logChoose(n, k int) float64 {
	a, _ := math.Lgamma(float64(n + 1))
	b, _ := math.Lgamma(float64(k + 1))
	c, _ := math.Lgamma(float64(n - k + 1))
	return a - b - c
}
