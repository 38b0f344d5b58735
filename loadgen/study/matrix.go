package study

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads/display"
	"headroom/workloads/exit"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// Names of a matrix's axes, in the order in which they are varied: the last one
// fastest.
const (
	AxisWorkload = "workload"
	AxisDevice   = "device"
	AxisNodes    = "nodes"
	AxisRF       = "replication-factor"
	AxisSize     = "value-size"
)

// matrixDataSize is the size of the data on each node in a matrix with devices.
const matrixDataSize = 128 << 20

// maxCells limits the size of a matrix. At one minute per cell, that many take a week.
const maxCells = 10_000

// MatrixSpec configures one run or knee search for each combination of its axes.
type MatrixSpec struct {
	Command     []string // the command line to record; resuming a matrix requires the same one
	Dir         string   // the study folder; a matrix that already exists there is resumed
	RetryFailed bool     // when resuming, run failed cells again
	SLO         []result.Limit
	// KeepRecords leaves the number of records as it is. Otherwise a matrix with devices
	// raises it until gets read the device.
	KeepRecords bool

	Workloads, Devices, Nodes, ReplicationFactors, ValueSizes []string

	// BuildCell returns the experiment of one cell, with a KneeSpec if SLO is not empty.
	BuildCell func(CellSpec) (*experiment.Spec, *KneeSpec, error)
}

// CellSpec is one combination of a matrix's axes.
type CellSpec struct {
	Workload, Device, ValueSize string
	Nodes, ReplicationFactor    int
	Dir                         string
}

// matrixStudy holds the state of one call of RunMatrix.
type matrixStudy struct {
	*MatrixSpec
	doc     result.Matrix
	runCell func(context.Context, CellSpec, experiment.Observer) error
}

// RunMatrix runs the cells that are not done yet and writes matrix.json and matrix.csv after
// each. If ctx ends, the document has Interrupted set and the error is nil.
func RunMatrix(ctx context.Context, spec *MatrixSpec, obs experiment.Observer) (*result.Matrix, error) {
	m := newMatrix(spec)
	if err := errors.Join(m.createCells(), m.checkCells()); err != nil {
		return nil, exit.Usage(err)
	}
	return &m.doc, m.run(ctx, obs)
}

func newMatrix(spec *MatrixSpec) *matrixStudy {
	m := &matrixStudy{MatrixSpec: spec}
	m.runCell = m.measure
	m.doc.Study = newStudy(&experiment.Spec{Command: spec.Command, Address: address.New("local")}, result.MatrixFormat, "matrix")
	m.doc.SLO = spec.SLO
	m.doc.Axes = []result.Axis{
		{Name: AxisWorkload, Values: spec.Workloads},
		{Name: AxisDevice, Values: spec.Devices},
		{Name: AxisNodes, Values: spec.Nodes},
		{Name: AxisRF, Values: spec.ReplicationFactors},
		{Name: AxisSize, Values: spec.ValueSizes},
	}
	return m
}

// createCells creates a cell for each combination of the axes' values.
func (m *matrixStudy) createCells() error {
	total := 1
	for _, a := range m.doc.Axes {
		if len(a.Values) == 0 {
			return fmt.Errorf("matrix: no value for %s", a.Name)
		}
		total *= len(a.Values)
		if total > maxCells {
			return fmt.Errorf("matrix: more than %d cells", maxCells)
		}
	}

	for i := range total {
		values := map[string]string{}

		// The digits of i in a mixed radix select the values, so the last axis varies fastest.
		rest := i
		for j := len(m.doc.Axes) - 1; j >= 0; j-- {
			a := m.doc.Axes[j]
			values[a.Name] = a.Values[rest%len(a.Values)]
			rest /= len(a.Values)
		}

		c := result.Cell{N: i + 1, Values: values, State: result.CellPending}
		nodes, err1 := units.ParseCount(values[AxisNodes])
		rf, err2 := units.ParseCount(values[AxisRF])
		if err := errors.Join(err1, err2); err != nil || nodes < 1 || rf < 1 {
			return fmt.Errorf("matrix: --nodes %s, --replication-factor %s: want whole numbers from 1", values[AxisNodes], values[AxisRF])
		}
		if rf > nodes {
			c.State, c.Error = result.CellSkipped, fmt.Sprintf("%d copies need %d nodes", rf, rf)
		}

		name := strings.TrimSuffix(filepath.Base(values[AxisWorkload]), ".yaml")
		c.Dir = fmt.Sprintf("cells/%04d-%s-%s-n%d-rf%d-%s",
			c.N, name, text.FileName(values[AxisDevice]), nodes, rf, text.FileName(values[AxisSize]))
		m.doc.Cells = append(m.doc.Cells, c)
	}
	return nil
}

