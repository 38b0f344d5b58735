package plan

import (
	"math"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
)

// constantTime returns the distribution of a time that is always so many microseconds.
func constantTime(t *testing.T, us float64) model.Dist {
	t.Helper()
	d, err := model.NewDist([]float64{0, 1}, []float64{us, us})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// roundDevice serves seven requests at a time: a read in 200 us and a block write in 1 ms.
func roundDevice(t *testing.T) model.Device {
	t.Helper()
	return model.Device{Channels: 7, Read: constantTime(t, 200), Write: constantTime(t, 1000), ReadIOPS: 35e3, WriteIOPS: 20e3,
		ReadBytes: 900e6, WriteBytes: 600e6, ReadCPU: 6, WriteCPU: 8, WakeCPU: 9}
}

// withLatency gives the model an idle latency of 100 us for reads and 300 us for writes.
func (f *fixture) withLatency() *fixture {
	f.Model.Read, f.Model.Write = constantTime(f.t, 100), constantTime(f.t, 300)
	return f
}

// checkP99 checks the p99 of the healthy state in microseconds. The plan interpolates it in a table.
func checkP99(t *testing.T, f *fixture, s *Shape, use utilizations, wantRead, wantWrite float64) {
	t.Helper()
	d, k := f.withLatency().medians()
	l := Loads{Mark: 0.5}
	l.Use[planfile.Healthy] = use
	read, write := d.Latency(s, planfile.Healthy, p99, k, &l)
	within(t, "read p99", read*1e6, wantRead, 0.004)
	within(t, "write p99", write*1e6, wantWrite, 0.004)
}

// waitP99 returns the p99 of a wait that happens with some probability and is then exponential.
func waitP99(chance, mean float64) float64 { return mean * math.Log(chance/0.01) }

func TestLatencyBehindTheCPU(t *testing.T) {
	// Seven servers at 80% make a request wait with a probability of 0.8^3 (Sakasegawa), for the
	// time of a batch divided by 7 x 0.2. A read takes 2 + 2 us, a write 3 + 6 us, and a batch 20 us more.
	busy, s := utilizations{planfile.CPU: 0.8 / 0.5}, skewedShape()
	seven := func(f *fixture) *fixture {
		f.set("pipeline=4").machineType().VCPU = 7
		f.Model.BatchCPU = model.Point(20)
		return f
	}
	wait := waitP99(0.512, (20+4*9)/1.4)
	checkP99(t, seven(aerospikeFixture(t)), s, busy, 100+wait+3*4, 300+wait+waitP99(1, 40)+3*9)
	checkP99(t, seven(aerospikeFixture(t, "commit=master")), s, busy, 100+wait+3*4, 300+wait+3*9)
	s.Copies = 2
	checkP99(t, seven(aerospikeFixture(t)), s, busy, 100+wait+3*4, 300+2*wait+3*9)
	wait = waitP99(0.512, (20+4*4)/1.4)
	checkP99(t, seven(aerospikeFixture(t, "writes=0/s")), s, busy, 100+wait+3*4, 300+2*wait)

	// A shard is one server, and does not wait for replicas. A read takes 2 + 1 + 10 us, a write 3 + 3 + 2 us.
	s.Shards.VCPUs, wait = 8, waitP99(0.8, (20+4*13)/0.2)
	checkP99(t, seven(valkeyFixture(t, "observed-read-cpu=11us", "observed-write-cpu=3us")), s, busy, 100+wait+3*13, 300+wait+3*8)
}

func TestLatencyBehindTheDevice(t *testing.T) {
	device := func(sets ...string) *fixture {
		f := flashFixture(t, "reads=50k/s").set(sets...)
		f.machineType().Devices, f.Model.Devices = 1, map[string]model.Device{"nvme": roundDevice(t)}
		return f
	}
	// Seven channels are 75% busy, of which reads cause 11,000 / 35,000. An arrival finds half of a
	// request's time left.
	const reads = 11.0 / 35
	busy := utilizations{planfile.DeviceIOPS: 0.75 / 0.6}
	wait := waitP99(reads*0.75*0.75, 100/1.75) + waitP99((0.75-reads)*0.75*0.75, 500/1.75)
	checkP99(t, device(), skewedShape(), busy, 100+200+wait, 300)
	checkP99(t, device("commit-to-device=true"), skewedShape(), busy, 100+200+wait, 300+200+wait)
	checkP99(t, device("reads=0/s"), skewedShape(), busy, 100, 300)
}

func TestACommitWaitsForItsSyncAndTheOneInProgress(t *testing.T) {
	device := func(sets ...string) *fixture {
		f, d := flashFixture(t, "reads=0/s").set(sets...), roundDevice(t)
		d.Commit = constantTime(t, 5000)
		f.machineType().Devices, f.Model.Devices = 1, map[string]model.Device{"nvme": d}
		return f
	}
	checkP99(t, device("writes=10k/s"), skewedShape(), utilizations{}, 100, 300)
	checkP99(t, device("writes=10k/s", "commit-to-device=true"), skewedShape(), utilizations{}, 100, 300+2*5000)
	checkP99(t, device("writes=0.1/s", "commit-to-device=true"), skewedShape(), utilizations{}, 100, 300+5000)
}

func TestRoundTripsBetweenZones(t *testing.T) {
	f := func(racks, copies int, read, write float64, sets ...string) {
		t.Helper()
		s := skewedShape()
		s.Racks, s.Copies = racks, copies
		checkP99(t, aerospikeFixture(t, sets...), s, utilizations{}, 100+read, 300+write)
	}
	const stated = "redundancy.zone-round-trip=700us"
	f(1, 3, 0, 0, stated)
	f(2, 3, 1000, 2000)
	f(3, 3, 700, 1400, stated)
	f(3, 1, 700, 700, stated)
	f(3, 3, 700, 700, stated, "commit=master")
	f(3, 3, 0, 1400, stated, "traffic.read-from=zone")
	f(3, 2, 700, 1400, stated, "traffic.read-from=zone")
	f(3, 3, 1400, 1400, stated, "traffic.read-from=zone", "redundancy.mode=sc")
}

func TestLatencyTargetsOfEachState(t *testing.T) {
	f := func(state planfile.State, read, write float64, sets ...string) {
		t.Helper()
		_, c := aerospikeFixture(t, "reads=1/s", "writes=1/s").set(sets...).withLatency().choice(5)
		within(t, state.Key()+" read p99", c.Loads.Use[state][planfile.ReadLatency], read, 1e-6)
		within(t, state.Key()+" write p99", c.Loads.Use[state][planfile.WriteLatency], write, 1e-6)
	}
	const read, write = "targets.read-p99=400us", "targets.write-p99=500us"
	f(planfile.Healthy, 0.25, 0.6, read, write, "targets.degraded-read-p99=1ms", "targets.degraded-write-p99=2ms")
	f(planfile.NodesLost, 0.1, 0.15, read, write, "targets.degraded-read-p99=1ms", "targets.degraded-write-p99=2ms")
	f(planfile.NodesLost, 0.25, 0.6, read, write)
	f(planfile.RackLost, 0, 0, read, write)
	f(planfile.Healthy, 0, 0.6, read, write, "reads=0/s")
	f(planfile.Healthy, 0.25, 0, read, write, "writes=0/s")
}

func TestResultHasEachPercentileInMilliseconds(t *testing.T) {
	f := aerospikeFixture(t, "reads=1/s", "writes=1/s")
	f.Model.Read, f.Model.Write, f.Model.Errors.P99 = model.Exponential(100), model.Exponential(300), 0.25
	pl, c := f.choice(5)
	s := pl.Result(c).States[0]
	for i, got := range []*float64{s.P50, s.P99, s.P999, s.WriteP50, s.WriteP99, s.WriteP999} {
		within(t, "percentile", *got, []float64{0.1, 0.3}[i/3]*math.Log([]float64{2, 100, 1000}[i%3]), 1e-6)
	}
	within(t, "low end of the p99", s.P99Range[0], 0.1*math.Log(100)/1.25, 1e-6)
	within(t, "high end of the p99", s.P99Range[1], 0.1*math.Log(100)*1.25, 1e-6)
}

func TestStallsCountOnlyInTheRareSamples(t *testing.T) {
	// Of the block writes, 0.8% stall for 2.5 s, which is 2.49 s beyond ten times their p99.
	f := flashFixture(t, "reads=17.5k/s", "writes=4k/s", "targets.read-p99=5ms", "draws=200", "redundancy.replication-factor=1",
		"redundancy.fail-nodes=0").withLatency()
	d := roundDevice(t)
	d.Write, _ = model.NewDist([]float64{0, 0.992, 0.9920001, 1}, []float64{1e3, 1e3, 2.5e6, 2.5e6})
	f.machineType().Devices, f.Model.Devices = 1, map[string]model.Device{"nvme": d}
	pl, c := f.choice(1)
	// Reads take half of the IOPS and blocks 1%. Blocks take 16 MB/s of the bandwidth in each direction.
	const busy, writing = 0.51, 16.0/900 + 16.0/600
	const stalled = 0.008 * 2490 / (0.992 + 0.008*10) // for each unit of regular time
	added := waitP99(writing*stalled*busy*busy, 2490.0/2/(7*(1-busy)))
	within(t, "ms that stalls add", (pl.UseWithStalls(c)-c.Loads.Highest(planfile.ReadLatency))*5, added, 0.03)
	// Five of the percentiles 0.25, 0.75, ..., 99.75 are more than two deviations above the mean.
	equal(t, "probability", pl.Probability(c.Layout, pl.Machines(c.Kind, pl.Samples)), 0.975)

	pl, c = aerospikeFixture(t, "targets.read-p99=5ms").withLatency().choice(3)
	equal(t, "use with a profile without stalls", pl.UseWithStalls(c), 0)
}

func TestRoundTripIsAssumedOnlyIfItMatters(t *testing.T) {
	const target, zones = "targets.read-p99=5ms", "redundancy.racks=2"
	for f, want := range map[*fixture]bool{
		aerospikeFixture(t, target, zones).withLatency():                                   true,
		aerospikeFixture(t, target, zones):                                                 false,
		aerospikeFixture(t, target).withLatency():                                          false,
		aerospikeFixture(t, zones).withLatency():                                           false,
		aerospikeFixture(t, target, zones, "redundancy.zone-round-trip=2ms").withLatency(): false,
	} {
		if got := f.planner().AssumesRoundTrip(); got != want {
			t.Errorf("%+v, %+v: %v, want %v", f.Requirements.Targets, f.Requirements.Redundancy, got, want)
		}
	}
}
