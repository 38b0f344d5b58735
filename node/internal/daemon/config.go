package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/sizing"
	"headroom/node/status"
	"headroom/node/storage"
	"headroom/node/transport"
	"headroom/node/wire"
	"headroom/workloads/loopback"
	"headroom/workloads/units"
)

// Config configures a node. The zero value is a single-node, in-memory cluster on loopback with
// one namespace, "default". Each field documents its default.
type Config struct {
	Node          cluster.NodeID     // node ID; zero: the ID in the credentials or in DataDir, or else a random one
	ClusterName   string             // nodes with a different name are ignored; empty: "headroom"
	Listen        string             // host:port for client and cluster traffic; empty: 127.0.0.1:4300; port 0 picks a free port
	Advertise     string             // host:port at which peers and clients reach this node; empty: Listen
	Seeds         []string           // host:port of nodes to join; may include this node
	Transport     transport.Protocol // protocol for clients; empty: transport.Auto
	NodeTransport transport.Protocol // protocol for replication: TCP, with fallback to QUIC; any other value means QUIC
	Multicast     string             // GROUP:PORT in which nodes discover each other without seeds; empty: none
	HTTP          string             // host:port of metrics, health and status; empty: 127.0.0.1:0; "off": none
	DataDir       string             // directory for the node's metadata; empty: nothing is persisted
	Credentials   string             // directory with ca.crt, node.crt, node.key and secret; empty: DataDir/certs, generated on loopback
	Insecure      bool               // run without certificates
	Rack          cluster.RackID     // failure domain; zero: the node is its own rack
	Site          cluster.SiteID     // failure domain above the rack; zero: none
	Witness       bool               // vote for strong-consistency namespaces, but store no replicas

	// PlannedFailures are the failures for which the cluster should keep space; nil: one server, if there are several.
	PlannedFailures *status.PlannedFailures

	// ClientProtocol is the TCP host:port for clients that speak the Aerospike wire protocol;
	// empty: none. A non-loopback address requires ClientProtocolTLS and, unless Insecure is
	// set, ClientProtocolUsers.
	ClientProtocol      string
	ClientProtocolTLS   string // "true": TLS with this node's certificate; "false" or empty: no TLS
	ClientProtocolUsers string // file of logins, such as NAME:PASSWORD lines; empty: no login is required

	// RedisProtocol is the TCP host:port for Redis clients; empty: none. ClientProtocolTLS and ClientProtocolUsers
	// apply to it as they do to ClientProtocol.
	RedisProtocol    string
	RedisNamespace   string // the namespace of Redis clients; empty: the only one
	RedisCluster     bool   // act as a Redis Cluster, instead of forwarding commands
	RedisMultiPerKey bool   // accept MULTI across keys, with atomicity for each key

	HeartbeatInterval time.Duration // time between heartbeats; zero: 100 ms
	DrainTimeout      time.Duration // maximum duration of the handover in Leave; zero: 25 s
	MigrateRate       int64         // bytes per second this node sends in migrations; zero: adaptive
	MigrateFillDelay  time.Duration // wait before re-replicating the partitions of a node that has left; zero: none
	InFlightLimit     int64         // bytes of requests and responses in flight; zero: derived from the memory limits
	Deadline          time.Duration // deadline of requests that do not set one; zero: 2 s

	// Cores is the number of cores for which the node sizes its transaction cores, device readers,
	// event loops, sockets and connections to other nodes; zero: GOMAXPROCS.
	Cores int

	// Number identifies this cluster in cross-datacenter replication (XDR); zero: no XDR.
	Number  uint8
	Links   []LinkConfig   // clusters to which this one ships its changes
	Accepts []AcceptConfig // clusters that may ship to this one

	Namespaces []NamespaceConfig // empty: one namespace, "default"
	Log        *slog.Logger      // nil: log messages are discarded

	// DroppedLogLines, if not nil, returns the number of lines that Log has lost, for the status.
	DroppedLogLines func() uint64
	// PendingRestart, if not nil, returns Status.PendingRestart. It must not block.
	PendingRestart func() string

	// OnProgress, if not nil, is called at least every 10 s during the slow steps of Start, AwaitJoined, Leave and Close.
	OnProgress func(Progress)

	// Pages, if not nil, returns a handler for additional paths on the HTTP address. If the
	// handler is an io.Closer, it is closed with the node.
	Pages func(*Node) http.Handler
	// Admin, if not nil, handles the admin commands that the node does not know. Its result is
	// sent as JSON. It returns nil for an unknown command.
	Admin func(n *Node, command, argument string) any

	// PacketConn replaces the UDP socket, for simulated networks. The node closes it. With a
	// PacketConn, the node cannot detect closed ports.
	PacketConn net.PacketConn

	// injectedClockSkew, if not nil, is added to the wall clock, in nanoseconds. Tests set it.
	injectedClockSkew *atomic.Int64
	// wrapDir, if not nil, wraps the data-dir. Tests set it.
	wrapDir func(disk.Dir) disk.Dir
}