func (m *matrixStudy) cellSpec(c *result.Cell) CellSpec {
	v := c.Values
	nodes, _ := units.ParseCount(v[AxisNodes]) // createCells has checked both numbers
	rf, _ := units.ParseCount(v[AxisRF])
	return CellSpec{Workload: v[AxisWorkload], Device: v[AxisDevice], ValueSize: v[AxisSize], Nodes: int(nodes), ReplicationFactor: int(rf),
		Dir: filepath.Join(m.Dir, c.Dir)}
}

// measure runs the experiment or the knee search of one cell.
func (m *matrixStudy) measure(ctx context.Context, c CellSpec, obs experiment.Observer) error {
	spec, kneeSpec, err := m.BuildCell(c)
	if err != nil {
		return err
	}
	if !m.KeepRecords && slices.ContainsFunc(m.Devices, func(d string) bool { return d != "dram" }) {
		SizeForDevice(spec, matrixDataSize) // also for in-memory cells, so that all cells hold the same data
	}
	for i := range spec.SLO { // convert the limits from real time to the device's dilated time
		spec.SLO[i].LatencyUS *= spec.Storage.Dilation
	}
	if kneeSpec != nil {
		_, err = FindKnee(ctx, spec, kneeSpec, obs)
	} else {
		_, err = experiment.Run(ctx, spec, obs)
	}
	return err
}

// checkCells builds every cell's experiment in advance, so that a mistake in the last cell is not found
// hours later.
func (m *matrixStudy) checkCells() error {
	for i := range m.doc.Cells {
		c := &m.doc.Cells[i]
		if c.State == result.CellSkipped {
			continue
		}
		if _, _, err := m.BuildCell(m.cellSpec(c)); err != nil {
			return fmt.Errorf("cell %d (%s): %w", c.N, c.Dir, err)
		}
	}
	return nil
}

// resume copies the finished cells of an earlier matrix in the same folder.
func (m *matrixStudy) resume() error {
	var old result.Matrix
	err := result.ReadStudy(m.Dir, result.MatrixFile, result.MatrixFormat, &old)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	// The comparison skips the first two words, which are the program and the subcommand.
	args := address.MaskArgs(m.Command)[2:]
	oldArgs := old.Command[min(2, len(old.Command)):]
	if !slices.Equal(withoutRetryFlag(oldArgs), withoutRetryFlag(args)) || len(old.Cells) > len(m.doc.Cells) {
		return exit.Usagef("%s holds the matrix of another command (%s): give --out another name",
			m.Dir, strings.Join(oldArgs, " "))
	}

	for i, c := range old.Cells {
		staysFailed := c.State == result.CellFailed && !m.RetryFailed
		if c.State == result.CellDone || staysFailed {
			m.doc.Cells[i] = c
		}
	}
	m.doc.Started = old.Started
	m.doc.SpentSec = old.SpentSec
	return nil
}

func withoutRetryFlag(args []string) []string {
	return slices.DeleteFunc(slices.Clone(args), func(s string) bool { return s == "--retry" })
}

