// Package server runs a node on a real machine. Programs and tests can embed a node with Start.
// The package supplies package member with sockets, files, clocks and goroutines, and adds
// configuration, devices, status, metrics and HTTP.
//
// One goroutine runs the control plane, and one per namespace runs migrations. Each connection's
// reader executes that connection's requests.
//
// Invariant: this package contains no protocol logic. All of it is in package member, so that
// the simulator runs the same code.
//
// Lock order: the locks of package member, then those of connections. No code blocks under these locks.
//
// Package member defines the terms used here, such as control plane, View, ballot and lease.
//
// Start reading at Start, then host.go (the interface to member), conns.go and control.go.
package server

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cgroup"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/gateway"
	"headroom/node/gateway/aerospike"
	"headroom/node/gateway/logins"
	"headroom/node/gateway/redis"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/membership"
	"headroom/node/linux"
	"headroom/node/timer"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
	"headroom/workloads/loopback"
)

// Node is a running node. Its methods may be called from any goroutine.
type Node struct {
	cfg         Config
	log         *slog.Logger
	id          cluster.NodeID
	incarnation cluster.Incarnation
	addr        string // the advertised host:port
	pid         int
	startedAt   time.Time

	core       *member.Node
	namespaces []*namespace
	links      []*xdrShipper // the XDR links

	networkState
	storeState
	controlState

	usableResources cgroup.Resources // the cores and memory available at startup
	inFlightBudget  *inflight.Budget // limits the memory of requests and responses in flight
	limitsMu        sync.Mutex       // held while the memory limits of namespaces change

	migrateRate atomic.Int64                      // bytes per second; zero means adaptive
	overrides   atomic.Pointer[map[string]string] // settings changed at run time that are not in the configuration file
	progress    storeProgress
	ready       readiness
	join        joinState

	warnedNoPeers         bool   // warnIfNoPeers has logged its warning; only the reaper uses it
	loggedClusterWait     string // the reason that warnIfAwaitingCluster last saw; only the reaper uses it
	checkedAwaitedMembers bool   // warnAwaitedMembers has run its check; only the reaper uses it

	done      <-chan struct{} // closed when the node stops
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	gaveUp    chan struct{} // closed when Close stops waiting for a hung data-dir
	saveErr   error         // the records and indexes that Close could not save; set under closeOnce
	fatalErr  chan error    // capacity 1: the reason why the node cannot continue

	stopAnnouncedUntil atomic.Int64 // the cluster.Instant at which AdminAnnounceStop expires
}

// networkState holds a Node's listeners, connections and credentials.
type networkState struct {
	endpoint         *transport.Endpoint
	mesh             *transport.Mesh
	multicast        *transport.Multicast // nil unless configured
	gateway          *aerospike.Gateway   // nil unless configured
	redisGateway     *redis.Gateway       // nil unless configured
	logins           *logins.Table        // nil if the gateways require no login
	gatewayListeners []*gateway.Listener  // those of both gateways
	nativeErrors     nativeErrors
	web              *webServer   // nil if HTTP is off
	nic              netInterface // the network interface of the endpoint
	creds            certs.Credentials
	revocations      *revocationSync
	inbound          inboundConns
	connsOpened      atomic.Uint32 // the number of connections opened so far
	fileShortage     fileShortage
	heartbeats       heartbeatStats
	badHeartbeats    atomic.Uint64 // the number of malformed heartbeats and datagram frames
}

// storeState holds the state of a Node's data-dir.
type storeState struct {
	dir          dataDir
	dirLock      *os.File               // the lock on the data-dir; nil without one
	storeFailure atomic.Pointer[string] // why metadata cannot be stored at the moment; nil if it can
}

// controlState holds the queues and the state of a Node's control plane.
type controlState struct {
	control       controlLoop
	tasks         periodicTasks
	events        chan func(now cluster.Instant) // the queue of the control goroutine
	eventsDropped atomic.Uint64                  // the number of events that found the queue full
	pushMapSoon   chan struct{}                  // capacity 1: clients need a new partition map
	pushMapNow    chan struct{}                  // capacity 1: clients need a new partition map immediately

	// Only the control plane uses the remaining fields.
	meta         nodeMeta
	heartbeatBuf [wire.MaxHeartbeatBytes]byte
}

