package experiment

import (
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/internal/merge"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads/numeric"
)

// fleetMeasurement implements the measurement interface for generators on remote hosts. Each generator runs its own
// trial, and collect merges their run folders.
type fleetMeasurement struct {
	trial *Trial
	fleet *fleet

	shards            []*result.Run    // the generators' runs
	alignmentVerdicts []result.Verdict // verdicts on how well the generators' measured phases are aligned
}

// sumProgress adds the generators' counts. Its percentiles are the highest of any generator.
func sumProgress(list []Reply, first *drive.Progress) drive.Progress {
	sum := drive.Progress{Second: first.Second, Elapsed: first.Elapsed, Left: first.Left, P50US: first.P50US, P99US: first.P99US}
	var audits []result.Audit
	for i := range list {
		p := &list[i].Progress
		sum.OK += p.OK
		sum.Failed += p.Failed
		sum.InDoubt += p.InDoubt
		sum.InFlight += p.InFlight
		if p.P99US > sum.P99US {
			sum.P99US = p.P99US
		}
		if p.P50US > sum.P50US {
			sum.P50US = p.P50US
		}
		sum.SLO, sum.Series = addSLO(sum.SLO, p.SLO), addSeries(sum.Series, p.Series)
		audits = append(audits, p.Audit)
	}
	sum.Audit = result.SumAudits(audits)
	return sum
}

// addSeries adds one generator's rows of a second to sum. Percentiles cannot be added, so they become unknown.
func addSeries(sum, rows []result.SeriesRow) []result.SeriesRow {
	for _, row := range rows {
		i := slices.IndexFunc(sum, func(s result.SeriesRow) bool { return s.Op == row.Op })
		if i < 0 {
			sum = append(sum, row)
			continue
		}
		s, nan := &sum[i], math.NaN()
		*s = result.SeriesRow{TSec: s.TSec, Op: s.Op, Offered: s.Offered + row.Offered, OK: s.OK + row.OK,
			Failed: s.Failed + row.Failed, InDoubt: s.InDoubt + row.InDoubt, NotFound: s.NotFound + row.NotFound,
			ResponseP50US: nan, ResponseP90US: nan, ResponseP99US: nan, ResponseMaxUS: nan, ServiceP99US: nan, LatenessP99US: nan}
	}
	return sum
}

func addSLO(sum, list []drive.SLOCount) []drive.SLOCount {
	for i, n := range list {
		if i == len(sum) {
			sum = append(sum, drive.SLOCount{})
		}
		sum[i].Samples += n.Samples
		sum[i].Beyond += n.Beyond
		sum[i].ByService += n.ByService
		sum[i].StalledShare = max(sum[i].StalledShare, n.StalledShare)
	}
	return sum
}

func (m *fleetMeasurement) collect(report *drive.Report) (measurementExtras, error) {
	if report == nil {
		return measurementExtras{}, nil
	}
	load, shards, err := m.mergeFolders(report)
	if err != nil {
		return measurementExtras{}, err
	}

	// The merged results replace the trial's, except for the fields that identify the trial and its start.
	t := m.trial
	s := &t.Summary
	own := t.Summary
	from := report.MeasuredFrom
	wall := report.MeasuredFromWall
	*s = load.Summary
	*report = load.Report()
	s.ID = own.ID
	s.Command = own.Command
	s.Started = own.Started
	s.Target = own.Target
	s.Workload = own.Workload
	s.Device = own.Device
	report.MeasuredFrom = from
	report.MeasuredFromWall = wall
	s.Generator.SharedHost = t.Spec.sharedMachine
	m.shards = load.Shards
	m.alignmentVerdicts = s.Verdicts

	env := load.Shards[0].Environment
	env.Flags = t.Spec.NodeFlags
	t.env = result.Environment{} // each generator has checked its own machine
	t.recorder.writer.WriteEnvironment(&env)
	t.recorder.writer.WriteWorkload(t.Spec.Workload.YAML())

	c := measurementExtras{errorCounts: m.addShards(load, shards, report)}
	s.SLO = report.EvaluateLimits(t.Spec.SLO)
	m.writeWaits(shards)
	return c, nil
}

