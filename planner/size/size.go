// Package size runs the whole sizing job: it measures this machine and each device type,
// fits a model, plans a cluster for each device type and replication factor, and verifies
// the recommendation. It does not parse flags or print.
//
// Every measurement is a step with its own folder. A completed step is reused while its
// inputs stay the same, so an interrupted job resumes where it stopped.
//
// Throughput, latency and CPU costs are measured in "rounds". In each round, every "contender" (a test cluster with a
// load) runs for a short "slice" in turn, so that noise on the machine affects all alike. A measurement is "disturbed"
// if other work on the machine interfered with it.
//
// # Method
//
// The job derives its workload from the requirements, and scales the data down to at most 256 MiB per node (64 MiB
// with --quick). A kill test on three nodes gives the failover time and the rebuild rate, and a device benchmark
// gives the device's limits. Everything else is measured in rounds. There are 30 to 200 rounds, within two minutes
// plus two per device type (40 s plus 15 s with --quick). On hosts, there are at least 9 rounds, and each open loop
// or probe runs in a third of them. runs/curves/rounds.json holds every slice, and each load keeps one run folder. Package
// rounds has the schedule and the statistics. Plans take a node's capacity from the CPU time per operation and the
// device's limits, never from a measured rate.
//
// The last rounds measure only the loads of a first plan: for each device type, the planned rate per core, and the rates that
// make the test nodes as busy as the planned ones, healthy and after a failure. Those slices decide the latency targets.
//
// A fixed reference load runs beside the nodes in the slices at their maximum. Its CPU time converts the costs to other server
// types, unless the user names the type of this machine. The reference load does not run on hosts.
//
// The nodes are pinned to a third of the CPUs. The load generator gets the rest, because it needs about as much CPU
// time per operation. With --hosts or --kubernetes, each node has its own server and nothing is pinned.
//
// Every device type gets the same client at every load, because a pipeline can halve the CPU time per operation. The
// client has the stated pipeline, up to 64, and the stated connections, up to 64 for each core. If that leaves the
// CPUs below 80% and the device below 95%, the connections are doubled, up to 256, while the throughput rises. All
// device types then get the highest number that one needs. Only the probes of single costs and the kill tests have
// clients of their own.
//
// Each device type is measured on one node for each replica. Nodes that share a core wait for each other, which
// multiplies the p99. If their share of the CPUs has too few cores, the job therefore measures a single node. It then
// also runs the planned workload with replicas, at a light load. It adds the
// difference in median write latency to every write of the single node. That omits the replica's own tail latency.
// Rates and CPU times remain those of one node; plans take the CPU time of replication from the probes.
//
// The job measures the cost of a KiB and of an idle node on four nodes, because a single node understates both.
//
// If the verification finds a cost that is repeatably worse than planned and raises a utilization, the job adds it to
// the model and plans again, at most twice. A CPU time is not added if it is within the limit, and within the error
// that the plan already allows for. The job verifies again only if the recommended cluster changes.
//
// Start reading at Run, then listSteps in measure.go and listBenchmarkCases. Compare runs one job for each of several stores.
package size

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/planner/analysis"
	"headroom/planner/fact"
	"headroom/planner/internal/rig"
	"headroom/planner/internal/verify"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// The files and folders that Run writes to Config.Dir, besides planfile.PlanFile and planfile.ModelFile.
const (
	ReportFile = "report.html" // written by the caller

	runsDir   = "runs"
	plansDir  = "plans"
	verifyDir = "verify"
	// markerFile identifies a folder as Run's.
	markerFile = ".headroom-size"
)

// Config describes a sizing job.
type Config struct {
	// Now is the date against which old prices cause a warning. Zero disables the warning.
	Now          time.Time
	Requirements *requirements.Requirements
	// Store names the store that Run measures, which the testbed must be able to start.
	Store string
	// Devices are the device types to compare: dram, file[:DIR] or emulated:PROFILE. The
	// default is the stated storage, or dram and, if the planner would choose flash, file.
	Devices            []string
	Dir                string
	Quick              bool // shorter and fewer runs, which widens the intervals
	RepeatMeasurements bool // repeat measurements that Dir already holds
	// Clients is the number of client processes for each core of a test node. Zero means the
	// connections of the requirements, up to fit.InFlightPerCore.
	Clients int

	// Type names or describes this machine. If it is empty, the machine
	// is described as it is measured, with the following price and network bandwidth.
	Type       string
	USDPerHour float64       // zero means unknown
	LinkSpeed  units.BitRate // zero means the speed that the interfaces report

	// Hosts, if not nil, are measured instead of this machine.
	Hosts *experiment.Hosts

	Command    []string       // recorded in the run folders
	NodeBinary string         // the store's server; the default is testbed.FindStore
	Progress   func(Progress) // may be nil
}