// ErrConfig is wrapped by the error that Start returns for an invalid Config. In that case
// Start has changed nothing.
var ErrConfig = errors.New("configuration")

// Start starts a node and returns once it is listening. The node then joins the cluster in the
// background. ctx applies only to startup: canceling it ends the wait for a hung data-dir. To stop the node, call Close or Leave.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if err := linux.Require("running a node"); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg.withDefaults(), pid: os.Getpid(), startedAt: time.Now(), usableResources: cgroup.Usable()}
	n.fatalErr = make(chan error, 1)
	n.events = make(chan func(cluster.Instant), maxControlEvents)
	n.pushMapSoon = make(chan struct{}, 1)
	n.pushMapNow = make(chan struct{}, 1)
	n.revocations = newRevocationSync()
	n.control.mu = make(chanMutex, 1)
	n.control.suspension.Limit = member.MaxClockDivergence
	n.guardDataDir()
	n.dir.guard.AbandonWhen(ctx.Done())

	prepared, err := disk.RunGuarded(n.dir.guard, ".", func() (Config, error) { return prepare(cfg) })
	if err != nil {
		return nil, err
	}
	n.cfg.Namespaces = prepared.Namespaces

	n.inFlightBudget = inflight.New(n.cfg.inFlightLimit(n.usableResources.Memory))
	steps := []func() error{
		n.loadLogins, n.loadIdentity, n.startWeb, n.openNamespaces, n.listen, n.openLinks, n.startGateway, n.startRedisGateway,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			n.abortStart()
			return nil, err
		}
	}
	n.startLoops()
	n.addRoutes()
	n.warnIfMemoryShort()
	n.warnIfStrongNotDurable()
	n.log.Info("node started", "addr", n.addr, "incarnation",
		uint64(n.incarnation), "cluster", n.cfg.ClusterName, "http", n.HTTPAddr(), "insecure", cfg.Insecure)
	return n, nil
}

// abortStart frees the resources of a start that failed.
func (n *Node) abortStart() {
	n.closeGateways()
	n.closeWeb()
	n.closeLinks()
	if n.endpoint != nil {
		n.endpoint.Close()
	}
	for _, ns := range n.namespaces {
		ns.store.Close()
	}
	n.unlockDir()
}

// loadIdentity determines the node's ID and incarnation. It stores the new incarnation before any
// other node can see it.
func (n *Node) loadIdentity() error {
	var err error
	if n.id, err = disk.RunGuarded(n.dir.guard, ".", n.cfg.configuredID); err != nil {
		return err
	}

	if n.cfg.DataDir == "" {
		if n.id == 0 {
			n.id = randomID()
		}
		// Without stored metadata, the clock makes incarnations unique.
		n.incarnation = cluster.Incarnation(time.Now().UnixNano())
		n.meta = nodeMeta{Node: n.id, Inc: n.incarnation}
		return nil
	}

	if n.dirLock, err = disk.RunGuarded(n.dir.guard, lockFileName, n.cfg.lockDataDir); err != nil {
		return err
	}
	m, err := disk.RunGuarded(n.dir.guard, metaFileName, func() (*nodeMeta, error) { return n.cfg.storedMeta(n.id) })
	switch {
	case err != nil:
		return err
	case m == nil:
		// The directory may have been wiped while other nodes remember this node's incarnations. They would treat a
		// heartbeat with a smaller incarnation as a delayed packet, so the clock supplies a greater one.
		m = &nodeMeta{Node: n.id, Inc: cluster.Incarnation(time.Now().UnixNano())}
		if n.id == 0 {
			m.Node = randomID()
		}
	}

	m.Inc = nextIncarnation(m.Inc)
	n.id = m.Node
	n.incarnation = m.Inc
	n.meta = *m
	return storeMeta(n.dir.guard, m)
}

