package result

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/address"
)

// Formats of the documents of studies, which are made of several runs. Fields
// may be added under a format number, never renamed or retyped.
const (
	KneeFormat      = "headroom-knee/1"
	MatrixFormat    = "headroom-matrix/1"
	OverloadFormat  = "headroom-overload/1"
	CalibrateFormat = "headroom-calibrate/1"
)

// These files are at the root of a study's folder. The study's runs are in subfolders, whose relative paths are
// in the Dir fields.
const (
	KneeFile      = "knee.json"
	MatrixFile    = "matrix.json"
	MatrixTable   = "matrix.csv"
	OverloadFile  = "overload.json"
	CalibrateFile = "calibrate.json"
	ProfileFile   = "profile.yaml" // the device profile that a qualification measured
)

// Study holds the fields that all study documents share.
type Study struct {
	Format   string                `json:"format"`
	ID       string                `json:"id"`
	Command  address.MaskedArgs    `json:"command"` // the command line
	Started  time.Time             `json:"started"`
	Target   address.MaskedAddress `json:"target"` // the address of the target
	Workload Workload              `json:"workload"`
	Machine  Environment           `json:"environment"`
	SpentSec float64               `json:"spent_s"`           // the duration of the whole study
	Clients  *Clients              `json:"clients,omitempty"` // the clients of the last run
	// Interrupted is true if the study was stopped early. The document then holds the results so far.
	Interrupted bool `json:"interrupted"`
	// Incomplete is true while the study lasts, and stays true if its process is killed.
	Incomplete bool      `json:"incomplete,omitempty"`
	Verdicts   []Verdict `json:"verdicts"`
}

// Conclude returns the outcome of a study of any kind, and the verdict that decides it, which is nil for a pass.
func (s *Study) Conclude() (Decision, *Verdict) { return Conclude(s.Checks()) }

// Checks returns the verdicts of the study. One that has not run to its end has a verdict that keeps it from passing.
func (s *Study) Checks() []Verdict {
	var end Verdict
	switch {
	case s.Interrupted:
		end = RuleInterrupted.Undecidedf("stopped after %.0f s", s.SpentSec)
	case s.Incomplete:
		end = RuleIncomplete.Undecidedf("the test is still running, or was killed")
	default:
		return s.Verdicts
	}

	if slices.ContainsFunc(s.Verdicts, func(v Verdict) bool { return v.Rule == end.Rule && v.Level == Fail }) {
		return s.Verdicts
	}
	return append(slices.Clip(s.Verdicts), end)
}

// AtBest makes the study no better than v, a verdict of level Fail. It adds v unless the study is already as bad.
func (s *Study) AtBest(v Verdict) {
	if decision, _ := s.Conclude(); decision == GatePass || (decision == GateUndecided && !v.Undecided) {
		s.Verdicts = append(s.Verdicts, v)
	}
}

// Limit is one term of an SLO: a percentile of an operation's latency must not exceed LatencyUS. Failed
// operations count as infinitely slow.
type Limit struct {
	Op         string  `json:"op"`         // empty: all operations together
	Percentile string  `json:"percentile"` // p50, p90, p95, p99, p99_9, p99_99
	P          float64 `json:"p"`          // the percentile as a fraction, such as 0.99
	LatencyUS  float64 `json:"latency_us"`
}

// AllowedOverLimit returns how many of the samples may exceed the limit.
func (l Limit) AllowedOverLimit(samples int64) int64 {
	// The share is rounded first, because (1 - 0.9) * 1000 is just below 100 in floating point.
	perMillion := int64(math.Round((1 - l.P) * 1e6))
	return samples * perMillion / 1e6
}

// MinSamples returns the fewest operations with which the limit can be shown to hold; see CanBoundPercentile.
func (l Limit) MinSamples() int64 { return max(1, int64(math.Ceil(z99Squared*l.P/(1-l.P)))) }

