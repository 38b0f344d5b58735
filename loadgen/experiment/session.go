package experiment

import (
	"context"
	"fmt"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/workloads/display"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// Session is a target that has been started or reached and loaded with records,
// together with the generators that track the written values. Several trials may use one
// session, one at a time.
type Session struct {
	Spec    *Spec
	Cluster *testbed.Cluster // nil unless the session started the nodes
	Watcher *testbed.Watcher // nil unless the session started the nodes, or polls a Headroom target
	// Driver holds the load settings of the next trial and the session's clock. It sends the load to Target,
	// unless the generators run on hosts. Target is then nil.
	Driver  *drive.Driver
	Target  target.Target
	LoadSec float64 // time taken to load the records
	// ClosedLoopRate is the throughput measured by Calibrate. MaxSendRate is the
	// generators' own limit, measured against a null target. Both are zero until measured.
	ClosedLoopRate, MaxSendRate units.Rate

	// ShortSendRateTest saves time in Open, at the price of a rough MaxSendRate. Set it only for a load that cannot
	// come near that rate.
	ShortSendRateTest bool

	observer     Observer
	generator    *localGenerator      // idle if fleet is set
	fleet        *fleet               // nil unless the generators and the nodes run on hosts
	clusterPair  *testbed.ClusterPair // nil with one cluster; Cluster is the first of the pair
	observers    observerTee
	clusterOwner *Session // the other session that started Cluster; nil without ShareNodesOf

	outcomes        []*TrialOutcome
	readBackStopped bool // the context ended before ReadBack was done
}

// NewSession returns a session that has started nothing yet. The caller must Close it.
func NewSession(spec *Spec, obs Observer) *Session {
	s := &Session{Spec: spec, observer: obs, observers: observerTee{observer: obs}}
	s.generator = &localGenerator{Session: s}
	if spec.Hosts != nil {
		s.fleet = &fleet{Session: s}
	}
	return s
}

// ShareNodesOf makes the session use the running local nodes of owner, with its records in a key space of their own. It must
// precede Open, and the session must be closed before its owner.
func (s *Session) ShareNodesOf(owner *Session, keys target.KeySpace) {
	s.clusterOwner, s.Spec.Target.KeySpace = owner, keys
}

// Open connects, checks that the generators can send the rate, and loads the records.
func (s *Session) Open(ctx context.Context) error {
	if err := s.Connect(ctx); err != nil {
		return err
	}
	if err := s.ask(ctx, Request{Phase: phaseLoad}); err != nil {
		return err
	}
	s.awaitCompression(ctx)
	s.DrainDevices(ctx)
	return nil
}

// Connect starts or reaches the target and creates the driver. Open calls it.
func (s *Session) Connect(ctx context.Context) error {
	if err := s.StartNodes(ctx); err != nil {
		return err
	}
	if s.Cluster != nil {
		s.Watcher = s.Cluster.Watch(&s.observers)
	}
	return s.ask(ctx, Request{Phase: phaseConnect})
}

// StartNodes prepares the machines and starts the nodes, unless they are running. Connect calls it.
func (s *Session) StartNodes(ctx context.Context) (err error) {
	if s.Cluster != nil {
		return nil
	}

	o := s.Spec
	cfg := s.Spec.clusterConfig()
	reserve := s.generator.reserve
	if s.fleet != nil {
		reserve = s.fleet.reserve
	}
	if err := reserve(ctx, cfg); err != nil || o.Nodes == 0 {
		return err
	}
	if s.clusterOwner != nil {
		s.Cluster = s.clusterOwner.Cluster
		return nil
	}

	ctx, stop := s.cancelOnHostLoss(ctx)
	defer stop()
	began := time.Now()
	s.recordPhase("starting %s", display.Plural(o.Nodes, "node"))
	s.observer.Statusf("starting %s", display.Plural(o.Nodes, "node"))

	if o.Configure != nil {
		o.Configure(cfg)
	}
	if o.Clusters < 2 {
		s.Cluster, err = testbed.Start(ctx, *cfg)
	} else if s.clusterPair, err = testbed.StartPair(ctx, *cfg); err == nil {
		s.Cluster = s.clusterPair.Clusters[0]
	}
	if err != nil {
		return fmt.Errorf("start the nodes: %w", err)
	}
	s.observer.Logf("%s after %v", o.store().DescribeReady(cfg), time.Since(began).Round(10*time.Millisecond))
	return nil
}

// Close ends everything that the session started.
func (s *Session) Close() {
	s.Watcher.Close()
	s.generator.close()
	if s.fleet != nil {
		s.fleet.close()
	} else if s.clusterPair != nil {
		s.clusterPair.Close()
	} else if s.Cluster != nil && s.clusterOwner == nil {
		s.Cluster.Close() // a temporary directory that remains does no harm
	}
}

// cancelOnHostLoss returns a context that also ends when a host is lost.
func (s *Session) cancelOnHostLoss(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.fleet == nil {
		return context.WithCancel(ctx)
	}
	return s.fleet.hosts.CancelOnHostLoss(ctx)
}

// recordPhase records the start or end of a phase as an event of the current trial.
func (s *Session) recordPhase(format string, args ...any) {
	s.observers.OnEvent(testbed.Event{At: time.Now(), Kind: result.EventPhase, Text: fmt.Sprintf(format, args...)})
}

// recordFindings records the audit's findings as events of the current trial.
func (s *Session) recordFindings(list []drive.Finding) {
	for _, f := range list {
		s.observers.OnEvent(testbed.Event{At: s.Driver.Clock().ToWall(f.At), Kind: result.EventAudit, Text: f.Text})
	}
}

// CheckRate rejects a rate that is far beyond MaxSendRate.
func (s *Session) CheckRate(rate units.Rate) error {
	if rate <= sendRateMarginFactor*s.MaxSendRate {
		return nil
	}
	return exit.Usagef("a rate of %v exceeds this generator's maximum of %v against a null target: lower it, or shard the load (--shard)",
		rate, units.RoundDownRate(float64(s.MaxSendRate)))
}

// Calibrate sets ClosedLoopRate to the throughput of a short closed loop.
func (s *Session) Calibrate(ctx context.Context) error {
	s.recordPhase("calibration")
	s.observer.Statusf("calibrating, %v", calibrationDuration)
	clients := CalibrationClients
	if s.fleet != nil {
		clients = ceilDiv(clients, len(s.fleet.hosts.Generators))
	}
	if err := s.ask(ctx, Request{Phase: phaseCalibrate, Clients: clients}); err != nil {
		return fmt.Errorf("calibration: %w", err)
	}
	return nil
}

// AwaitRedundancy waits at most limit for full redundancy after the last fault, and reports
// whether it was restored.
func (s *Session) AwaitRedundancy(ctx context.Context, limit time.Duration) bool {
	if s.Watcher == nil {
		return true
	}
	var shown time.Time
	for began := time.Now(); s.Watcher.NumRecovering() > 0 && time.Since(began) < limit && s.fleet.failure() == nil; {
		if time.Since(shown) >= time.Second {
			shown = time.Now()
			s.observer.Statusf("waiting for full redundancy, %v", time.Since(began).Round(time.Second))
		}
		if !timer.Sleep(ctx, 200*time.Millisecond) {
			return false
		}
	}
	return s.Watcher.NumRecovering() == 0
}

// Audit returns the audit of the whole session so far.
func (s *Session) Audit() result.Audit {
	if s.fleet != nil {
		return s.fleet.audit
	}
	return s.Driver.Audit()
}

// ReadBack reads all written keys, to find lost writes.
func (s *Session) ReadBack(ctx context.Context) error {
	hasWitnesses := s.Spec.WitnessInterval > 0 // they must be deleted in any case
	if !hasWitnesses && (s.Spec.ReadBack == 0 || !s.Audit().Enabled) {
		return nil
	}

	defer func() { s.readBackStopped = ctx.Err() != nil }()
	if ctx.Err() != nil && !hasWitnesses {
		return nil
	}
	s.recordPhase("read-back")
	faults := s.Spec.Faults
	mayBeRepaired := len(faults) > 1 && faults[len(faults)-1].Action == testbed.Exec
	return s.ask(ctx, Request{Phase: phaseReadBack, ReadBack: s.Spec.ReadBack, Settle: s.Spec.Settle, MayBeRepaired: mayBeRepaired})
}
