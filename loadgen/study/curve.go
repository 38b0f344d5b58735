package study

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/units"
)

// Contender is one of the configurations that Curves measures.
type Contender struct {
	Name string
	Role rounds.Role
	// Spec describes a slice: a closed loop for rounds.Compared, and any load for rounds.Probe. Each slice writes its run
	// folder under Spec.Dir. A rounds.Baseline uses only the workload and the lengths of the phases.
	Spec  *experiment.Spec
	Cores int // the cores of all nodes together
	// Shareable allows the contender to use the same local nodes as other shareable ones with the same settings. Each has
	// its own records, and fewer idle nodes take CPU time from the slices of the others.
	Shareable bool
}

const (
	// An open-loop slice is lengthened until it has minSliceSamples operations, which is enough for a p99, but to at most
	// maxSliceStretch times its duration.
	minSliceSamples = 1200
	maxSliceStretch = 3
	// minSliceRate is the lowest rate of a slice, in operations per second. It keeps a slice on a slow or
	// time-dilated device from having no operations.
	minSliceRate = 10
)

// curveStudy holds the state of one call of Curves.
type curveStudy struct {
	contenders      []Contender
	sessions        []*experiment.Session // one per contender; nil while its nodes are not started
	numSlices       uint64
	sawInterference bool // other processes or steal time have disturbed a slice
}

