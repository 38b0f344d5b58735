package experiment

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/merge"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

const (
	// ruleHost names the verdicts about the hosts of a run.
	ruleHost = "HOST"
	// startMargin, and a round trip, is the time for the start request to reach all generators.
	startMargin = 500 * time.Millisecond
)

// measureHosts is Measure for a session on hosts. Of the report, it fills only MeasuredFrom, Wall
// and Interrupted; Finish fills the rest.
func (t *Trial) measureHosts(ctx context.Context, faults FaultFunc, watch func(*drive.Progress) bool) (*drive.Report, error) {
	f, cfg, clock := t.fleet, t.Driver.Config(), t.Driver.Clock()
	plan := TrialPlan{Warmup: cfg.Warmup, Duration: cfg.Duration, Faults: cfg.Faults, Seed: t.Driver.Seed()}
	if cfg.Profile != f.profile {
		plan.Profile, plan.Closed, f.profile = cfg.Profile, cfg.Profile == nil, cfg.Profile
	}
	if err := host.Each(f.Generators, func(_ int, a *host.Agent) error { return a.Call(ctx, "Generator.Prepare", plan, nil) }); err != nil {
		return nil, err
	}
	start := clock.Now() + startMargin + cfg.Warmup
	for _, a := range f.Generators {
		start = max(start, clock.Now()+startMargin+2*a.Clock().Error+cfg.Warmup)
	}
	report := &drive.Report{MeasuredFrom: start, Wall: clock.Wall(start)}
	ctx, stop := f.Bind(ctx)
	defer stop()
	err := host.Each(f.Generators, func(_ int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.Start", StartRequest{report.Wall, a.Clock()}, nil)
	})
	if err != nil {
		return nil, err
	}
	t.rec.event(report.Wall.Add(-cfg.Warmup), result.EventPhase, "", "warm-up")
	t.rec.event(report.Wall, result.EventPhase, "", "measured phase")
	var wg sync.WaitGroup
	if faults != nil {
		wg.Go(func() { faults(ctx, t, start) })
	}
	wg.Go(func() {
		<-ctx.Done()
		f.stopGenerators()
	})
	report.Interrupted, err = t.followGenerators(watch, stop)
	stop()
	wg.Wait()
	t.phase("measured phase ended")
	if err = cmp.Or(f.Err(), err); err != nil {
		return nil, fmt.Errorf("the run is invalid: %w", err)
	}
	t.healHosts()
	return report, nil
}

// followGenerators passes on the sum of each second until all generators have ended.
func (t *Trial) followGenerators(watch func(*drive.Progress) bool, stop func()) (interrupted bool, err error) {
	agents := t.fleet.Generators
	last := make([]NextSecond, len(agents))
	for {
		err := host.Each(agents, func(i int, a *host.Agent) error {
			if last[i].Ended {
				return nil
			}
			next := new(NextSecond)
			if err := a.Call(context.Background(), "Generator.Next", struct{}{}, next); err != nil {
				return err
			}
			if next.Ended { // the totals stay
				next.Progress.SLO, next.Progress.Audit = last[i].Progress.SLO, last[i].Progress.Audit
			}
			last[i] = *next
			return nil
		})
		if err != nil {
			return false, err
		}
		first := slices.IndexFunc(last, func(n NextSecond) bool { return !n.Ended })
		if first < 0 {
			return slices.ContainsFunc(last, func(n NextSecond) bool { return n.Interrupted }), nil
		}
		p := sumProgress(last, &last[first].Progress)
		if t.obs.Second(p); p.Second >= 0 && watch != nil && !watch(&p) {
			stop()
		}
	}
}

// sumProgress adds the generators' counts. Its percentiles are the highest of any generator.
func sumProgress(list []NextSecond, first *drive.Progress) drive.Progress {
	sum := drive.Progress{Second: first.Second, Elapsed: first.Elapsed, Left: first.Left, P50US: first.P50US, P99US: first.P99US}
	var audits []result.Audit
	for i := range list {
		p := &list[i].Progress
		sum.OK, sum.Failed, sum.InDoubt, sum.InFlight = sum.OK+p.OK, sum.Failed+p.Failed, sum.InDoubt+p.InDoubt, sum.InFlight+p.InFlight
		if p.P99US > sum.P99US {
			sum.P99US = p.P99US
		}
		if p.P50US > sum.P50US {
			sum.P50US = p.P50US
		}
		sum.SLO, audits = addSLO(sum.SLO, p.SLO), append(audits, p.Audit)
	}
	sum.Audit = merge.Audits(audits)
	return sum
}

func addSLO(sum, list []drive.SLOCount) []drive.SLOCount {
	for i, n := range list {
		if i == len(sum) {
			sum = append(sum, drive.SLOCount{})
		}
		sum[i] = drive.SLOCount{Samples: sum[i].Samples + n.Samples, Beyond: sum[i].Beyond + n.Beyond, ByService: sum[i].ByService + n.ByService}
	}
	return sum
}

