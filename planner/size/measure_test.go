package size

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads"
	"headroom/workloads/expect"
	"headroom/workloads/units"
)

// roundJob returns a job on a machine with 16 cores and 32 GiB, whose nodes get so many CPUs. Three
// quarters of its operations are reads, and its values have 1,000 bytes.
func roundJob(t *testing.T, name string, nodeCPUs int) *job {
	t.Helper()
	j := &job{effort: fullEffort, host: result.Environment{Cores: 16, MemBytes: 32 << 30}}
	j.Requirements, j.Dir = parse(t, "- {name: a, records: 1M, value-size: 1000B, reads: 3k/s, writes: 1k/s}"), t.TempDir()
	j.cpus.Nodes = make([]int, nodeCPUs)
	j.Store = name
	err := j.openStore()
	if err == nil {
		j.workload, err = j.Requirements.Workload()
	}
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func onDevice(label, profile string) *deviceType {
	return &deviceType{label: label, capacityBytes: 500e9,
		Storage: experiment.Storage{Prefix: new(""), Device: result.Device{Spec: label, Profile: profile, Dilation: 1}}}
}

func TestMeasurementsUseTheLowestSufficientReplicationFactor(t *testing.T) {
	j := roundJob(t, "headroom", 4)
	f := func(failNodes, failRacks, want int, copies ...int) {
		t.Helper()
		red := &j.Requirements.Redundancy
		red.FailNodes, red.FailRacks, red.Copies = failNodes, failRacks, copies
		expect.Equal(t, fmt.Sprintf("replicas for %+v", red), j.replicationFactor(), want)
	}
	f(0, 0, 1, 1, 2, 3)
	f(1, 0, 2, 1, 2, 3)
	f(1, 2, 3, 1, 2, 3)
	f(2, 0, 2, 1, 2)
	f(1, 0, 3, 5)
}

func TestCoresAndClientsOfTheTestNodes(t *testing.T) {
	f := func(j *job, connections, pipeline float64, want planfile.Rig) {
		t.Helper()
		j.Requirements.Connections, j.Requirements.PipelineDepth = model.Exact(connections), model.Exact(pipeline)
		got := j.describeRig()
		got.NodeCPUs = nil
		expect.Equal(t, "rig", fmt.Sprintf("%+v", *got), fmt.Sprintf("%+v", want))
	}
	j := roundJob(t, "headroom", 5) // two cores for each of two nodes
	f(j, 9.6, 1.4, planfile.Rig{Nodes: 2, NodeCores: 4, Clients: 10, InFlight: 10})
	f(j, 500, 1.5, planfile.Rig{Nodes: 2, NodeCores: 4, Clients: 128, InFlight: 128 * 2 * 2})
	f(j, 0, 100, planfile.Rig{Nodes: 2, NodeCores: 4, Clients: 1, InFlight: 64 * 2})
	j.Clients = 7
	f(j, 500, 1, planfile.Rig{Nodes: 2, NodeCores: 4, Clients: 14, InFlight: 14})
	f(roundJob(t, "headroom", 2), 500, 1, planfile.Rig{Nodes: 2, NodeCores: 2, Clients: 64, InFlight: 64})
	f(roundJob(t, "valkey", 1), 500, 1, planfile.Rig{Nodes: 1, NodeCores: 1, Clients: 64, InFlight: 64})
	f(roundJob(t, "headroom", 1), 500, 1, planfile.Rig{Nodes: 1, NodeCores: 1, Clients: 64, InFlight: 64})
	f(roundJob(t, "valkey", 8), 500, 3, planfile.Rig{Nodes: 2, NodeCores: 2, Clients: 64, InFlight: 192})
	j.Clients, j.Hosts = 0, &experiment.Hosts{Inventory: &host.Inventory{}}
	f(j, 500, 1, planfile.Rig{Nodes: 2, NodeCores: 32, Clients: 256, InFlight: 256})
}

func TestAProbeAddsReplicationOnlyIfOneNodeStandsForTheCluster(t *testing.T) {
	f := func(nodeCPUs, copies int, want string) {
		t.Helper()
		j := roundJob(t, "headroom", nodeCPUs)
		j.Requirements.Redundancy.Copies = []int{copies}
		var got []string
		for _, k := range j.memoryProbes() {
			if k.addsReplication {
				got = append(got, fmt.Sprint(k.dir, " ", k.copies))
			}
		}
		expect.Equal(t, fmt.Sprint(copies, " replicas on ", nodeCPUs, " CPUs"), strings.Join(got, ", "), want)
	}
	f(1, 1, "")
	f(1, 2, "cpu-workload 2")
	f(2, 2, "")
	f(2, 3, "cpu-workload 3")
}

func TestSizeOfTheDataSets(t *testing.T) {
	j := roundJob(t, "headroom", 2)
	for value, want := range map[units.Bytes]units.Bytes{10: 64 << 20, 100: 200e6, 1000: 256 << 20} { // two million records
		j.workload.ValueSize = workloads.FixedSize(value)
		expect.Equal(t, fmt.Sprint("data with values of ", value), j.dataPerNode(), want)
	}
	expect.Equal(t, "data of one and of four nodes on two cores", [2]units.Bytes{j.cpuDataPerNode(1), j.cpuDataPerNode(4)},
		[2]units.Bytes{16 << 20, 8 << 20})
}

func TestStepsAndTheirNominalLengths(t *testing.T) {
	j := roundJob(t, "headroom", 4)
	j.devices = []*deviceType{onDevice("file", ""), {label: "dram"}}
	f := func(count, probes int, want map[string]float64) {
		t.Helper()
		contenders, err := j.listBenchmarkCases(t.Context())
		steps := j.listSteps(contenders)
		if err != nil || len(steps) != count || len(contenders) != len(j.devices)+1+probes {
			t.Fatalf("%d steps and %d contenders, want %d steps and %d probes; %v", len(steps), len(contenders), count, probes, err)
		}
		for _, s := range steps {
			if seconds, ok := want[s.name]; ok {
				expect.Equal(t, s.name, fmt.Sprintf("%.3f", s.duration.Seconds()), fmt.Sprintf("%.3f", seconds))
				delete(want, s.name)
			}
		}
		expect.Equal(t, "missing steps", fmt.Sprint(want), "map[]")
	}
	// A run starts in 1.5 s, loads 24 MiB/s, warms up for 0.5 s and measures for 5 s. A kill adds 4.5 s.
	f(4, 13, map[string]float64{"failover": 7 + 6 + 4.5, "rebuild-file": 7 + 32.0/24 + 4.5, "profile-file": 12 + 128.0/24, "curves": 3 * 120})
	j.devices, j.effort, j.cpus.Nodes, j.host.MemBytes = j.devices[1:], quickEffort, []int{0}, 16*96<<20
	f(2, 11, map[string]float64{"failover": 4 + 48.0/24 + 4.5, "curves": (quickEffort.probeBudget + quickEffort.deviceBudget).Seconds()})
	j.workload.ValueSize, j.host.MemBytes = workloads.FixedSize(352), 32<<30
	f(2, 11, map[string]float64{"failover": 4 + 400e3*(352+48)/2/(24<<20) + 4.5})
	j = roundJob(t, "valkey", 4)
	j.devices = []*deviceType{{label: "dram"}}
	f(1, 11, nil)
	const failover = 1.5*15 + 2 // with the default node timeout
	expect.Equal(t, "verification", fmt.Sprintf("%.3f", j.verificationDuration().Seconds()), fmt.Sprintf("%.3f", 50+1.5+15+failover))
}

func TestSettingsOfTheFailoverRun(t *testing.T) {
	j := roundJob(t, "headroom", 6)
	j.rig.Binary = config(t).NodeBinary
	for value, wantRate := range map[units.Bytes]float64{1000: 2000, 24 << 10: 1024} { // at most 24 MiB/s
		o, err := j.trialSpec(trial{workload: j.uniformWorkload(0.5, value), nodes: 3})
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "replicas and times", fmt.Sprintln(o.NodeFlags, o.Warmup, o.Duration), "map[commit-to-device:true consistency:strong replication-factor:3] 500ms 5s\n")
		o.Workload.Records = 1000
		j.addNodeKill(o)
		expect.Equal(t, "settings", fmt.Sprintln(o.NodeFlags, o.Workload.Records, o.Closed, o.Duration, o.Faults[0].Node,
			o.Faults[0].At),
			"map[commit-to-device:true consistency:strong migrate-rate:1GiB replication-factor:2] 1500 0 9s node3 4.5s\n")
		expect.Equal(t, "load", fmt.Sprint(o.Profile), fmt.Sprint(pace.ConstantProfile(units.Rate(wantRate))))
	}
}

