// Package verify compares a plan with measurements on real nodes on this machine. It measures
// the unit costs behind the plan, repeats the plan's arithmetic with them, and injects the
// failures that the plan promises to survive. It leaves run folders as evidence.
//
// The invariant to know: no test is throttled or configured with the value that it checks, except
// by the node configuration that the plan emits.
//
// A rate is confirmed only on the planned machine type at the planned load per core (scope.go).
//
// # Tolerances
//
// A tolerance is a ratio of the measured to the planned cost. A cost agrees with the plan up to the square root of that
// ratio.
//
//	memory and device bytes per record                           1.05; 1.1 for Valkey and Redis
//	network bytes per operation, and device requests per read    1.25
//	bytes between nodes and between zones                        1.25, plus the overhead of one message
//	CPU time per operation, at the planned load per core         1.4
//	device throughput, bytes per write, and rebuild rate         1.5
//	p99 latency                                                  1.75
//	failover time, a rebuild's CPU time, an empty node's memory  2
//
// A high cost that does not repeat, or that the test machine may have caused, is discarded. The resource still passes
// if even that cost stays within the limit.
//
// Start reading at Run, then verdict.go. The tests are in load.go, latency.go, traffic.go,
// memory.go, device.go, rebuild.go and failure.go. Their clusters come from the store's topology, and package
// rig runs them.
package verify

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/testbed"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// Config holds the inputs and settings of a verification. Zero values mean defaults.
type Config struct {
	Plan *planfile.Plan
	// Model is used only for a plan file that does not contain its model.
	Model *model.Model
	// Dir receives the run folders. It is created if necessary.
	Dir string
	// Device is the device to test if the plan has records on flash: "file:DIR" or a directory for
	// a real device, "emulated:PROFILE[@DILATION]" or a profile for an emulated one. The default is
	// the plan's profile if that is a shipped one. Otherwise device limits are not checked.
	Device string
	// Type states that the test machines are of this catalog type, which must be the planned one.
	// Without it, they count as that type if the hosts say so or the plan's model was measured on them.
	Type string
	// OnlyResources restricts the verification to some of Resources.
	OnlyResources []string
	// Quick shortens the tests to about 40 s in total.
	Quick bool
	// PhaseDuration is the length of a measurement at a fixed rate. The default is 10 s, or 3 s if Quick.
	PhaseDuration time.Duration
	// OpsPerSec is the load during failures. By default, the test cluster runs at the planned
	// utilization.
	OpsPerSec float64
	// NodeBinary is the path of the store's server. The default is testbed.FindStore.
	NodeBinary string
	// Hosts, if not nil, run the nodes and generators instead of this machine. The default of
	// OpsPerSec is then the planned load per node.
	Hosts *experiment.Hosts
	// Progress, if not nil, is called before each test.
	Progress func(Progress)
}

// Progress describes the step that is about to start.
type Progress struct {
	Store       string // empty unless stores are compared
	Step, Steps int    // Step counts from 1
	Text        string
	Remaining   time.Duration // an estimate that includes this step
}

// verifier holds the state that the tests share.
type verifier struct {
	Config
	store           store.Store
	rig             *rig.Rig
	recommended     *planfile.Candidate
	evaluator       *plan.Evaluator
	storage         experiment.Storage // the storage of the device test
	result          *planfile.Verification
	failureTestRate float64 // operations per second during the planned failures; zero if chooseFailureLoad measures them
	plannedUse      float64 // see plan.Evaluator.ThroughputUtilization
	runSuffix       string  // appended to the names of run folders while a test is repeated
	// rebuildOverrun is the time that a failure test lacked to outlast its rebuild.
	rebuildOverrun time.Duration
	// pinnedCores is the number of cores that local nodes get, or zero if they cannot be pinned.
	pinnedCores int
	// machineMismatch says how the machine of the runs differs from the planned type, if it does.
	machineMismatch string
	// isScaledFromHere reports that the plan's CPU costs were measured on the machine of the runs, and scaled to another type.
	isScaledFromHere bool
	// lookupOrRun returns an existing run, or else calls run.
	lookupOrRun func(key runKey, run func() (*rig.Run, error)) (*rig.Run, error)
}

// test is one cluster that is started and measured.
type test struct {
	description string
	resources   []string // the resources that its findings are about
	duration    time.Duration
	run         func(context.Context) ([]finding, error)
}

