// Package fit derives a performance model from run folders and device profiles: the CPU cost and
// latency of operations, the rebuild rate, and how throughput scales with the number of
// nodes. It also reports how well the model predicts those runs. It starts no servers.
//
// The CPU costs come from a robust regression over all runs. It leaves out runs on emulated devices, because the
// emulator uses CPU time too. Reads from a device are not batched with their pipeline. If the test nodes share a
// core, their context switches get a cost of their own, which plans omit.
//
// A parameter that the runs do not identify keeps its default and is listed as unmeasured.
//
// Start reading at FitModel, then observation.go (the measurements of a run), cpu.go (the regression) and
// compare.go (the errors).
package fit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/fio"
	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads/numeric"
)

// maxRuns bounds the runs of a fit. It allows a benchmark matrix of several hundred cells.
const maxRuns = 4096

// Config selects the inputs of a fit. At least one of Runs and Devices must be set.
type Config struct {
	Runs    []string // run folders, or folders of a study with run folders below
	Devices []string // device profiles: shipped names, files, or folders of `device` or `matrix`
	// Type is the catalog's name of the machine that the runs were made on;
	// empty if it has none.
	Type string
	// Store selects the runs of one store. The default is Headroom if any run used Headroom, and otherwise the store of
	// the first run.
	Store string
	Name  string // the name of the model; the default is "fitted"
	Now   time.Time
	// Means holds, by run folder, the mean of many repetitions of that run at one speed of the machine. If it is set, the
	// CPU costs are fitted to these means alone, because the machine's speed in other runs is unknown.
	Means map[string]Mean
	// Reference is the time of the reference load at the speed of Means. It is zero if it is unknown.
	Reference result.ReferenceTime
}

// Mean is the throughput and the CPU time per operation, on all nodes together, of the repetitions of a run.
type Mean struct {
	OpsPerSec, CPUUS float64
	Cores            int // the cores of all nodes together
}

// Check returns an error if the Config names no input, or one that does not exist.
func (c Config) Check() error {
	if len(c.Runs) == 0 && len(c.Devices) == 0 {
		return errors.New("nothing to fit: give run folders, or device profiles with --device")
	}
	if c.Store != "" && !slices.Contains(registry.Names(), c.Store) {
		return fmt.Errorf("--store %q: want one of %s", c.Store, strings.Join(registry.Names(), ", "))
	}
	for _, dir := range c.Runs {
		if _, err := os.Stat(dir); err != nil {
			return fmt.Errorf("there is no run folder %s: headroom-loadgen run … --out %s makes one", dir, dir)
		}
	}
	_, profiles := c.resolveDevices()
	for _, ref := range profiles {
		if _, err := fio.LoadProfile(ref); err != nil {
			return err
		}
	}
	return nil
}

// Report describes the runs behind a model and the quality of the fit.
type Report struct {
	Runs        []RunFit `json:"runs"`
	SkippedRuns []string `json:"skipped,omitempty"` // unusable runs, each with its reason
	Notes       []string `json:"notes,omitempty"`   // the unmeasured parameters, with reasons
	// SuggestedCommands lists commands whose runs would measure the parameters that have their defaults.
	SuggestedCommands []string `json:"next,omitempty"`
	// Record is the memory per record, nil if no run shows it.
	Record *RecordFit `json:"record,omitempty"`
	// OtherProcessShare is the share of a shared machine that other processes used, as the median
	// over the runs.
	OtherProcessShare float64 `json:"others_cpu_share"`
	// R2 is the share of the variance of CPU use that the model explains, from 0 to 1. It is null with fewer than three
	// runs.
	R2 *float64 `json:"r2"`
	// CrossValidationError is the median relative error of the CPU use of runs that were left out of the fit.
	// It is null if the fit needs every run.
	CrossValidationError *float64 `json:"left_out_error"`
}

// RecordFit is the memory that one replica of a record takes, index included, in bytes.
type RecordFit struct {
	ValueBytes float64 `json:"value_bytes"`
	Measured   float64 `json:"measured_bytes"`
	Predicted  float64 `json:"predicted_bytes"`
}