func TestADisturbedStepIsRepeatedWhileItsLengthFitsTheBudget(t *testing.T) {
	j := roundJob(t, "headroom", 1)
	j.progress = &progressTracker{}
	f := func(nominal, actual time.Duration) {
		for budget, want := range map[time.Duration]string{9: "1 9ns", 10: "2 0s", 19: "2 9ns", 50: "3 30ns"} {
			virtualtime.Test(t, func(t *testing.T) {
				runs := 0
				s := &step{name: "a", duration: nominal, run: func(context.Context, string) (result.Interference, error) {
					runs++
					time.Sleep(actual)
					return result.BySteal, nil
				}}
				if err := j.runStep(t.Context(), s, &budget); err != nil {
					t.Fatal(err)
				}
				expect.Equal(t, "runs and remaining budget", fmt.Sprint(runs, budget), want)
			})
		}
	}
	f(10, 0)
	f(5, 10) // a slow machine
}

func TestRemainingTimeFollowsThePace(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var got []string
		p := &progressTracker{startedAt: time.Now(), durations: []time.Duration{10 * time.Second, 20 * time.Second, 40 * time.Second},
			report: func(p Progress) { got = append(got, fmt.Sprint(p.Step, "/", p.Steps, " ", p.Remaining.Seconds())) }}
		p.beginStep("")
		time.Sleep(50 * time.Second)
		p.beginStep("") // the pace is (50 + 30) / (10 + 30)
		time.Sleep(15 * time.Second)
		p.reportSubstep("")
		time.Sleep(time.Hour)
		p.reportSubstep("") // the last step remains
		p.reportLastStep("", 7400*time.Millisecond)
		expect.Equal(t, "progress", strings.Join(got, ", "), "1/3 70, 2/3 120, 2/3 105, 2/3 80, 3/3 7")
	})
}

