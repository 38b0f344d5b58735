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
	// maxPendingReplies limits the replies that are queued for the controller. The agent's
	// lease expires before the queue is full.
	maxPendingReplies = 600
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
	cfg.Services["Generator"], cfg.Services["Device"] = &agent{}, deviceService{}
	return host.Serve(ctx, cfg)
}

// agent serves the controller's requests on a generator host, with a local session for one shard of the load. Its
// exported methods are remote procedures.
type agent struct {
	Quiet
	session   *Session
	trial     *Trial
	passwords atomic.Pointer[Passwords]

	mu      sync.Mutex // guards all below
	replies chan Reply // the replies to the current request
	stop    context.CancelFunc
}

// AgentRequest is a Request with the settings that a generator in the controller's process would read from its session.
type AgentRequest struct {
	Request
	Index            int    // the generator's number, from 0
	Dir, Credentials string // the agent's directory, and that of the client's certificates in it
	Clock            host.ClockEstimate

	Spec    GeneratorSpec // for phaseConnect
	Plan    TrialPlan     // for phasePrepare
	StartAt time.Time     // for phaseRun: the common start of the measured phase, on the controller's clock
}

// Reply reports the progress of a request. The last one has the results of the generator's whole session instead.
type Reply struct {
	Progress drive.Progress
	Bulk     drive.BulkProgress

	IsLast                      bool
	Failure                     string // the request's error, or empty
	Interrupted                 bool   // the trial was stopped early
	LoadSec                     float64
	MaxSendRate, ClosedLoopRate units.Rate
	Audit                       result.Audit
	Servers                     []byte // the target's servers as JSON, because gob turns a pointer to zero into nil
	DataVerdicts                []result.Verdict
	Trial                       TrialResult // the result of phaseFinish
}

// Begin starts to serve r and returns at once. The controller must have received the last reply to its previous request.
func (a *agent) Begin(r AgentRequest, _ *struct{}) error {
	ctx, stop := context.WithCancel(context.Background())
	replies := make(chan Reply, maxPendingReplies)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.replies, a.stop = replies, stop

	go func() {
		defer stop()
		last := Reply{IsLast: true}
		if err := a.serve(ctx, r, &last); err != nil {
			last.Failure = err.Error()
		}
		if s := a.session; s != nil && s.Driver != nil {
			last.LoadSec, last.MaxSendRate, last.ClosedLoopRate = s.LoadSec, s.MaxSendRate, s.ClosedLoopRate
			last.Audit, last.DataVerdicts = s.Audit(), s.DataVerdicts()
			last.Servers, _ = json.Marshal(s.Servers()) // a server has no value that JSON lacks
		}
		replies <- last
	}()
	return nil
}

// Next waits for the next reply to the current request.
func (a *agent) Next(_ struct{}, out *Reply) error {
	*out = <-a.currentReplies()
	return nil
}

func (a *agent) currentReplies() chan Reply {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.replies
}

// Stop ends the current request early.
func (a *agent) Stop(_ struct{}, _ *struct{}) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stop != nil {
		a.stop()
	}
	return nil
}

// BulkProgressFunc implements Observer. It drops a report if the controller has not fetched the previous one.
func (a *agent) BulkProgressFunc(string) func(drive.BulkProgress) {
	return func(p drive.BulkProgress) {
		if replies := a.currentReplies(); len(replies) == 0 {
			replies <- Reply{Bulk: p}
		}
	}
}

// serve applies the controller's settings, and passes the request to the generator.
func (a *agent) serve(ctx context.Context, r AgentRequest, last *Reply) (err error) {
	switch r.Phase {
	case phaseConnect:
		err = a.newSession(r)
	case phasePrepare:
		err = a.newTrial(r)
	case phaseRun:
		err = a.run(ctx, r)
		last.Interrupted = err == nil && a.trial.report.Interrupted
		return err
	case phaseFinish:
		return a.finish(r.Faults, &last.Trial)
	}
	if err != nil {
		return err
	}
	return a.session.ask(ctx, r.Request)
}

// GeneratorSpec is the part of a Spec that a generator needs. It describes the whole load.
type GeneratorSpec struct {
	GeneratorOptions
	Of                        int    // the number of generators
	Workload                  []byte // as YAML
	Values                    []byte // the content of the workload's ValueFile, if it has one
	Target, KeySpace          string
	HasCredentials            bool // the controller has put a client's certificates on the hosts
	User, SentinelUser        string
	Passwords                 Passwords
	OwnCluster, SharedMachine bool // OwnCluster means that the controller has started the target's nodes
}

// Passwords holds the passwords of a target and of its Sentinels.
type Passwords struct{ Target, Sentinel string }