// RunFit compares a run with the model's prediction.
type RunFit struct {
	ID                   string   `json:"id"`
	Nodes                int      `json:"nodes"`
	OpsPerSec            float64  `json:"ops_per_s"`
	Utilisation          float64  `json:"utilisation"`    // the utilization of the busiest measured resource
	CPU                  *float64 `json:"cpu_cores"`      // the cores that all nodes used together
	CPUPredicted         *float64 `json:"cpu_predicted"`  // the cores that the fit predicts
	CPUError             *float64 `json:"cpu_error"`      // the predicted divided by the used cores, minus one
	CrossValidationError *float64 `json:"left_out_error"` // the same error, for a fit without this run
	Mean                 *float64 `json:"mean_us"`        // the mean response time of reads
	MeanPredicted        *float64 `json:"mean_predicted_us"`
	P99                  *float64 `json:"p99_us"` // the p99 response time of reads
	P99Predicted         *float64 `json:"p99_predicted_us"`
}

// FitModel fits a model. Runs that cannot be used are listed in the report. FitModel returns an error if no run is usable.
func FitModel(cfg Config) (*model.Model, *Report, error) {
	if err := cfg.Check(); err != nil {
		return nil, nil, err
	}

	r := &Report{}
	cfg.Runs, cfg.Devices = cfg.resolveDevices()
	seen, err := readObservations(cfg.Runs, r)
	if err != nil {
		return nil, nil, err
	}
	for _, o := range seen {
		o.useMean(cfg.Means)
	}
	s, seen, err := selectStore(cfg.Store, seen, r)
	if err != nil {
		return nil, nil, err
	}

	m := s.Defaults()
	m.Name = cmp.Or(cfg.Name, "fitted")
	m.Created = cfg.Now.UTC().Format(time.RFC3339)
	m.IsDefaultEstimate = false
	if len(cfg.Runs) > 0 && len(seen) == 0 {
		return nil, nil, fmt.Errorf("none of %d runs can be used:\n  %s", len(r.SkippedRuns), indentedLines(r.SkippedRuns))
	}
	if err := checkSameHost(seen); err != nil {
		return nil, nil, err
	}
	m.Host.Type = cfg.Type
	m.Host.ReferenceComputeUS, m.Host.ReferenceKernelUS = cfg.Reference.ComputeUS, cfg.Reference.KernelUS
	for _, o := range seen {
		o.hostSpeed, _ = m.Host.ReferenceSpeed()
	}
	if len(seen) > 0 {
		m.Host.CPU, m.Host.Cores = seen[0].env.CPUModel, seen[0].env.Cores
		m.Host.CPUID = seen[0].env.CPUID
	}

	// The latency curves and the devices use the fitted CPU costs, so those come first.
	f := &fitter{store: s, model: m, report: r, observations: seen}
	f.model.UnmeasuredFields = []string{"migrate_cpu_us", "transfer"} // no run measures these
	f.fitCPU()
	f.compareRecordMemory()
	f.fitIdleLatency()
	f.fitCurves()
	f.runEstimators()
	f.fitScalability()
	f.recordMeasuredRanges()
	if err := f.fitDevices(cfg.Devices); err != nil {
		return nil, nil, err
	}

	f.compareWithRuns()
	f.suggestRuns()
	if err := f.checkContradictions(); err != nil {
		return nil, r, err
	}
	if err := m.Validate(); err != nil {
		return nil, r, fmt.Errorf("the fitted model is invalid: %w", err)
	}
	return m, r, nil
}

// fitter holds a model while its parameters are estimated.
type fitter struct {
	store        store.Store
	model        *model.Model
	report       *Report
	observations []*observation
	cpuRuns      []*observation // the runs that the CPU costs are fitted to
	cpuFit       *regression    // nil if cpuRuns is empty
	idleRun      *observation   // the run that supplies the model's read latency; may be nil
	// The microseconds of CPU time that a real device adds to a read, a write and a wake-up; zero if not identified.
	deviceReadCPU, deviceWriteCPU, deviceWakeCPU float64
}