func newVerifier(cfg Config) (*verifier, error) {
	eval, err := plan.NewEvaluator(cfg.Plan, cfg.Model)
	if err != nil {
		return nil, err
	}
	for _, name := range cfg.OnlyResources {
		if !slices.Contains(Resources(), name) {
			return nil, fmt.Errorf("unknown resource %q: want one of %s", name, strings.Join(Resources(), ", "))
		}
	}

	v := &verifier{Config: cfg, store: eval.Store, recommended: cfg.Plan.Best(), evaluator: eval}
	v.lookupOrRun = func(_ runKey, run func() (*rig.Run, error)) (*rig.Run, error) { return run() }
	if err := cmp.Or(v.checkType(), v.openRig()); err != nil {
		return nil, err
	}

	if cfg.Hosts == nil {
		v.pinnedCores = len(testbed.SplitCPUs().Nodes)
	}
	v.PhaseDuration = cmp.Or(cfg.PhaseDuration, fullOrQuick(v, 10*time.Second, 3*time.Second))
	v.OpsPerSec = cmp.Or(cfg.OpsPerSec, minFailureTestRate)
	v.failureTestRate, v.plannedUse = cfg.OpsPerSec, eval.ThroughputUtilization()
	if cfg.Hosts != nil {
		if err := v.useHosts(cfg.OpsPerSec == 0); err != nil {
			return nil, err
		}
	}

	if v.Device, err = v.deviceSpec(); err != nil {
		return nil, err
	}
	return v, v.checkDeviceDirectory()
}

// openRig sets v.rig. It returns an error if the plan's cluster cannot be started.
func (v *verifier) openRig() (err error) {
	v.rig, err = rig.New(v.store, rig.Config{Binary: v.NodeBinary, Hosts: v.Hosts, Command: []string{"headroom-planner", "verify"}})
	if err != nil {
		return fmt.Errorf("verify %w", err)
	}
	if err := v.rig.CheckPlanned(v.recommended); err != nil {
		return err
	}
	if v.rig.Traits().InstalledByUser { // the user must install a missing server, so Check reports it early
		return v.rig.FindServer()
	}
	return nil
}

// checkType rejects a Config.Type that cannot describe the test machines, or that would have no effect.
func (v *verifier) checkType() error {
	switch cores := testbed.DescribeMachine().Cores; {
	case v.Type == "":
	case !v.isPlannedType(v.Type):
		return fmt.Errorf("--type %s: the plan is for %s; leave out --type on other types", v.Type, v.plannedType())
	case v.Hosts == nil && float64(cores) != v.evaluator.Demand.VCPU:
		return fmt.Errorf("--type %s: that type has %g vCPUs, but this machine has %d", v.Type, v.evaluator.Demand.VCPU, cores)
	}
	return nil
}

// fullOrQuick returns the value for a full or a quick verification.
func fullOrQuick[T any](v *verifier, full, quick T) T {
	if v.Quick {
		return quick
	}
	return full
}

// Check reports why a verification cannot begin, such as a plan without a recommendation or a device
// directory that does not exist. It starts nothing.
func Check(cfg Config) error {
	_, err := newVerifier(cfg)
	return err
}

// UnusedSettings describes the Config fields that would have no effect on a verification. Each string is empty if the Config
// field of the same name has an effect. Otherwise the string gives the reason.
type UnusedSettings struct {
	Device, OpsPerSec, PhaseDuration string
	OnlyResources                    []string // the selected resources that no test of this plan measures
}

// FindUnused returns the unused settings of a configuration that passes Check.
func FindUnused(cfg Config) (u UnusedSettings) {
	v, err := newVerifier(cfg)
	if err != nil {
		return u
	}

	tests := v.selectedTests()
	tested := func(keys ...string) bool {
		return slices.ContainsFunc(tests, func(t test) bool {
			return slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(t.resources, key) })
		})
	}

	u.OnlyResources = slices.DeleteFunc(slices.Clone(cfg.OnlyResources), func(key string) bool { return tested(key) })
	switch {
	case !v.onFlash():
		u.Device = "the plan keeps all records in memory"
	case cfg.Device == "dram":
		u.Device = "the plan keeps records on flash, so they are tested in a temporary file"
	case !tested(resourceDeviceIO) && !(v.onRealDevice() && tested(resourceCPU, resourceRebuild)):
		u.Device = "none of the selected tests uses the device"
	}
	if !tested(resourceRedundancy, resourceRebuild) {
		u.OpsPerSec = "no test injects a failure"
	}
	if !tested(resourceNetwork, resourceTraffic, resourceDeviceIO, resourceRedundancy) {
		u.PhaseDuration = "the selected tests have a fixed length"
	}
	return u
}

func totalDuration(tests []test) (sum time.Duration) {
	for _, t := range tests {
		sum += t.duration
	}
	return sum
}

// Run verifies the cluster that a plan recommends. A refuted plan is a result, not an error. When ctx ends, Run
// stops its nodes and returns the context's error.
func Run(ctx context.Context, cfg Config) (*planfile.Verification, error) {
	return new(PlanSeries).Run(ctx, cfg)
}

