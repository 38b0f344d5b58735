package study

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/workloads"
	"headroom/workloads/units"
)

// Contender is one of the configurations that Curves compares.
type Contender struct {
	Name string
	// Spec describes a closed-loop run of the configuration. Each step writes its run folder under Spec.Dir.
	Spec  *experiment.Spec
	Cores int // the cores of all nodes together
}

// CurveSpec configures the measurement of latency against throughput.
type CurveSpec struct {
	rounds.Config
	OpenLoop time.Duration // the measured phase of an open-loop step
	// LightLoop is the minimum length of the measured phase for loads up to rounds.StatedLoad. It does not apply to
	// time-dilated devices.
	LightLoop time.Duration
	// OnStep is called before each step, unless it is nil.
	OnStep func(contender string, step rounds.Step)
}

const (
	// A step on a slow device is lengthened until it has minStepSamples operations, but to at most
	// maxStepStretch times its duration.
	minStepSamples = 500
	maxStepStretch = 2
	// minStepRate is the lowest rate of a step, in operations per second. It keeps a step on a slow or
	// time-dilated device from having no operations.
	minStepRate = 10
)

// curveStudy holds the state of one call of Curves.
type curveStudy struct {
	spec            *CurveSpec
	contenders      []Contender
	sessions        []*experiment.Session // one per contender; nil while its nodes are not started
	observer        experiment.Observer
	numRuns         uint64
	sawInterference bool // other processes or steal time have disturbed a step
}

// Curves measures each contender's maximum throughput, and its open-loop latency at lower rates, in interleaved rounds.
// The nodes of all contenders keep running between steps, unless they are on remote hosts.
func Curves(ctx context.Context, contenders []Contender, spec *CurveSpec, obs experiment.Observer) ([]rounds.Series, error) {
	c := &curveStudy{spec: spec, contenders: contenders, sessions: make([]*experiment.Session, len(contenders)), observer: obs}
	defer c.closeAll()
	var series []rounds.Series
	for _, k := range contenders {
		series = append(series, rounds.Series{
			Name:   k.Name,
			Device: &k.Spec.Storage.Device,
			Memory: k.Spec.Storage.Prefix == nil,
			Nodes:  k.Spec.Nodes,
			Cores:  k.Cores,
		})
	}
	return series, rounds.Run(spec.Config, series, func(i int, step rounds.Step) (rounds.Sample, error) {
		if spec.OnStep != nil {
			spec.OnStep(contenders[i].Name, step)
		}
		sample, err := c.measure(ctx, i, step)
		if err != nil {
			err = fmt.Errorf("%s: %w", contenders[i].Name, err)
		}
		return sample, err
	})
}

func (c *curveStudy) closeAll() {
	for i, s := range c.sessions {
		if s != nil {
			s.Close()
		}
		c.sessions[i] = nil
	}
}

// openSession starts a contender's nodes and loads their data, unless they are already running. With remote hosts, it
// first closes all other sessions, because a host runs one node at a time.
func (c *curveStudy) openSession(ctx context.Context, i int) error {
	if c.sessions[i] != nil {
		return nil
	}
	o := c.contenders[i].Spec
	if o.Hosts != nil {
		c.closeAll()
	}
	c.sessions[i] = experiment.NewSession(o, c.observer)
	return c.sessions[i].Open(ctx)
}

