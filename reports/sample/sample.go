// Package sample writes a synthetic run folder for the tests of the reports: four nodes under a
// constant rate, with node3 killed and restarted. The numbers are invented and deterministic.
package sample

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/summary"
)

// The parameters of the run that Write creates: its length, and when node3 is killed and restarted, in seconds.
const (
	Seconds     = 40
	KillAt      = 10.0
	RestartAt   = 25.0
	offeredRate = 3000
)

// operationShares are the operations of the run, in a fixed order.
var operationShares = []struct {
	name  string
	share float64
}{{"get", 0.95}, {"put", 0.05}}

// Write writes the run into dir.
func Write(dir string) error {
	w, err := result.Create(dir)
	if err != nil {
		return err
	}

	zero := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	s := newSummary(zero)
	w.WriteWorkload([]byte("name: ycsb-b\nrecords: 100k\noperations:\n  get: 95%\n  put: 5%\n"))
	w.WriteEnvironment(&result.Environment{Kernel: "6.18.5", CPUModel: "AMD EPYC 7B13", Cores: 2, MemBytes: 8 << 30,
		GoVersion: "go1.26.0", GOMAXPROCS: 2, GOOS: "linux", GOARCH: "amd64", GitSHA: "4b552e2", Governor: "performance",
		Clock: "kvm-clock", LoadAvg: "0.31 0.20 0.11", StealPct: 0.4, Flags: map[string]string{"replication-factor": "2"}})

	rnd := rand.New(rand.NewPCG(1, 2))
	for _, op := range operationShares {
		writeOperation(w, op.name, op.share, zero, rnd)
	}
	s.Stages = writeStages(w, rnd)
	writeEvents(w)
	writeNodeSamples(w)
	return finish(w, &s)
}

// finish summarizes the raw files, and closes the folder.
func finish(w *result.Writer, s *result.Summary) error {
	_, err := summary.Finish(w, s)
	w.WriteSummary(s)
	return errors.Join(err, w.Close())
}