// steadySeries returns three equal rounds on one core, in which an operation takes 10 us of CPU time.
func steadySeries(s *deviceType, by result.Interference) rounds.Series {
	c := rounds.Series{Name: s.label, Device: &s.Device, InMemory: !s.onDevice(), Nodes: 1, Cores: 1, LightLoad: 2000}
	for round := 1; round <= 3; round++ {
		for load, ops := range map[float64]float64{0: 100e3, 2000: 2000} {
			c.Samples = append(c.Samples, rounds.Sample{Step: rounds.Step{Round: round, Load: load}, OpsPerSec: ops,
				CPUUS: 10, LimitedBy: by,
				All:    rounds.Percentiles{Histogram: rounds.Histogram{{US: 100, Count: 9}, {US: 300, Count: 1}}},
				Reads:  rounds.Percentiles{Histogram: rounds.Histogram{{US: 90, Count: 9}, {US: 300, Count: 1}}},
				Writes: rounds.Percentiles{Histogram: rounds.Histogram{{US: 200, Count: 9}, {US: 700, Count: 1}}}})
		}
	}
	return c
}

func TestAnEmulatedDeviceAddsItsCPUTimeForEachReplica(t *testing.T) {
	j, emulated := roundJob(t, "headroom", 4), onDevice("emulated:nvme", "nvme")
	emulated.Dilation, j.devices = 10, []*deviceType{emulated}
	j.Requirements.Targets.ReadP99, j.Requirements.Targets.WriteP99 = 0.002, 0.005
	expect.Equal(t, "limits", j.latencyLimits(), rounds.Limits{ReadP99US: 2000, WriteP99US: 5000})
	series := []rounds.Series{steadySeries(j.comparedDevices()[0], ""), steadySeries(emulated, "")}
	series[0].Nodes = 2
	j.summarizeCurves(series, &model.Model{Devices: map[string]model.Device{"nvme": {ReadCPU: 16, WriteCPU: 6}}})
	expect.Equal(t, "CPU time and notes", fmt.Sprintf("%.6g %d", emulated.curve.Summary.CPUUS.Value, len(j.notes)),
		fmt.Sprint(10+0.75*16+0.25*2*6, 0))
	j.summarizeCurves(series, &model.Model{})
	expect.Equal(t, "notes without that time", len(j.notes), 1)
}

