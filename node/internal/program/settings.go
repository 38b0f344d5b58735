package program

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/emulate"
	"headroom/node/server"
	"headroom/workloads/units"
)

// A setting is one key of a block of the configuration.
type setting[T any] struct {
	key         string // the key in a file, and the name of the flag
	help        string // the help text of the flag
	placeholder string // the placeholder of the value; for a list it ends in "…", and set is called for each item
	set         func(to *T, v string) error
}

// fileKeyByFlag maps a flag to its key in a file, where the two differ.
var fileKeyByFlag = map[string]string{"seed": "seeds", "namespace": "name"}

// settings lists the keys of a configuration block. The keys of the node and namespace blocks are also flags.
type settings[T any] []setting[T]

func (l settings[T]) find(key string) *setting[T] {
	if i := slices.IndexFunc(l, func(s setting[T]) bool { return s.key == key || fileKeyByFlag[s.key] == key }); i >= 0 {
		return &l[i]
	}
	return nil
}

// set sets one key from its text.
func (l settings[T]) set(to *T, key, v string) error {
	if s := l.find(key); s != nil {
		return s.set(to, v)
	}
	return fmt.Errorf("unknown key %q", key)
}

// keysInFile lists the keys as they are spelled in a file.
func (l settings[T]) keysInFile() (keys []string) {
	for _, s := range l {
		keys = append(keys, cmp.Or(fileKeyByFlag[s.key], s.key))
	}
	return keys
}

var nodeSettings = settings[server.Config]{
	{
		key:         "node-id",
		placeholder: "ID",
		help:        "unique ID of this node: a small number, or 16 hex digits (default: random, stored in data-dir)",
		set:         valueSetter(cluster.ParseNodeID, func(c *server.Config) *cluster.NodeID { return &c.Node }),
	},
	{
		key:         "cluster-name",
		placeholder: "NAME",
		help:        "name of the cluster; nodes with a different name are ignored (default headroom)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.ClusterName }),
	},
	{
		key:         "listen",
		placeholder: "HOST:PORT",
		help:        "address for client, replication and heartbeat traffic (default 127.0.0.1:4300)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.Listen }),
	},
	{
		key:         "advertise",
		placeholder: "HOST:PORT",
		help:        "address at which other nodes and clients reach this node (default: listen)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.Advertise }),
	},
	{
		key:         "seed",
		placeholder: "HOST:PORT,…",
		help:        "addresses of nodes to join, separated by commas",
		set:         listSetter(func(c *server.Config) *[]string { return &c.Seeds }),
	},
	{
		key:         "transport",
		placeholder: "quic|tcp|auto",
		help:        "protocol for clients: quic, tcp, or auto for both (default auto)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return (*string)(&c.Transport) }),
	},
	{
		key:         "node-transport",
		placeholder: "quic|tcp|auto",
		help:        "protocol of replication: quic, or tcp for TLS over TCP between nodes that both set it, which costs less CPU; auto means quic (default quic)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return (*string)(&c.NodeTransport) }),
	},
	{
		key:         "multicast",
		placeholder: "GROUP:PORT",
		help:        "multicast group in which nodes discover each other without seeds, for example 239.1.99.222:9918",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.Multicast }),
	},
	{
		key:         "http",
		placeholder: "HOST:PORT",
		help:        "address of /metrics, /healthz, /readyz and /status, or off (default 127.0.0.1, a free port)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.HTTP }),
	},
	{
		key:         "client-protocol",
		placeholder: "HOST:PORT",
		help:        "TCP address for clients that speak the Aerospike wire protocol (default: none)",
		set:         valueSetter(parseString, func(c *server.Config) *string { return &c.ClientProtocol }),
	},
	{
		key:         "client-protocol-tls",
		placeholder: "true|false",
		help:        "whether Aerospike clients use TLS, with this node's certificate; required for a non-loopback address (default false)",
		set:         valueSetter(parseExplicitBool, func(c *server.Config) *string { return &c.ClientProtocolTLS }),
	},
	{
		key:         "client-protocol-users",
		placeholder: "FILE",
		help:        "file of NAME:PASSWORD lines for Aerospike logins (default: no login required)",
		set:         valueSetter(parsePath, func(c *server.Config) *string { return &c.ClientProtocolUsers }),
	},
	{
		key:         "data-dir",
		placeholder: "DIR",
		help:        "directory for the node's identity and metadata (default headroom-data)",
		set:         valueSetter(parsePath, func(c *server.Config) *string { return &c.DataDir }),
	},
	{
		key:         "credentials",
		placeholder: "DIR",
		help:        "directory with this node's certificates (default data-dir/certs, generated if the node listens on loopback)",
		set:         valueSetter(parsePath, func(c *server.Config) *string { return &c.Credentials }),
	},
	{
		key:         "insecure",
		placeholder: "true|false",
		help:        "run without certificates; anyone who can reach the port has full access",
		set:         valueSetter(parseBool, func(c *server.Config) *bool { return &c.Insecure }),
	},
	{
		key:         "rack",
		placeholder: "NUMBER",
		help:        "failure domain of this node; replicas are placed in different racks (default: each node is its own rack)",
		set:         valueSetter(parseRack, func(c *server.Config) *cluster.RackID { return &c.Rack }),
	},
	{
		key:         "cluster-number",
		placeholder: "NUMBER",
		help:        "ID of this cluster in cross-datacenter replication (XDR), 1 to 255; must be the same on all its nodes (default: none)",
		set:         valueSetter(parseByteID[uint8], func(c *server.Config) *uint8 { return &c.Number }),
	},
	{
		key:         "site",
		placeholder: "NUMBER",
		help:        "failure domain above the rack; replicas are placed at different sites (default: none)",
		set:         valueSetter(parseByteID[cluster.SiteID], func(c *server.Config) *cluster.SiteID { return &c.Site }),
	},
	{
		key:         "witness",
		placeholder: "true|false",
		help:        "vote for strong-consistency namespaces, but store no replicas (default false)",
		set:         valueSetter(parseBool, func(c *server.Config) *bool { return &c.Witness }),
	},
	{
		key:         "heartbeat-interval",
		placeholder: "DURATION",
		help:        "time between heartbeats; a node is declared dead after about six missed heartbeats (default 100ms)",
		set:         valueSetter(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.HeartbeatInterval }),
	},
	{
		key:         "drain-timeout",
		placeholder: "DURATION",
		help:        "maximum time to spend handing partitions over after SIGTERM (default 25s)",
		set:         valueSetter(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.DrainTimeout }),
	},
	{
		key:         "inflight-limit",
		placeholder: "SIZE",
		help:        "memory for requests and responses in flight; above it, clients are throttled (default: a quarter of the memory limits, 32MiB to 256MiB)",
		set:         byteSizeSetter(units.ParseBytes, func(c *server.Config) *int64 { return &c.InFlightLimit }),
	},
	{
		key:         "migrate-fill-delay",
		placeholder: "DURATION",
		help:        "how long to wait for a node that has left before its partitions are re-replicated (default 0s)",
		set:         valueSetter(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.MigrateFillDelay }),
	},
	{
		key:         "migrate-rate",
		placeholder: "SIZE",
		help:        "maximum bytes per second that this node sends in migrations (default: adapts to client latency)",
		set:         byteSizeSetter(units.ParseByteRateOrZero, func(c *server.Config) *int64 { return &c.MigrateRate }),
	},
}