// RenewPasswords sets the passwords for later logins.
func (a *agent) RenewPasswords(p Passwords, _ *struct{}) error {
	a.passwords.Store(&p)
	return nil
}

// newSession creates the session of the generator's shard.
func (a *agent) newSession(request AgentRequest) error {
	r := request.Spec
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
		Clusters:           1,
		Shard:              &result.Shard{Index: request.Index, NumShards: r.Of, ClockSource: clockSourceController, ClockReference: "the controller"},
		targetIsOwnCluster: r.OwnCluster,
		sharedMachine:      r.SharedMachine,
	}
	if r.HasCredentials {
		o.Credentials = request.Credentials
	}
	if o.Target, err = drivers.Parse(r.Target); err != nil {
		return err
	}
	o.Target.KeySpace = target.KeySpace(r.KeySpace)
	o.Target.User = r.User
	a.passwords.CompareAndSwap(nil, &r.Passwords) // a renewal may have overtaken this call
	o.Target.Password = address.NewRenewableSecret(r.Passwords.Target, func() string { return a.passwords.Load().Target })
	o.Target.SentinelLogin.User = r.SentinelUser
	o.Target.SentinelLogin.Password = address.NewRenewableSecret(r.Passwords.Sentinel, func() string { return a.passwords.Load().Sentinel })
	o.reduceToShard(request.Index, r.Of)
	a.session = NewSession(o, a)
	return w.Validate()
}

// TrialPlan describes one trial of the whole load.
type TrialPlan struct {
	Profile          *pace.Profile // nil leaves the rate unchanged
	Closed           bool          // return to the closed loop of the GeneratorSpec
	Warmup, Duration time.Duration
	Faults           []time.Duration
	Seed             uint64
}

// newTrial applies the plan of a trial, and creates its run folder.
func (a *agent) newTrial(r AgentRequest) (err error) {
	p := r.Plan
	d, shard := a.session.Driver, a.session.Spec.Shard
	if p.Profile != nil {
		d.SetProfile(p.Profile.DividedBy(shard.NumShards))
	} else if p.Closed {
		d.SetClosedLoop(a.session.Spec.Closed)
	}
	d.SetPhases(p.Warmup, p.Duration, p.Faults)
	d.SetSeed(p.Seed + uint64(shard.Index+1)<<32) // each shard gets its own random streams
	a.trial, err = a.session.NewTrial(filepath.Join(r.Dir, "run"))
	return err
}

// run runs the prepared trial from the common start.
func (a *agent) run(ctx context.Context, r AgentRequest) error {
	d, shard := a.session.Driver, a.session.Spec.Shard
	shard.StartAt = r.StartAt
	shard.ClockOffsetMS, shard.ClockErrorMS = new(toMillis(r.Clock.Offset)), new(toMillis(r.Clock.Error))
	timer.Sleep(ctx, time.Until(r.StartAt.Add(r.Clock.Offset))-d.Config().Warmup)

	replies := a.currentReplies()
	sendSecond := func(p drive.Progress) {
		p.Series, p.SLO, p.Findings = slices.Clone(p.Series), slices.Clone(p.SLO), nil
		replies <- Reply{Progress: p}
	}
	return a.session.ask(ctx, Request{Phase: phaseRun, trial: a.trial, start: d.Clock().Now() + d.Config().Warmup, onSecond: sendSecond})
}

// TrialResult is the result of a generator's trial.
type TrialResult struct {
	Files  map[string][]byte   // the generator's run folder
	Waits  []result.WaitSample // the longest wait per millisecond around the faults, timed from the common start
	SLO    []drive.SLOCount
	Errors map[string]int64
}

// finish completes the trial. The faults are times after the common start.
func (a *agent) finish(faults []time.Duration, out *TrialResult) (err error) {
	s, shard := a.session, a.session.Spec.Shard
	if err := a.trial.Finish(a.trial.report); err != nil {
		return err
	}

	// The report counts from this shard's own start. The faults are converted to that time, and the waits back to the
	// common one.
	late := shardStartDelay(shard, a.trial.report.MeasuredFromWall).Round(time.Millisecond)
	for i := range faults {
		faults[i] -= late
	}
	*out = TrialResult{
		Waits:  a.trial.report.WaitsAround(faults),
		SLO:    a.trial.report.SLO,
		Errors: s.Driver.ErrorCounts(),
	}
	for i := range out.Waits {
		out.Waits[i].TSec = math.Round(1000*(out.Waits[i].TSec+late.Seconds())) / 1000
	}

	out.Files, err = host.ReadFiles(a.trial.Dir)
	return errors.Join(err, os.RemoveAll(a.trial.Dir))
}

// Close ends the generator's session.
func (a *agent) Close(_ struct{}, _ *struct{}) error {
	if a.session != nil {
		a.session.Close()
	}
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