// NamespaceConfig configures one namespace. It should be the same on all nodes;
// node/docs/configuration.md describes the effect of differences.
type NamespaceConfig struct {
	Name              string
	ReplicationFactor int    // number of replicas, including the master; zero: 2
	CommitMaster      bool   // acknowledge writes before the replicas have them
	DefaultTTL        uint32 // seconds; zero: records never expire
	MemoryLimit       int64  // bytes of index and data; zero: derived from the usable memory
	// KeepDeletes is how long tombstones are kept; zero: 24 hours, or 7 days if the cluster has
	// a Number.
	KeepDeletes time.Duration
	// EvictUsed is the usage, in percent of the memory limit or of any device, above which the
	// namespace evicts records; zero: no eviction, or with EvictLRU, ten points below the usage at which writes stop.
	EvictUsed int
	// EvictLRU evicts the least recently used records, with or without a TTL, instead of those closest to expiry. It takes
	// effect when all members have it.
	EvictLRU bool
	// Compression stores records compressed, with dictionaries that the node trains from them. Nodes may differ in
	// it. Releases without compression reject devices on which it was used.
	Compression bool
	// MissingFresh automatically revives a partition without a complete replica, from the most
	// complete one that remains. Otherwise the partition is unavailable until a complete replica
	// returns.
	MissingFresh bool
	// Strong makes single-record operations linearizable, and requires a quorum of the voters. It is the default, unless
	// eviction, XDR, CommitMaster, MissingFresh or the lack of a DataDir implies Available. An AP namespace becomes strong
	// once it is so on all nodes, and cannot go back.
	Strong bool
	// Available selects AP mode: every side of a network partition serves, and conflicting writes are lost.
	Available bool
	// Leased lets a strong-consistency namespace serve reads under its lease, without
	// confirmation by a quorum. Reads can then be stale if clocks run at different rates.
	Leased bool

	// MemoryOnly keeps the records only in memory, so a restart of all nodes loses them. Otherwise a namespace without
	// Devices also has a log in DataDir, unless it evicts.
	MemoryOnly bool
	// CommitToDevice acknowledges a write only when it is durable. It is the default with devices or a log, unless the
	// namespace evicts.
	CommitToDevice bool
	// Buffered acknowledges a write before it is durable, so a crash can lose the last two seconds of writes.
	Buffered bool

	// Devices are the files, raw block devices or emulated devices
	// (emulated:PROFILE[@DILATION]:PATH) that store the records, in any order. Without devices, records are
	// kept in memory. The remaining fields apply only to devices.
	Devices        []string
	DeviceSize     int64  // minimum size of each file in bytes; zero: 1 GiB for a new file
	WriteBlock     int    // size of a write block in bytes; zero: 1 MiB
	StopWritesUsed int    // percent of a device in use above which writes stop; zero: 70
	InMemory       bool   // also keep the records in memory; the devices are read only at startup
	OpenDevice     Opener // also opens the log; nil: emulate.OpenPath
	// ReadCacheSize is the bytes of memory for frequently read records, in addition to MemoryLimit. Zero turns the
	// cache off. Nil means 64 MiB, or less on a small machine.
	ReadCacheSize *int64
	// DeviceTimeout is how long a request may take before its device is marked failed; zero: 10 s. The shortest
	// DeviceTimeout that any namespace sets also applies to DataDir, even without devices.
	DeviceTimeout time.Duration
	// ClaimDevices permits overwriting devices with unknown contents, such as new encrypted volumes. A device with a
	// file system or with the records of a node is still rejected.
	ClaimDevices bool

	hasLog    bool              // set by withDefaults; see recordlog.go
	inspected []inspectedDevice // set by prepare; empty with OpenDevice
}