// measure runs one step. A repeated step replaces its run folder.
func (c *curveStudy) measure(ctx context.Context, i int, step rounds.Step) (rounds.Sample, error) {
	if err := c.openSession(ctx, i); err != nil {
		return rounds.Sample{}, err
	}
	s, began := c.sessions[i], time.Now()
	o, dir := s.Spec, fmt.Sprintf("round%02d-saturation", step.Round)
	if step.Load == 0 {
		s.Driver.SetClosed(o.Closed)
		s.Driver.SetPhases(o.Warmup, o.Duration, nil)
	} else {
		dir = fmt.Sprintf("round%02d-%.0f", step.Round, step.Load)
		rate := max(step.Load*float64(c.contenders[i].Cores)/max(o.Storage.Dilation, 1), minStepRate)
		length := time.Duration(math.Ceil(minStepSamples/rate)) * time.Second
		s.Driver.SetProfile(pace.Steady(units.Rate(rate)))
		length = min(max(length, c.spec.OpenLoop), maxStepStretch*c.spec.OpenLoop)
		if step.Load <= rounds.StatedLoad && o.Storage.Dilation <= 1 {
			length = max(length, c.spec.LightLoop)
		}
		s.Driver.SetPhases(o.Warmup, length, nil)
	}
	c.numRuns++
	s.Driver.SetSeed(o.Seed + c.numRuns)
	t, err := s.NewTrial(filepath.Join(o.Dir, dir))
	if err != nil {
		return rounds.Sample{}, err
	}
	report, err := t.Measure(ctx, nil, nil)
	if err := errors.Join(err, t.Finish(report), ctx.Err()); err != nil {
		return rounds.Sample{}, err
	}
	c.sawInterference = c.sawInterference || t.Interference().Disturbance()
	if err := checkStep(&t.Summary, c.sawInterference); err != nil {
		return rounds.Sample{}, fmt.Errorf("%w; see %s", err, t.Dir)
	}
	s.DrainDevices(ctx) // queued writes would compete with the next step
	sample := sampleOf(&t.Summary)
	sample.Dir, sample.Took = t.Dir, time.Since(began)
	sample.CPUUse, sample.LimitedBy = t.CPUUse, t.Interference()
	if sample.OpsPerSec > 0 {
		sample.CPUUS = 1e6 * busyNodeCores(t) / sample.OpsPerSec
	}
	return sample, nil
}

// checkStep returns an error if the audit found wrong data or no operation of a closed loop succeeded. If the nodes
// were starved of CPU time, only corrupt values count: such nodes may stall, or be partitioned and lose writes, which
// is not the configuration's fault.
func checkStep(s *result.Summary, starved bool) error {
	switch a := &s.Audit; {
	case a.Corrupt > 0 || !starved && a.Anomalies() > 0:
		return errors.New("the audit found wrong data")
	case !starved && s.Loop == "closed" && s.AchievedOpsPerSec <= 0:
		return errors.New("no operation succeeded")
	}
	return nil
}

// sampleOf returns the rate and the latencies of a run.
func sampleOf(s *result.Summary) rounds.Sample {
	out := rounds.Sample{
		OpsPerSec:         s.AchievedOpsPerSec,
		P50US:             cmp.Or(s.All.Response.P50, s.All.Response.P99OrMax()),
		P99US:             s.All.Response.P99OrMax(),
		ReadP99US:         new(0.0),
		WriteP99US:        new(0.0),
		DeviceReadsPerGet: s.DeviceReadsPerGet,
	}
	for name, op := range s.Operations {
		worst := &out.WriteP99US
		if name == workloads.Get.String() {
			worst = &out.ReadP99US
		}
		if p99 := op.Response.P99OrMax(); op.Count > 0 && *worst != nil && (p99 == nil || *p99 > **worst) {
			*worst = p99
		}
	}
	return out
}

// busyNodeCores returns the total CPU use of a trial's nodes in cores, or 0 if it is unknown.
func busyNodeCores(t *experiment.Trial) (cores float64) {
	if u := t.CPUUse; u != nil {
		return u.Nodes.Own * float64(u.Nodes.CPUs)
	}
	r, err := result.Open(t.Dir)
	if err != nil {
		return 0
	}
	for _, samples := range r.Nodes {
		var first, last *result.NodeSample
		for i, n := range samples {
			if n.CPUSec > 0 && n.TSec >= 0 && n.TSec <= r.Summary.DurationSec {
				first, last = cmp.Or(first, &samples[i]), &samples[i]
			}
		}
		if first == last {
			return 0
		}
		cores += (last.CPUSec - first.CPUSec) / (last.TSec - first.TSec)
	}
	return cores
}