// markUnmeasured marks parameters that keep their defaults, and adds a note with the reason.
func (f *fitter) markUnmeasured(why string, fields ...string) {
	f.model.UnmeasuredFields = append(f.model.UnmeasuredFields, fields...)
	f.report.Notes = append(f.report.Notes, why)
}

// checkSameHost rejects runs of different machines, whose CPU times are not comparable.
func checkSameHost(seen []*observation) error {
	for _, o := range seen {
		if a, b := seen[0].env, o.env; a.CPUModel != b.CPUModel || a.Cores != b.Cores {
			return fmt.Errorf("runs of different machines: %s on %q with %d cores, %s on %q with %d; fit a separate model for each machine",
				seen[0].id, a.CPUModel, a.Cores, o.id, b.CPUModel, b.Cores)
		}
	}
	return nil
}

// fitScalability fits the Universal Scalability Law to the throughput of saturating runs. Nodes that share a
// host are not used, because the host saturates first.
func (f *fitter) fitScalability() {
	best := map[int]float64{}
	for _, o := range f.observations {
		if o.isSaturated && !o.sharedHost && !o.isLowerBound {
			best[o.nodes] = max(best[o.nodes], o.clientRate)
		}
	}
	var sizes, throughputs []float64
	for nodes, ops := range best {
		sizes = append(sizes, float64(nodes))
		throughputs = append(throughputs, ops)
	}
	law, err := model.FitUSL(sizes, throughputs)
	if err != nil {
		f.markUnmeasured("throughput is assumed to grow linearly with the nodes; "+
			"measuring that needs closed-loop runs of three cluster sizes on separate machines", "scale")
		return
	}
	f.model.Scalability, f.model.ScalabilityMaxNodes = model.USL{Gamma: 1, Alpha: law.Alpha, Beta: law.Beta}, int(slices.Max(sizes))
}

// recordMeasuredRanges records the cluster sizes, value sizes and utilization that the runs covered.
func (f *fitter) recordMeasuredRanges() {
	m := &f.model.MeasuredRange
	for i, o := range f.observations {
		f.model.Runs = append(f.model.Runs, o.id)
		if i == 0 {
			*m = model.MeasuredRange{MinNodes: o.nodes, MaxNodes: o.nodes, MinValueBytes: o.valueBytes, MaxValueBytes: o.valueBytes}
		}
		m.MinNodes, m.MaxNodes = min(m.MinNodes, o.nodes), max(m.MaxNodes, o.nodes)
		m.MinValueBytes, m.MaxValueBytes = min(m.MinValueBytes, o.valueBytes), max(m.MaxValueBytes, o.valueBytes)
		m.MaxUtilization = max(m.MaxUtilization, o.utilization)
	}
	var others []float64
	for _, o := range f.observations {
		if o.sharedHost && o.hostUtilization > 0 && o.usedCores > 0 {
			others = append(others, o.otherProcessShare())
		}
	}
	if len(others) > 0 {
		f.report.OtherProcessShare = numeric.Median(others)
	}
	for _, o := range f.cpuRuns {
		m.Clients = max(m.Clients, int(o.clients.Connections))
		m.NodeCores = max(m.NodeCores, o.nodeCores)
	}
}

// quantileGrid lists the quantiles at which every distribution is tabulated.
var quantileGrid = []float64{
	0.001, 0.01, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9,
	0.95, 0.98, 0.99, 0.995, 0.998, 0.999, 0.9999, 1,
}

// faultTimeMargin is the time in seconds before and after a fault that does not count as steady state; see
// result.Fault.MaxResponseMS.
const faultTimeMargin = 1.0

// steadyPeriod returns the fault-free part of the measured phase, in seconds: the steady state if there is
// one, and otherwise the time before the first fault.
func steadyPeriod(s *result.Summary) (from, to float64) {
	if s.Steady.Reached {
		return s.Steady.FromSec, s.Steady.ToSec
	}
	to = s.DurationSec
	for _, f := range s.Faults {
		to = min(to, f.AtSec-faultTimeMargin)
	}
	return 0, max(to, 0)
}