var namespaceSettings = settings[server.NamespaceConfig]{
	{
		key:         "namespace",
		placeholder: "NAME",
		help:        "name of the namespace; in a file, the key is name (default \"default\")",
		set:         valueSetter(parseString, func(n *server.NamespaceConfig) *string { return &n.Name }),
	},
	{
		key:         "replication-factor",
		placeholder: "NUMBER",
		help:        "number of replicas of each record, including the master (default 2)",
		set:         valueSetter(parseReplicationFactor, func(n *server.NamespaceConfig) *int { return &n.ReplicationFactor }),
	},
	{
		key:         "commit",
		placeholder: "all|master",
		help:        "acknowledge a write when all replicas have it, or when only the master has it (default all)",
		set:         choiceSetter("all", "master", func(n *server.NamespaceConfig) *bool { return &n.CommitMaster }),
	},
	{
		key:         "missing-copies",
		placeholder: "unavailable|fresh",
		help:        "a partition without a complete replica is unavailable until one returns, or restarts fresh from the remaining data (default unavailable)",
		set:         choiceSetter("unavailable", "fresh", func(n *server.NamespaceConfig) *bool { return &n.MissingFresh }),
	},
	{
		key:         "consistency",
		placeholder: "available|strong",
		help:        "available (AP): all sides of a network partition serve; strong (CP): linearizable, needs a quorum; cannot be changed later (default available)",
		set:         choiceSetter("available", "strong", func(n *server.NamespaceConfig) *bool { return &n.Strong }),
	},
	{
		key:         "reads",
		placeholder: "linearizable|leased",
		help:        "read mode under strong consistency: leased saves a round trip, but can be stale if clocks run at different rates (default linearizable)",
		set:         choiceSetter("linearizable", "leased", func(n *server.NamespaceConfig) *bool { return &n.Leased }),
	},
	{
		key:         "default-ttl",
		placeholder: "DURATION",
		help:        "time to live of records that are written without one (default: no expiry)",
		set:         valueSetter(parseTTL, func(n *server.NamespaceConfig) *uint32 { return &n.DefaultTTL }),
	},
	{
		key:         "keep-deletes",
		placeholder: "DURATION",
		help:        "how long tombstones (44 bytes each) are kept; an XDR link that is down for longer can resurrect deleted records (default 24h, with cluster-number 7d)",
		set:         valueSetter(units.ParseDuration, func(n *server.NamespaceConfig) *time.Duration { return &n.KeepDeletes }),
	},
	{
		key:         "device",
		placeholder: "PATH,…",
		help:        "files, block devices or emulated:PROFILE:PATH that store the records, separated by commas (default: memory)",
		set:         addDevices,
	},
	{
		key:         "device-size",
		placeholder: "SIZE",
		help:        "size of each device file (default 1GiB for a new file)",
		set:         byteSizeSetter(units.ParseBytes, func(n *server.NamespaceConfig) *int64 { return &n.DeviceSize }),
	},
	{
		key:         "device-timeout",
		placeholder: "DURATION",
		help:        "mark a device as failed, or data-dir as hung, when a request takes longer than this (default 10s)",
		set:         valueSetter(units.ParseDuration, func(n *server.NamespaceConfig) *time.Duration { return &n.DeviceTimeout }),
	},
	{
		key:         "write-block-size",
		placeholder: "SIZE",
		help:        "unit of writing and defragmentation; each record must fit in one block (default 1MiB)",
		set:         byteSizeSetter(units.ParseBytes, func(n *server.NamespaceConfig) *int { return &n.WriteBlock }),
	},
	{
		key:         "commit-to-device",
		placeholder: "true|false",
		help:        "acknowledge a write only when it is durable on the devices of its replicas (default false: a crash can lose the last second of writes)",
		set:         valueSetter(parseBool, func(n *server.NamespaceConfig) *bool { return &n.CommitToDevice }),
	},
	{
		key:         "defrag-lwm",
		placeholder: "PERCENT",
		help:        "defragment a block when its live data falls below this percentage (default 50)",
		set:         valueSetter(parsePercentage, func(n *server.NamespaceConfig) *int { return &n.LowWater }),
	},
	{
		key:         "stop-writes-used",
		placeholder: "PERCENT",
		help:        "stop writes when live data exceeds this percentage of a device (default 70)",
		set:         valueSetter(parsePercentage, func(n *server.NamespaceConfig) *int { return &n.StopWritesUsed }),
	},
	{
		key:         "evict-used",
		placeholder: "PERCENT",
		help:        "evict the records closest to expiry when usage exceeds this percentage of a device or of memory-limit (default: no eviction)",
		set:         valueSetter(parsePercentage, func(n *server.NamespaceConfig) *int { return &n.EvictUsed }),
	},
	{
		key:         "data-in-memory",
		placeholder: "true|false",
		help:        "also keep the records in memory, so that devices are read only at startup (default false)",
		set:         valueSetter(parseBool, func(n *server.NamespaceConfig) *bool { return &n.InMemory }),
	},
	{
		key:         "compression",
		placeholder: "true|false",
		help:        "compress records in memory and on devices, with dictionaries that the node trains from them (default false)",
		set:         valueSetter(parseBool, func(n *server.NamespaceConfig) *bool { return &n.Compression }),
	},
	{
		key:         "memory-limit",
		placeholder: "SIZE",
		help:        "memory for the index and data; writes stop at 90 % of it (default: derived from the memory of the control group or machine)",
		set:         byteSizeSetter(units.ParseBytes, func(n *server.NamespaceConfig) *int64 { return &n.MemoryLimit }),
	},
}