// Knee is knee.json: the highest rate at which an SLO held.
type Knee struct {
	Study
	SLO []Limit `json:"slo"`
	// DuringFault is the fault under which the SLO had to hold (kill,
	// rolling-restart, …), empty for a healthy cluster.
	DuringFault string `json:"during"`
	// KneeOpsPerSec is the highest rate that met the SLO, in the confirmation run if Confirmed is
	// set. It is nil if no rate did. The knee lies between LowOpsPerSec, which passed, and
	// HighOpsPerSec, which failed. HighOpsPerSec is nil if no rate failed before the search reached
	// its maximum rate, its time budget or the generator's limit.
	KneeOpsPerSec *float64 `json:"answer_ops_per_s"`
	LowOpsPerSec  *float64 `json:"low_ops_per_s"`
	HighOpsPerSec *float64 `json:"high_ops_per_s"`
	// Confirmed reports that a final run of ConfirmSec seconds at KneeOpsPerSec met the SLO. Response and
	// AchievedOverOffered describe that run, or else the best probe. MaxSendRateRatio is the ratio of the
	// generator's maximum rate to KneeOpsPerSec.
	Confirmed           bool        `json:"confirmed"`
	ConfirmSec          float64     `json:"confirm_s"`
	Response            Percentiles `json:"response_us"`
	AchievedOverOffered *float64    `json:"achieved_over_offered"`
	MaxSendRateRatio    *float64    `json:"could_over_offered"`
	Bottleneck          Bottleneck  `json:"limiting"`
	Hysteresis          *Hysteresis `json:"hysteresis"` // nil if the time budget did not allow the test
	Probes              []Probe     `json:"probes"`     // in the order in which they were run
	BudgetSec           float64     `json:"budget_s"`   // the time limit of the search
	Audit               Audit       `json:"audit"`      // the audit of all probes together
	// Replay is set if the probes replayed a trace. It holds the speed and the hit ratio at KneeOpsPerSec.
	Replay *Replay `json:"replay,omitempty"`
}

// Outcome is the result of testing a rate against an SLO.
type Outcome string

// The outcomes of a probe. GeneratorLimited and Disturbed say nothing about the target.
const (
	SLOMet           Outcome = "holds"
	SLOMissed        Outcome = "fails"
	Undecided        Outcome = "undecided"
	GeneratorLimited Outcome = "generator-limited"
	Disturbed        Outcome = "disturbed"
)

// Phases of a knee search.
const (
	PhaseProbe    = "probe"   // the rate grows exponentially
	PhaseBisect   = "bisect"  // between the highest rate that passed and the lowest that failed
	PhaseOverload = "up"      // the hysteresis test: an overload above the knee
	PhaseRecovery = "down"    // the hysteresis test: back below the knee
	PhaseConfirm  = "confirm" // the long run that confirms the resulting rate
)

// Probe is one run of a knee search.
type Probe struct {
	N int `json:"n"` // the probe's number
	// Phase is probe (the rate grows), bisect, up and down (the hysteresis test), or confirm.
	Phase string  `json:"phase"`
	Dir   string  `json:"dir"`  // the run folder, relative to the study
	AtSec float64 `json:"at_s"` // the probe's start, in seconds since the start of the search
	// DurationSec is the measured time. It is shorter than planned if the probe was decided early.
	DurationSec        float64       `json:"duration_s"`
	RateOpsPerSec      float64       `json:"rate_ops_per_s"`     // the rate that was requested
	OfferedOpsPerSec   float64       `json:"offered_ops_per_s"`  // the rate of operations that were due to start
	AchievedOpsPerSec  float64       `json:"achieved_ops_per_s"` // the rate of operations that succeeded
	Response           Percentiles   `json:"response_us"`        // the response times of all operations together
	SchedulingLagP99US *float64      `json:"lateness_p99_us"`    // the p99 scheduling lag of the generator
	Tests              []LimitTest   `json:"tests"`              // one per term of the SLO
	Outcome            Outcome       `json:"outcome"`
	EndedEarly         bool          `json:"early"`  // the sequential test ended the run
	Reason             string        `json:"why"`    // the reason for the outcome, in one line
	ResourceUse        []ResourceUse `json:"use"`    // the utilization of each resource, the busiest first
	FaultMaxResponseMS *float64      `json:"gap_ms"` // the longest gap_ms of the faults; null without one
	Faults             []Fault       `json:"faults"`
	MigrationResponse  *Percentiles  `json:"migrating_us,omitempty"` // with a fault, the response times until redundancy was restored
	// Disturbance says what happened on the generator's machine that can explain a failure, or is empty.
	Disturbance    string `json:"disturbance,omitempty"`
	RepeatedByNext bool   `json:"repeated,omitempty"` // the next probe repeats this one, and decides the rate
}

// LimitTest is the test of one limit of the SLO. Samples counts the operations, and OverLimit those that
// were slower than the limit. The limit allows a share of 1-P.
type LimitTest struct {
	Limit     Limit   `json:"limit"`
	Samples   int64   `json:"samples"`
	OverLimit int64   `json:"beyond"`
	Outcome   Outcome `json:"outcome"`
	// StalledShare is the share of a closed loop's time at which the next response was further away than the limit. The
	// loop sends nothing during a stall, so OverLimit omits the requests that an application would have sent.
	StalledShare float64 `json:"stalled_share,omitempty"`
}

// HidesStalls reports whether a closed loop was stalled for more of its time than the limit's percentile allows.
func (t *LimitTest) HidesStalls() bool { return t.StalledShare > 1-t.Limit.P }