// Opener opens a device, creating a file of size bytes if there is none.
type Opener func(path string, size int64) (disk.Device, error)

// The bounds of DeviceTimeout. A busy machine may take minDeviceTimeout to notice that a request has completed. A
// timeout above maxDeviceTimeout would barely detect a hung device.
const (
	minDeviceTimeout = 100 * time.Millisecond
	maxDeviceTimeout = 10 * time.Minute
)

// Default values for Config.
const (
	DefaultListen  = "127.0.0.1:4300"
	DefaultCluster = "headroom"
	maxRF          = 16
)

func (c Config) withDefaults() Config {
	c.ClusterName = cmp.Or(c.ClusterName, DefaultCluster)
	c.Listen = cmp.Or(c.Listen, DefaultListen)
	c.HTTP = cmp.Or(c.HTTP, "127.0.0.1:0")
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 25*time.Second)
	c.Deadline = cmp.Or(c.Deadline, 2*time.Second)
	if c.Cores <= 0 {
		c.Cores = runtime.GOMAXPROCS(0)
	}

	if len(c.Namespaces) == 0 {
		c.Namespaces = []NamespaceConfig{{Name: "default"}}
	}
	c.Namespaces = slices.Clone(c.Namespaces) // the caller's slice must not change
	for i := range c.Namespaces {
		ns := &c.Namespaces[i]
		ns.ReplicationFactor = cmp.Or(ns.ReplicationFactor, status.DefaultRF)
		if ns.EvictLRU {
			ns.EvictUsed = cmp.Or(ns.EvictUsed, max(int(ns.stopWritesPct())-defaultEvictMargin, 1))
		}
		if c.Number != 0 {
			ns.KeepDeletes = cmp.Or(ns.KeepDeletes, retention.XDRKeepDeletes)
		}
		ns.Strong = ns.Strong || c.whyAvailable(ns) == ""
		c.resolveDurability(ns)
	}
	slices.SortFunc(c.Namespaces, func(a, b NamespaceConfig) int { return strings.Compare(a.Name, b.Name) })

	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return c
}

// Validate returns an error for the first invalid setting, with advice on how to fix it.
func (c *Config) Validate() error {
	if len(c.ClusterName) > wire.MaxName {
		return fmt.Errorf("cluster-name is longer than %d bytes", wire.MaxName)
	}
	if (record.Version{Node: c.Node}).IsDamaged() {
		return fmt.Errorf("node-id %v: IDs from ffffffffffffffc0 up are reserved; choose another", c.Node)
	}

	if err := CheckAddr("listen", c.Listen); err != nil {
		return err
	}
	if c.HTTP != "" && c.HTTP != "off" {
		if err := CheckAddr("http", c.HTTP); err != nil {
			return fmt.Errorf("%w, or off", err)
		}
	}
	if err := c.validateAdvertise(); err != nil {
		return err
	}
	for _, s := range c.Seeds {
		if err := CheckAddr("seeds", s); err != nil {
			return err
		}
	}

	if err := c.validateTransports(); err != nil {
		return err
	}
	if c.Multicast != "" {
		if _, err := transport.ParseMulticastGroup(c.Multicast); err != nil {
			return fmt.Errorf("multicast: %w", err)
		}
	}

	if host, _, _ := net.SplitHostPort(c.Listen); !loopback.Is(host) && c.Credentials == "" && !c.Insecure {
		return fmt.Errorf("listen %s is reachable from other machines, but there are no certificates: create them with "+
			"`headroom-node certs init` and `headroom-node certs node` and pass --credentials DIR, "+
			"or pass --insecure if you trust everyone on the network", c.Listen)
	}
	if err := c.checkGateways(); err != nil {
		return err
	}

	if c.Site != 0 && c.Rack > cluster.MaxRackWithSite {
		return fmt.Errorf("rack %d: with a site, the highest rack number is %d", c.Rack, cluster.MaxRackWithSite)
	}
	if err := c.validateNamespaces(); err != nil {
		return err
	}
	if err := c.validateLinks(); err != nil {
		return err
	}
	return c.validateLimits()
}