func TestTheModelGetsTheMeasuredLatencies(t *testing.T) {
	j, m := roundJob(t, "headroom", 4), &model.Model{}
	j.devices = []*deviceType{{label: "dram"}, onDevice("file", "")}
	j.summarizeCurves([]rounds.Series{steadySeries(j.devices[0], ""), steadySeries(j.devices[1], "")}, m)
	at := func(p50, p99 float64) []model.LatencyPoint {
		return []model.LatencyPoint{{Load: 0.02, P50: model.Interval{Value: p50, Low: p50, High: 1.25 * p50},
			P99: model.Interval{Value: p99, Low: p99, High: 1.25 * p99}}}
	}
	expect.DeepEqual(t, "curves", m.Curves, map[string]model.LatencyCurve{
		model.InMemoryCurveKey: {Reads: at(90, 300), Writes: at(200, 700), PipelineDepth: 1, Copies: 2, CommitToDevice: true},
		"file":                 {Reads: at(90, 300), Writes: at(200, 700), PipelineDepth: 1, Copies: 2, CommitToDevice: true}})
}

// Each load has three slices, as in a quick job. Their tails share the level of the run, and scatter around it.
func TestTheRangeOfAPredictedP99CoversASecondRun(t *testing.T) {
	testmark.Slow(t)
	const pairs = 400
	rng, inside := rand.New(rand.NewPCG(1, 123)), 0
	for range pairs {
		scatter, share := 0.1+0.9*rng.Float64(), 0.05+0.6*rng.Float64()
		run := func() *model.ResponseTimeCurve {
			s, level := steadySeries(&deviceType{label: "dram"}, ""), math.Exp(0.025*rng.NormFloat64())
			s.Samples = slices.DeleteFunc(s.Samples, func(s rounds.Sample) bool { return s.Load > 0 })
			for _, load := range slices.Repeat(loadShares, 3) {
				p99 := 1000 * level * model.Slowdown(load) * math.Exp(scatter*rng.NormFloat64())
				times := rounds.Percentiles{Histogram: rounds.Histogram{{US: 10, Count: 9}, {US: p99, Count: 1}}}
				rate := 100e3 * load
				s.Samples = append(s.Samples, rounds.Sample{Step: rounds.Step{Load: rate}, OpsPerSec: rate, All: times, Reads: times})
			}
			curve := rounds.Summarize([]rounds.Series{s}, rounds.Limits{}, 0)[0]
			return model.NewResponseTimeCurve(latencyPoints(&curve, func(p *result.CurvePoint) *result.Latency { return p.Reads }))
		}

		first, second := run(), run().At(model.P99, share)
		if low, high := first.P99Range(share, 1+first.Error()); low <= second && second <= high {
			inside++
		}
	}
	t.Logf("%d of %d ranges cover a second run", inside, pairs)
	if inside < pairs*19/20 {
		t.Error("want at least 19 in 20")
	}
}

func TestALatencyThatTheRigLimitedBuysNoServers(t *testing.T) {
	f := func(by result.Interference, want float64) {
		t.Helper()
		point := func(rate, p99 float64, by result.Interference) result.CurvePoint {
			return result.CurvePoint{OpsPerSec: rate, Reads: &result.Latency{P50: &result.Estimate{Value: 100, Low: 100, High: 100},
				P99: &result.Estimate{Value: p99, Low: p99 / 2, High: 2 * p99, LimitedBy: by}}}
		}
		c := &result.Curve{Summary: &result.CurveSummary{OpsPerSecPerCore: result.Estimate{Value: 1000}},
			Points: []result.CurvePoint{point(100, 1000, ""), point(500, 30e3, by), point(700, 50e3, by)}}

		curve := model.NewResponseTimeCurve(latencyPoints(c, func(p *result.CurvePoint) *result.Latency { return p.Reads }))
		expect.Equal(t, "the lowest target at half the maximum, limited by "+string(by), curve.LowestP99Target(0.5, 1), want)
	}
	f("", 15e3)
	f(result.BySteal, 500)
	f(result.ByGenerator, 500)

	// If every load was limited, nothing shows that a target is out of reach.
	slow := &result.Estimate{Value: 75e3, Low: 70e3, High: 80e3, LimitedBy: result.ByOtherProcess}
	c := &result.Curve{Summary: &result.CurveSummary{OpsPerSecPerCore: result.Estimate{Value: 1000}},
		Points: []result.CurvePoint{{OpsPerSec: 100, Reads: &result.Latency{P50: slow, P99: slow}}}}
	curve := model.NewResponseTimeCurve(latencyPoints(c, func(p *result.CurvePoint) *result.Latency { return p.Reads }))
	if got := curve.LowestP99Target(0.8, 2); got > 1000 {
		t.Errorf("an upper bound rules out targets below %g us", got)
	}
}