// nextIncarnation returns an incarnation greater than last. Its low 16 bits are random, so that a
// second process with a copy of the same data-dir gets a different one. Ballots and Views are
// identified by incarnations, so two processes must never share one. The younger process exits when
// the two discover each other.
func nextIncarnation(last cluster.Incarnation) cluster.Incarnation {
	var b [2]byte
	crand.Read(b[:]) // never fails
	counter := last>>16 + 1
	return counter<<16 | cluster.Incarnation(binary.LittleEndian.Uint16(b[:]))
}

func randomID() cluster.NodeID {
	var b [8]byte
	crand.Read(b[:]) // never fails
	// The shift clears bit 63, which versions and view keys use as a flag. Bit 32 keeps the ID apart from the small
	// IDs that operators choose.
	return cluster.NodeID(binary.LittleEndian.Uint64(b[:])>>1 | 1<<32)
}

func (n *Node) openNamespaces() error {
	n.log = n.cfg.Log.With("node", n.id.String())
	defer n.logProgress(n.progress.describeStart)()

	n.createCore()
	for _, c := range n.cfg.Namespaces {
		n.progress.setNamespace(&c.Name)
		if err := n.openNamespace(c); err != nil {
			return fmt.Errorf("namespace %s: %w", c.Name, err)
		}
	}
	n.progress.setNamespace(nil)
	n.deriveMemoryLimits()
	return nil
}

func (n *Node) createCore() {
	var dir disk.Dir
	if n.cfg.DataDir != "" {
		dir = n.dir.guard
	}
	n.core = member.New(member.Config{
		Dir:            dir,
		InFlightBudget: n.inFlightBudget,
		Node:           n.id,
		Inc:            n.incarnation,
		Rack:           cluster.RackAtSite(n.cfg.Site, n.cfg.Rack),
		Witness:        n.cfg.Witness,
		Failures:       n.cfg.PlannedFailures,
		Cluster:        n.cfg.ClusterName,
		DefaultTimeout: n.cfg.Deadline,
		ClusterNumber:  n.cfg.Number,
		XDRAcceptRules: n.cfg.acceptRules(),
		Host:           memberHost{n},
		RoundTrip:      n.minRoundTripTime,
		CountNodes:     func(seed string) int { return n.endpoint.CountHosts(seed) },
		Rand:           newRand,
		Log:            n.log,
	})
}

func newRand() *rand.Rand {
	var b [16]byte
	crand.Read(b[:]) // never fails
	return rand.New(rand.NewPCG(binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint64(b[8:])))
}

func (n *Node) listen() error {
	creds, err := disk.RunGuarded(n.dir.guard, ".", func() (certs.Credentials, error) {
		creds, err := n.loadCredentials()
		if err == nil && n.cfg.DataDir != "" {
			err = creds.KeepRevoked(n.cfg.DataDir)
		}
		return creds, err
	})
	if err != nil {
		return err
	}
	creds.GuardFiles(n.guardPath)
	n.creds = creds
	n.withdrawIfRevoked(creds.SelfRevoked())

	n.endpoint, err = transport.Listen(transport.Config{
		Node:        n.id,
		Credentials: creds,
		Insecure:    n.cfg.Insecure,
		Addr:        n.cfg.Listen,
		PacketConn:  n.cfg.PacketConn,
		Protocol:    n.cfg.clientTransport(),
		Replication: n.cfg.NodeTransport,
		Cores:       n.cfg.Cores,
		Handler:     transportHandler{n},
		Budget:      n.inFlightBudget,
		FDGuard:     n.clientFDGuard(),
		Log:         n.log,
		OnHeartbeat: n.receiveHeartbeat,
		OnDatagram:  n.receiveDatagram,
		OnPortClosed: func(node cluster.NodeID, _ string) {
			n.postControlEvent(func(now cluster.Instant) { n.core.PortRefused(now, node) })
		},
	})
	if err != nil {
		return err
	}

	n.addr = cmp.Or(n.cfg.Advertise, n.endpoint.Addr().String())
	n.nic = findInterface(n.addr)
	if n.nic.Name == "" { // addr is a name, or another machine's address
		n.nic = findInterface(n.endpoint.Addr().String())
	}

	n.mesh = transport.NewMesh(n.endpoint)
	if n.cfg.Multicast != "" {
		n.multicast, err = n.endpoint.JoinMulticast(n.cfg.Multicast)
	}
	return err
}