// job is a sizing job in progress.
type job struct {
	Config
	store            store.Store
	rig              *rig.Rig // nil for a store that is only planned
	host             result.Environment
	hostLinkSpeed    int64            // the network bandwidth of the node hosts, in bits per second
	cpus             testbed.CPUSplit // the cores of local nodes and of the generator; zero on remote hosts
	disturbances     []planfile.Disturbance
	disturbedTimings timingSet // the quantities that the disturbances affect
	effort           measurementEffort
	devices          []*deviceType
	workload         *workloads.Workload
	shapes           *plan.Shapes // shared by all plans
	choseDevices     bool         // the user named no device types
	prefersFlash     bool         // the recommendation with default costs is on flash, although no storage is stated
	driveType        string       // the server type that has the measured drives, if it is not the measured machine
	binaryID         string       // SHA-256 of the node binary
	notes            fact.List
	progress         *progressTracker
	recommended      *devicePlan   // the recommendation, once it is known
	options          []*devicePlan // all options, in the order of Sizing.Options
}

// Run runs the job. It checks its inputs before the first measurement, and errors of that check have exit code 2. It is
// not an error if no plan is feasible or the plan is refuted.
//
// Run returns the plan of the recommended option, or of the first one if none is feasible. Its Sizing compares all options.
func Run(ctx context.Context, cfg Config) (*planfile.Plan, error) {
	j, err := prepareJob(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return j.run(ctx)
}

// run measures, plans and verifies a job that has been checked, and writes the results.
func (j *job) run(ctx context.Context) (*planfile.Plan, error) {
	m, err := j.measure(ctx, j.effort.planningTime*time.Duration(len(j.devices)), j.verificationDuration())
	if err != nil {
		return nil, err
	}

	j.progress.beginStep("planning each device type and replication factor")
	m, err = j.recommendAndVerify(ctx, m, new(verify.PlanSeries))
	if err == nil {
		err = j.planLowCPUCase(ctx)
	}
	if err == nil {
		j.compareWithEstimate(ctx)
		err = j.addGroups(ctx)
	}
	if err != nil {
		return nil, explainInterruption(ctx, err)
	}
	return j.recommended.plan, j.writeResults(j.recommended.plan, m)
}

// Measure is like [Run], but only measures and fits the model. It neither plans nor verifies.
func Measure(ctx context.Context, cfg Config) (*model.Model, error) {
	j, err := prepareJob(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return j.measure(ctx)
}

// explainInterruption replaces the error of an interrupted job.
func explainInterruption(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted: run the same command again to resume")
	}
	return err
}

// prepareJob checks the job and claims its folder.
func prepareJob(ctx context.Context, cfg Config) (*job, error) {
	j, err := checkJob(ctx, cfg)
	if err == nil {
		err = exit.Usage(store.CheckNamespaces(j.store, j.Requirements))
	}
	if err == nil {
		err = checkFeasible(ctx, j)
	}
	if err != nil {
		return nil, err
	}
	return j, claimFolder(j.Dir)
}

// checkJob checks everything that can be checked without measuring.
func checkJob(ctx context.Context, cfg Config) (*job, error) {
	j := &job{Config: cfg, host: testbed.DescribeMachine(), effort: fullEffort, shapes: plan.NewShapes()}
	if cfg.Quick {
		j.effort = quickEffort
	}
	if cfg.Hosts == nil {
		j.cpus = testbed.SplitCPUs()
	}

	err := j.openStore()
	if err == nil {
		err = j.Requirements.Validate()
	}
	if err == nil {
		err = j.deriveWorkload(ctx)
	}
	if err != nil {
		return nil, exit.Usage(err)
	}

	if err := j.findServerBinary(); err != nil {
		return nil, err
	}
	if err := j.probeHosts(ctx); err != nil {
		return nil, err
	}
	if err := errors.Join(j.resolveType(), j.checkDevices(ctx), checkOutputDir(j.Dir)); err != nil {
		return nil, exit.Usage(err)
	}
	return j, exit.Usage(j.checkPlanning())
}

// deriveWorkload sets the workload of the measurements. Compression is chosen first, with default costs, so that the
// measurements and the plans agree on it.
func (j *job) deriveWorkload(ctx context.Context) (err error) {
	j.Requirements = j.Requirements.Clone()
	mayCompress := slices.ContainsFunc(j.Requirements.Namespaces, func(n requirements.Namespace) bool { return n.MayChooseDictionary() })
	if mayCompress || len(j.Devices) == 0 {
		// An error is ignored here, because checkPlanning reports it later.
		decided, _ := analysis.ChooseStorage(ctx, plan.Input{Requirements: j.Requirements, Store: j.store.ID(), Shapes: j.shapes})
		choices := decided.Requirements.PlannerChoices
		j.Requirements.PlannerChoices.DictionaryCompression = choices.DictionaryCompression
		j.prefersFlash = choices.Flash
	}

	r := store.AdaptRequirements(j.store, j.Requirements)
	for i := range r.Namespaces {
		if n := &r.Namespaces[i]; n.Compression != requirements.DictionaryCompression {
			n.DictionaryRatio = model.Estimate{}
		}
	}
	j.workload, err = r.Workload()
	return err
}

// claimFolder marks a folder as the output of a sizing job, and removes the results of an earlier job.
func claimFolder(dir string) (err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return exit.Usagef("--out: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, markerFile), nil, 0o644); err != nil {
		return exit.Usagef("--out: %w", err)
	}
	for _, name := range resultPaths() {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
}

// resultPaths lists the files and folders of a job, apart from its measurements.
func resultPaths() []string {
	list := []string{planfile.PlanFile, planfile.ModelFile, ReportFile, planfile.ComparisonFile, plansDir, verifyDir, killDir}
	for _, open := range registry.All() {
		list = append(list, open("").Traits().ConfigFile)
	}
	return list
}

// openStore sets the store and its rig.
func (j *job) openStore() (err error) {
	if j.store, err = registry.Open(model.StoreID{Name: j.Store}); err != nil {
		return err
	}
	if j.rig, err = rig.New(j.store, rig.Config{Binary: j.NodeBinary, Hosts: j.Hosts, Command: j.Command}); err != nil {
		return fmt.Errorf("size %w", err)
	}
	return nil
}

// findServerBinary finds the store's server, and records its hash so that another build repeats the measurements.
func (j *job) findServerBinary() error {
	if err := j.rig.FindServer(); err != nil || !j.rig.NeedsLocalServer() {
		return err
	}
	binary, err := os.ReadFile(j.rig.Binary)
	j.binaryID = fmt.Sprintf("%x", sha256.Sum256(binary))
	return err
}

// checkOutputDir rejects a folder in which the job would replace files that it did not write.
func checkOutputDir(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, markerFile)); err == nil {
		return nil
	}
	for _, name := range append([]string{runsDir}, resultPaths()...) {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("--out %s already contains %s, which size did not write: choose another directory", dir, name)
		}
	}
	return nil
}