func (c *Config) validateNamespaces() error {
	if len(c.Namespaces) > wire.MaxNamespaces {
		return fmt.Errorf("%d namespaces exceed the limit of %d", len(c.Namespaces), wire.MaxNamespaces)
	}

	for i, ns := range c.Namespaces {
		if err := ns.validate(); err != nil {
			return err
		}
		if len(ns.Devices) > 0 && c.DataDir == "" {
			return fmt.Errorf("namespace %q uses a device, which requires a data-dir for its metadata: set one", ns.Name)
		}
		if ns.Strong && c.DataDir == "" {
			return fmt.Errorf("namespace %q uses strong consistency, which requires a data-dir for this node's vote: set one", ns.Name)
		}
		if i > 0 && ns.Name == c.Namespaces[i-1].Name {
			return fmt.Errorf("namespace %q is configured twice", ns.Name)
		}
	}
	return nil
}

func (c *Config) validateLimits() error {
	if c.InFlightLimit != 0 && c.InFlightLimit < minInFlightBytes {
		return fmt.Errorf("inflight-limit %v: must be at least %v", units.Bytes(c.InFlightLimit), units.Bytes(minInFlightBytes))
	}
	if c.MigrateFillDelay < 0 || c.MigrateFillDelay > partition.MaxAbsence {
		return fmt.Errorf("migrate-fill-delay %v: must be 0 to 24h", c.MigrateFillDelay)
	}
	if c.DrainTimeout < 0 || c.Deadline < 0 || c.HeartbeatInterval < 0 || c.MigrateRate < 0 {
		return errors.New("drain-timeout, deadline, heartbeat-interval and migrate-rate cannot be negative")
	}
	return nil
}

// reusesListenPort reports whether HTTP or a gateway is configured with the TCP port of Listen.
func (c *Config) reusesListenPort() bool {
	_, port, _ := net.SplitHostPort(c.Listen)
	for _, other := range []string{c.HTTP, c.ClientProtocol, c.RedisProtocol} {
		if _, p, err := net.SplitHostPort(other); err == nil && p == port && p != "0" {
			return true
		}
	}
	return false
}

func (c *Config) validateTransports() error {
	if _, err := transport.ParseProtocol(string(c.Transport)); err != nil {
		return err
	}
	if _, err := transport.ParseProtocol(string(c.NodeTransport)); err != nil {
		return fmt.Errorf("node-transport %q: want quic, tcp or auto", c.NodeTransport)
	}
	if c.NodeTransport == transport.TCP && c.clientTransport() == transport.QUIC {
		return fmt.Errorf("node-transport tcp needs the TCP port of listen %s, so transport must not be quic, and http and client-protocol must use other ports", c.Listen)
	}
	if c.Transport == transport.TCP && c.reusesListenPort() {
		return fmt.Errorf("transport tcp: http or client-protocol uses the same TCP port as listen %s: choose another port for one of them", c.Listen)
	}
	return nil
}

// clientTransport returns the protocol that the endpoint offers to clients.
func (c *Config) clientTransport() transport.Protocol {
	if c.reusesListenPort() {
		return transport.QUIC
	}
	return c.Transport
}

// validateAdvertise rejects an address at which no other node can reach this one.
func (c *Config) validateAdvertise() error {
	key, addr := "advertise", c.Advertise
	if addr == "" {
		key, addr = "listen", c.Listen
	} else if err := CheckAddr(key, addr); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(addr)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return fmt.Errorf("%s %s is not an address that peers can connect to: set advertise: HOST:PORT", key, addr)
	}
	if n, _ := strconv.Atoi(port); n == 0 && c.Advertise != "" {
		return fmt.Errorf("advertise %s: peers cannot connect to port 0: give the port that they should use", addr)
	}
	if len(addr) > wire.MaxAddr {
		return fmt.Errorf("%s is longer than %d bytes: %.40s…", key, wire.MaxAddr, addr)
	}
	return nil
}

// minMemoryLimit is the smallest valid MemoryLimit.
const minMemoryLimit = 1 << 20

