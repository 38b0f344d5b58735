package experiment

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// clockSourceController is the Shard.ClockSource of a generator on a host.
	clockSourceController = "controller"
	// maxPendingSeconds limits the progress reports that are queued for the controller. The agent's
	// lease expires before the queue is full.
	maxPendingSeconds = 600
)

// ServeAgent runs the agent of a host, which can also be one of the generators of a session.
func ServeAgent(ctx context.Context, in io.Reader, out io.Writer) error {
	return serveAgent(ctx, host.ServeConfig{In: in, Out: out, LinkSpeed: testbed.LinkSpeed()})
}

// ServePod is like ServeAgent, but for the main process of a pod. It serves one connection to a Unix
// socket. It reports no link speed, because the pod's interface is virtual.
func ServePod(ctx context.Context, socket string) error {
	conn, err := host.AcceptAgentConn(ctx, socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	return serveAgent(ctx, host.ServeConfig{In: conn, Out: conn, Pod: true})
}

func serveAgent(ctx context.Context, cfg host.ServeConfig) error {
	cfg.Hardware, cfg.Services = testbed.DescribeMachine(), testbed.AgentServices()
	cfg.Services["Generator"], cfg.Services["Device"] = &generator{}, deviceService{}
	return host.Serve(ctx, cfg)
}

// generator is one shard of a session's load, on a generator host. Its exported methods are
// remote procedures. The controller calls them one at a time, except Next, Stop, BulkProgress and RenewPasswords.
type generator struct {
	Quiet
	dir     string
	session *Session
	trial   *Trial
	report  *drive.Report
	failure error // the error of the trial's Measure

	passwords atomic.Pointer[Passwords]

	mu              sync.Mutex // guards all below
	bulkProgress    drive.BulkProgress
	secondsProgress chan drive.Progress // the progress of the current trial; closed when the trial ends
	stop            context.CancelFunc
}

// GeneratorSpec is the part of a Spec that a generator needs. It describes the whole load.
type GeneratorSpec struct {
	GeneratorOptions
	Index, Of                     int // the generator's number, from 0, and the number of generators
	Dir                           string
	Workload                      []byte // as YAML
	Values                        []byte // the content of the workload's ValueFile, if it has one
	Target, KeySpace, Credentials string
	User, SentinelUser            string
	Passwords                     Passwords
	OwnCluster, SharedMachine     bool // OwnCluster means that the controller has started the target's nodes
}

// Passwords holds the passwords of a target and of its Sentinels.
type Passwords struct{ Target, Sentinel string }

// RenewPasswords sets the passwords for later logins.
func (g *generator) RenewPasswords(p Passwords, _ *struct{}) error {
	g.passwords.Store(&p)
	return nil
}

// OpenResult is the result of a generator's Open.
type OpenResult struct {
	LoadSec     float64
	MaxSendRate units.Rate
	Audit       result.Audit
}

// Open connects to the target and loads the shard's records.
func (g *generator) Open(r GeneratorSpec, out *OpenResult) error {
	w, err := workloads.Parse("workload", r.Workload)
	if err == nil && len(r.Values) > 0 {
		err = w.UseValues(r.Values)
	}
	if err != nil {
		return err
	}

	o := &Spec{
		GeneratorOptions:   r.GeneratorOptions,
		Workload:           w,
		Address:            address.New(r.Target),
		Credentials:        r.Credentials,
		Clusters:           1,
		Shard:              &result.Shard{Index: r.Index, NumShards: r.Of, ClockSource: clockSourceController, ClockReference: "the controller"},
		targetIsOwnCluster: r.OwnCluster,
		sharedMachine:      r.SharedMachine,
	}
	if o.Target, err = drivers.Parse(r.Target); err != nil {
		return err
	}
	o.Target.KeySpace = target.KeySpace(r.KeySpace)
	o.Target.User = r.User
	g.passwords.CompareAndSwap(nil, &r.Passwords) // a renewal may have overtaken this call
	o.Target.Password = address.NewRenewableSecret(r.Passwords.Target, func() string { return g.passwords.Load().Target })
	o.Target.SentinelLogin.User = r.SentinelUser
	o.Target.SentinelLogin.Password = address.NewRenewableSecret(r.Passwords.Sentinel, func() string { return g.passwords.Load().Sentinel })
	o.reduceToShard(r.Index, r.Of)
	if err := w.Validate(); err != nil {
		return err
	}

	g.dir = filepath.Join(r.Dir, "run")
	g.session = NewSession(o, g)
	if err := g.session.Open(context.Background()); err != nil {
		return err
	}
	*out = OpenResult{g.session.LoadSec, g.session.MaxSendRate, g.session.Audit()}
	return nil
}

// BulkProgressFunc implements Observer.
func (g *generator) BulkProgressFunc(string) func(drive.BulkProgress) {
	return func(p drive.BulkProgress) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.bulkProgress = p
	}
}

// BulkProgress returns the progress of loading or reading back.
func (g *generator) BulkProgress(_ struct{}, out *drive.BulkProgress) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	*out = g.bulkProgress
	return nil
}

// Calibrate returns the throughput of a short closed loop.
func (g *generator) Calibrate(clients int, out *units.Rate) error {
	c, err := g.session.Driver.Calibrate(context.Background(), clients, calibrationDuration)
	*out = c.Rate
	return err
}