// loadCredentials loads the node's certificates. If they are missing, a node on loopback creates
// development certificates, in the configured directory or else in the default one.
func (n *Node) loadCredentials() (certs.Credentials, error) {
	if n.cfg.Insecure {
		return certs.Credentials{}, nil
	}
	dir := n.cfg.Credentials
	if dir != "" && hasNodeCertificate(dir) {
		return certs.Load(dir)
	}
	if host, _, _ := net.SplitHostPort(n.cfg.Listen); !loopback.Is(host) {
		return certs.Load(dir) // the error names the missing file and how to create it
	}
	switch {
	case dir == "" && n.cfg.DataDir != "":
		dir = filepath.Join(n.cfg.DataDir, "certs")
	case dir == "":
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("headroom-certs-%d", os.Getuid()))
	}
	return certs.EnsureDevCredentials(dir, n.id)
}

// hasNodeCertificate reports whether dir itself holds a node's certificate.
func hasNodeCertificate(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node.crt"))
	return err == nil
}

func (n *Node) startLoops() {
	m := &n.meta
	n.join.formerMembers = m.View.Members
	n.join.listeningSince = n.monotonicNow()
	n.migrateRate.Store(n.cfg.MigrateRate)
	n.core.SetFillDelay(n.cfg.MigrateFillDelay)
	n.core.Join(member.JoinConfig{Addr: n.addr, Seeds: n.cfg.Seeds, Announce: n.multicast != nil, Interval: n.cfg.HeartbeatInterval,
		State: membership.State{Promised: m.Promised, Accepted: m.Accepted, View: m.View, History: m.History}})

	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.done = cancel, ctx.Done()
	n.gaveUp = make(chan struct{})
	n.dir.guard.AbandonWhen(n.gaveUp)

	isSimulated := n.cfg.PacketConn != nil
	n.tasks.timer = time.NewTimer(member.SweepEvery)
	n.tasks.governor.wakeSampler = newWakeSampler(newControlTimer(isSimulated), n.monotonicNow)
	n.control.alarm = newControlTimer(isSimulated)
	_ = n.control.alarm.Arm(0) // triggers the first turn of the control plane

	n.wg.Go(func() { n.runControlTimer(ctx) })
	n.wg.Go(func() { n.runControlEvents(ctx) })
	n.wg.Go(func() { n.pushPartitionMaps(ctx) })
	n.wg.Go(func() { n.runPeriodicTasks(ctx) })
	n.wg.Go(func() { n.tasks.governor.wakeSampler.Run(ctx) })
	n.wg.Go(func() { n.runReaper(ctx) })
	n.wg.Go(func() { n.watchCapacity(ctx) })
	n.wg.Go(func() { n.renewCertificates(ctx) })
	n.wg.Go(func() { n.syncRevocations(ctx) })
	for _, l := range n.links {
		n.wg.Go(func() { l.run(ctx) })
		n.wg.Go(func() { l.maintainConns(ctx) })
	}
	for _, ns := range n.namespaces {
		n.wg.Go(func() { n.runMigrations(ctx, ns) })
		n.wg.Go(func() { n.runEviction(ctx, ns) })
		n.wg.Go(func() { ns.sweepTruncated(ctx) })
		n.wg.Go(func() { n.runCompression(ctx, ns) })
		n.wg.Go(func() { ns.store.RunCompaction(ctx) })
		if ns.migrationReads != nil {
			for range migrationCopiers {
				n.wg.Go(func() { ns.copyRecords(ctx) })
			}
		}
		if ns.dir != nil {
			n.startDevices(ctx, ns)
		}
	}
}

// monotonicNow returns the monotonic time since the node started.
func (n *Node) monotonicNow() cluster.Instant { return cluster.Instant(time.Since(n.startedAt)) }

