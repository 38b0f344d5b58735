package study

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/internal/ratesearch"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/expect"
	"headroom/workloads/units"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// writeRun writes a run folder of 4 s. Its two nodes use a mean of 40 % and 25 % of a core, and at
// most 900 and 70 bytes. Their CPU time rises by 0.5 s and by 0.25 s every second.
func writeRun(dir string, s result.Summary) error {
	w, err := result.Create(dir)
	if err != nil {
		return err
	}
	for _, x := range [][4]float64{{-1, 99, 900, 1}, {0, 99, 1, 3}, {1, 20, 1, 3}, {2, -1, 1, 3}, {4, 30, 1, 5}, {5, 70, 1, 9},
		{5.5, 99, 1, 9}} {
		w.WriteNodeSample("node1", result.NodeSample{TSec: x[0], Up: true, CPUPct: x[1], RSSBytes: int64(x[2]), CPUSec: x[3]})
	}
	for _, x := range [][3]float64{{0.5, 99, 0}, {1, 0, 2}, {3, 50, 2.5}} {
		w.WriteNodeSample("node2", result.NodeSample{TSec: x[0], Up: true, CPUPct: x[1], RSSBytes: 70, CPUSec: x[2]})
	}
	s.Format, s.DurationSec = result.Format, 4
	w.WriteSummary(&s)
	return w.Close()
}

// oneCell returns a matrix with a single cell that run carries out.
func oneCell(t *testing.T, slo []result.Limit, run func(dir string) error) *matrixStudy {
	t.Helper()
	m := newMatrix(&MatrixSpec{Dir: t.TempDir(), SLO: slo, Workloads: []string{"dir/w.yaml"}, Devices: []string{"file:/aZ.9"},
		Nodes: []string{"3"}, ReplicationFactors: []string{"2"}, ValueSizes: []string{"1KiB"}})
	m.runCell = func(_ context.Context, c CellSpec, _ experiment.Observer) error {
		expect.DeepEqual(t, "cell", c, CellSpec{Workload: "dir/w.yaml", Device: "file:/aZ.9", ValueSize: "1KiB", Nodes: 3,
			ReplicationFactor: 2, Dir: c.Dir})
		return run(c.Dir)
	}
	must(t, m.createCells())
	return m
}

// checkTable runs a matrix of one cell and compares its line of matrix.csv, from the column state on.
func checkTable(t *testing.T, m *matrixStudy, want string) {
	t.Helper()
	must(t, m.run(t.Context(), experiment.Quiet{}))
	text, err := os.ReadFile(filepath.Join(m.Dir, "matrix.csv"))
	must(t, err)
	expect.DeepEqual(t, "matrix.csv", strings.Split(string(text), "\n")[1], "1,dir/w.yaml,file:/aZ.9,3,2,1KiB,"+want)
}

const cellDir = "cells/0001-w-file__aZ.9-n3-rf2-1KiB"

func TestAMatrixCellHasTheResultsOfItsRun(t *testing.T) {
	m := oneCell(t, nil, func(dir string) error {
		return writeRun(dir, result.Summary{Loop: "open", OfferedOpsPerSec: 110, AchievedOpsPerSec: 100, DeviceReadsPerGet: new(0.49),
			All:    result.Operation{Failed: 3, InDoubt: 4, Response: result.Percentiles{P50: new(200.0), P99: new(800.0)}},
			Device: &result.Device{Class: "nvme", Dilation: 4}, Audit: result.Audit{Enabled: true, Lost: 5},
			ResourceUse: []result.ResourceUse{{Resource: "device", Utilisation: 0.9}},
			Verdicts:    []result.Verdict{{Rule: "R4", Level: result.Warn}, {Rule: "AUDIT", Level: result.Fail}}})
	})
	checkTable(t, m, "done,open,110.0,100.0,,200.0,800.0,7,5,65.0,970,device,fail AUDIT,"+cellDir+",,nvme,4,100.0,50.0,200.0,0.49")
	expect.DeepEqual(t, "verdicts", levels(m.doc.Verdicts), "info CELLS warn R10 warn R8 fail AUDIT warn DEVICE-READS warn DILATED")
	expect.DeepEqual(t, "counts", m.doc.Verdicts[0].Text, "1 done, 0 failed, 0 skipped, 0 left")
}