// run runs the cells that are not done.
func (m *matrixStudy) run(ctx context.Context, obs experiment.Observer) error {
	if err := m.resume(); err != nil {
		return err
	}

	// The document is saved after each cell, so that a killed study can be resumed.
	before := m.doc.SpentSec
	began := time.Now()
	save := func() error {
		m.doc.SpentSec = before + time.Since(began).Seconds()
		m.setVerdicts()
		return errors.Join(result.WriteStudy(m.Dir, result.MatrixFile, &m.doc), m.writeCSV())
	}
	if err := save(); err != nil {
		return err
	}

	for i := range m.doc.Cells {
		c := &m.doc.Cells[i]
		if c.State != result.CellPending {
			continue
		}

		obs.Logf("cell %d of %d: %s", c.N, len(m.doc.Cells), strings.TrimPrefix(c.Dir, "cells/"))
		err := m.runCell(ctx, m.cellSpec(c), obs)
		if ctx.Err() != nil { // the cell stays pending
			m.doc.Interrupted = true
			if errors.Is(err, result.ErrWrite) {
				return errors.Join(err, save())
			}
			break
		}

		c.State = result.CellDone
		if err := cmp.Or(err, m.readCellResults(c)); err != nil {
			c.State = result.CellFailed
			c.Error, _, _ = strings.Cut(err.Error(), "\n")
		}
		if err := save(); err != nil {
			return err
		}
	}

	m.doc.Incomplete = false
	return save()
}

// readCellResults reads a cell's results from its folder.
func (m *matrixStudy) readCellResults(c *result.Cell) error {
	dir := filepath.Join(m.Dir, c.Dir)
	if len(m.SLO) > 0 {
		var knee result.Knee
		if err := result.ReadStudy(dir, result.KneeFile, result.KneeFormat, &knee); err != nil {
			return err
		}
		c.Loop = "open"
		c.KneeOpsPerSec = knee.KneeOpsPerSec
		c.P50US = knee.Response.P50
		c.P99US = knee.Response.P99
		c.Bottleneck = knee.Bottleneck.Resource
		c.BottleneckText = knee.Bottleneck.Text
		c.IsBound = knee.HighOpsPerSec == nil ||
			slices.ContainsFunc(knee.Verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleUnconfirmed })
		c.LostWrites = knee.Audit.Lost
		c.Verdict, c.Undecided = worstVerdict(knee.Checks())
		c.LossUnchecked = isLossUnknown(&knee.Audit)
		m.doc.Clients = knee.Clients
		return fillCurve(c, dir, &knee)
	}

	r, err := result.Open(dir)
	if err != nil {
		return err
	}
	s := &r.Summary
	c.Loop = s.Loop
	c.OfferedOpsPerSec = s.OfferedOpsPerSec
	c.AchievedOpsPerSec = s.AchievedOpsPerSec
	c.IsBound = s.Generator.ThinkMS > 0
	c.P50US = s.All.Response.P50
	c.P99US = s.All.Response.P99
	c.Failed = s.All.Failed + s.All.InDoubt
	c.LostWrites = s.Audit.Lost
	m.doc.Clients = s.Clients
	c.Verdict, c.Undecided = worstVerdict(s.Verdicts)
	c.LossUnchecked = isLossUnknown(&s.Audit)

	bottleneck := experiment.RunBottleneck(s)
	c.Bottleneck = bottleneck.Resource
	c.BottleneckText = bottleneck.Text
	c.Device = s.Device
	c.DeviceReadsPerGet = s.DeviceReadsPerGet
	c.Curve = []result.CurvePoint{result.Timescale{Dilation: c.Dilation()}.Point(s)}
	setNodeUsage(c, r)
	return nil
}

// isLossUnknown reports whether a count of zero lost writes would be unfounded.
func isLossUnknown(a *result.Audit) bool {
	mayHideLoss := a.Lost == 0 && a.ReadBackFailed > 0
	return mayHideLoss || !a.LossChecked()
}