// mergeFolders fetches the generators' run folders and merges them into the trial's.
func (m *fleetMeasurement) mergeFolders(report *drive.Report) (*merge.Load, []TrialResult, error) {
	tmp, err := os.MkdirTemp("", "headroom-shards-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(tmp)
	if err := m.fleet.forward(context.Background(), Request{Phase: phaseFinish, Faults: m.trial.faultTimes(report)}); err != nil {
		return nil, nil, err
	}

	var shards []TrialResult
	var dirs []string
	for i, r := range m.fleet.replies {
		shards, dirs = append(shards, r.Trial), append(dirs, filepath.Join(tmp, strconv.Itoa(i)))
		if err := host.WriteFiles(dirs[i], r.Trial.Files); err != nil {
			return nil, nil, err
		}
	}
	load, err := merge.WriteMeasurements(m.trial.recorder.writer, dirs)
	return load, shards, err
}

// addShards collects the shards' results that merge.WriteMeasurements does not merge, such as SLO counts, events and node
// samples. It returns how often each error text occurred over all shards.
func (m *fleetMeasurement) addShards(load *merge.Load, shards []TrialResult, report *drive.Report) map[string]int64 {
	rec := m.trial.recorder
	failures := map[string]int64{}
	at := func(sec float64) time.Time {
		return report.MeasuredFromWall.Add(time.Duration(sec * float64(time.Second)))
	}

	for i, s := range shards {
		report.SLO = addSLO(report.SLO, s.SLO)
		for text, n := range s.Errors {
			failures[text] += n
		}
		for _, e := range load.Shards[i].Events {
			if (e.Kind == result.EventAudit && !e.IsOfCluster()) || (e.IsOfCluster() && i == 0) {
				rec.OnEvent(testbed.Event{At: at(e.TSec), Kind: e.Kind, Node: e.Node, Text: e.What, EventData: e.EventData})
			}
		}
	}

	// A generator samples only the nodes of a given target. The controller samples the nodes that it started.
	for name, samples := range load.Shards[0].Nodes {
		for _, s := range samples {
			rec.OnSample(testbed.Sample{At: at(s.TSec), Node: name, NodeSample: s})
		}
	}
	return failures
}

// writeWaits merges the generators' per-millisecond waits around the faults and writes them.
func (m *fleetMeasurement) writeWaits(shards []TrialResult) {
	waitsByMS := map[int64]result.WaitSample{}
	for _, s := range shards {
		for _, w := range s.Waits {
			ms := int64(math.Round(1000 * w.TSec))
			sum := waitsByMS[ms]
			waitsByMS[ms] = result.WaitSample{
				TSec:    w.TSec,
				WorstUS: max(sum.WorstUS, w.WorstUS),
				Failed:  sum.Failed + w.Failed,
				InDoubt: sum.InDoubt + w.InDoubt,
			}
		}
	}
	for _, ms := range slices.Sorted(maps.Keys(waitsByMS)) {
		m.trial.recorder.writer.WriteWaitSample(waitsByMS[ms])
	}
}

// wholeLoadRules lists the rules that must be evaluated for the combined load, not for each shard.
var wholeLoadRules = []result.Rule{result.RuleSLO, result.RuleSampleSize, result.RuleSteadyState, result.RuleOutage, result.RuleInterrupted}

// verdicts returns the shards' verdicts, except for duplicates of the verdicts in run, followed by the verdicts on the
// shards' alignment and on the hosts. It also writes the hosts' files; see writeHosts.
func (m *fleetMeasurement) verdicts(run []result.Verdict) []result.Verdict {
	own := merge.ShardVerdicts(m.shards, func(v result.Verdict) bool {
		repeated := slices.ContainsFunc(run, func(w result.Verdict) bool {
			if v.Rule == result.RuleInterference { // this rule covers several different findings
				return w == v
			}
			return w.Rule == v.Rule && w.Level == v.Level
		})
		return !repeated && !slices.Contains(wholeLoadRules, v.Rule)
	})
	return slices.Concat(own, m.alignmentVerdicts, []result.Verdict{m.writeHosts()})
}

// writeHosts writes the hosts' hardware and usage, and the nodes' logs. It returns a verdict
// that states each host's CPU use.
func (m *fleetMeasurement) writeHosts() result.Verdict {
	t := m.trial
	hosts := m.fleet.hosts
	zero := t.report.MeasuredFromWall
	length := t.report.Duration
	doc := result.Hosts{Format: result.HostsFormat}
	var usage []string
	for i, a := range hosts.AllAgents() {
		clock := a.Clock()
		h := result.Host{
			Name:          a.Name,
			Role:          fmt.Sprint("node", i+1),
			Address:       a.Address,
			Rack:          a.Rack,
			Type:          a.Type,
			Machine:       a.KubernetesNode(),
			Hardware:      a.Info.Hardware,
			ClockOffsetMS: toMillis(clock.Offset),
			ClockErrorMS:  toMillis(clock.Error),
		}
		if i >= len(hosts.Nodes) {
			h.Role = fmt.Sprint("generator", i-len(hosts.Nodes))
		}

		// A sample covers the second before its time, so the samples of the measured phase are one second later than
		// the phase.
		var cpu []float64
		for _, s := range a.TakeSamples() {
			s.TSec = s.At.Sub(zero).Seconds()
			t.recorder.writer.WriteHostSample(h.Role, s.HostSample)
			if s.TSec >= 1 && s.TSec <= length.Seconds()+1 && s.CPUPct >= 0 {
				cpu = append(cpu, s.CPUPct)
			}
		}
		text := "not measured"
		if len(cpu) > 0 {
			h.CPUPct = new(numeric.Mean(cpu))
			text = fmt.Sprintf("%.0f %% of %d cores", *h.CPUPct, h.Hardware.Cores)
		}

		doc.Hosts = append(doc.Hosts, h)
		usage = append(usage, fmt.Sprintf("%s (%s) %s", h.Name, h.Role, text))
	}

	t.recorder.writer.WriteHosts(&doc)
	if t.Cluster != nil {
		for node, text := range t.Cluster.Logs(maxLogBytes) {
			t.recorder.writer.WriteNodeLog(node, text)
		}
	}
	return result.Verdict{Rule: result.RuleHost, Level: result.Info, Text: "CPU per host: " + strings.Join(usage, ", ")}
}
