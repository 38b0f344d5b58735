package experiment

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/internal/dataset"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/probe"
	"headroom/loadgen/result"
	"headroom/loadgen/serverstats"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/node/health/poll"
	"headroom/workloads/units"
)

// localGenerator is the generator in this process. It sends the whole load of a local run, and on a generator host its shard.
type localGenerator struct {
	*Session
	measurement     *localMeasurement    // the generator's part of the latest trial
	poller          *poll.Poller         // polls a Headroom target
	credentials     headroom.Config      // the credentials for a Headroom target
	clockAddr       string               // the address of the node with the lowest ID; empty if none has responded
	monitor         *serverstats.Monitor // polls the servers of any other target
	targetSpec      *target.Spec         // the spec from which Target was opened
	probe           *probe.RedisProbe    // nil until a drill reads a Redis target
	cpus            testbed.CPUSplit     // zero unless the session is pinned
	restoreAffinity func()               // nil unless the session is pinned
	device          *result.Device       // describes a device target; nil for other targets
	meters          []result.Meter       // counters of the send rate test, the record load and the calibration
	dataSet         *dataset.Set         // nil unless the target may hold other data
	loadedRecords   int64                // records that the load wrote
}

// reserve prepares this machine for the nodes of cfg.
func (l *localGenerator) reserve(ctx context.Context, cfg *testbed.Config) error {
	if warning := testbed.ServerMismatchWarning(ctx, cfg.Store, cfg.Binary); warning != "" {
		l.observer.Logf("warning: %s", warning)
	}
	return l.pinCPUs(cfg)
}

// SimulationKey is the context key of a func(*Spec) with which a test of a whole command sets Spec.Simulation.
type SimulationKey struct{}

func (l *localGenerator) connect(ctx context.Context) (err error) {
	spec := l.Spec
	if simulate, ok := ctx.Value(SimulationKey{}).(func(*Spec)); ok {
		simulate(spec)
	}

	cfg := headroom.Config{
		Credentials: spec.Credentials,
		Insecure:    spec.Insecure,
		Namespace:   spec.Namespace,
		Connections: spec.Clients,
		ReadFrom:    spec.readFrom(),
	}
	targetSpec := spec.targetWithKeySpace()
	timeout := dialTimeout
	if l.Cluster != nil {
		url, password := l.Cluster.Target()
		if *targetSpec, err = drivers.Parse(url); err != nil {
			return err
		}
		targetSpec.Password = address.NewSecret(password)
		targetSpec.Connections = spec.Target.Connections
		targetSpec.Transport = spec.Target.Transport
		targetSpec.KeySpace = spec.Target.KeySpace
		cfg.Set = string(spec.Target.KeySpace)
		cfg.Seeds = l.Cluster.Addrs()
		cfg.Credentials = l.Cluster.CredentialsDir()
		cfg.Sites = spec.clientSites()

		// The address cannot be wrong, so a silent node is waiting for this machine, as it may while it starts.
		timeout = testbed.ReadyTimeout
		cfg.DialTimeout = timeout
	}

	l.targetSpec = targetSpec
	targetSpec.FindReplicas = spec.Pool.ReadReplicas
	targetSpec.Scripts = spec.Workload.LoadedScripts()
	if targetSpec.Scheme == "quic" { // each client has its own timeout, so an unreachable cluster still fails soon
		timeout += time.Duration(cmp.Or(targetSpec.Connections, spec.Clients, runtime.GOMAXPROCS(0))) * time.Second
	}
	if spec.targetIsOwnCluster && spec.Target.Scheme == "quic" { // the set name is in every record and request, so keep it short
		cfg.Seeds = spec.Target.Addrs
		cfg.Set = strings.TrimPrefix(strconv.FormatInt(int64(spec.Shard.Index), 36), "0") // empty for shard 0
	}
	if spec.Target.Scheme == "device" {
		device.RaiseGOMAXPROCS()
	}

	dial, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if spec.Simulation != nil {
		l.Target = spec.Simulation
	} else if l.Target, err = drivers.Open(dial, targetSpec, cfg); err != nil {
		if l.Cluster != nil {
			err = cmp.Or(l.Cluster.CheckRunning(), fmt.Errorf("%w%s", err, l.Cluster.LogTails()))
		}
		return fmt.Errorf("connect to %s: %w", spec.Address, err)
	}
	if err := l.checkDeviceCapacity(); err != nil {
		return err
	}

	l.observer.OnConnected(l.Target)
	if err := l.startPollingTarget(dial, cfg); err != nil {
		return err
	}

	spec.fitPoolTo(l.Target)
	if l.Driver, err = drive.New(spec.driverConfig(l.Target)); err != nil {
		return err
	}
	return l.checkFDLimit()
}