// injectOnHosts injects a fault and returns its time, as the hosts recorded it.
func (t *Trial) injectOnHosts(ctx context.Context, f testbed.Fault, r *rand.Rand) (nodes []string, at time.Duration, err error) {
	out, err := t.Cluster.InjectOnHosts(ctx, f, r)
	if len(out.Nodes) == 0 {
		return nil, t.Driver.Clock().Now(), err
	}
	v := result.Verdict{Rule: ruleFault, Level: result.Info, Text: fmt.Sprintf("%s %s: timestamped on the host, within %.2f ms", f.Action, f.Node, millis(out.Error))}
	if f.Action == testbed.Heal {
		if v.Text += fmt.Sprintf("; the partition dropped %d packets", out.Dropped); out.Dropped == 0 {
			v.Level = result.Warn
		}
	}
	t.notInjected = append(t.notInjected, v)
	return out.Nodes, t.Driver.Clock().Since(out.At), err
}

// healHosts ends the partitions that the schedule left, so that all records can be read back.
func (t *Trial) healHosts() {
	if t.Cluster == nil {
		return
	}
	for _, name := range t.Cluster.Isolated() {
		if nodes, at, err := t.injectOnHosts(context.Background(), testbed.Fault{Action: testbed.Heal, Node: name}, nil); err == nil {
			t.phase("healed %s, which was still cut off", name)
			t.Watcher.Faulted(testbed.Heal, nodes, t.Driver.Clock().Wall(at))
		}
	}
}