func (j *job) verifyConfig(best *devicePlan) verify.Config {
	cfg := verify.Config{Plan: best.plan, Dir: filepath.Join(j.Dir, verifyDir), Quick: j.Quick, NodeBinary: j.rig.Binary, Hosts: j.Hosts,
		Progress: func(p verify.Progress) { j.progress.reportLastStep("verifying: "+p.Text, p.Remaining) }}
	if best.device.onDevice() && !best.row.CatalogLimits { // the measured device cannot refute the catalog's limits
		cfg.Device = best.device.label
	}
	return cfg
}

// verify tests the recommended plan on real nodes and adds the result to it. If the tests cannot
// run, for example for lack of hosts, the plan stays valid and gets a note.
func (j *job) verify(ctx context.Context, best *devicePlan, v verifier) (err error) {
	j.progress.reportLastStep("verifying the plan on real nodes", j.effort.verifyingTime)
	if best.plan.Verification, err = v.Run(ctx, j.verifyConfig(best)); err != nil && ctx.Err() == nil {
		why, _, _ := strings.Cut(err.Error(), "\n") // node logs may follow
		best.plan.Sizing.Notes.Add("sizing:unverified", why)
		return nil
	}
	return err
}

// writeResults saves the plan, its node configuration and the model.
func (j *job) writeResults(p *planfile.Plan, m *model.Model) error {
	return errors.Join(j.writePlan(p), m.Save(filepath.Join(j.Dir, planfile.ModelFile)))
}

// writePlan writes the plan, and the configuration of its nodes if it has one.
func (j *job) writePlan(p *planfile.Plan) error {
	if err := p.Write(filepath.Join(j.Dir, planfile.PlanFile)); err != nil || p.NodeConfig == "" {
		return err
	}
	return os.WriteFile(filepath.Join(j.Dir, j.store.Traits().ConfigFile), []byte(p.NodeConfig), 0o644)
}