func (l *localGenerator) load(ctx context.Context) error {
	if text := l.Spec.skippedFaultsMessage(); text != "" {
		l.observer.Logf("%s", text)
	}
	if err := l.checkSendRate(); err != nil {
		return err
	}
	if err := l.loadRecords(ctx, false); err != nil {
		return err
	}
	l.detectDeviceClass(ctx)
	if l.dataSet == nil {
		return nil
	}
	return l.dataSet.CheckConnections(ctx, l.Spec.Pool)
}

// checkSendRate measures MaxSendRate and rejects a load that is far beyond it. The generator
// would spend its time on counting the arrivals that it cannot send.
func (l *localGenerator) checkSendRate() error {
	if l.Spec.Simulation != nil { // sending takes no virtual time
		l.MaxSendRate = math.MaxInt32
		return nil
	}

	var peak units.Rate
	if o := l.Spec; o.Profile != nil {
		peak = o.Profile.Peak()
	} else if o.Replay != nil {
		peak = o.Replay.Rate()
	}

	// The machine may be busy for a moment, so a longer test follows if the first one would reject the rate.
	cfg := l.Driver.Config()
	lengths := []time.Duration{sendRateTestDuration, sendRateRetestDuration}
	if l.ShortSendRateTest {
		lengths[0] = shortSendRateTestDuration
	}
	for _, length := range lengths {
		probe := drive.Config{Workload: cfg.Workload, Target: cfg.Target, Lanes: cfg.Lanes, Deadline: cfg.Deadline, Seed: cfg.Seed}
		measured, err := drive.MeasureMaxThroughput(probe, length)
		if measured.Rate > l.MaxSendRate {
			l.MaxSendRate = measured.Rate
			l.setMeter(result.MeterSendTestNS, int64(measured.Elapsed))
			l.setMeter(result.MeterSendTestOps, measured.OpsSent)
		}
		if err != nil || l.CheckRate(peak) == nil {
			return err
		}
	}
	return l.CheckRate(peak)
}

// setMeter records that the named counter went from zero to the given value. It replaces any earlier meter of that
// name.
func (l *localGenerator) setMeter(name string, to int64) {
	l.meters = slices.DeleteFunc(l.meters, func(m result.Meter) bool { return m.Name == name })
	l.meters = append(l.meters, result.Meter{Name: name, To: to})
}

func (l *localGenerator) calibrate(ctx context.Context, clients int) error {
	c, err := l.Driver.Calibrate(ctx, clients, calibrationDuration)
	if err == nil {
		l.ClosedLoopRate = c.Rate
		l.setMeter(result.MeterCalibrationNS, int64(c.Elapsed))
		l.setMeter(result.MeterCalibrationOps, c.OpsSent)
	}
	return err
}

func (l *localGenerator) readBack(ctx context.Context, r Request) {
	// A full cache is only full until the witnesses are deleted, so the sample and the servers come first.
	if m := l.measurement; m != nil && m.drill != nil && m.trial.report != nil {
		m.drill.Sample = l.Driver.ResampleRecords(ctx)
		m.readServersAfterDrill(ctx, r)
	}
	l.Driver.CheckWitnesses(ctx, r.ReadBack)

	var err error
	if r.ReadBack > 0 && ctx.Err() == nil {
		err = l.Driver.ReadBack(ctx, r.ReadBack, l.observer.BulkProgressFunc("read back"))
	}
	l.recordFindings(l.Driver.TakeFindings())
	if err != nil && ctx.Err() == nil { // the audit counts the remaining keys as unreadable, which fails the run
		l.observer.Logf("final read-back: %v", err)
	}
}

func (l *localGenerator) close() {
	l.restoreManifest()
	if l.monitor != nil {
		l.monitor.Close()
	}
	if l.probe != nil {
		l.probe.Close()
	}
	if l.Driver != nil {
		l.Driver.Disconnect()
	}
	if l.Target != nil {
		l.Target.Close() // the operations in flight have been counted
		if l.Spec.createdFile != "" {
			_ = os.Remove(l.Spec.createdFile) // the session created it
		}
	}
	if l.poller != nil {
		l.poller.Close()
	}
	if l.restoreAffinity != nil {
		l.restoreAffinity()
	}
}