// collect fetches the generators' run folders and merges them into the trial's.
func (t *Trial) collect(report *drive.Report) (*merge.Load, []Finished, error) {
	tmp, err := os.MkdirTemp("", "headroom-shards-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(tmp)
	var faults []time.Duration
	for _, f := range t.faults {
		faults = append(faults, f.at-report.MeasuredFrom)
	}
	shards, dirs := make([]Finished, len(t.fleet.Generators)), make([]string, len(t.fleet.Generators))
	err = host.Each(t.fleet.Generators, func(i int, a *host.Agent) error {
		if err := a.Call(context.Background(), "Generator.Finish", faults, &shards[i]); err != nil {
			return err
		}
		dirs[i] = filepath.Join(tmp, strconv.Itoa(i))
		return host.WriteFiles(dirs[i], shards[i].Files)
	})
	if err = cmp.Or(t.fleet.Err(), err); err != nil {
		return nil, nil, fmt.Errorf("the run is invalid: %w", err)
	}
	load, err := merge.Into(t.rec.w, dirs)
	return load, shards, err
}

// finishHosts is Finish for a session on hosts. It completes the report.
func (t *Trial) finishHosts(report *drive.Report) error {
	load, shards, err := t.collect(report)
	if err != nil {
		return errors.Join(err, t.Finish(nil))
	}
	t.tap.turn(nil)
	m, own, from, zero := &t.Summary, t.Summary, report.MeasuredFrom, report.Wall
	*m, *report = load.Summary, load.Report()
	m.ID, m.Command, m.Started, m.Target, m.Workload, m.Device = own.ID, own.Command, own.Started, own.Target, own.Workload, own.Device
	report.MeasuredFrom, m.Generator.SharedHost = from, t.Spec.sharedMachine
	env := load.Shards[0].Environment
	env.Flags = t.Spec.NodeFlags
	t.rec.w.Environment(&env)
	t.rec.w.Workload(t.Spec.Workload.YAML())
	failures := t.takeShards(load, shards, report)
	m.SLO = drive.Tests(t.Spec.SLO, report.SLO)
	t.withholdSLO()
	m.Servers, m.Faults = t.Servers(), t.faultResults(report)
	t.writeWaits(shards)
	m.Outages = t.detectOutages(zero, report.Timeline, report.Series)
	t.steady(report)
	m.Use = t.rec.use(zero, report.Duration, m, nil)
	m.Verdicts = slices.Concat(t.notInjected, withShardVerdicts(drive.Verdicts(m, failures), m.Verdicts), outage.Verdicts(m), t.SetupVerdicts())
	t.rules(&result.Environment{})
	m.Verdicts = slices.Concat(m.Verdicts, t.Spec.Storage.verdict(), t.deviceReads(zero), t.writeHosts(zero, report.Duration), t.DataVerdicts())
	if t.EndedEarly != "" {
		m.Verdicts = append(m.Verdicts, result.Verdict{Rule: "EARLY", Level: result.Info, Text: t.EndedEarly})
	}
	if t.Cluster != nil {
		m.Verdicts = append(m.Verdicts, t.evictionVerdicts()...)
	}
	return t.closeFolder(zero, false)
}

// takeShards takes over what the merge leaves out, and returns the counts of errors.
func (t *Trial) takeShards(load *merge.Load, shards []Finished, report *drive.Report) (failures map[string]int64) {
	f, failures := t.fleet, map[string]int64{}
	at := func(sec float64) time.Time { return report.Wall.Add(time.Duration(sec * float64(time.Second))) }
	f.data = nil
	for i, s := range shards {
		report.SLO, f.audits[i], f.data = addSLO(report.SLO, s.SLO), s.Audit, append(f.data, s.Data...)
		for text, n := range s.Errors {
			failures[text] += n
		}
		for _, e := range load.Shards[i].Events {
			if e.Kind == result.EventAudit || i == 0 && (e.Kind == result.EventView || e.Kind == result.EventMigration) {
				t.rec.event(at(e.TSec), e.Kind, e.Node, e.What)
			}
		}
	}
	_ = json.Unmarshal(shards[0].Servers, &f.servers) // the same program wrote it
	for name, samples := range load.Shards[0].Nodes { // only a target's: the controller watches its own nodes
		for _, s := range samples {
			t.rec.Sample(testbed.Sample{At: at(s.TSec), Node: name, NodeSample: s})
		}
	}
	return failures
}

// withShardVerdicts adds the shards' verdicts, except those that the whole load decides.
func withShardVerdicts(whole, shards []result.Verdict) []result.Verdict {
	return append(whole, slices.DeleteFunc(shards, func(v result.Verdict) bool {
		repeated := slices.ContainsFunc(whole, func(w result.Verdict) bool {
			// R10 covers several findings about a machine, so its text must match too.
			return w.Rule == v.Rule && w.Level == v.Level && (v.Rule != "R10" || strings.HasSuffix(v.Text, w.Text))
		})
		return repeated || slices.Contains([]string{"SLO", "R3", "R5", outage.Rule}, v.Rule)
	})...)
}

// writeWaits adds up the generators' milliseconds around the faults, and derives the faults' gaps.
func (t *Trial) writeWaits(shards []Finished) {
	sums := map[int64]result.Wait{}
	for _, s := range shards {
		for _, w := range s.Waits {
			ms := int64(math.Round(1000 * w.TSec))
			sum := sums[ms]
			sums[ms] = result.Wait{TSec: w.TSec, WorstUS: max(sum.WorstUS, w.WorstUS), Failed: sum.Failed + w.Failed, InDoubt: sum.InDoubt + w.InDoubt}
		}
	}
	for _, ms := range slices.Sorted(maps.Keys(sums)) {
		w := sums[ms]
		t.rec.w.Wait(w)
		for i := range t.Summary.Faults {
			f := &t.Summary.Faults[i]
			if !drive.InGapWindow(time.Duration(ms-int64(math.Floor(1000*f.AtSec))) * time.Millisecond) {
				continue
			}
			if worst := float64(w.WorstUS) / 1000; f.GapMS == nil || worst > *f.GapMS {
				f.GapMS = &worst
			}
			f.Failed, f.InDoubt = f.Failed+w.Failed, f.InDoubt+w.InDoubt
		}
	}
}

// writeHosts writes the hosts' hardware and usage, and the nodes' logs.
func (t *Trial) writeHosts(zero time.Time, length time.Duration) []result.Verdict {
	doc := result.Hosts{Format: result.HostsFormat}
	var usage []string
	for i, a := range t.fleet.All() {
		clock := a.Clock()
		h := result.Host{Name: a.Name, Role: fmt.Sprint("node", i+1), Address: a.Address, Rack: a.Rack, Type: a.Type, Machine: a.Machine(), Hardware: a.Info.Hardware,
			ClockOffsetMS: millis(clock.Offset), ClockErrorMS: millis(clock.Error)}
		if i >= len(t.fleet.Nodes) {
			h.Role = fmt.Sprint("generator", i-len(t.fleet.Nodes))
		}
		var cpu mean
		for _, s := range a.TakeSamples() {
			s.TSec = s.At.Sub(zero).Seconds()
			if t.rec.w.HostSample(h.Role, s.HostSample); s.TSec >= 1 && s.TSec <= length.Seconds()+1 {
				cpu.add(s.CPUPct)
			}
		}
		text := "not measured"
		if cpu.n > 0 {
			h.CPUPct, text = new(cpu.value()), fmt.Sprintf("%.0f %% of %d cores", cpu.value(), h.Hardware.Cores)
		}
		doc.Hosts, usage = append(doc.Hosts, h), append(usage, fmt.Sprintf("%s (%s) %s", h.Name, h.Role, text))
	}
	t.rec.w.Hosts(&doc)
	if t.Cluster != nil {
		for node, text := range t.Cluster.Logs(logMax) {
			t.rec.w.Log(node, text)
		}
	}
	return []result.Verdict{{Rule: ruleHost, Level: result.Info, Text: "CPU per host: " + strings.Join(usage, ", ")}}
}