func (n *NamespaceConfig) validate() error {
	hasDeviceSettings := n.DeviceSize != 0 || n.WriteBlock != 0 || n.StopWritesUsed != 0 || n.InMemory
	validWriteBlock := n.WriteBlock >= 128<<10 && n.WriteBlock <= 8<<20 && n.WriteBlock&(n.WriteBlock-1) == 0
	validKeepDeletes := n.KeepDeletes >= partition.MaxAbsence && n.KeepDeletes <= retention.MaxKeepDeletes
	validDeviceTimeout := n.DeviceTimeout >= minDeviceTimeout && n.DeviceTimeout <= maxDeviceTimeout

	switch {
	case n.Name == "" || len(n.Name) > record.MaxNamespace:
		return fmt.Errorf("namespace %q: %w", n.Name, record.ErrNamespace)
	case n.ReplicationFactor < 1 || n.ReplicationFactor > maxRF:
		return fmt.Errorf("namespace %q: replication-factor %d: must be 1 to %d", n.Name, n.ReplicationFactor, maxRF)
	case len(n.Devices) == 0 && hasDeviceSettings:
		return fmt.Errorf("namespace %q: device-size, write-block-size, stop-writes-used "+
			"and data-in-memory need a device: add device: PATH", n.Name)
	case n.StopWritesUsed < 0 || n.StopWritesUsed > 95:
		return fmt.Errorf("namespace %q: stop-writes-used must be 1 to 95 percent", n.Name)
	case n.WriteBlock != 0 && !validWriteBlock:
		return fmt.Errorf("namespace %q: write-block-size must be a power of two from 128KiB to 8MiB", n.Name)
	case n.KeepDeletes != 0 && !validKeepDeletes:
		return fmt.Errorf("namespace %q: keep-deletes %v: must be 24h to 90d", n.Name, n.KeepDeletes)
	case n.DeviceTimeout != 0 && !validDeviceTimeout:
		return fmt.Errorf("namespace %q: device-timeout %v: must be %v to %v", n.Name, n.DeviceTimeout, minDeviceTimeout, maxDeviceTimeout)
	case n.MemoryLimit != 0 && n.MemoryLimit < minMemoryLimit:
		return fmt.Errorf("namespace %q: memory-limit %v is too small: must be at least %v",
			n.Name, units.Bytes(n.MemoryLimit), units.Bytes(minMemoryLimit))
	}

	if err := record.CheckTTL(time.Now().Unix(), n.DefaultTTL); err != nil {
		return fmt.Errorf("namespace %q: default-ttl: %w", n.Name, err)
	}
	if err := n.validateStrong(); err != nil {
		return err
	}
	if err := n.validateDurability(); err != nil {
		return err
	}
	if err := n.validateReadCache(); err != nil {
		return err
	}
	return n.validateEviction()
}

// defaultEvictMargin is how many percentage points below the stop-writes threshold the LRU policy evicts by default.
const defaultEvictMargin = 10

// stopWritesPct returns the lowest usage of a resource, in percent, at which writes stop.
func (n *NamespaceConfig) stopWritesPct() float64 {
	stop := float64(sizing.MemoryStopWritesPct)
	if len(n.Devices) > 0 {
		stop = min(stop, float64(cmp.Or(n.StopWritesUsed, storage.DefaultStopWritesPct)))
	}
	return stop
}

// validateEviction requires evict-used to be below the stop-writes threshold.
func (n *NamespaceConfig) validateEviction() error {
	switch stop := n.stopWritesPct(); {
	case n.EvictUsed == 0:
		return nil
	case n.EvictUsed < 0 || float64(n.EvictUsed) >= stop:
		return fmt.Errorf("namespace %q: evict-used %d: must be 1 to %g, below the %g percent at which writes stop",
			n.Name, n.EvictUsed, stop-1, stop)
	case len(n.Devices) == 0 && n.MemoryLimit == 0 && !n.EvictLRU:
		return fmt.Errorf("namespace %q: evict-used is a percentage of memory-limit or of a device: set one of them", n.Name)
	}
	return nil
}

// CheckAddr returns an error unless addr is HOST:PORT with a valid port. The error mentions key.
func CheckAddr(key, addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return fmt.Errorf("%s: %q is not HOST:PORT, for example 127.0.0.1:4300", key, addr)
	}
	return nil
}