func TestAMatrixCellHasTheResultsOfItsKnee(t *testing.T) {
	m := oneCell(t, []result.Limit{p75}, func(dir string) (err error) {
		k := result.Knee{KneeOpsPerSec: new(300.0), Bottleneck: result.Bottleneck{Resource: "network"},
			Response: result.Percentiles{P50: new(20.0), P99: new(80.0)}}
		k.Format, k.Verdicts = result.KneeFormat, []result.Verdict{{Rule: "R13", Level: result.Info}, {Rule: "R8", Level: result.Warn}}
		for i, p := range []result.Probe{{Outcome: result.SLOMet, RateOpsPerSec: 300, AchievedOpsPerSec: 290},
			{Outcome: result.SLOMissed, AchievedOpsPerSec: 250},
			{Phase: result.PhaseOverload}, {Phase: result.PhaseRecovery, Outcome: result.SLOMet}} {
			p.Dir, p.OfferedOpsPerSec = fmt.Sprint(i), p.AchievedOpsPerSec+5
			k.Probes = append(k.Probes, p)
			err = errors.Join(err,
				writeRun(filepath.Join(dir, p.Dir), result.Summary{AchievedOpsPerSec: p.AchievedOpsPerSec, DeviceReadsPerGet: new(0.5)}))
		}
		return errors.Join(err, result.WriteStudy(dir, result.KneeFile, &k))
	})
	checkTable(t, m, "done,open,295.0,290.0,300.0,20.0,80.0,0,,65.0,970,network,warn R8,"+cellDir+",,,1,300.0,20.0,80.0,0.50")
	expect.DeepEqual(t, "curve", m.doc.Cells[0].Curve, []result.CurvePoint{{Dir: cellDir + "/1", OpsPerSec: 250, DeviceReadsPerGet: new(0.5)},
		{Dir: cellDir + "/0", OpsPerSec: 290, MeetsLimits: true, DeviceReadsPerGet: new(0.5)}})
	expect.DeepEqual(t, "verdicts", levels(m.doc.Verdicts), "info CELLS warn R10 warn R8")
}

func TestWrongDataFailsASlice(t *testing.T) {
	for _, a := range []result.Audit{{Lost: 1}, {StaleReads: 1}, {FalseNotFound: 1}, {Corrupt: 1}} {
		s := &result.Summary{Audit: a}
		expect.DeepEqual(t, "rejected, and rejected if starved", []bool{checkSlice(s, false) != nil, checkSlice(s, true) != nil},
			[]bool{true, a.Corrupt > 0})
	}
}

// nullSpec returns a closed loop of one client against a null target. Its values have 976 bytes.
func nullSpec(t *testing.T) *experiment.Spec {
	t.Helper()
	w, err := workloads.Load("ycsb-c")
	must(t, err)
	must(t, w.Set("records", "10"), w.Set("value-size", "976B"))
	o := experiment.NewSpec(w)
	o.Dir, o.Target.Scheme, o.Closed, o.Lanes = t.TempDir(), "null", 1, 1
	return o
}

func TestADataSetIsSizedForEachNode(t *testing.T) {
	// With its overhead of 48 bytes, a record takes 1 KiB.
	f := func(nodes int, rf string, want int64) {
		t.Helper()
		o := nullSpec(t)
		o.Nodes, o.NodeFlags["replication-factor"] = nodes, rf
		SizeForDevice(o, 1<<20+1)
		expect.DeepEqual(t, fmt.Sprint("records on ", nodes, " nodes"), o.Workload.Records, want)
	}
	f(1, "", 1025)
	f(4, "", 2049)
	f(4, "1", 4097)
	expect.DeepEqual(t, "device sizes", []units.Bytes{DeviceSize(63 << 20), DeviceSize(100<<20 + 5)}, []units.Bytes{256 << 20, 400 << 20})
}

// A saboteur puts a directory in the place of a file once the target is connected, or with the
// first second of a run.
type saboteur struct {
	experiment.Quiet
	t       *testing.T
	path    string
	running bool
}