// Main writes the run into a temporary directory, stores its location in path, calls run and removes
// the directory. It serves the TestMain of packages whose tests copy the run.
func Main(path *string, run func() int) int {
	dir, err := os.MkdirTemp("", "reports")
	if err == nil {
		*path = filepath.Join(dir, "run")
		err = Write(*path)
		defer os.RemoveAll(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run()
}

// EditSummary changes the summary of the run in dir.
func EditSummary(dir string, change func(*result.Summary)) error {
	path := filepath.Join(dir, "run.json")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var s result.Summary
	if err := json.Unmarshal(text, &s); err != nil {
		return err
	}

	change(&s)
	if text, err = json.Marshal(&s); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

func newSummary(zero time.Time) result.Summary {
	return result.Summary{
		Format:       result.Format,
		ID:           "sample-1",
		Started:      zero.Add(-8 * time.Second),
		MeasuredFrom: zero,
		Command: []string{"headroom-loadgen", "run", "ycsb-b", "--local-nodes", "4", "--rate", "3k/s", "--duration", "40s",
			"--fault", "kill node3 @10s", "--fault", "start node3 @25s", "--out", "out/demo"},
		Target:      "4 local nodes",
		Workload:    result.Workload{Name: "ycsb-b", SHA256: "9f2c4e6a8b0d1f3254768790a1b2c3d4"},
		Loop:        "open",
		DurationSec: Seconds,
		Steady:      result.SteadyState{Rule: runstats.SteadyRule},
		Audit:       result.Audit{Enabled: true, AcknowledgedWrites: 5981, InDoubtWrites: 12, KeysWritten: 5740, ReadBack: 5740},
		Faults: []result.Fault{
			{
				AtSec:                 KillAt,
				Action:                "kill",
				Node:                  "node3",
				MaxResponseMS:         new(310.0),
				Failed:                38,
				InDoubt:               12,
				ViewAgreedMS:          new(184.0),
				RedundancyRestoredSec: new(4.2),
			},
			{AtSec: RestartAt, Action: "start", Node: "node3", MaxResponseMS: new(21.0), ViewAgreedMS: new(96.0), RedundancyRestoredSec: new(2.6)}},
		Verdicts: []result.Verdict{
			{Rule: result.RuleInterference, Level: result.Warn, Text: "the generator shared the host with the 4 nodes under test"},
			{Rule: result.RuleRepetitions, Level: result.Info, Text: "a single run: differences below about 10% mean nothing"}},
		Generator: result.Generator{Lanes: 2, Seed: 7, Arrivals: "poisson", InFlightMax: 1024, InFlightPeak: 412, WarmupSec: 3,
			LoadSec: 4.1, LoadedRecs: 100_000, DeadlineMS: 2000, CalibratedOpsPerSec: 9100, LocalNodes: 4, CPUPct: 38, StealPct: 0.4},
	}
}

// faultImpactAt returns the latency factor of second t and its number of failed operations.
func faultImpactAt(t int) (slow float64, failed int64) {
	switch {
	case t == int(KillAt):
		return 8, 430
	case float64(t) > KillAt && float64(t) < KillAt+4.2:
		return 1.7, 0
	case float64(t) >= RestartAt && float64(t) < RestartAt+2.6:
		return 1.4, 0
	default:
		return 1, 0
	}
}

// writeOperation writes the series and the logs of an operation.
func writeOperation(w *result.Writer, op string, share float64, zero time.Time, rnd *rand.Rand) {
	base := map[string]float64{"get": 420e3, "put": 900e3}[op] // ns
	for t := range Seconds {
		slow, failed := faultImpactAt(t)
		row := result.SeriesRow{TSec: t, Op: op, Offered: int64(offeredRate * share), Failed: int64(math.Round(float64(failed) * share))}
		row.OK = row.Offered - row.Failed
		if t == 0 {
			row.StagesAnswered = int64(Seconds * offeredRate * share / 100)
			row.StagesAsked = row.StagesAnswered + 1
		}

		latencies := result.NewLatencies()
		for range row.OK {
			service := base * slow * math.Exp(rnd.NormFloat64()*0.45)
			late := 15e3 * math.Exp(rnd.NormFloat64()*0.9)
			if slow > 4 && rnd.Float64() < 0.05 {
				service += 300e6 * rnd.Float64()
			}
			for kind, ns := range []float64{service + late, service, late} { // in the order of result.Kinds
				latencies[kind].Record(time.Duration(ns))
			}
		}
		w.WriteSecond(row, latencies, zero.Add(time.Duration(t)*time.Second))
	}
}

// writeStages writes a latency breakdown for one operation in a hundred, and returns its settings.
func writeStages(w *result.Writer, rnd *rand.Rand) *result.Stages {
	typical := map[string][len(result.StageNames)]float64{
		"get": {15, 0, 12, 40, 2, 3, 0, 0, 0, 2, 300, 20},
		"put": {15, 0, 12, 60, 30, 9, 480, 0, 0, 3, 280, 20}} // us

	out := &result.Stages{Operations: map[string]result.StageSummary{}}
	var all []result.StageSample
	for _, op := range operationShares {
		var list []result.StageSample
		for i := range int(Seconds * offeredRate * op.share / 100) {
			x := result.StageSample{TSec: float64(i) * 100 / (offeredRate * op.share), Op: op.name, Node: fmt.Sprintf("node%d", 1+i%4)}
			slow, _ := faultImpactAt(int(x.TSec))
			ns := 900.0 // time outside any stage
			for k, us := range typical[op.name] {
				d := math.Round(us * 1000 * slow * math.Exp(rnd.NormFloat64()*0.6))
				x.StagesUS[k] = d / 1000
				ns += d
			}
			x.ResponseUS = ns / 1000
			list = append(list, x)
		}

		out.Operations[op.name] = result.StageSummary{SamplingInterval: 100}
		all = append(all, list...)
	}
	w.WriteStages(all)
	return out
}

func writeEvents(w *result.Writer) {
	for _, e := range []result.Event{
		{TSec: -3, Kind: result.EventPhase, What: "warm-up"},
		{TSec: 0, Kind: result.EventPhase, What: "measured"},
		{TSec: KillAt, Kind: result.EventFault, Node: "node3", What: "kill"},
		{TSec: KillAt + 0.184, Kind: result.EventView, Node: "node4", What: "view 2: node4 node2 node1"},
		{TSec: RestartAt, Kind: result.EventFault, Node: "node3", What: "start"},
		{TSec: RestartAt + 0.096, Kind: result.EventView, Node: "node4", What: "view 3: node4 node3 node2 node1"},
	} {
		w.WriteEvent(e)
	}
}

// writeNodeSamples samples four nodes four times a second.
func writeNodeSamples(w *result.Writer) {
	for i := range Seconds * 4 {
		t := float64(i) / 4
		for n := 1; n <= 4; n++ {
			name := fmt.Sprintf("node%d", n)
			if n == 3 && t >= KillAt && t < RestartAt {
				w.WriteNodeSample(name, result.NodeSample{TSec: t})
				continue
			}

			s := result.NodeSample{TSec: t, Up: true, ViewKey: "1", Members: 4, Masters: 1024, Copies: 2048,
				RSSBytes: int64(90+n)<<20 + int64(t*2e5), CPUPct: 31 + float64(n)}

			// The share of the migration that remains after the kill, and again after the restart.
			left := max(0, 1-(t-KillAt-0.3)/3.9)
			if t < KillAt+0.3 {
				left = 0
			}
			if t >= RestartAt+0.2 {
				left = max(0, 1-(t-RestartAt-0.2)/2.4)
			}

			if t >= KillAt && t < RestartAt && n != 3 {
				s.Masters = 1365
				s.Copies = 2731
				s.Members = 3
			}
			s.PartitionsLeft = int64(left * 690)
			s.BytesLeft = s.PartitionsLeft * 4096
			w.WriteNodeSample(name, s)

			if i%4 == 3 {
				w.WriteDeviceSample(name, result.DeviceSample{
					TSec:       t,
					Device:     "/var/lib/headroom/" + name + ".dev",
					OverSec:    1,
					ReadsPerS:  700,
					WritesPerS: 3,
					SyncsPerS:  1,
					ReadBPerS:  700 * 4096,
					WriteBPerS: 3 << 20,
					ReadUS:     90 + 10*math.Sin(t),
					WriteUS:    900,
					SyncUS:     400,
					Queue:      0.07,
					BusyPct:    6.5,
				})
			}
		}
	}
}