// ResourceUse is the utilization of one resource.
type ResourceUse struct {
	// Resource is node-cpu, device or network for a node. Otherwise it is host-cpu, host-network,
	// host-buffers, generator-cpu or in-flight.
	Resource    string  `json:"resource"`
	Node        string  `json:"node"`        // empty for a resource of the host or the generator
	Utilisation float64 `json:"utilisation"` // from 0 to 1
	Text        string  `json:"text"`
}

// Bottleneck is the bottleneck: the resource that limited the throughput.
type Bottleneck struct {
	Resource    string   `json:"resource"` // a measured resource, "clients" (of a closed loop, when no resource was busy enough), or "unknown"
	Node        string   `json:"node"`
	Utilisation *float64 `json:"utilisation"` // from 0 to 1
	Text        string   `json:"text"`
}

// Hysteresis compares a rate below the knee before and after an overload. A cluster that then
// fails at a rate that it passed before has not recovered.
type Hysteresis struct {
	OverloadOpsPerSec float64 `json:"up_ops_per_s"`   // the rate of the overload, above the knee
	RecoveryOpsPerSec float64 `json:"down_ops_per_s"` // the rate after the overload, below the knee
	P99BeforeUS       float64 `json:"p99_before_us"`  // the p99 near RecoveryOpsPerSec before the overload; 0 if not measured
	P99AfterUS        float64 `json:"p99_after_us"`   // the p99 after the overload; 0 if infinite
	Recovered         bool    `json:"recovered"`      // the SLO held after the overload
	RecoverSeconds    float64 `json:"recover_s"`      // always 0, because only an overload study measures this time
}

// Overload is overload.json: how a target recovers at 80 % of a rate after a period at 120 %.
type Overload struct {
	Study
	SLO           []Limit  `json:"slo"`
	RateOpsPerSec float64  `json:"rate_ops_per_s"`  // the base rate, to which the shares refer
	OverloadShare float64  `json:"over"`            // the overload's share of the base rate, such as 1.2
	NormalShare   float64  `json:"under"`           // the share before and after the overload, such as 0.8
	BeforeSec     float64  `json:"before_s"`        // the time at NormalShare before the overload
	OverloadSec   float64  `json:"over_s"`          // the length of the overload
	AfterSec      float64  `json:"after_s"`         // the time at NormalShare after the overload
	BaselineP99US *float64 `json:"baseline_p99_us"` // the median of the per-second p99 before the overload
	OverloadP99US *float64 `json:"over_p99_us"`     // the p99 during the overload; nil if infinite or with too few samples
	ThresholdUS   float64  `json:"threshold_us"`    // a second whose p99 is at most this counts as recovered
	StableSec     float64  `json:"stable_s"`        // the consecutive seconds that must count as recovered
	RecoverSec    *float64 `json:"recover_s"`       // the time to recover after the overload; nil if longer than AfterSec
	// OverloadReached reports that the overload pushed the p99 over the threshold, or that throughput fell short.
	OverloadReached bool   `json:"overloaded"`
	InFlightPeak    int    `json:"in_flight_peak"`
	Dir             string `json:"dir"` // the run folder
}

// Axis is one dimension of a matrix.
type Axis struct {
	Name   string   `json:"name"` // workload, device, nodes, replication-factor, value-size
	Values []string `json:"values"`
}

// CellState is the progress of a cell of a matrix.
type CellState string

// States of a cell.
const (
	CellPending CellState = "pending"
	CellDone    CellState = "done"
	CellFailed  CellState = "failed"
	CellSkipped CellState = "skipped" // the combination is impossible: more replicas than nodes
)

// Matrix is the content of matrix.json. It has one run or knee search for each combination of its axes' values.
type Matrix struct {
	Study
	Axes  []Axis  `json:"axes"`
	SLO   []Limit `json:"slo"` // if not empty, each cell is a knee search
	Cells []Cell  `json:"cells"`
}