func (s saboteur) OnConnected(target.Target) { s.strike(!s.running) }
func (s saboteur) OnSecond(drive.Progress)   { s.strike(s.running) }

func (s saboteur) strike(now bool) {
	if now {
		must(s.t, os.MkdirAll(s.path, 0o700))
	}
}

func checkWriteError(t *testing.T, path string, err error) {
	t.Helper()
	if !errors.Is(err, syscall.EISDIR) || !strings.Contains(err.Error(), path) {
		t.Errorf("got %v, want an error because %s is a directory", err, path)
	}
}

func TestStudiesReportWriteErrors(t *testing.T) {
	knee := func(o *experiment.Spec, obs experiment.Observer) error {
		_, err := FindKnee(t.Context(), o, &KneeSpec{}, obs)
		return err
	}
	overload := func(o *experiment.Spec, obs experiment.Observer) error {
		_, err := RunOverloadTest(t.Context(), o, &OverloadSpec{}, obs)
		return err
	}
	for file, study := range map[string]func(*experiment.Spec, experiment.Observer) error{
		"knee.json.tmp": knee, "overload.json.tmp": overload, "run/run.json.tmp": overload,
	} {
		o := nullSpec(t)
		o.Lanes = drive.MaxLanes + 1 // the study ends before it sends any load
		path := filepath.Join(o.Dir, file)
		checkWriteError(t, path, study(o, saboteur{t: t, path: path}))
	}
	o := nullSpec(t)
	path := filepath.Join(o.Dir, "calibrate.json.tmp")
	must(t, os.Mkdir(path, 0o700))
	checkWriteError(t, path, writeCalibration(o, &result.Calibration{}))

	for _, file := range []string{"matrix.json.tmp", "matrix.csv"} {
		var m *matrixStudy
		m = oneCell(t, nil, func(string) error {
			path = filepath.Join(m.Dir, file)
			return errors.Join(os.RemoveAll(path), os.MkdirAll(filepath.Join(path, "occupied"), 0o700))
		})
		err := m.run(t.Context(), experiment.Quiet{})
		checkWriteError(t, path, err)
	}
	m := oneCell(t, nil, func(dir string) error {
		return errors.Join(writeRun(dir, result.Summary{}), syscall.ENOSPC, os.ErrClosed)
	})
	must(t, m.run(t.Context(), experiment.Quiet{}))
	expect.DeepEqual(t, "a cell whose folder is incomplete", []any{m.doc.Cells[0].State, m.doc.Cells[0].Error},
		[]any{result.CellFailed, syscall.ENOSPC.Error()})
}

func TestAFullDiskFailsTheTableOfAMatrix(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("this system has no /dev/full")
	}
	m := oneCell(t, nil, nil)
	must(t, os.Symlink("/dev/full", filepath.Join(m.Dir, "matrix.csv")))
	if err := m.run(t.Context(), experiment.Quiet{}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}

func TestStepsReportWriteErrorsOfTheirRunFolders(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop() // the steps end at once
	connect := func(folder string) (*experiment.Session, string) {
		o := nullSpec(t)
		path := filepath.Join(o.Dir, folder, "run.json.tmp")
		s := experiment.NewSession(o, saboteur{t: t, path: path, running: true})
		t.Cleanup(s.Close)
		must(t, s.Connect(t.Context()))
		s.Driver.AssumeLoaded()
		return s, path
	}
	s, path := connect("runs/001-probe-100")
	n := &kneeSearch{Session: s, observer: experiment.Quiet{}, kneeSpec: &KneeSpec{}, dir: s.Spec.Dir}
	err := n.runProbe(stopped, ratesearch.Step{Phase: result.PhaseProbe, Rate: 100, Length: time.Second})
	checkWriteError(t, path, err)

	s, path = connect("round01")
	c := &curveStudy{contenders: []Contender{{Spec: s.Spec}}, sessions: []*experiment.Session{s}}
	_, err = c.measure(stopped, 0, rounds.Step{Round: 1})
	checkWriteError(t, path, err)
}
