package daemon

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"headroom/node/cgroup"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/membership"
	"headroom/node/linux"
	"headroom/node/record"
	"headroom/node/sizing"
	"headroom/node/storage"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// ErrConfig is wrapped by the error that Start returns for an invalid Config. In that case
// Start has changed nothing.
var ErrConfig = errors.New("configuration")

// Start starts a node and returns once it is listening. The node then joins the cluster in the
// background. ctx applies only to startup: canceling it ends the wait for a hung data-dir. To stop the node, call Close or Leave.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if err := linux.Require("running a node"); err != nil {
		return nil, err
	}
	n := newNode(cfg.withDefaults())
	n.startedAt = time.Now()
	n.usableResources = cgroup.Usable()
	n.dir.startGuard()
	n.dir.guard.AbandonWhen(ctx.Done())

	prepared, err := disk.RunGuarded(n.dir.guard, ".", func() (Config, error) { return prepare(cfg) })
	if err != nil {
		return nil, err
	}
	n.cfg.Namespaces = prepared.Namespaces

	n.inFlightBudget = inflight.New(n.cfg.inFlightLimit(n.usableResources.Memory))
	steps := []func() error{
		n.gateways.loadLogins, n.loadIdentity, n.web.start, n.openNamespaces, n.listen,
		n.links.open, n.gateways.startAerospike, n.gateways.startRedis, n.retireUnusedLogs,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			n.abortStart()
			return nil, err
		}
	}
	n.startLoops()
	n.addRoutes()
	n.limits.warnIfMemoryShort()
	n.cfg.logImpliedAP(n.log)
	n.log.Info("node started", "addr", n.addr, "incarnation",
		uint64(n.incarnation), "cluster", n.cfg.ClusterName, "http", n.HTTPAddr(), "insecure", cfg.Insecure)
	return n, nil
}

// newNode connects the parts of a node. It opens nothing and starts no goroutine.
func newNode(cfg Config) *Node {
	n := &Node{environment: environment{cfg: cfg, fatalErr: make(chan error, 1)}}
	env := &n.environment

	// Storage.
	n.dir = dataDir{environment: env}
	n.progress = storeProgress{environment: env}
	n.limits = memoryLimits{environment: env}

	// Connections and credentials.
	n.files = fileShortage{log: cfg.Log}
	n.net = nodeNetwork{environment: env, files: &n.files}
	n.revocations = newRevocationSync(env, &n.certs.creds, &n.net)
	n.certs = certStore{environment: env, net: &n.net, links: &n.links, revocations: n.revocations}
	n.links = xdrLinks{environment: env, dir: &n.dir, nodeState: n.ready.state}
	n.gateways = gatewaySet{environment: env, creds: &n.certs.creds, files: &n.files}
	n.web = webServer{environment: env, files: &n.files, progress: &n.progress, wg: &n.wg}

	// Readiness.
	n.ready = readiness{environment: env, dir: &n.dir, certs: &n.certs, revocations: n.revocations}
	n.join = joinState{environment: env, ready: &n.ready, net: &n.net}

	// Loops.
	n.governor = migrationGovernor{environment: env}
	n.tasks = periodicTasks{environment: env, ready: &n.ready, join: &n.join, governor: &n.governor}
	n.control = controlLoop{environment: env, dir: &n.dir, net: &n.net, tasks: &n.tasks}
	n.control.events = make(chan func(cluster.Instant), maxControlEvents)
	n.control.mu = make(chanMutex, 1)
	n.control.suspension.Limit = member.MaxClockDivergence
	n.mapPusher = mapPusher{environment: env, gateways: &n.gateways, governor: &n.governor,
		soon: make(chan struct{}, 1), now: make(chan struct{}, 1)}
	n.reaper = reaper{env, joinWarnings{environment: env, dir: &n.dir, net: &n.net, control: &n.control}}

	// Adapters for the packages member and transport.
	n.host = memberHost{
		environment: env, dir: &n.dir, net: &n.net, control: &n.control, mapPusher: &n.mapPusher, revocations: n.revocations,
		wg: &n.wg, leave: n.Leave,
	}
	n.handler = transportHandler{environment: env, net: &n.net, revocations: n.revocations, handleAdmin: n.handleAdmin}
	return n
}

// abortStart frees the resources of a start that failed.
func (n *Node) abortStart() {
	n.gateways.close()
	n.web.close()
	n.links.close()
	if n.net.endpoint != nil {
		n.net.endpoint.Close()
	}
	for _, ns := range n.namespaces {
		ns.store.Close()
	}
	n.dir.unlock()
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
		n.dir.meta = nodeMeta{Node: n.id, Inc: n.incarnation}
		return nil
	}

	if n.dir.lock, err = disk.RunGuarded(n.dir.guard, lockFileName, n.cfg.lockDataDir); err != nil {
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

	last := m.Inc
	m.Inc = nextIncarnation(last)
	if err := n.dir.guard.Do(".", func() error { return n.cfg.prepareLogs(last, m.Inc) }); err != nil {
		return fmt.Errorf("data-dir: %w", err)
	}
	n.id = m.Node
	n.incarnation = m.Inc
	n.dir.meta = *m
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
	defer n.progress.logProgress(n.progress.describeStart)()

	n.createCore()
	for _, c := range n.cfg.Namespaces {
		n.progress.setNamespace(&c.Name)
		if err := n.openNamespace(c); err != nil {
			return fmt.Errorf("namespace %s: %w", c.Name, err)
		}
	}
	n.progress.setNamespace(nil)
	n.limits.deriveMemoryLimits()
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
		Host:           &n.host,
		CountNodes:     func(seed string) int { return n.net.endpoint.CountHosts(seed) },
		Rand:           newRand,
		Log:            n.log,
	})
}