func TestASpoiledTailLeavesTheCPUCostsUndisturbed(t *testing.T) {
	j := roundJob(t, "headroom", 4)
	j.devices = []*deviceType{{label: "dram"}}
	c := steadySeries(j.devices[0], "")
	for i := range c.Samples {
		if c.Samples[i].Load > 0 {
			c.Samples[i].LimitedBy = result.BySteal
		}
	}
	j.summarizeCurves([]rounds.Series{c}, &model.Model{})
	expect.Equal(t, "disturbed timings", j.disturbedTimings, idleLatency)
}

func TestPlansAllowForTheSlowRounds(t *testing.T) {
	j, m := roundJob(t, "headroom", 4), &model.Model{Errors: model.RelativeErrors{Throughput: 0.3}}
	j.devices = []*deviceType{{label: "dram"}}
	c := steadySeries(j.devices[0], "")
	for i := range c.Samples {
		c.Samples[i].NodeUtilization = 1
		if c.Samples[i].Round == 2 {
			c.Samples[i].CPUUS *= 1.4
		}
	}
	j.summarizeCurves([]rounds.Series{c}, m)
	expect.DeepEqual(t, "the error on other types, and the drift of this one", []float64{m.Errors.Throughput, m.Host.Drift}, []float64{0.3, 0.4})
}

func TestStealTimeDisturbsAllButRealDevices(t *testing.T) {
	for by, want := range map[result.Interference]int{result.ByOtherProcess: 4, result.BySteal: 3, result.ByGenerator: 0} {
		j := roundJob(t, "headroom", 4)
		j.devices = []*deviceType{onDevice("file", ""), {label: "dram"}, onDevice("emulated:nvme", "nvme")}
		var series []rounds.Series
		for _, s := range j.comparedDevices() {
			series = append(series, steadySeries(s, by))
		}
		for _, s := range j.devices[:2] {
			series = append(series, steadySeries(s, by))
			series[len(series)-1].Role = rounds.RoleProbe
		}
		j.summarizeCurves(series, &model.Model{})
		expect.Equal(t, "first series", series[0].Name, "dram")
		expect.Equal(t, "disturbances by "+string(by), len(j.disturbances), want)
	}
}

func TestTheMeasuredMachineBecomesACatalogRow(t *testing.T) {
	j, s := roundJob(t, "headroom", 4), onDevice("file", "")
	j.USDPerHour, j.Hosts = 0.25, &experiment.Hosts{}
	if err := os.Mkdir(filepath.Join(j.Dir, plansDir), 0o755); err != nil {
		t.Fatal(err)
	}
	for bits, link := range map[int64]string{16e9: "2e+09 2e+09", 0: "NaN 1.25e+09"} {
		r := j.Requirements.Clone()
		j.hostLinkSpeed = bits
		if err := j.restrictToMeasured(r, s); err != nil {
			t.Fatal(err)
		}
		types, err := catalog.WithServers(nil, r.Servers...)
		if err != nil {
			t.Fatal(err)
		}
		k := &types[0]
		k.AssumeMissingFacts(catalog.Extreme{})
		expect.Equal(t, "machine", [4]float64{k.VCPU, k.RAMBytes, k.TotalDeviceBytes(), k.USDPerHour}, [4]float64{16, 32 << 30, 500e9, 0.25})
		expect.Equal(t, "link", fmt.Sprint(types[0].BaselineBandwidth, types[0].BurstBandwidth), link)
	}
}

func TestWhichNamespacesMoveToADevice(t *testing.T) {
	j := roundJob(t, "headroom", 4)
	f := func(s *deviceType, second, want string) {
		t.Helper()
		j.Requirements = parse(t, "- {name: a, records: 1M}\n- {name: b, records: 1M, "+second+"}")
		r := j.requirementsOn(s, 3)
		expect.Equal(t, "on flash with "+second, fmt.Sprint(r.Namespaces[0].Flash, r.Namespaces[1].Flash, r.Redundancy.Copies),
			want+" [3]")
	}
	f(onDevice("file", ""), "storage: dram", "true true")
	f(onDevice("file", ""), "storage: flash", "false true")
	f(&deviceType{}, "storage: flash", "false false")
	f(&deviceType{}, "storage: flash, commit-to-device: true", "false false")
	f(&deviceType{}, "storage: flash, commit-to-device: true, memory-only: true", "false true")

	n := &j.Requirements.Namespaces[1]
	n.InsertRate, n.TTL, n.Reads = model.NewEstimate(20, 30, 40), model.NewEstimate(5, 6, 7), model.Exact(9)
	withoutLoad(j.Requirements)
	expect.Equal(t, "records, inserts and reads without load", [3]model.Estimate{n.Records, n.InsertRate, n.Reads},
		[3]model.Estimate{model.Exact(100)})
}