// Curves measures the contenders in rounds of short slices. The nodes of all contenders keep running between slices,
// unless they are on remote hosts. Of the slices of each load, only the typical one keeps its run folder.
func Curves(ctx context.Context, contenders []Contender, cfg rounds.Config) ([]rounds.Series, error) {
	c := &curveStudy{contenders: contenders, sessions: make([]*experiment.Session, len(contenders))}
	defer c.closeAll()
	var series []rounds.Series
	for _, k := range contenders {
		series = append(series, rounds.Series{Name: k.Name, Role: k.Role, Device: &k.Spec.Storage.Device,
			Memory: k.Spec.Storage.Prefix == nil, Nodes: k.Spec.Nodes, Cores: k.Cores})
	}
	cfg.Grouped = contenders[0].Spec.Hosts != nil
	err := rounds.Run(cfg, series, func(i int, step rounds.Step) (rounds.Sample, error) {
		began := time.Now()
		sample, err := c.measure(ctx, i, step)
		if err != nil {
			err = fmt.Errorf("%s: %w", contenders[i].Name, err)
		}
		sample.Took = time.Since(began)
		return sample, err
	})
	for i := 0; err == nil && i < len(series); i++ {
		for _, dir := range series[i].DropAtypicalRuns() {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return series, err
}

func (c *curveStudy) closeAll() {
	for i, s := range slices.Backward(c.sessions) { // a session that owns nodes precedes those that share them
		if s != nil {
			s.Close()
		}
		c.sessions[i] = nil
	}
}

// openSessions starts the nodes and loads the data of contender i, unless that has been done. On this machine it opens
// all contenders, so that every slice has the same idle neighbors. With remote hosts, it closes all others, because a
// host runs one node at a time.
func (c *curveStudy) openSessions(ctx context.Context, i int) error {
	if c.sessions[i] != nil {
		return nil
	}
	c.closeAll()
	for n, k := range c.contenders {
		if k.Role == rounds.Baseline || n != i && k.Spec.Hosts != nil {
			continue
		}
		s := experiment.NewSession(k.Spec, experiment.Quiet{})
		if owner := slices.IndexFunc(c.contenders[:n], k.sharesNodesWith); owner >= 0 && k.Spec.Hosts == nil {
			s.Share(c.sessions[owner], target.KeySpace(rune('a'+n))) // a set name adds to each record, so it is short
		}
		c.sessions[n] = s
		if err := s.Open(ctx); err != nil {
			return err
		}
	}
	for _, s := range c.sessions {
		if s != nil {
			s.Watcher.Close() // as in Session.Slice
		}
	}
	return nil
}

func (k *Contender) sharesNodesWith(other Contender) bool {
	a, b := k.Spec, other.Spec
	return k.Shareable && other.Shareable && a.Nodes == b.Nodes && a.Storage.Spec == b.Storage.Spec && maps.Equal(a.NodeFlags, b.NodeFlags)
}

// measure runs one slice.
func (c *curveStudy) measure(ctx context.Context, i int, step rounds.Step) (rounds.Sample, error) {
	k := &c.contenders[i]
	o, dir := k.Spec, fmt.Sprintf("round%02d", max(step.Round, 1)) // the first round replaces the folder of round 0
	rate, length := max(step.Load*float64(k.Cores)/max(o.Storage.Dilation, 1), minSliceRate), o.Duration
	if step.Load > 0 {
		dir += fmt.Sprintf("-%.0f", step.Load)
		length = min(max(length, time.Duration(minSliceSamples/rate*float64(time.Second))), maxSliceStretch*length)
	}
	if k.Role == rounds.Baseline {
		all, err := measureEcho(ctx, o.Workload, rate, o.Warmup, length)
		if err != nil {
			return rounds.Sample{}, err
		}
		return rounds.Sample{All: percentilesOf(all)}, nil
	}
	if err := c.openSessions(ctx, i); err != nil {
		return rounds.Sample{}, err
	}
	s := c.sessions[i]
	if step.Load > 0 {
		s.Driver.SetProfile(pace.Steady(units.Rate(rate)))
	} else if o.Closed > 0 {
		s.Driver.SetClosed(o.Closed)
	}
	c.numSlices++
	s.Driver.SetPhases(o.Warmup, length, nil)
	s.Driver.SetSeed(o.Seed + c.numSlices)
	t, err := s.Slice(ctx, filepath.Join(o.Dir, dir))
	if err != nil {
		return rounds.Sample{}, err
	}
	c.sawInterference = c.sawInterference || t.Interference().Disturbance()
	if err := checkSlice(&t.Summary, c.sawInterference); err != nil {
		return rounds.Sample{}, fmt.Errorf("%w; see %s", err, t.Dir)
	}
	sample := sampleOf(t)
	// The write queues can absorb a whole slice, so the time until they are empty counts toward its throughput.
	loaded := o.Warmup + length
	sample.OpsPerSec *= float64(loaded) / float64(loaded+s.DrainDevices(ctx))
	return sample, nil
}

// checkSlice returns an error if the audit found wrong data or no operation of a closed loop succeeded. If the nodes
// were starved of CPU time, only corrupt values count: such nodes may stall, or be partitioned and lose writes, which
// is not the configuration's fault.
func checkSlice(s *result.Summary, starved bool) error {
	switch a := &s.Audit; {
	case a.Corrupt > 0 || !starved && a.Anomalies() > 0:
		return errors.New("the audit found wrong data")
	case !starved && s.Loop == "closed" && s.AchievedOpsPerSec <= 0:
		return errors.New("no operation succeeded")
	}
	return nil
}

// sampleOf returns the results of a finished slice.
func sampleOf(t *experiment.Trial) rounds.Sample {
	s := &t.Summary
	out := rounds.Sample{Dir: t.Dir, OpsPerSec: s.AchievedOpsPerSec, All: percentilesOf(&s.All), Reads: rounds.NoOperations(),
		Writes: rounds.NoOperations(), DeviceReadsPerGet: s.DeviceReadsPerGet, CPUUse: t.CPUUse, LimitedBy: t.Interference()}
	if out.OpsPerSec > 0 {
		out.CPUUS = 1e6 * busyNodeCores(t.Dir) / out.OpsPerSec
	}
	for name, op := range s.Operations {
		worst := &out.Writes
		if name == workloads.Get.String() {
			worst = &out.Reads
		}
		if p := percentilesOf(&op); op.Count > 0 && worst.P99US != nil && (p.P99US == nil || *p.P99US > *worst.P99US) {
			*worst = p
		}
	}
	return out
}

func percentilesOf(op *result.Operation) rounds.Percentiles {
	return rounds.Percentiles{P50US: cmp.Or(op.Response.P50, op.Response.P99OrMax()), P99US: op.Response.P99OrMax()}
}

// busyNodeCores returns the total CPU use of the nodes of a slice in cores, or 0 if it is unknown.
func busyNodeCores(dir string) (cores float64) {
	r, err := result.Open(dir)
	if err != nil {
		return 0
	}
	for _, samples := range r.Nodes {
		if len(samples) != 2 || !(samples[0].CPUSec > 0 && samples[1].CPUSec > 0 && samples[1].TSec > samples[0].TSec) {
			return 0
		}
		cores += (samples[1].CPUSec - samples[0].CPUSec) / (samples[1].TSec - samples[0].TSec)
	}
	return cores
}
