package size

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/study"
	"headroom/loadgen/testbed"
	"headroom/planner/fit"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/units"
)

// measurementEffort is how long and how often a job measures.
type measurementEffort struct {
	phaseDuration   time.Duration // the time that a run continues after a node is killed
	profileDuration time.Duration // the length of the benchmark of a real device
	maxDataPerNode  units.Bytes   // the most data that a test node loads for a throughput curve
	// A disturbed step other than the rounds is repeated up to maxRepeats times. All repeats together take at most
	// repeatBudget.
	maxRepeats   int
	repeatBudget time.Duration
	// The rounds take at most probeBudget, plus deviceBudget for each device type.
	probeBudget, deviceBudget time.Duration
	// Nominal lengths of the steps that are not measurements.
	planningTime, verifyingTime time.Duration
}

var (
	fullEffort = measurementEffort{
		phaseDuration: 5 * time.Second, profileDuration: 12 * time.Second, maxDataPerNode: 256 << 20,
		maxRepeats: 2, repeatBudget: 2 * time.Minute,
		probeBudget: 2 * time.Minute, deviceBudget: 2 * time.Minute,
		planningTime: 2 * time.Second, verifyingTime: 100 * time.Second,
	}
	quickEffort = measurementEffort{
		phaseDuration: 2 * time.Second, profileDuration: 5 * time.Second, maxDataPerNode: minDataBytes,
		maxRepeats: 1, repeatBudget: 20 * time.Second,
		probeBudget: 40 * time.Second, deviceBudget: 15 * time.Second,
		planningTime: 2 * time.Second, verifyingTime: 40 * time.Second,
	}
)

const (
	// warmupDuration is short because loading the records has warmed up the nodes and the connections.
	warmupDuration = 500 * time.Millisecond
	// startupTime is the nominal time to start the nodes and load a small data set. loadingBytesPerSec is the nominal
	// rate at which a large data set loads.
	startupTime        = 1500 * time.Millisecond
	loadingBytesPerSec = 24 << 20
	// minDataBytes is the minimum data per node when a throughput curve is measured. It is twenty times the size of a
	// node's write buffers. maxRecords limits the number of records, so that small records do not take too long to
	// load.
	minDataBytes = 64 << 20
	maxRecords   = 2_000_000
	// maxCopies bounds the replication factor of the measurements, because all replicas may share this machine.
	maxCopies = 3
	// The failover run measures latency at lightLoadRate until timeBeforeKill.
	lightLoadRate  = 2000
	timeBeforeKill = 4500 * time.Millisecond
	// maxPipelineDepth is the deepest client pipeline that is measured. Deeper pipelines do not lower the cost per request.
	maxPipelineDepth = 64
	// slowDeviceDeadline lets a closed loop queue on a hard disk without timeouts.
	slowDeviceDeadline = 10 * time.Second

	failoverStepName = "failover"
	// profilePrefix begins the names of the steps that write a device profile.
	profilePrefix = "profile-"
)

// replicationFactor returns the replication factor of the measurements: the lowest allowed one that
// tolerates the failures.
func (j *job) replicationFactor() int {
	redundancy := &j.Requirements.Redundancy
	rf := slices.Max(redundancy.Copies)
	for _, c := range redundancy.Copies {
		if c > max(redundancy.FailNodes, redundancy.FailRacks) {
			rf = min(rf, c)
		}
	}
	return min(rf, maxCopies)
}

func (j *job) dataPerNode() units.Bytes {
	return min(max(units.Bytes(maxRecords*j.workload.ValueSize.Mean()), minDataBytes), j.effort.maxDataPerNode)
}

// measure runs all measurements and fits the model to them. later holds the nominal lengths of the steps after the
// measurements, for the estimate of the remaining time.
func (j *job) measure(ctx context.Context, later ...time.Duration) (*model.Model, error) {
	contenders, err := j.listBenchmarkCases(ctx)
	if err != nil {
		return nil, err
	}
	steps := j.listSteps(contenders)
	if err := j.runSteps(ctx, steps, later); err != nil {
		return nil, err
	}

	series, err := j.readRounds(len(contenders))
	if err != nil {
		return nil, err
	}
	return j.buildModel(steps, series)
}