// Cell is one combination of a matrix.
type Cell struct {
	N                 int               `json:"n"`      // the cell's number
	Values            map[string]string `json:"values"` // one per axis
	Dir               string            `json:"dir"`    // a run folder, or a folder with knee.json
	State             CellState         `json:"state"`
	Error             string            `json:"error,omitempty"`
	Loop              string            `json:"loop"` // open or closed
	OfferedOpsPerSec  float64           `json:"offered_ops_per_s"`
	AchievedOpsPerSec float64           `json:"achieved_ops_per_s"`
	KneeOpsPerSec     *float64          `json:"knee_ops_per_s"` // set if the cell is a knee search that found a rate
	// IsBound is set if the rate is not a maximum although the load had no fixed rate: the search found no confirmed knee
	// below a failing rate, or the clients had a think time.
	IsBound bool     `json:"is_bound,omitempty"`
	P50US   *float64 `json:"p50_us"`
	P99US   *float64 `json:"p99_us"`
	// Failed counts the operations that failed or are in doubt; 0 for a knee search.
	Failed        int64    `json:"failed"`
	LostWrites    int64    `json:"lost"`                     // keys whose last acknowledged write was lost
	LossUnchecked bool     `json:"loss_unchecked,omitempty"` // LostWrites was not measured
	NodeCPUPct    *float64 `json:"node_cpu_pct"`             // the sum over all nodes, in percent of one core
	NodeRSSBytes  int64    `json:"node_rss_bytes"`           // the sum of the nodes' peak resident memory
	// Bottleneck is the bottleneck resource, such as node-cpu or device, or "unknown".
	Bottleneck     string `json:"limiting"`
	BottleneckText string `json:"limiting_text,omitempty"` // describes the bottleneck, or else the busiest resource
	// Verdict is the level and rule of the most severe verdict, such as "warn R5"; empty without warnings.
	Verdict   string `json:"verdict"`
	Undecided bool   `json:"undecided,omitempty"` // Verdict is a failure only because the test could not tell
	// Device is the nodes' storage; nil before the cell has run. The rates and times of the cell
	// are as measured, so they are dilated if the device is.
	Device *Device `json:"device,omitempty"`
	// Curve holds the cell's runs, converted to real time.
	Curve             []CurvePoint `json:"curve,omitempty"`
	DeviceReadsPerGet *float64     `json:"device_reads_per_get,omitempty"`
}

// StateVerdict returns the verdict on a cell that should have a result but has none. ok is false for other cells.
func (c *Cell) StateVerdict() (v Verdict, ok bool) {
	if c.State == CellFailed {
		return RuleCells.Verdictf(Fail, "cell %d failed: %s", c.N, c.Error), true
	}
	return RuleIncomplete.Undecidedf("cell %d has not run", c.N), c.State == CellPending
}

// Dilation returns the time dilation of the cell's devices; 1 is real time.
func (c *Cell) Dilation() float64 {
	if c.Device == nil || c.Device.Dilation < 1 {
		return 1
	}
	return c.Device.Dilation
}

// Calibration is calibrate.json: the limits of this generator on this machine.
type Calibration struct {
	Study
	ClockNS       float64          `json:"clock_ns"`  // the cost of reading the clock once
	NSPerOp       float64          `json:"ns_per_op"` // CPU time of one operation into a null target
	AllocsPerOp   float64          `json:"allocs_per_op"`
	NullOpsPerSec float64          `json:"null_ops_per_s"` // the open-loop rate against a null target, with no arrival shed
	Lanes         int              `json:"lanes"`          // the number of workers
	CoresAwake    bool             `json:"cores_awake"`    // CPU idle states were disabled while the rows were measured
	Rows          []CalibrationRow `json:"rows"`
}

// CalibrationRow is the generator's scheduling lag at one rate against a null target.
type CalibrationRow struct {
	WaitMethod        string      `json:"waiter"` // timer or precise
	RateOpsPerSec     float64     `json:"rate_ops_per_s"`
	AchievedOpsPerSec float64     `json:"achieved_ops_per_s"`
	SchedulingLag     Percentiles `json:"lateness_us"` // the scheduling lag
	CPUPct            float64     `json:"cpu_pct"`     // in percent of one core
}

// WriteStudy writes the study document v to the file name in dir. It replaces an earlier version
// atomically, so it may be called after each step of the study.
func WriteStudy(dir, name string, v any) error {
	path := filepath.Join(dir, name)
	err := cmp.Or(os.MkdirAll(dir, 0o755), removeLink(path+".tmp"))
	if err == nil {
		err = writeJSON(path, v)
	}
	if err != nil {
		return fmt.Errorf("%w study folder: %w", ErrWrite, err)
	}
	return nil
}

// ReadStudy reads the file dir/name into v, which points to a study document such as Knee. It returns an error
// unless the file has the given format.
func ReadStudy(dir, name, format string, v any) error {
	path := filepath.Join(dir, name)
	var head struct {
		Format string `json:"format"`
	}
	if err := readJSON(path, &head); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s has no %s: %w", dir, name, os.ErrNotExist)
		}
		return err
	}
	if head.Format != format {
		return fmt.Errorf("%s: format %.40q, this program reads %q: use the version that wrote it", path, head.Format, format)
	}
	if err := readJSON(path, v); err != nil {
		return err
	}
	convertOldStudy(v)
	return nil
}

// writeJSON writes v to a temporary file and renames that to path. A reader therefore never sees
// a partial file, even if the disk is full.
func writeJSON(path string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", filepath.Base(path), err)
	}
	if err := os.WriteFile(path+".tmp", append(text, '\n'), 0o644); err != nil {
		_ = os.Remove(path + ".tmp") // the write's error is the one to report
		return err
	}
	return os.Rename(path+".tmp", path)
}