// linkSettings and acceptSettings are the keys of the items of xdr and xdr-accept.
var (
	linkSettings = settings[server.LinkConfig]{
		{key: "name", set: valueSetter(parseString, func(l *server.LinkConfig) *string { return &l.Name })},
		{key: "seeds", placeholder: "HOST:PORT,…", set: listSetter(func(l *server.LinkConfig) *[]string { return &l.Seeds })},
		{key: "credentials", set: valueSetter(parsePath, func(l *server.LinkConfig) *string { return &l.Credentials })},
		{key: "namespaces", placeholder: "NAME,…", set: listSetter(func(l *server.LinkConfig) *[]string { return &l.Namespaces })},
		{key: "rate", set: byteSizeSetter(units.ParseByteRateOrZero, func(l *server.LinkConfig) *int64 { return &l.Rate })},
		{key: "addresses", placeholder: "ADVERTISED=REACHED,…", set: addAddress},
	}
	acceptSettings = settings[server.AcceptConfig]{
		{key: "cluster-number", set: valueSetter(parseByteID[uint8], func(a *server.AcceptConfig) *uint8 { return &a.Cluster })},
		{key: "namespaces", placeholder: "NAME,…", set: listSetter(func(a *server.AcceptConfig) *[]string { return &a.Namespaces })},
	}
)