// buildModel fits the model to the completed steps and to the rounds, and sets the curve of each device type.
func (j *job) buildModel(steps []step, series []rounds.Series) (*model.Model, error) {
	m, err := j.fitModel(steps, series)
	if err != nil {
		return nil, fmt.Errorf("%w\nThe runs are in %s. Stop other work on this machine and use --replace to measure again",
			err, filepath.Join(j.Dir, runsDir))
	}

	m.Host.CPU, m.Host.Cores = j.host.CPUModel, j.host.Cores // a run on hosts records the generator's CPU instead
	m.Host.CPUID = j.host.CPUID
	j.describeDrives(m)
	j.summarizeCurves(series, m)
	j.recordDisturbances(m)
	j.addFitNotes(m)
	j.addCommandNote()
	return m, nil
}

// fitModel fits the model to the runs. If the runs contradict each other, it tries again without the disturbed runs, and
// then without any. A noisy machine thus still gets a report, which names the problem.
func (j *job) fitModel(steps []step, series []rounds.Series) (*model.Model, error) {
	cfg := fit.Config{Type: cmp.Or(j.Type, defaultTypeName), Name: "size", Store: j.Store, Now: time.Now()}
	var undisturbed []string
	addRun := func(dir string, cause result.Interference) {
		cfg.Runs = append(cfg.Runs, dir)
		if !cause.IsExternal() {
			undisturbed = append(undisturbed, dir)
		}
	}

	for _, s := range steps {
		if strings.HasPrefix(s.name, profilePrefix) {
			cfg.Devices = append(cfg.Devices, j.stepDir(s.name))
		} else if s.name != curvesStepName {
			addRun(j.stepDir(s.name), j.disturbanceOf(&s))
		}
	}

	// Of the rounds, only the typical samples are fitted.
	cfg.Means, cfg.Reference = map[string]fit.Mean{}, rounds.TypicalReference(series)
	for _, s := range rounds.TypicalSamples(series) {
		addRun(s.Dir, s.LimitedBy)
		cfg.Means[s.Dir] = fit.Mean{OpsPerSec: s.OpsPerSec, CPUUS: s.CPUUS, Cores: s.Cores}
	}

	// An emulated device has no step that writes its profile.
	for _, s := range j.devices {
		if s.isEmulated() {
			cfg.Devices = append(cfg.Devices, s.ProfileRef())
		}
	}

	m, _, err := fit.FitModel(cfg)
	if err == nil {
		return m, nil
	}

	why, _, _ := strings.Cut(err.Error(), "\n")
	j.addDisturbance(planfile.Disturbance{Step: "the fit of the model", Cause: planfile.InconsistentRuns}, cpuTime|idleLatency|recoveryTime)
	cfg.Runs = undisturbed
	if len(undisturbed) > 0 {
		if m, _, err := fit.FitModel(cfg); err == nil {
			j.notes.Add("sizing:partial_fit", len(undisturbed), why)
			return m, nil
		}
	}

	// Without runs, only the devices' profiles are left to fit.
	j.notes.Add("sizing:failed_fit", why)
	cfg.Runs = nil
	if len(cfg.Devices) == 0 {
		return j.store.Defaults(), nil
	}
	m, _, err = fit.FitModel(cfg)
	return m, err
}

// listSteps lists the measurements: the failover, the limits and the rebuild rate of each real device, and the rounds.
func (j *job) listSteps(contenders []benchmarkCase) (list []step) {
	if j.store.ProvidesMeasurement(store.RebuildProgress) {
		list = append(list, j.newFailoverStep())
	}
	for _, device := range j.devices {
		if device.onRealDevice() && j.store.Traits().Storage.Flash {
			list = append(list, j.profileStep(device), j.deviceRebuildStep(device))
		}
	}
	return append(list, j.newCurvesStep(contenders, list))
}

func loadingTime(data units.Bytes) time.Duration {
	return time.Duration(data) * time.Second / loadingBytesPerSec
}

// trial describes one cluster under test.
type trial struct {
	workload      workloads.Workload
	nodes, copies int         // zero copies means a replica on each node
	storage       *deviceType // nil means memory
	dataBytes     units.Bytes
	probe         *fit.Probe // sets the clients; nil means those of the requirements
}