func TestTheMeasuredRateIsGivenForOneNode(t *testing.T) {
	s := &deviceType{curve: &result.Curve{Nodes: 2, Cores: 6, Points: []result.CurvePoint{{OpsPerSec: 6000, MeetsLimits: true}}}}
	expect.Equal(t, "rate of a node", s.ratePerNode().OpsPerSec, 3000.0)
}

func TestFewDeviceReadsAreNoted(t *testing.T) {
	for reads, notes := range map[float64]int{0.5: 0, 0.49: 1} {
		j, s := roundJob(t, "headroom", 4), onDevice("file", "")
		s.curve, j.devices = &result.Curve{Points: []result.CurvePoint{{}, {DeviceReadsPerGet: &reads}}}, []*deviceType{s}
		j.addDeviceNotes()
		expect.Equal(t, fmt.Sprint("notes at ", reads), len(j.notes), notes)
	}
}

func TestCommandsThatAreNotMeasuredAreNoted(t *testing.T) {
	f := func(want string, features ...requirements.Feature) {
		t.Helper()
		j := roundJob(t, "valkey", 1)
		j.Requirements.Application.Features = features
		j.addCommandNote()
		text := strings.Join(fact.Texts(j.notes), "")
		expect.Equal(t, fmt.Sprint(features), strings.Join(regexp.MustCompile("GET|collections|scripts").FindAllString(text, -1), " "), want)
	}
	f("")
	f("GET collections", requirements.SortedSets)
	f("GET scripts", requirements.Scripts)
	f("GET collections scripts", requirements.Lists, requirements.Scripts)
}

func TestOnlyThePlannedWorkloadIsMeasuredWithCompression(t *testing.T) {
	testmark.Slow(t)
	f := func(name, keys, want string) {
		t.Helper()
		j := roundJob(t, name, 4)
		j.rig.Binary = config(t).NodeBinary
		j.Requirements = parse(t, "- {name: a, records: 1M, value-size: 1000B, reads: 3k/s, "+keys+"}")
		if err := j.deriveWorkload(t.Context()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, tr := range []trial{j.curveTrial(nil), j.cpuTrial(j.uniformWorkload(1, 100), 1, 1)} {
			spec, err := j.trialSpec(tr)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprint(spec.NodeFlags["compression"], spec.Workload.DictionaryRatio))
		}
		expect.Equal(t, name+" with "+keys, fmt.Sprint(got), want)
	}
	f("headroom", "compression: dictionary, dictionary-ratio: 2.5", "[true2.5 0]")
	f("headroom", "compression: none, dictionary-ratio: 2.5", "[0 0]")
	f("valkey", "compression: dictionary, dictionary-ratio: 2.5", "[0 0]")
}

func TestADescribedServerIsTheMeasuredMachineOnlyWithItsVCPUs(t *testing.T) {
	f := func(server, wantMeasured string) {
		t.Helper()
		j := roundJob(t, "headroom", 4)
		j.Type = server
		expect.Equal(t, "error", j.resolveType(), nil)
		expect.Equal(t, "measured type", j.Type, wantMeasured)
		expect.Equal(t, "is a candidate", slices.Contains(j.Requirements.Types, "rack"), true)
	}
	f("rack: 8c/16t, 32GB", "rack")
	f("rack: 64 cores, 32GB", "")
}

func TestMeasurementsRunInThePlannedModes(t *testing.T) {
	j := roundJob(t, "headroom", 4)
	f := func(s *deviceType, keys, want string) {
		t.Helper()
		j.Requirements = parse(t, "- {name: a, records: 1M, "+keys+"}")
		expect.Equal(t, "flags with "+keys, fmt.Sprint(j.costSettings(s)), "map["+want+"]")
	}
	f(nil, "storage: dram", "commit-to-device:true consistency:strong")
	f(nil, "memory-only: true", "consistency:strong memory-only:true")
	f(onDevice("file", ""), "memory-only: true", "commit-to-device:true consistency:strong")
	f(onDevice("file", ""), "commit: master, commit-to-device: false", "commit:master commit-to-device:false consistency:available")
}