func newRand() *rand.Rand {
	var b [16]byte
	crand.Read(b[:]) // never fails
	return rand.New(rand.NewPCG(binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint64(b[8:])))
}

// openNamespace opens a namespace's engine and adds the namespace to the node.
func (n *Node) openNamespace(c NamespaceConfig) error {
	ns := &namespace{
		monotonicClock:  n.monotonicClock,
		log:             n.log,
		core:            n.core,
		cfg:             c,
		wakeMigration:   make(chan struct{}, 1),
		storeStatesSoon: make(chan struct{}, 1),
		writesDurable:   make(chan struct{}, 1),
		devicesChanged:  make(chan struct{}, 1),
		deviceResumed:   make(chan struct{}, 1),
	}
	ns.memoryLimit.Store(c.MemoryLimit)
	if err := n.openStore(ns); err != nil {
		return err
	}
	return n.addNamespace(ns)
}

// openStore opens a namespace's engine, with its devices or its log.
func (n *Node) openStore(ns *namespace) error {
	c := &ns.cfg
	cfg := storage.Config{MemoryLimit: c.MemoryLimit, Compression: c.Compression}
	if c.isPersistent() {
		// This limit applies during the startup scan. deriveMemoryLimits sets the final one.
		cfg.MemoryLimit = cmp.Or(c.MemoryLimit, memoryForRecords(n.usableResources.Memory))
		cfg.ReadCacheBytes = c.readCacheBytes(n.usableResources.Memory)

		logCfg := c.logConfig(n.dir.stateDir(c))
		logCfg.Node = uint64(n.id)
		logCfg.Now = n.monotonicNow
		logCfg.OnScanProgress = n.progress.scan.add
		logCfg.OnIndexProgress = n.progress.index.add
		logCfg.WatermarkAt = func(newest hlc.Stamp) storage.ReapWatermark { return n.cfg.reapableWatermark(c, n.dir.guard, newest) }
		logCfg.OnSynced = func() { signal(ns.writesDurable) }
		logCfg.OnDeviceFailed = ns.onDeviceFailed
		logCfg.OnRecordCorrupt = func(d record.Digest) { ns.onRecordCorrupt(d, &n.control) }

		devices, err := n.openStorage(ns)
		if err != nil {
			return err
		}
		logCfg.Devices, cfg.Log = ns.guardDevices(devices), logCfg
		for range devices {
			ns.deviceFailed = append(ns.deviceFailed, make(chan struct{}, 1))
		}
		ns.devices = devices
		ns.deviceClasses = make([]atomic.Pointer[deviceClass], len(devices))
	}

	store, err := storage.Open(cfg)
	if err != nil {
		return err
	}
	ns.store = store
	if bad := store.Recovery().UnreadableSectors; bad > 0 {
		n.log.Error("unreadable sectors: the device's partitions are served again after replicas have repaired them; replace the device",
			"namespace", c.Name, "sectors", bad)
	}
	ns.logDictionaryRecovery()

	if store.GetMayBlock() {
		for range c.Devices {
			ns.readers = append(ns.readers, newDeviceReaders(sizing.DeviceReaders(n.cfg.Cores, len(c.Devices))))
		}
	}
	return nil
}

// addNamespace adds a namespace whose engine is open, and loads its state files.
func (n *Node) addNamespace(ns *namespace) error {
	c := &ns.cfg
	n.namespaces = append(n.namespaces, ns)

	var votes disk.Dir
	if c.Strong {
		votes = n.dir.guard
	}
	if c.isPersistent() {
		ns.dir = n.dir.stateDir(c)
	}

	parallel := n.cfg.Cores >= parallelMigrationCores
	reads := len(c.Devices) * maxMigrationReads
	if parallel && !ns.store.GetMayBlock() {
		ns.migrationReads = make(chan member.Fetch, migrationQueueLen)
		reads = 2 * migrationCopiers
	}

	var err error
	ns.Namespace, err = n.core.OpenNamespace(member.NamespaceConfig{
		Shards:            member.ShardsFor(n.cfg.Cores),
		Name:              c.Name,
		RF:                c.ReplicationFactor,
		CommitMaster:      c.CommitMaster,
		DefaultTTL:        c.DefaultTTL,
		AutoRevive:        c.MissingFresh,
		Store:             ns.store,
		Dir:               ns.dir,
		VotesDir:          votes,
		LeaseReads:        c.Leased,
		CommitToDevice:    c.CommitToDevice,
		MaxMigrationReads: reads,
		ParallelMigration: parallel,
		MigrationRate:     float64(n.cfg.MigrateRate),
		KeepDeletes:       c.KeepDeletes,
		EvictUsedPct:      c.EvictUsed,
		EvictLRU:          c.EvictLRU,
	})
	return err
}