// fillCurve adds the probes of a cell's knee search to the cell.
func fillCurve(c *result.Cell, dir string, k *result.Knee) error {
	best := k.ResultProbe()
	for _, probe := range k.Probes {
		if !probe.IsRepresentative() {
			continue
		}
		r, err := result.Open(filepath.Join(dir, probe.Dir))
		if err != nil {
			return err
		}
		c.Device = r.Summary.Device
		p := result.Timescale{Dilation: c.Dilation()}.Point(&r.Summary)
		p.Dir, p.MeetsLimits = filepath.Join(c.Dir, probe.Dir), probe.Outcome == result.SLOMet
		c.Curve = append(c.Curve, p)
		if best != nil && probe.Dir == best.Dir {
			c.OfferedOpsPerSec, c.AchievedOpsPerSec = probe.OfferedOpsPerSec, probe.AchievedOpsPerSec
			c.DeviceReadsPerGet = p.DeviceReadsPerGet
			setNodeUsage(c, r)
		}
	}
	slices.SortStableFunc(c.Curve, func(a, b result.CurvePoint) int { return cmp.Compare(a.OpsPerSec, b.OpsPerSec) })
	return nil
}

// setNodeUsage sets the cell's node usage: the sum of each node's mean CPU use in the measured phase,
// and the sum of each node's peak memory.
func setNodeUsage(c *result.Cell, r *result.Run) {
	cpu := 0.0
	rss := int64(0)
	seen := false
	for _, samples := range r.Nodes {
		var sum, n float64
		var peakRSS int64
		for _, s := range samples {
			peakRSS = max(peakRSS, s.RSSBytes)

			// A sample describes the time before it, so the window is shifted by one second.
			if s.CPUPct >= 0 && s.TSec >= 1 && s.TSec <= r.Summary.DurationSec+1 {
				sum += s.CPUPct
				n++
			}
		}
		rss += peakRSS
		if n > 0 {
			cpu += sum / n
			seen = true
		}
	}

	c.NodeRSSBytes = rss
	if seen {
		c.NodeCPUPct = new(cpu)
	}
}

// worstVerdict returns the level and the rule of the deciding failure, or else of the first warning.
func worstVerdict(list []result.Verdict) (text string, isUndecided bool) {
	if _, v := result.Conclude(list); v != nil {
		return fmt.Sprintf("%s %s", v.Level, v.Rule), v.Undecided
	}
	if i := slices.IndexFunc(list, func(v result.Verdict) bool { return v.Level == result.Warn }); i >= 0 {
		return fmt.Sprintf("%s %s", result.Warn, list[i].Rule), false
	}
	return "", false
}

// MatrixFailure returns the error with which a matrix ends: for an interruption, for a cell that could not be measured, or
// for a verdict of level fail. It returns nil if there is none of these.
func MatrixFailure(doc *result.Matrix) error {
	if doc.Interrupted {
		return errors.New("stopped before all cells were done: run the same command again to resume")
	}
	for _, c := range doc.Cells {
		if c.State == result.CellFailed {
			return fmt.Errorf("cell %d failed: %s; add --retry to repeat the failed cells", c.N, c.Error)
		}
	}
	return experiment.FailedVerdictError(doc.Verdicts)
}