// valueSetter returns a setter that parses its text and stores the result in a field. The function at selects
// the field.
func valueSetter[T, V any](parse func(v string) (V, error), at func(to *T) *V) func(*T, string) error {
	return func(to *T, v string) (err error) {
		*at(to), err = parse(v)
		return err
	}
}

// byteSizeSetter is like valueSetter, for an integer field that holds a size in bytes.
func byteSizeSetter[T any, N int | int64](parse func(v string) (units.Bytes, error), at func(to *T) *N) func(*T, string) error {
	return func(to *T, v string) error {
		b, err := parse(v)
		*at(to) = N(b)
		return err
	}
}

// choiceSetter returns a setter for a boolean field. The arguments off and on are the words for false and true.
func choiceSetter[T any](off, on string, at func(to *T) *bool) func(*T, string) error {
	return func(to *T, v string) error {
		*at(to) = v == on
		if v != off && v != on {
			return fmt.Errorf("%q: must be %s or %s", v, off, on)
		}
		return nil
	}
}

// listSetter returns a setter that appends to a list.
func listSetter[T any](at func(to *T) *[]string) func(*T, string) error {
	return func(to *T, v string) error {
		*at(to) = append(*at(to), splitList(v)...)
		return nil
	}
}

// splitList splits a list at commas and spaces.
func splitList(v string) []string {
	return strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
}

func addDevices(n *server.NamespaceConfig, v string) error {
	for _, d := range splitList(v) {
		if s, err := emulate.ParseSpec(d); err == nil {
			s.Profile, s.Backing = expandHome(s.Profile), expandHome(s.Backing)
			d = s.String()
		}
		n.Devices = append(n.Devices, expandHome(d))
	}
	return nil
}

func addAddress(l *server.LinkConfig, v string) error {
	advertised, reachable, ok := strings.Cut(v, "=")
	if !ok {
		return fmt.Errorf("%q: expected ADVERTISED=REACHABLE, such as 10.88.0.1:4300=203.0.113.7:4300", v)
	}
	if l.Addresses == nil {
		l.Addresses = map[string]string{}
	}
	l.Addresses[advertised] = reachable
	return nil
}

func parseString(v string) (string, error) { return v, nil }

func parsePath(v string) (string, error) { return expandHome(v), nil }

// expandHome replaces a leading "~" with the user's home directory, because no shell does that in
// a file or after a flag's "=". It leaves the path alone if a directory named "~" exists.
func expandHome(path string) string {
	rest, ok := strings.CutPrefix(path, "~")
	if !ok || rest != "" && rest[0] != '/' {
		return path
	}
	home, err := os.UserHomeDir()
	if _, statErr := os.Stat("~"); err != nil || statErr == nil {
		return path
	}
	return filepath.Join(home, rest)
}

func parseReplicationFactor(v string) (int, error) {
	k, err := units.ParseCount(v)
	if err == nil && (k < 1 || k > 16) {
		err = fmt.Errorf("%s replicas: must be 1 to 16", v)
	}
	return int(k), err
}

func parseRack(v string) (cluster.RackID, error) {
	n, err := units.ParseCount(v)
	if err != nil || n < 0 || n > 1<<31 {
		return 0, fmt.Errorf("%q is not a rack number", v)
	}
	return cluster.RackID(n), nil
}

// parseByteID parses the number of a cluster or a site.
func parseByteID[N ~uint8](v string) (N, error) {
	n, err := units.ParseCount(v)
	if err != nil || n < 1 || n > 255 {
		return 0, fmt.Errorf("%q: must be a number from 1 to 255", v)
	}
	return N(n), nil
}

// parseTTL parses a TTL and rounds it up to whole seconds. It saturates at a value that the configuration's validation
// rejects, instead of wrapping around.
func parseTTL(v string) (uint32, error) {
	d, err := units.ParseDuration(v)
	return uint32(min(math.Ceil(d.Seconds()), math.MaxUint32)), err
}

func parsePercentage(v string) (int, error) {
	share, err := units.ParsePercent(v)
	k := math.Round(100 * share)
	if err == nil && (k < 1 || k > 100 || math.Abs(k-100*share) > 1e-9) {
		err = fmt.Errorf("%s: must be a whole percentage from 1%% to 100%%", v)
	}
	return int(k), err
}

func parseBool(v string) (bool, error) {
	switch strings.ToLower(v) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q: must be true or false", v)
}

// parseExplicitBool parses a boolean into "true" or "false", so that "" can mean that it was not set.
func parseExplicitBool(v string) (string, error) {
	on, err := parseBool(v)
	return strconv.FormatBool(on), err
}