// run runs the tests and fills in v.result.
func (v *verifier) run(ctx context.Context) (findings []finding, err error) {
	if err := v.prepare(); err != nil {
		return nil, err
	}
	tests := v.selectedTests()
	for i, t := range tests {
		progress := Progress{Step: i + 1, Steps: len(tests), Text: t.description, Remaining: totalDuration(tests[i:])}
		list, err := v.runTest(ctx, t, progress)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.description, err)
		}
		findings = append(findings, list...)
	}
	v.setVerdicts(findings)
	if v.Hosts != nil {
		v.recordHosts()
	}
	return findings, nil
}

func (v *verifier) prepare() (err error) {
	if err := v.rig.FindServer(); err != nil {
		return err
	}
	host, _ := os.Hostname() // the name is only a label
	v.result = &planfile.Verification{
		Format:          planfile.VerificationFormat,
		Time:            time.Now().UTC().Format(time.RFC3339),
		Bottleneck:      v.recommended.BusiestResource,
		Host:            fmt.Sprintf("%s, %d cores", host, runtime.NumCPU()),
		FailureTests:    []planfile.FailureTest{},
		CostComparisons: []planfile.CostComparison{},
	}
	v.result.TestCluster.EmulatedDevice = "nothing"
	if v.onFlash() {
		if v.storage, err = v.Hosts.ParseStorage(cmp.Or(v.Device, "file"), v.rig.Binary); err != nil {
			return err
		}
	}
	return os.MkdirAll(v.Dir, 0o755)
}

// selectedTests returns the tests that apply to the plan and that Config.OnlyResources selects.
func (v *verifier) selectedTests() []test {
	list := slices.Concat([]test{v.loadTest()}, v.zoneTests(), v.memoryTests(), v.deviceTests(), v.rebuildTests(), v.failureTests())
	return slices.DeleteFunc(list, func(t test) bool { return !slices.ContainsFunc(t.resources, v.isSelected) })
}

func (v *verifier) isSelected(resource string) bool {
	return len(v.OnlyResources) == 0 || slices.Contains(v.OnlyResources, resource)
}

// runTest runs a test. A timing refutes the plan, or raises a cost of the model, only if a second run repeats it: a few
// slow seconds of the machine must not add servers. A cluster near its limit collapses after only some failures, so a
// failure test that refutes the plan in one of its two runs gets a third.
func (v *verifier) runTest(ctx context.Context, t test, p Progress) ([]finding, error) {
	run := func(suffix string) ([]finding, error) {
		v.runSuffix = suffix
		if v.Progress != nil {
			v.Progress(p)
		}
		list, err := t.run(ctx)
		return slices.DeleteFunc(list, func(f finding) bool { return !v.isSelected(f.resource) }), err
	}

	list, err := run("")
	if err != nil || !slices.ContainsFunc(list, needsRepeat) {
		return list, err
	}

	p.Text = "repeating the test, because a result was worse than planned"
	repeat := func(suffix string, isOpen func(finding) bool) error {
		next, err := run(suffix)
		for i, f := range list {
			j := slices.IndexFunc(next, func(g finding) bool { return g.name == f.name })
			if j >= 0 && (isOpen(f) || next[j].verdict == planfile.Refuted) {
				list[i] = combineRuns(f, next[j])
			}
		}
		return err
	}
	isTied := func(f finding) bool { return f.wasRefutedOnce && f.resource == resourceRedundancy }
	if err = repeat("-repeat", func(finding) bool { return true }); err == nil && slices.ContainsFunc(list, isTied) {
		err = repeat("-repeat2", isTied)
	}
	return list, err
}

// needsRepeat reports whether a finding counts only if a second run agrees. An undecided one is not repeated, because
// no second result could settle it, unless it is void.
func needsRepeat(f finding) bool {
	return !f.deterministic && (f.verdict == planfile.Refuted || f.raiseModelCost != nil || f.isVoid)
}

// combineRuns adds another run to the finding of a test. The result passes only if no run missed a limit, and is refuted
// only if two runs refute the plan, or one that does not depend on timing. Other results that disagree are undecided.
func combineRuns(first, second finding) finding {
	isRefuted := func(f finding) bool { return f.verdict == planfile.Refuted || f.wasRefutedOnce }
	switch {
	case isRefuted(second) && (isRefuted(first) || second.deterministic):
		return second
	case first.deterministic, first.wasRefutedOnce:
		return first
	case first.isVoid && !isRefuted(second):
		return second
	}

	f := first
	f.text += "; in a second run, " + second.text
	f.wasRefutedOnce = isRefuted(first) || isRefuted(second)
	if f.wasRefutedOnce || first.isUndecided != second.isUndecided {
		f.markUndecided("the runs disagree")
		f.confirmedMeasurement = ""
	}
	if f.raiseModelCost != nil && second.raiseModelCost == nil {
		f.raiseModelCost = nil
		f.isDiscarded = true
	}
	return f
}