// TrialPlan describes one trial of the whole load.
type TrialPlan struct {
	Profile          *pace.Profile // nil leaves the rate unchanged
	Closed           bool          // return to the closed loop of the GeneratorSpec
	Warmup, Duration time.Duration
	Faults           []time.Duration
	Seed             uint64
}

// Prepare sets up a trial, so that all generators can then start it at the same time.
func (g *generator) Prepare(p TrialPlan, _ *struct{}) (err error) {
	d, shard := g.session.Driver, g.session.Spec.Shard
	if p.Profile != nil {
		d.SetProfile(p.Profile.DividedBy(shard.NumShards))
	} else if p.Closed {
		d.SetClosedLoop(g.session.Spec.Closed)
	}
	d.SetPhases(p.Warmup, p.Duration, p.Faults)
	d.SetSeed(p.Seed + uint64(shard.Index+1)<<32) // each shard gets its own random streams
	if err := d.Connect(context.Background()); err != nil {
		return err
	}
	if g.trial, err = g.session.NewTrial(g.dir); err != nil {
		return err
	}
	return g.trial.measurement.(*localMeasurement).planWitnesses(context.Background()) // at the start, it would delay this shard
}

// StartRequest holds the time at which all generators begin the measured phase, on the controller's clock.
type StartRequest struct {
	At    time.Time
	Clock host.ClockEstimate
}

// Start begins the prepared trial and returns at once.
func (g *generator) Start(r StartRequest, _ *struct{}) error {
	shard := g.session.Spec.Shard
	shard.StartAt = r.At
	shard.ClockOffsetMS, shard.ClockErrorMS = new(toMillis(r.Clock.Offset)), new(toMillis(r.Clock.Error))
	ctx, stop := context.WithCancel(context.Background())
	seconds := make(chan drive.Progress, maxPendingSeconds)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.secondsProgress, g.stop = seconds, stop
	go func() {
		defer close(seconds)
		timer.Sleep(ctx, time.Until(r.At.Add(r.Clock.Offset))-g.session.Driver.Config().Warmup)
		g.report, g.failure = g.trial.Measure(ctx, nil, nil)
	}()
	return nil
}

// OnSecond implements Observer.
func (g *generator) OnSecond(p drive.Progress) {
	p.Series = slices.Clone(p.Series)
	p.Findings = nil
	p.SLO = slices.Clone(p.SLO)
	g.secondsProgress <- p
}

// ProgressUpdate is the result of Next.
type ProgressUpdate struct {
	Progress           drive.Progress
	Ended, Interrupted bool
}

// Next waits for the next second of the trial, or for its end.
func (g *generator) Next(_ struct{}, out *ProgressUpdate) error {
	g.mu.Lock()
	seconds := g.secondsProgress
	g.mu.Unlock()
	p, ok := <-seconds
	*out = ProgressUpdate{Progress: p, Ended: !ok}
	if ok {
		return nil
	}
	out.Interrupted = g.report != nil && g.report.Interrupted
	return g.failure
}

// Stop ends the trial or the read-back early.
func (g *generator) Stop(_ struct{}, _ *struct{}) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stop != nil {
		g.stop()
	}
	return nil
}

// ReadBack reads all written keys and returns the session's audit.
func (g *generator) ReadBack(limit time.Duration, out *result.Audit) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	g.mu.Lock()
	g.stop = stop
	g.mu.Unlock()
	g.session.Spec.ReadBack = limit
	err := g.session.ReadBack(ctx)
	*out = g.session.Audit()
	return err
}

// TrialResult is the result of a generator's trial.
type TrialResult struct {
	Files   map[string][]byte   // the generator's run folder
	Waits   []result.WaitSample // the longest wait per millisecond around the faults, timed from the common start
	SLO     []drive.SLOCount
	Errors  map[string]int64
	Audit   result.Audit     // the audit of the whole session
	Servers []byte           // the target's servers, as JSON
	Data    []result.Verdict // the verdicts on the target's data
}

// Finish completes the trial. The faults are times after the common start.
func (g *generator) Finish(faults []time.Duration, out *TrialResult) (err error) {
	s, shard := g.session, g.session.Spec.Shard
	if err := g.trial.Finish(g.report); err != nil {
		return err
	}

	// The report counts from this shard's own start. The faults are converted to that time, and the waits back to the
	// common one.
	late := shardStartDelay(shard, g.report.MeasuredFromWall).Round(time.Millisecond)
	for i := range faults {
		faults[i] -= late
	}
	*out = TrialResult{
		Waits:  g.report.WaitsAround(faults),
		SLO:    g.report.SLO,
		Errors: s.Driver.ErrorCounts(),
		Audit:  s.Audit(),
		Data:   s.DataVerdicts(),
	}
	for i := range out.Waits {
		out.Waits[i].TSec = math.Round(1000*(out.Waits[i].TSec+late.Seconds())) / 1000
	}

	if out.Servers, err = json.Marshal(s.Servers()); err != nil {
		return err
	}
	out.Files, err = host.ReadFiles(g.dir)
	return errors.Join(err, os.RemoveAll(g.dir))
}

// Close ends the generator's session.
func (g *generator) Close(_ struct{}, _ *struct{}) error {
	g.session.Close()
	return nil
}

// shardStartDelay returns how long after the common start a shard began to measure.
func shardStartDelay(s *result.Shard, measuredFrom time.Time) time.Duration {
	late := measuredFrom.Sub(s.StartAt)
	if s.ClockSource == clockSourceController {
		late -= time.Duration(*s.ClockOffsetMS * float64(time.Millisecond))
	}
	return late
}