func (n *Node) listen() error {
	creds, err := disk.RunGuarded(n.dir.guard, ".", func() (certs.Credentials, error) {
		creds, err := n.cfg.loadCredentials(n.id)
		if err == nil && n.cfg.DataDir != "" {
			err = creds.KeepRevoked(n.cfg.DataDir)
		}
		return creds, err
	})
	if err != nil {
		return err
	}
	creds.GuardFiles(n.dir.guardPath)
	n.certs.creds = creds
	n.revocations.withdrawIfRevoked(creds.SelfRevoked())

	n.net.endpoint, err = transport.Listen(transport.Config{
		Node:        n.id,
		Credentials: creds,
		Insecure:    n.cfg.Insecure,
		Addr:        n.cfg.Listen,
		PacketConn:  n.cfg.PacketConn,
		Protocol:    n.cfg.clientTransport(),
		Replication: n.cfg.NodeTransport,
		Cores:       n.cfg.Cores,
		Handler:     &n.handler,
		Budget:      n.inFlightBudget,
		FDGuard:     n.files.clientFDGuard(),
		Log:         n.log,
		OnHeartbeat: n.control.receiveHeartbeat,
		OnDatagram:  n.net.receiveDatagram,
		OnPortClosed: func(node cluster.NodeID, _ string) {
			n.control.post(func(now cluster.Instant) { n.core.PortRefused(now, node) })
		},
	})
	if err != nil {
		return err
	}

	n.addr = cmp.Or(n.cfg.Advertise, n.net.endpoint.Addr().String())
	n.net.nic = findInterface(n.addr)
	if n.net.nic.Name == "" { // addr is a name, or another machine's address
		n.net.nic = findInterface(n.net.endpoint.Addr().String())
	}

	n.net.mesh = transport.NewMesh(n.net.endpoint)
	if n.cfg.Multicast != "" {
		n.net.multicast, err = n.net.endpoint.JoinMulticast(n.cfg.Multicast)
	}
	return err
}

func (n *Node) startLoops() {
	m := &n.dir.meta
	n.join.formerMembers = m.View.Members
	n.join.listeningSince = n.monotonicNow()
	n.governor.fixedRate.Store(n.cfg.MigrateRate)
	n.core.SetFillDelay(n.cfg.MigrateFillDelay)
	n.core.Join(member.JoinConfig{Addr: n.addr, Seeds: n.cfg.Seeds, Announce: n.net.multicast != nil, Interval: n.cfg.HeartbeatInterval,
		State: membership.State{Promised: m.Promised, Accepted: m.Accepted, View: m.View, History: m.History}})

	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.done = cancel, ctx.Done()
	n.gaveUp = make(chan struct{})
	n.dir.guard.AbandonWhen(n.gaveUp)

	isSimulated := n.cfg.PacketConn != nil
	n.tasks.timer = time.NewTimer(member.SweepEvery)
	n.governor.wakeSampler = newWakeSampler(newControlTimer(isSimulated), n.monotonicNow)
	n.control.alarm = newControlTimer(isSimulated)
	_ = n.control.alarm.Arm(0) // triggers the first turn of the control plane

	n.wg.Go(func() { n.control.runTimer(ctx) })
	n.wg.Go(func() { n.control.runEvents(ctx) })
	n.wg.Go(func() { n.mapPusher.run(ctx) })
	n.wg.Go(func() { n.tasks.run(ctx) })
	n.wg.Go(func() { n.governor.wakeSampler.Run(ctx) })
	n.wg.Go(func() { n.reaper.run(ctx) })
	n.wg.Go(func() { n.limits.watchCapacity(ctx) })
	n.wg.Go(func() { n.certs.renewCertificates(ctx) })
	n.wg.Go(func() { n.revocations.syncRevocations(ctx) })
	for _, l := range n.links.all {
		n.wg.Go(func() { l.run(ctx) })
		n.wg.Go(func() { l.maintainConns(ctx) })
	}
	for _, ns := range n.namespaces {
		n.wg.Go(func() { ns.runMigrations(ctx) })
		n.wg.Go(func() { ns.runEviction(ctx) })
		n.wg.Go(func() { ns.sweepTruncated(ctx) })
		n.wg.Go(func() { ns.runCompression(ctx) })
		n.wg.Go(func() { ns.store.RunCompaction(ctx) })
		if ns.migrationReads != nil {
			for range migrationCopiers {
				n.wg.Go(func() { serveFetches(ctx, ns.migrationReads) })
			}
		}
		if ns.dir != nil {
			ns.startDevices(ctx, &n.wg)
		}
	}
}
