package fit

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/workloads/expect"
)

func newFitter(t *testing.T, seen ...*observation) *fitter {
	s := openStore(t, "headroom")
	for _, o := range seen {
		if o.store == nil {
			o.store = s
		}
	}
	return &fitter{store: s, model: model.Priors(), report: &Report{}, observations: seen}
}

// constantTimes returns a histogram of operations that all took the same time.
func constantTimes(count int64, us float64) *hdr.Histogram {
	h := result.NewHistogram()
	_ = h.RecordValues(int64(us*1e3), count) // within its range
	return h
}

func constantDist(t *testing.T, us float64) model.Dist {
	t.Helper()
	d, err := model.NewDist([]float64{0, 1}, []float64{us, us})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestWorkOfARunByTerm(t *testing.T) {
	// Each of four nodes serves 3,000 reads and 1,000 writes, in 4,000 batches, and is idle 75% of the time.
	o := &observation{store: openStore(t, "headroom"), nodes: 4, copies: 3, valueBytes: 512, readRate: 12000, writeRate: 4000,
		usedCores: 2, nodeCores: 2, busiestNodeCores: 0.6, clients: model.Clients{PipelineDepth: 1},
		device: &result.Device{}, readsPerGet: 0.5}
	// Events within 200 us on one of n channels count as one.
	merge := func(rate, n float64) float64 { return rate / (1 + rate*200e-6/n) }
	toPeers := merge(2000, 3)
	expect.EqualSixDigits(t, "work", o.workPerTerm(), [numTerms]float64{readTerm: 12000, writeTerm: 4000, replicaTerm: 8000, perKiBTerm: 12000,
		replicaKiBTerm: 4000,
		batchTerm:      16000, replicaBatchTerm: 4 * toPeers, wakeTerm: 4 * 0.75 * merge(4000+1500, 2),
		replicaWakeTerm: 4 * 0.75 * merge(toPeers, 2),
		deviceReadTerm:  6000, deviceWriteTerm: 12000, deviceWakeTerm: 4 * 0.75 * merge(1500, 2), idleTerm: 4})
	o.readsPerGet = 3
	expect.Equal(t, "device reads", o.workPerTerm()[deviceReadTerm], 12000)

	// Each of two primaries has one thread and one replica, and the busier one is idle 40% of the time.
	o.store, o.copies, o.device = openStore(t, "valkey"), 2, nil
	toPeers = merge(2000, 1)
	expect.EqualSixDigits(t, "work of shards", o.workPerTerm(), [numTerms]float64{readTerm: 12000, writeTerm: 4000, replicaTerm: 4000, perKiBTerm: 10000,
		replicaKiBTerm: 2000, batchTerm: 16000, replicaBatchTerm: 2 * toPeers, wakeTerm: 2 * 0.4 * merge(8000, 1),
		replicaWakeTerm: 2 * 0.75 * merge(toPeers, 1), idleTerm: 4})
}

func TestWhichRunsShowCPUCosts(t *testing.T) {
	file, emulated := &result.Device{}, &result.Device{Profile: "nvme"}
	for i, c := range []struct {
		o    observation
		used bool
	}{
		{observation{usedCores: 0.04}, true}, {observation{usedCores: 0.039}, false}, {observation{usedCores: math.NaN()}, false},
		{observation{usedCores: 1, schedulingLagMS: 10}, true}, {observation{usedCores: 1, schedulingLagMS: 10.1}, false},
		{observation{usedCores: 1, device: emulated}, false}, {observation{usedCores: 1, device: file}, true},
		{observation{usedCores: 1, isSaturated: true}, true},
		{observation{usedCores: 1, device: file, isSaturated: true, clientRate: 5000}, true},
		{observation{usedCores: 1, device: file, isSaturated: true, clientRate: 4999}, false},
		{observation{usedCores: 1, device: file, isSaturated: true, clientRate: 2500, sharedHost: true}, true},
	} {
		c.o.nodes = 2
		expect.Equal(t, fmt.Sprint("case ", i, " is used"), len(selectCPURuns([]*observation{&c.o})) == 1, c.used)
	}
}

// readCostOnly is a store of which only the cost of a read is uncertain. Its prior has a mean of
// 10 us and a standard deviation of 4 us. Every other cost is too small to matter.
type readCostOnly struct{ store.Store }

func (o readCostOnly) Priors() *model.Model {
	m := &model.Model{IdleCPU: 1e-6}
	for _, cost := range m.CPUCosts() {
		*cost = model.NewEstimate(1e-9, 2e-9, 3e-9)
	}
	m.ReadCPU = model.NewEstimate(10-4*1.2815516, 10, 10+4*1.2815516)
	return m
}

// readRuns returns runs of one node with 100,000 reads/s, each of which took one of the times.
func readRuns(t *testing.T, us ...float64) (runs []*observation) {
	s := readCostOnly{openStore(t, "headroom")}
	for i, each := range us {
		runs = append(runs, &observation{id: fmt.Sprint("run", i), store: s, nodes: 1, copies: 1, readRate: 1e5, clientRate: 1e5,
			usedCores: each / 10})
	}
	return runs
}

func TestRegressionWeightsPriorAndRunsByTheirPrecision(t *testing.T) {
	runs := readRuns(t, 20, 30)
	g := regress(runs, cpuPriors(runs), relativeErrorStdDev(0.1)) // the runs have errors of 2 and 3 us
	precision := 1.0/16 + 1.0/4 + 1.0/9
	mean := (10.0/16 + 20.0/4 + 30.0/9) / precision
	expect.EqualSixDigits(t, "mean, deviation and cores", []float64{g.mean[readTerm], g.stdDev[readTerm], g.predict(runs[0])},
		[]float64{mean, 1 / math.Sqrt(precision), mean / 10})
	expect.EqualSixDigits(t, "prior of the idle time", cpuPriors(nil)[idleTerm], model.NewEstimate(4000, 6000, 9000))
}

func TestIntervalOfAFittedCost(t *testing.T) {
	// Runs that agree with the prior leave its mean. Their error is 8% until two runs are spare, and then at least 2%.
	for n, noise := range map[int]float64{1: 0.08, 2: 0.08, 3: 0.02} {
		f := newFitter(t, readRuns(t, slices.Repeat([]float64{10}, n)...)...)
		f.fitCPU()
		spread := 1.2815516 / math.Sqrt(1.0/16+float64(n)/(10*noise*10*noise))
		expect.EqualSixDigits(t, fmt.Sprint("read cost of ", n, " runs"), f.model.ReadCPU, model.NewEstimate(10-spread, 10, 10+spread))
		expect.Equal(t, "write cost", f.model.WriteCPU, readCostOnly{}.Priors().WriteCPU)
		expect.Equal(t, "unmeasured", strings.Join(f.model.UnmeasuredFields, " "), strings.Join(termFields[1:], " "))
		wantNear(t, "idle time", f.model.IdleCPU, 1e-6, 1e-3)
	}
	runs := readRuns(t, 10)
	runs[0].schedulingLagMS = 3 // which quadruples the error
	wantNear(t, "deviation with a scheduling lag", regressRobust(runs, 0.05).stdDev[readTerm], 1/math.Sqrt(1.0/16+1.0/4), 1e-6)
}

func TestAnOutlierPullsNoMoreThanOneAndAHalfDeviations(t *testing.T) {
	// At Huber's optimum m, with s = 0.05 m: (m-10)/16 + 3 (m-10)/s² = 1.5/s, so m = 10.255.
	wantNear(t, "cost", regressRobust(readRuns(t, 10, 10, 10, 19), 0.05).mean[readTerm], 10.255, 3e-4)
	// A cost is at least a tenth of its prior's p10.
	wantNear(t, "lowest cost", regressNonNegative(readRuns(t, 0.47), relativeErrorStdDev(0.08)).mean[readTerm], (10-4*1.2815516)/10, 1e-3)
	wantNear(t, "cost above it", regressNonNegative(readRuns(t, 0.5), relativeErrorStdDev(0.08)).mean[readTerm], 0.5, 3e-3)
}

func TestNoiseIsTheScaledMedianError(t *testing.T) {
	// The fit is 10 us, so the errors are 1/19, 0 and 1/21. One of three degrees of freedom is used.
	wantNear(t, "noise", estimateNoise(readRuns(t, 9.5, 10, 10.5), [numTerms]bool{readTerm: true}), 1.0/21/0.6745*math.Sqrt(3.0/2), 1e-4)
}

func TestACostIsIdentifiedIfItsPriorNarrowsToAQuarter(t *testing.T) {
	// An error of 2% narrows 4 us to 1 us if 1/16 + 1/(0.02 x)² > 1, which holds up to x = 51.64 us.
	for us, want := range map[float64]bool{51: true, 52: false} {
		expect.Equal(t, fmt.Sprint("identified at ", us), identifiedTerms(readRuns(t, us)), [numTerms]bool{readTerm: want})
	}
}

func TestErrorsOfTheFit(t *testing.T) {
	f := newFitter(t, readRuns(t, 10, 10, 8, 8, 1e-3)...)
	f.observations[2].nodes, f.observations[3].nodes, f.observations[2].utilization = 2, 2, 0.4
	f.cpuRuns, f.cpuFit = f.observations[:4], &regression{mean: [numTerms]float64{readTerm: 8.5}}
	f.compareWithRuns()
	// Without the other cluster size, two runs of 10 us predict 10. Two of 8 us and the prior predict 8.025.
	r := f.report.Runs[2]
	expect.EqualSixDigits(t, "run", []float64{float64(r.Nodes), r.OpsPerSec, r.Utilisation, *r.CPU, *r.CPUPredicted, *r.CPUError,
		*r.CrossValidationError},
		[]float64{2, 1e5, 0.4, 0.8, 0.85, 0.0625, 0.25})
	wantNear(t, "error of a run that was left out", *f.report.Runs[0].CrossValidationError, -0.1975, 1e-3)
	wantNear(t, "throughput error", f.model.Errors.Throughput, (0.25+0.1975)/2, 1e-3)
	wantNear(t, "R2", *f.report.R2, 1-(2*1.5*1.5+2*0.5*0.5)/4, 1e-6)
	expect.Equal(t, "summary", f.report.Summary(), "5 runs, -25.0 % of the variance of their CPU use explained, "+
		"22 % off on runs left out of the fit (median)")
	expect.Equal(t, "an unused run has a prediction", f.report.Runs[4].CPUPredicted != nil, false)
	expect.Equal(t, "R2 of two, three and equal runs",
		fmt.Sprint(rSquared(f.cpuFit, f.observations[1:3]) != nil, rSquared(f.cpuFit, f.observations[:3]) != nil,
			rSquared(f.cpuFit, readRuns(t, 5, 5, 5)) != nil),
		"false true false")
	wantNear(t, "error of a single run of the only size", crossValidate(readRuns(t, 10, 12.5))["run1"], -0.2, 1e-6)
	expect.Equal(t, "errors of the only run", len(crossValidate(readRuns(t, 10))), 0)
}

func TestAQuarterOfTheRunsMayBeOffByAFactorOfTwo(t *testing.T) {
	for _, c := range []struct {
		errs []float64
		want string // rejected, noted
	}{
		{[]float64{1, -0.5}, "false 0"}, {[]float64{1.01}, "false 1"}, {[]float64{-0.51, 0}, "true 0"},
		{[]float64{1.01, 0, 0}, "true 0"}, {[]float64{1.01, 0, 0, 0}, "false 1"},
	} {
		f := newFitter(t)
		f.report.Runs = []RunFit{{}}
		for _, e := range c.errs {
			f.report.Runs = append(f.report.Runs, RunFit{CPUError: &e, CPU: new(1.0), CPUPredicted: new(1 + e)})
		}
		err := f.checkContradictions()
		expect.Equal(t, fmt.Sprint(c.errs), fmt.Sprint(err != nil, len(f.report.Notes)), c.want)
	}
}

func TestIntervalOfObservations(t *testing.T) {
	expect.EqualSixDigits(t, "two", percentilesOf([]float64{30, 10}), model.NewEstimate(7, 20, 39))
	expect.EqualSixDigits(t, "three", percentilesOf([]float64{30, 10, 15}), model.NewEstimate(10, 15, 30))
	expect.EqualSixDigits(t, "eleven", percentilesOf([]float64{11, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}), model.NewEstimate(2, 6, 10))
}

func TestRebuildRateAndFailoverTime(t *testing.T) {
	// A migrated record with a value of 100 bytes has 105 + 51.
	onDevice := &observation{valueBytes: 100, device: &result.Device{}, rebuilds: []rebuild{{156e3, 4}}, failoverTimes: []float64{0.4}}
	f := newFitter(t, &observation{valueBytes: 100, rebuilds: []rebuild{{156e4, 2}, {156e4, 5}, {156e4, 10}},
		failoverTimes: []float64{0.1, 0.2}}, onDevice)
	f.fitRebuildAndFailover()
	expect.EqualSixDigits(t, "bytes, records and failover", []model.Estimate{f.model.MigrateBytesPerSec, f.model.MigrateRecordsPerSec, f.model.Failover},
		[]model.Estimate{model.NewEstimate(156e3, 312e3, 780e3), model.NewEstimate(1000, 2000, 5000), model.NewEstimate(0.1, 0.2, 0.4)})
	expect.EqualSixDigits(t, "records from the device", onDevice.deviceRebuildRates, []float64{250})
	expect.Equal(t, "unmeasured", len(f.model.UnmeasuredFields), 0)
	for says, o := range map[string]*observation{"too short": {numShortRebuilds: 1, numThrottledRebuilds: 1}, "limited every": {numThrottledRebuilds: 1},
		"no run has a kill followed": {}} {
		f := newFitter(t, o, &observation{})
		f.fitRebuildAndFailover()
		if !strings.Contains(f.report.Notes[0], says) || len(f.model.UnmeasuredFields) != 3 {
			t.Errorf("notes %q and unmeasured %v, want %q and three fields", f.report.Notes, f.model.UnmeasuredFields, says)
		}
	}
}

func TestRequestBytesComeFromSmallUnpipelinedBusyRuns(t *testing.T) {
	run := func(bytes, value, pipeline float64, saturated bool) *observation {
		return &observation{
			messageOverheadBytes: bytes, valueBytes: value, clients: model.Clients{PipelineDepth: pipeline}, isSaturated: saturated,
		}
	}
	ranked := []*observation{run(10, 1025, 1, true), run(20, 1024, 2, false), run(30, 1024, 2, true),
		run(40, 1024, 1.9, false), run(50, 100, 1, true)}
	for i, best := range ranked {
		f := newFitter(t)
		f.cpuRuns = slices.Concat(ranked[:i+1], ranked[:i], []*observation{run(math.NaN(), 100, 1, true), run(0, 100, 1, true)})
		f.fitNetworkBytes()
		expect.EqualSixDigits(t, "request bytes", f.model.MessageOverheadBytes, model.NewEstimate(0.7, 1, 1.3).Times(best.messageOverheadBytes))
	}
	f := newFitter(t)
	f.fitNetworkBytes()
	expect.Equal(t, "unmeasured without runs", fmt.Sprint(f.model.UnmeasuredFields), "[request_bytes]")
}

func TestMemoryErrorIsThatOfTheLargestDataSet(t *testing.T) {
	for calculated, want := range map[float64]float64{150: 0.25, 900: 1} {
		f := newFitter(t, &observation{records: 90, valueBytes: 2, recordBytes: 1},
			&observation{records: 20, valueBytes: 10, recordBytes: 200, predictedRecordBytes: calculated},
			&observation{records: 2, valueBytes: 90, recordBytes: 1}, &observation{records: 99, valueBytes: 99, recordBytes: math.NaN()})
		f.compareRecordMemory()
		expect.Equal(t, "record", *f.report.Record, RecordFit{ValueBytes: 10, Measured: 200, Predicted: calculated})
		expect.Equal(t, "error", f.model.Errors.Bytes, want)
	}
}

func TestRangesOfTheRuns(t *testing.T) {
	env := &result.Environment{Cores: 4}
	f := newFitter(t, &observation{id: "a", nodes: 3, valueBytes: 500, utilization: 0.2,
		sharedHost: true, hostUtilization: 0.9, usedCores: 1.5,
		generatorCores: 0.5, env: env},
		&observation{id: "b", nodes: 7, valueBytes: 90, utilization: 0.6, hostUtilization: 1, usedCores: 1,
			clients: model.Clients{Connections: 40}},
		&observation{id: "c", nodes: 2, valueBytes: 800, utilization: 0.3, sharedHost: true, usedCores: 1,
			clients: model.Clients{Connections: 16}},
		&observation{id: "d", nodes: 4, valueBytes: 100, sharedHost: true, hostUtilization: 0.45, usedCores: 1, env: env,
			clients: model.Clients{Connections: 99}})
	f.cpuRuns = f.observations[:3]
	f.recordMeasuredRanges()
	expect.Equal(t, "range", f.model.MeasuredRange, model.MeasuredRange{MinNodes: 2, MaxNodes: 7, MinValueBytes: 90, MaxValueBytes: 800,
		MaxUtilization: 0.6, Clients: 40})
	expect.Equal(t, "runs", fmt.Sprint(f.model.Runs), "[a b c d]")
	wantNear(t, "other programs", f.report.OtherProcessShare, (0.4+0.2)/2, 1e-9)
	f = newFitter(t)
	f.recordMeasuredRanges()
	expect.Equal(t, "other programs without runs", f.report.OtherProcessShare, 0)
}

func TestScalingUsesTheFastestSaturatedRunOnSeparateHosts(t *testing.T) {
	f := newFitter(t, &observation{nodes: 2, clientRate: 9e9}, &observation{nodes: 2, clientRate: 9e9, isSaturated: true, sharedHost: true},
		&observation{nodes: 9, clientRate: 9e9, isSaturated: true, isLowerBound: true})
	for _, n := range []float64{1, 2, 5} {
		ops := 1000 * n / (1 + 0.05*(n-1) + 0.01*n*(n-1))
		f.observations = append(f.observations, &observation{nodes: int(n), clientRate: ops, isSaturated: true},
			&observation{nodes: int(n), clientRate: 1, isSaturated: true})
	}
	f.fitScalability()
	expect.EqualSixDigits(t, "law", f.model.Scalability, model.USL{Gamma: 1, Alpha: 0.05, Beta: 0.01})
	expect.Equal(t, "nodes", f.model.ScalabilityMaxNodes, 5)
}

func TestIdleLatencyIsThatOfATypicalQuietRun(t *testing.T) {
	run := func(use, read, write float64) *observation {
		o := &observation{utilization: use}
		for kind, us := range []float64{read, write} {
			if us > 0 {
				o.serviceDist[kind] = constantDist(t, us)
			}
		}
		return o
	}
	f := func(want string, runs ...*observation) {
		t.Helper()
		f := newFitter(t, runs...)
		f.fitIdleLatency()
		expect.Equal(t, "read, write and unmeasured", fmt.Sprint(f.model.IdleReadLatency.Quantile(0.5), f.model.IdleWriteLatency.Quantile(0.5),
			f.model.UnmeasuredFields), want)
	}
	f("100 200 []", run(0.9, 100, 200))
	f("0 0 [read_us write_us]", run(0.91, 100, 200))
	f("0 0 [read_us write_us]", run(0.1, 0, 0))
	f("100 100 [write_us]", run(0.1, 100, 0))
	f("200 200 [read_us]", run(0.1, 0, 200))
	f("100 150 []", run(0, 300, 150), run(0.2, 100, 400), run(0.21, 500, 500)) // the faster of two
	f("200 300 []", run(0, 300, 300), run(0.1, 100, 400), run(0.1, 200, 100))
	closed, replicated := run(0.1, 10, 10), run(0.1, 100, 100)
	closed.isSaturated, replicated.copies = true, 2
	f("100 300 []", run(0, 300, 300), closed, replicated)
}

func TestLoadsOfTheProbes(t *testing.T) {
	f := func(style ClientStyle, cores, clients, closed int, rate float64) {
		t.Helper()
		c, inFlight, r := Probe{Style: style}.Load(4, cores)
		expect.Equal(t, "clients, in flight and rate", fmt.Sprint(c, inFlight, float64(r)), fmt.Sprint(clients, closed, rate))
	}
	f(Pipelined, 3, 6, 64*3*4, 0)
	f(ShortPipelines, 3, 48, 64*3*4, 0)
	f(Unpipelined, 3, 192, 192, 0)
	f(LightLoad, 5, 256, 0, 10000)

	for name, want := range map[string]string{"headroom": "--local-nodes 4 --connections 2 --pipeline 128 --duration 10s --set value-size=4096",
		"valkey": "--store valkey --local-nodes 2 --connections 2 --pipeline 32 --duration 10s --set value-size=4096"} {
		fit := newFitter(t)
		fit.store = openStore(t, name)
		fit.suggestRuns()
		if next := fit.report.SuggestedCommands; !strings.Contains(next[4], "mix=update:100 "+want) || !strings.Contains(next[7],
			"--connections 64 --rate 2000/s") {
			t.Errorf("%s: %q", name, next)
		}
	}
	covered := func(o observation) (names string) {
		for _, p := range Probes() {
			if p.matchesRun(&o) {
				names += p.Name
			}
		}
		return names
	}
	two := model.Clients{PipelineDepth: 2}
	expect.Equal(t, "probe", covered(observation{copies: 1, readRate: 1, valueBytes: 2047, isSaturated: true, clients: two}), "read")
	expect.Equal(t, "probe", covered(observation{copies: 2, writeRate: 1, valueBytes: 2048, isSaturated: true, clients: two}), "replica-large")
	expect.Equal(t, "probe", covered(observation{copies: 1, readRate: 1, isSaturated: true}), "batch")
	expect.Equal(t, "probe of a mix", covered(observation{copies: 1, readRate: 1, writeRate: 1}), "")
	expect.Equal(t, "probe on a device", covered(observation{copies: 1, readRate: 1, device: &result.Device{}}), "")
}
