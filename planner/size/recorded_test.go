package size

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/stored"
	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/examples"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// Each file testdata/demo-*.tar.zst holds the folder runs of one make demo on a virtual machine with two cores, without the files
// and the histograms that no fit reads. Of those named busy, the first ran beside a busy loop on the nodes' core, and the others
// beside other programs. In the one named steal, the hypervisor disturbed most slices on the virtual disk. In demo-5, a single
// stall decides the p99 in memory at the highest planned load.

// replayDemo returns a job that has the measurements of a recorded demo, and the model that it fits to them.
func replayDemo(t *testing.T, file string) (*job, *model.Model) {
	t.Helper()
	cfg := config(t, "dram", "file", "emulated:cloud-network")
	cfg.Quick = true
	var err error
	if cfg.Requirements, err = requirements.Parse("features", examples.Text("features")); err != nil {
		t.Fatal(err)
	}
	j, err := prepareJob(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := stored.Unpack(file, j.Dir); err != nil {
		t.Fatal(err)
	}

	// Nothing may depend on the machine that replays the demo.
	j.host = result.Environment{Cores: 2, MemBytes: 24 << 30}
	j.cpus.Nodes, j.cpus.Generator = []int{0}, []int{1}
	contenders, err := j.listBenchmarkCases(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	series, err := j.readRounds(len(contenders))
	if err != nil {
		t.Fatal(err)
	}
	for i, device := range j.comparedDevices() {
		device.Device = *series[i].Device
	}

	steps := j.listSteps(contenders)
	for i := range steps {
		j.recordStepDisturbance(&steps[i])
	}
	m, err := j.buildModel(steps, series)
	if err != nil {
		t.Fatal(err)
	}
	return j, m
}

// demoAnswers holds the results of one recorded demo that all must share.
type demoAnswers struct {
	recommended, fewest planfile.Cluster
	cpuBoundUSD         float64
}

func answersOf(t *testing.T, j *job, m *model.Model) (a demoAnswers) {
	t.Helper()
	_, onFlash, err := j.inputsOn(m, j.devices[1], 2)
	if err != nil {
		t.Fatal(err)
	}
	p, err := analysis.MakePlan(t.Context(), onFlash)
	if err != nil || p.Option(planfile.OptionFewestServers) == nil {
		t.Fatalf("no cluster with the fewest servers; error %v", err)
	}
	a.recommended, a.fewest = p.Options[0].Cluster, p.Option(planfile.OptionFewestServers).Cluster

	// With the default limit, the packet rate would decide the bills of the fastest models.
	cpuBound := analysis.BestOption(t.Context(), plan.Input{Model: m, Shapes: j.shapes,
		Requirements: parse(t, "- {name: a, records: 10M, value-size: 200B, reads: 3200k/s, writes: 400k/s, storage: dram}\ncatalog: {provider: aws}\n"+
			"limits: {cpu: 40%}")})
	if cpuBound == nil || cpuBound.Bottleneck != planfile.CPU.Key() {
		t.Fatal("the workload is not bound by CPU")
	}
	a.cpuBoundUSD = *cpuBound.USDPerMonth
	return a
}

func TestRecordedDemosGiveTheSameAnswers(t *testing.T) {
	testmark.Slow(t)
	files, _ := filepath.Glob("testdata/demo-*.tar.zst")
	if len(files) < 10 {
		t.Fatalf("found the recordings %q, want ten", files)
	}

	var first demoAnswers
	var idleBills, busyBills []float64
	for i, file := range files {
		j, m := replayDemo(t, file)
		a := answersOf(t, j, m)
		t.Logf("%s: %d x %s or %d x %s; $%.0f if bound by CPU", file, a.recommended.Nodes, a.recommended.Type, a.fewest.Nodes, a.fewest.Type, a.cpuBoundUSD)
		if i == 0 {
			first = a
		}
		if a.recommended.Type != first.recommended.Type || a.recommended.Nodes != first.recommended.Nodes || a.fewest.Nodes != first.fewest.Nodes {
			t.Errorf("%s and %s give different clusters", file, files[0])
		}

		if strings.Contains(file, "busy") {
			if m.Host.DisturbedBy == "" || m.Errors.Throughput < disturbanceError {
				t.Errorf("%s: the model has no mark of the busy loop: %+v, %+v", file, m.Host, m.Errors)
			}
			busyBills = append(busyBills, a.cpuBoundUSD)
			continue
		}
		idleBills = append(idleBills, a.cpuBoundUSD)
		if !strings.Contains(file, "steal") {
			checkLatencyIsDecided(t, file, j, m)
		}
	}

	low := slices.Min(idleBills)
	if slices.Max(idleBills) > 1.15*low {
		t.Errorf("the bills of a workload that is bound by CPU are %.0f, want them within 15%%", idleBills)
	}

	// A busy loop evicts more of the node's caches than of the reference load's, so the costs rise. They must never fall,
	// nor rise further than planner/docs/accuracy.md says.
	if slices.Min(busyBills) < low || slices.Max(busyBills) > 1.3*low {
		t.Errorf("beside a busy loop, those bills are %.0f instead of %.0f", busyBills, idleBills)
	}
}

func checkLatencyIsDecided(t *testing.T, name string, j *job, m *model.Model) {
	t.Helper()
	for _, device := range j.devices {
		_, in, err := j.inputsOn(m, device, 2)
		if err != nil {
			t.Fatal(err)
		}
		load := analysis.LoadOfBest(t.Context(), in)
		// The write p99 of the network disk is about as high as its target, so no test of this length can decide it.
		verdict, reason := load.LatencyVerdict(device.curve, &j.Requirements.Targets)
		if isTooClose := device.isEmulated() && reason.Code() == "sizing:too_close"; verdict != planfile.Confirmed && !isTooClose {
			t.Errorf("%s: the latency targets on %s at %+v are %s %s", name, device.label, load, verdict, reason)
		}
		t.Logf("%s on %s: %s %s", name, device.label, verdict, reason)
		if verdict, _ := load.LatencyVerdict(device.curve, &requirements.Targets{ReadP99: 20e-3}); verdict != planfile.Confirmed {
			t.Errorf("%s: the read target on %s is %s", name, device.label, verdict)
		}
		if verdict, _ := load.LatencyVerdict(device.curve, &requirements.Targets{ReadP99: 100e-6}); verdict == planfile.Confirmed {
			t.Errorf("%s confirms a read p99 of 100 us on %s", name, device.label)
		}
	}
}