// describeTrial returns a trial as part of a step's inputs.
func (j *job) describeTrial(t *trial) string {
	label := ""
	if t.storage != nil {
		label = t.storage.label
	}
	if t.copies > 0 {
		label += fmt.Sprint(" rf ", t.copies)
	}
	clients, inFlight, rate := j.trialLoad(t)
	return fmt.Sprint(t.workload.SHA256(), t.nodes, label, t.dataBytes, clients, inFlight, rate, j.costSettings(t.storage))
}

// coresPerNode returns the cores that each of n test nodes may use.
func (j *job) coresPerNode(n int) int {
	cores := max(len(j.cpus.Nodes)/n, 1)
	if j.Hosts != nil {
		cores = j.host.Cores
	}
	return int(j.rig.ProcessCores(float64(cores)))
}

func (j *job) trialCluster(t *trial) topology.TestCluster {
	return j.rig.ReplicationGroup(t.nodes, cmp.Or(t.copies, t.nodes))
}

// nodeCores returns the cores of n test nodes together. Local nodes may have to share theirs.
func (j *job) nodeCores(n int) int {
	if j.Hosts != nil {
		return n * j.coresPerNode(n)
	}
	return min(n*j.coresPerNode(n), max(len(j.cpus.Nodes), 1))
}

// trialLoad returns the number of clients of a trial, and its load. For a closed loop, inFlight is the number of
// operations in flight. For an open loop, rate is the offered rate.
func (j *job) trialLoad(t *trial) (clients, inFlight int, rate units.Rate) {
	primaries, cores := j.trialCluster(t).Primaries(), j.coresPerNode(t.nodes)
	if t.probe != nil {
		return t.probe.Load(primaries, cores)
	}
	clients = min(int(math.Round(j.Requirements.Connections.P50)), fit.InFlightPerCore*cores)
	clients = min(max(cmp.Or(j.Clients*cores, clients), 1), drive.MaxLanes)
	if pipeline := j.pipelineDepth(); pipeline > 1 {
		return clients, clients * pipeline * primaries, 0
	}
	return clients, clients, 0
}

// pipelineDepth returns the number of requests that a planned client sends together.
func (j *job) pipelineDepth() int {
	return min(int(math.Round(j.Requirements.PipelineDepth.P50)), maxPipelineDepth)
}

// costSettings returns the settings with which nodes run in the planned modes. device is nil for memory.
func (j *job) costSettings(device *deviceType) map[string]string {
	device = cmp.Or(device, &deviceType{})
	return j.rig.CostSettings(j.modesOn(device), device.onDevice())
}

// modesOn returns the requirements with the modes that a plan for a device type has.
func (j *job) modesOn(device *deviceType) *requirements.Requirements {
	return store.AdaptRequirements(j.store, j.requirementsOn(device, 1))
}

func (j *job) trialSpec(t trial) (*experiment.Spec, error) {
	c := rig.Cluster{TestCluster: j.trialCluster(&t), Threads: j.coresPerNode(t.nodes)}
	c.Settings = j.costSettings(t.storage)
	if t.storage != nil {
		c.Storage = &t.storage.Storage
	}
	spec, err := j.rig.Spec(&t.workload, c)
	if err != nil {
		return nil, err
	}
	var rate units.Rate
	spec.Clients, spec.Closed, rate = j.trialLoad(&t)
	if rate > 0 {
		spec.Profile = pace.ConstantProfile(rate)
	}
	spec.Warmup = warmupDuration
	spec.Duration = j.effort.phaseDuration
	spec.Deadline = slowDeviceDeadline
	study.SizeForDevice(spec, t.dataBytes)
	return spec, nil
}

// killStep returns the step in which one of three nodes is killed under a light load. It measures costs rather than
// rates, so a generator at its limit does not disturb it.
func (j *job) killStep(name, text string, t trial, measures timingSet) step {
	return step{name: name, description: text, fittedTimings: measures, inputs: j.describeTrial(&t),
		duration: startupTime + min(loadingTime(t.dataBytes), 6*time.Second) + warmupDuration + timeBeforeKill + j.effort.phaseDuration,
		run: func(ctx context.Context, dir string) (result.Interference, error) {
			spec, err := j.trialSpec(t)
			if err != nil {
				return "", err
			}
			j.addNodeKill(spec)
			r, err := rig.Measure(ctx, spec, filepath.Join(dir, "run"))
			if err != nil {
				return j.attributeToDisturbance(ctx, err)
			}

			var cause result.Interference
			if t.storage.disturbedBy(r.Interference) {
				cause = r.Interference
			}
			// Starved nodes can fall out of the cluster and lose writes. The fit skips such a run.
			hasUnexplainedLoss := r.Summary.Audit.Lost > 0 && cause == ""
			if hasUnexplainedLoss || r.Summary.Audit.Corrupt > 0 {
				return "", fmt.Errorf("the audit found lost or corrupt records; see %s", r.Dir)
			}
			return cause, nil
		}}
}