// ID returns the node's ID.
func (n *Node) ID() cluster.NodeID { return n.id }

// Addr returns the host:port at which peers and clients reach the node.
func (n *Node) Addr() string { return n.addr }

// View returns the View the node has committed, or nil.
func (n *Node) View() *cluster.View { return n.core.View() }

// Failed returns a channel that receives an error if the node cannot continue. The caller must
// then Close the node.
func (n *Node) Failed() <-chan error { return n.fatalErr }

func (n *Node) fail(text string) {
	trySend(n.fatalErr, errors.New(text))
}

// Leave shuts the node down gracefully. It hands over the node's partitions, notifies the other
// members and closes the node. It waits until the other nodes no longer need this node, the drain
// timeout passes or ctx ends. Records on devices that have complete replicas elsewhere are not copied
// first, unless the node is quiesced or their namespace has strong consistency.
//
// Leave does not wait if all other nodes are also leaving or quiesced,
// if the node's certificate is revoked, or if it cannot write to its data-dir. It reports whether
// the handover was complete.
func (n *Node) Leave(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.DrainTimeout)
	defer cancel()

	n.core.BeginLeaving()
	stopLogging := n.logProgress(n.describeHandover)
	t := time.NewTicker(member.LeavePollInterval)
	defer t.Stop()
	drained := n.core.MayStop()
	isOutOfService := func() bool { return n.core.IsWithdrawn() || n.core.IsExcludedAsSlow() || n.isDataDirBlocking() }
	for !drained && !n.core.AllQuiesced() && !isOutOfService() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-t.C:
		}
		drained = n.core.MayStop()
	}
	stopLogging()

	if drained && n.gatewayConns() > 0 { // gateway clients poll the partition map only periodically
		timer.Sleep(ctx, aerospike.TendInterval+member.LeavePollInterval)
	}
	if n.redisGateway != nil {
		n.redisGateway.Drain(redisDrainTimeout)
	}
	n.log.Info("leaving", "handed_over", drained)
	for range member.GoodbyeCount {
		n.postControlEvent(n.core.SendGoodbye)
		time.Sleep(member.GoodbyeGap)
	}
	n.Close()
	return drained
}

// SafeToStop reports whether every partition has a complete replica on another node, so that
// this node can be stopped. The string gives the reason.
func (n *Node) SafeToStop() (bool, string) { return n.core.SafeToStop() }

// Quiesce(true) makes the node hand its partitions over while it remains a member, and
// Quiesce(false) undoes that. It returns a description of the change. The quiesced state does
// not survive a restart.
func (n *Node) Quiesce(on bool) (string, error) { return n.core.Quiesce(on) }

// Revive makes a namespace's unavailable partitions available again, accepting the loss of their
// missing data. Each restarts from its most complete remaining replica. Only the principal can
// do this; other nodes return the principal's address in Outcome.Ask.
func (n *Node) Revive(name string) Outcome {
	return n.principalOutcome(n.core.Revive(name))
}

// Close stops the node without a handover, and waits for its goroutines to exit. It waits up to a minute for stalled
// devices that lack acknowledged writes. It is idempotent. If such writes or an index could not be saved, every call
// returns that error, also after Leave.
func (n *Node) Close() error {
	var err error
	n.closeOnce.Do(func() {
		defer n.logProgress(n.progress.describeStop)()
		storageWait, cancel := context.WithTimeout(context.Background(), n.stopWait())
		defer cancel()
		context.AfterFunc(storageWait, func() { close(n.gaveUp) })

		n.closeGateways()
		n.cancel()
		n.closeWeb()
		n.closeLinks()
		err = n.endpoint.Close()

		// No write is acknowledged from here on.
		for _, ns := range n.namespaces {
			n.wg.Go(func() { ns.saveBufferedWrites(storageWait) })
		}
		n.wg.Wait()
		for _, ns := range n.namespaces {
			n.progress.setNamespace(&ns.cfg.Name)
			n.saveErr = errors.Join(n.saveErr, n.closeStore(ns))
		}
		n.unlockDir()
	})
	return errors.Join(err, n.saveErr)
}