// setVerdicts sets the matrix's verdicts, including the number of cells in each state.
func (m *matrixStudy) setVerdicts() {
	count := map[result.CellState]int{}
	for _, c := range m.doc.Cells {
		count[c.State]++
	}
	states := fmt.Sprintf("%d done, %d failed, %d skipped, %d left",
		count[result.CellDone], count[result.CellFailed], count[result.CellSkipped], count[result.CellPending])
	m.doc.Verdicts = []result.Verdict{
		{Rule: result.RuleCells, Level: result.Info, Text: states},
		{Rule: result.RuleInterference, Level: result.Warn,
			Text: "generator and nodes share one host: compare cells with each other, not with separate machines"},
		{Rule: result.RuleRepetitions, Level: result.Warn,
			Text: "each combination ran once; repeat the runs to confirm a difference"},
	}

	for _, c := range m.doc.Cells {
		if v, ok := c.StateVerdict(); ok && c.State == result.CellFailed { // a pending cell leaves the study incomplete
			m.doc.Verdicts = append(m.doc.Verdicts, v)
		}
		if level, rule, _ := strings.Cut(c.Verdict, " "); result.Level(level) == result.Fail {
			m.doc.Verdicts = append(m.doc.Verdicts, result.Verdict{Rule: result.Rule(rule), Level: result.Fail, Undecided: c.Undecided,
				Text: fmt.Sprintf("cell %d did not pass its check %s; see %s", c.N, result.RuleName(result.Rule(rule)), c.Dir)})
		}
		if v := c.DeviceReadsPerGet; v != nil && *v < experiment.MinDeviceReadsPerGet {
			m.doc.Verdicts = append(m.doc.Verdicts, result.RuleDeviceReads.Verdictf(result.Warn,
				"cell %d made %.2f device reads per get, so it measured memory rather than %s: use more records or less skewed keys",
				c.N, *v, c.Values[AxisDevice]))
		}
	}

	if slices.ContainsFunc(m.doc.Cells, func(c result.Cell) bool { return c.Dilation() > 1 }) {
		m.doc.Verdicts = append(m.doc.Verdicts, result.Verdict{Rule: result.RuleDilated, Level: result.Warn,
			Text: "emulated devices marked xN ran N times slower than real time. Their maximum rates are multiplied and their latencies divided by N, " +
				"so they show the device's limit; a real node may run out of CPU earlier"})
	}
	m.doc.Verdicts = m.doc.Checks()
}

var matrixHeader = []string{
	"n", AxisWorkload, AxisDevice, AxisNodes, AxisRF, AxisSize, "state", "loop",
	"offered_ops_per_s", "achieved_ops_per_s", "knee_ops_per_s", "p50_us", "p99_us",
	"failed", "lost", "node_cpu_pct", "node_rss_bytes",
	"limiting", "verdict", "dir", "error", "device_class", "dilation",
	"real_ops_per_s", "real_p50_us", "real_p99_us", "device_reads_per_get",
}

// writeCSV writes matrix.csv.
func (m *matrixStudy) writeCSV() error {
	f, err := os.Create(filepath.Join(m.Dir, result.MatrixTable))
	if err != nil {
		return err
	}
	w := text.NewCSVWriter(f)
	err = w.Write(matrixHeader)
	for _, c := range m.doc.Cells {
		v, real := c.Values, c.RealTimePoint()
		err = errors.Join(err, w.Write([]string{
			strconv.Itoa(c.N), v[AxisWorkload], v[AxisDevice], v[AxisNodes], v[AxisRF], v[AxisSize], string(c.State), c.Loop,
			fmt.Sprintf("%.1f", c.OfferedOpsPerSec), fmt.Sprintf("%.1f", c.AchievedOpsPerSec),
			formatOneDecimal(c.KneeOpsPerSec), formatOneDecimal(c.P50US), formatOneDecimal(c.P99US),
			strconv.FormatInt(c.Failed, 10), formatLostWrites(&c), formatOneDecimal(c.NodeCPUPct), strconv.FormatInt(c.NodeRSSBytes, 10),
			c.Bottleneck, c.Verdict, c.Dir, c.Error, deviceClassOf(&c), strconv.FormatFloat(c.Dilation(), 'f', -1, 64),
			formatOneDecimal(&real.OpsPerSec), formatOneDecimal(real.P50US), formatOneDecimal(real.P99US),
			display.Optionalf(c.DeviceReadsPerGet, "%.2f", ""),
		}))
	}
	return errors.Join(err, w.Flush(), f.Close())
}

// formatLostWrites formats the number of lost writes. It returns "" if that was not checked.
func formatLostWrites(c *result.Cell) string {
	if c.LossUnchecked || c.State != result.CellDone {
		return ""
	}
	return strconv.FormatInt(c.LostWrites, 10)
}

func deviceClassOf(c *result.Cell) string {
	if c.Device == nil {
		return ""
	}
	return c.Device.Class
}

func formatOneDecimal(v *float64) string { return display.Optionalf(v, "%.1f", "") }