// profileStep returns the step that measures a real device without a node.
func (j *job) profileStep(device *deviceType) step {
	length := j.effort.profileDuration + loadingTime(j.dataPerNode())/2
	return step{name: profilePrefix + device.slug(), description: "the raw limits of " + device.label, duration: length, inputs: device.label,
		run: func(ctx context.Context, dir string) (result.Interference, error) {
			cpus := slices.Concat(j.cpus.Nodes, j.cpus.Generator)
			before := testbed.ReadCPUs(cpus, testbed.ProcessCPU())
			err := j.measureProfile(ctx, device, dir)
			if cause := testbed.ReadCPUs(cpus, testbed.ProcessCPU()).Since(before).Disturbance(); device.disturbedBy(cause) {
				return cause, err
			}
			return "", err
		}}
}

// uniformWorkload returns a workload with uniform keys and values of one size, which the nodes do not compress.
func (j *job) uniformWorkload(readShare float64, value units.Bytes) workloads.Workload {
	w := *j.workload
	w.ValueSize, w.TTL = workloads.FixedSize(value), 0
	w.DictionaryRatio = 0
	_ = w.Set("keys.distribution", "uniform") // a valid constant
	w.SetReadShare(readShare)
	return w
}

func (j *job) meanValueBytes() units.Bytes {
	return units.Bytes(math.Round(j.workload.ValueSize.Mean()))
}

// newFailoverStep returns the run that measures latency on idle nodes and bytes per record, then
// kills a node. The nodes rebuild at full speed, as they do after the first seconds of a real
// rebuild.
func (j *job) newFailoverStep() step {
	// The rebuild must last about a second, whatever the size of a record.
	const records, recordOverheadBytes = 400_000, 48
	data := max(records*(j.meanValueBytes()+recordOverheadBytes), j.dataPerNode())
	data = min(data, 256<<20, units.Bytes(j.host.MemBytes/16))
	if j.nodeCores(3) == 1 { // the two survivors share that core
		data /= 2
	}
	t := trial{workload: j.uniformWorkload(0.5, j.meanValueBytes()), nodes: 3, dataBytes: data}
	return j.killStep(failoverStepName, "idle latency, bytes per record, failover and rebuild", t, idleLatency|recoveryTime)
}

// deviceRebuildStep returns the run that measures the rebuild rate from a real device, which is
// often a tenth of that from memory.
func (j *job) deviceRebuildStep(device *deviceType) step {
	t := trial{workload: j.uniformWorkload(0.5, max(j.meanValueBytes(), 1024)), nodes: 3, storage: device, dataBytes: 2 * cpuDataBytes}
	return j.killStep("rebuild-"+device.slug(), "the rebuild rate on "+device.label, t, recoveryTime)
}

// addNodeKill changes a three-node experiment so that it runs a light load and kills one node.
func (j *job) addNodeKill(spec *experiment.Spec) {
	spec.NodeFlags["replication-factor"], spec.NodeFlags["migrate-rate"] = "2", "1GiB"

	// The records were sized for three replicas. With two, half as many records again give each node the same data.
	spec.Workload.Records += spec.Workload.Records / 2
	rate := min(lightLoadRate, float64(loadingBytesPerSec/spec.Workload.ValueSize.Max))
	spec.Closed = 0
	spec.Clients = 0
	spec.Profile = pace.ConstantProfile(units.Rate(rate))
	spec.Duration, spec.ReadBack = (timeBeforeKill + j.effort.phaseDuration).Truncate(time.Second), 2*time.Second
	rig.AddFaults(spec, testbed.Kill, timeBeforeKill, 3)
}
