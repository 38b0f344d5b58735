package program

import (
	"cmp"
	"fmt"
	"headroom/node/status"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"headroom/node/cluster"
	"headroom/node/disk/emulate"
	"headroom/node/internal/daemon"
	"headroom/workloads/units"
)

// A setting is one key of a block of the configuration, bound to the field that it sets.
type setting struct {
	key         string // the key in a file, and the name of the flag
	placeholder string // the placeholder of the value; for a list it ends in "…", and set is called for each item
	set         func(v string) error
	help        string // the help text of the flag
}

// fileKeyByFlag maps a flag to its key in a file, where the two differ.
var fileKeyByFlag = map[string]string{"seed": "seeds", "namespace": "name"}

// settings lists the keys of a configuration block. The keys of the node and namespace blocks are also flags.
type settings []setting

func (st settings) find(key string) *setting {
	if i := slices.IndexFunc(st, func(s setting) bool { return s.key == key || fileKeyByFlag[s.key] == key }); i >= 0 {
		return &st[i]
	}
	return nil
}

// set sets one key from its text.
func (st settings) set(key, v string) error {
	if s := st.find(key); s != nil {
		return s.set(v)
	}
	return fmt.Errorf("unknown key %q", key)
}

// keysInFile lists the keys as they are spelled in a file.
func (st settings) keysInFile() (keys []string) {
	for _, s := range st {
		keys = append(keys, cmp.Or(fileKeyByFlag[s.key], s.key))
	}
	return keys
}

func nodeSettings(c *daemon.Config) settings {
	return settings{
		{"node-id", "ID", valueSetter(cluster.ParseNodeID, &c.Node),
			"unique ID of this node: a small number, or 16 hex digits (default: random, stored in data-dir)"},
		{"cluster-name", "NAME", valueSetter(parseString, &c.ClusterName),
			"name of the cluster; nodes with a different name are ignored (default headroom)"},
		{"listen", "HOST:PORT", valueSetter(parseString, &c.Listen),
			"address for client, replication and heartbeat traffic (default 127.0.0.1:4300)"},
		{"advertise", "HOST:PORT", valueSetter(parseString, &c.Advertise),
			"address at which other nodes and clients reach this node (default: listen)"},
		{"seed", "HOST:PORT,…", listSetter(&c.Seeds),
			"addresses of nodes to join, separated by commas"},
		{"transport", "quic|tcp|auto", valueSetter(parseString, (*string)(&c.Transport)),
			"protocol for clients: quic, tcp, or auto for both (default auto)"},
		{"node-transport", "quic|tcp|auto", valueSetter(parseString, (*string)(&c.NodeTransport)),
			"protocol of replication: quic, or tcp for TLS over TCP between nodes that both set it, which costs less CPU; auto means quic (default quic)"},
		{"multicast", "GROUP:PORT", valueSetter(parseString, &c.Multicast),
			"multicast group in which nodes discover each other without seeds, for example 239.1.99.222:9918"},
		{"http", "HOST:PORT", valueSetter(parseString, &c.HTTP),
			"address of /metrics, /healthz, /readyz and /status, or off (default 127.0.0.1, a free port)"},
		{"redis-protocol", "HOST:PORT", valueSetter(parseString, &c.RedisProtocol),
			"TCP address for Redis and Valkey clients (default: none)"},
		{"redis-namespace", "NAME", valueSetter(parseString, &c.RedisNamespace),
			"namespace that Redis clients use (default: the only one)"},
		{"redis-cluster", "true|false", valueSetter(parseBool, &c.RedisCluster),
			"act as a Redis Cluster, so that clients go straight to the master of a key (default false)"},
		{"redis-multi", "one-key|per-key", choiceSetter("one-key", "per-key", &c.RedisMultiPerKey),
			"reject MULTI across keys, and such an MSET with strong consistency, or accept them with atomicity only for each key (default one-key)"},
		{"client-protocol", "HOST:PORT", valueSetter(parseString, &c.ClientProtocol),
			"TCP address for clients that speak the Aerospike wire protocol (default: none)"},
		{"client-protocol-tls", "true|false", valueSetter(parseExplicitBool, &c.ClientProtocolTLS),
			"whether Redis and Aerospike clients use TLS, with this node's certificate; required for a non-loopback address (default false)"},
		{"client-protocol-users", "FILE", valueSetter(parsePath, &c.ClientProtocolUsers),
			"file of NAME:PASSWORD lines for Redis and Aerospike logins (default: no login required)"},
		{"data-dir", "DIR", valueSetter(parsePath, &c.DataDir),
			"directory for the node's identity and metadata (default headroom-data)"},
		{"credentials", "DIR", valueSetter(parsePath, &c.Credentials),
			"directory with this node's certificates (default data-dir/certs, generated if the node listens on loopback)"},
		{"insecure", "true|false", valueSetter(parseBool, &c.Insecure),
			"run without certificates; anyone who can reach the port has full access"},
		{"rack", "NUMBER", valueSetter(parseRack, &c.Rack),
			"zone (failure domain) of this node; replicas are placed in different racks (default: each node is its own rack)"},
		{"fail-servers", "NUMBER", func(v string) error { return valueSetter(parseFailures, &plannedFailures(c).Servers)(v) },
			"number of servers whose replicas the others should have space for; remove, diagnose and an alert use it (default 1)"},
		{"fail-zones", "NUMBER", func(v string) error { return valueSetter(parseFailures, &plannedFailures(c).Zones)(v) },
			"like fail-servers, for racks (default 0)"},
		{"cluster-number", "NUMBER", valueSetter(parseByteID[uint8], &c.Number),
			"ID of this cluster in cross-datacenter replication (XDR), 1 to 255; must be the same on all its nodes (default: none)"},
		{"site", "NUMBER", valueSetter(parseByteID[cluster.SiteID], &c.Site),
			"failure domain above the rack; replicas are placed at different sites (default: none)"},
		{"witness", "true|false", valueSetter(parseBool, &c.Witness),
			"vote for strong-consistency namespaces, but store no replicas (default false)"},
		{"heartbeat-interval", "DURATION", valueSetter(units.ParseDuration, &c.HeartbeatInterval),
			"time between heartbeats; a node is declared dead after about six missed heartbeats (default 100ms)"},
		{"drain-timeout", "DURATION", valueSetter(units.ParseDuration, &c.DrainTimeout),
			"maximum time to spend handing partitions over after SIGTERM (default 25s)"},
		{"inflight-limit", "SIZE", byteSizeSetter(units.ParseBytes, &c.InFlightLimit),
			"memory for requests and responses in flight; above it, clients are throttled (default: a quarter of the memory limits, 32MiB to 256MiB)"},
		{"migrate-fill-delay", "DURATION", valueSetter(units.ParseDuration, &c.MigrateFillDelay),
			"how long to wait for a node that has left before its partitions are re-replicated (default 0s)"},
		{"migrate-rate", "SIZE", byteSizeSetter(units.ParseByteRateOrZero, &c.MigrateRate),
			"maximum bytes per second that this node sends in migrations (default: adapts to client latency)"},
	}
}

func namespaceSettings(n *daemon.NamespaceConfig) settings {
	return settings{
		{"namespace", "NAME", valueSetter(parseString, &n.Name),
			"name of the namespace; in a file, the key is name (default \"default\")"},
		{"replication-factor", "NUMBER", valueSetter(parseReplicationFactor, &n.ReplicationFactor),
			"number of replicas of each record, including the master (default 2)"},
		{"commit", "all|master", choiceSetter("all", "master", &n.CommitMaster),
			"acknowledge a write when all replicas have it, or when only the master has it (default all)"},
		{"missing-copies", "unavailable|fresh", choiceSetter("unavailable", "fresh", &n.MissingFresh),
			"a partition without a complete replica is unavailable until one returns, or restarts fresh from the remaining data (default unavailable)"},
		{"consistency", "strong|available", func(v string) error {
			n.Available = v == "available"
			return choiceSetter("available", "strong", &n.Strong)(v)
		}, "strong (CP): linearizable, needs a majority, and cannot go back; available (AP): all sides of a network partition serve (default strong; " +
			"available with eviction, XDR, commit: master or missing-copies: fresh)"},
		{"reads", "linearizable|leased", choiceSetter("linearizable", "leased", &n.Leased),
			"read mode under strong consistency: leased saves a round trip, but can be stale if clocks run at different rates (default linearizable)"},
		{"default-ttl", "DURATION", valueSetter(parseTTL, &n.DefaultTTL),
			"time to live of records that are written without one (default: no expiry)"},
		{"keep-deletes", "DURATION", valueSetter(units.ParseDuration, &n.KeepDeletes),
			"how long tombstones (about 32 bytes each) are kept; an XDR link that is down for longer can resurrect deleted records (default 24h, with cluster-number 7d)"},
		{"device", "PATH,…", func(v string) error { return addDevices(n, v) },
			"files, block devices or emulated:PROFILE:PATH that store the records, separated by commas; the flag adds to the file's devices (default: memory, with a log in data-dir)"},
		{"device-size", "SIZE", byteSizeSetter(units.ParseBytes, &n.DeviceSize),
			"size of each device file (default 1GiB for a new file)"},
		{"claim-devices", "true|false", valueSetter(parseBool, &n.ClaimDevices),
			"overwrite devices with unknown contents, such as new encrypted volumes, but none with a file system or records (default false)"},
		{"device-timeout", "DURATION", valueSetter(units.ParseDuration, &n.DeviceTimeout),
			"mark a device as failed, or data-dir as hung, when a request takes longer than this (default 10s)"},
		{"write-block-size", "SIZE", byteSizeSetter(units.ParseBytes, &n.WriteBlock),
			"unit of writing and defragmentation (default 1MiB)"},
		{"commit-to-device", "true|false", func(v string) (err error) {
			n.CommitToDevice, err = parseBool(v)
			n.Buffered = !n.CommitToDevice
			return err
		}, "acknowledge a write only when it is durable on all its replicas; with false, a crash can lose two seconds of writes " +
			"(default true; false with eviction)"},
		{"memory-only", "true|false", valueSetter(parseBool, &n.MemoryOnly),
			"keep no log in data-dir, so that a restart of all nodes loses all records (default false; true with eviction and no device)"},
		{"stop-writes-used", "PERCENT", valueSetter(parsePercentage, &n.StopWritesUsed),
			"stop writes when live data exceeds this percentage of a device (default 70)"},
		{"evict-used", "PERCENT", valueSetter(parsePercentage, &n.EvictUsed),
			"evict records when usage exceeds this percentage of a device or of memory-limit (default: no eviction; with lru, 10 below stop-writes)"},
		{"evict-policy", "expiry|lru", choiceSetter("expiry", "lru", &n.EvictLRU),
			"evict the records closest to expiry and none without a TTL, or the least recently used of all records (default expiry)"},
		{"data-in-memory", "true|false", valueSetter(parseBool, &n.InMemory),
			"also keep the records in memory, so that devices are read only at startup (default false)"},
		{"read-cache-size", "SIZE", valueSetter(parseExplicitBytes, &n.ReadCacheSize),
			"memory for frequently read records of the devices, in addition to memory-limit; 0 for none (default 64MiB, at most 1/64 of the memory)"},
		{"compression", "true|false", valueSetter(parseBool, &n.Compression),
			"compress records in memory and on devices, with dictionaries that the node trains from them (default false)"},
		{"memory-limit", "SIZE", byteSizeSetter(units.ParseBytes, &n.MemoryLimit),
			"memory for the index and data; writes stop at 90 % of it (default: derived from the memory of the control group or machine)"},
	}
}

// linkSettings returns the keys of an item of xdr.
func linkSettings(l *daemon.LinkConfig) settings {
	return settings{
		{key: "name", set: valueSetter(parseString, &l.Name)},
		{key: "seeds", placeholder: "HOST:PORT,…", set: listSetter(&l.Seeds)},
		{key: "credentials", set: valueSetter(parsePath, &l.Credentials)},
		{key: "namespaces", placeholder: "NAME,…", set: listSetter(&l.Namespaces)},
		{key: "rate", set: byteSizeSetter(units.ParseByteRateOrZero, &l.Rate)},
		{key: "addresses", placeholder: "ADVERTISED=REACHED,…", set: func(v string) error { return addAddress(l, v) }},
	}
}

// acceptSettings returns the keys of an item of xdr-accept.
func acceptSettings(a *daemon.AcceptConfig) settings {
	return settings{
		{key: "cluster-number", set: valueSetter(parseByteID[uint8], &a.Cluster)},
		{key: "namespaces", placeholder: "NAME,…", set: listSetter(&a.Namespaces)},
	}
}

// nodeKeys and namespaceKeys describe the keys that are also flags. They are for looking keys up, not for setting them.
var nodeKeys, namespaceKeys = nodeSettings(new(daemon.Config)), namespaceSettings(new(daemon.NamespaceConfig))

// valueSetter returns a setter that parses its text and stores the result in *to.
func valueSetter[V any](parse func(v string) (V, error), to *V) func(string) error {
	return func(v string) (err error) {
		*to, err = parse(v)
		return err
	}
}

// parseExplicitBytes parses a size whose zero differs from its default.
func parseExplicitBytes(v string) (*int64, error) {
	size, err := units.ParseBytes(v)
	return new(int64(size)), err
}

// byteSizeSetter is like valueSetter, for an integer field that holds a size in bytes.
func byteSizeSetter[N int | int64](parse func(v string) (units.Bytes, error), to *N) func(string) error {
	return func(v string) error {
		b, err := parse(v)
		*to = N(b)
		return err
	}
}

// choiceSetter returns a setter for a boolean field. The arguments off and on are the words for false and true.
func choiceSetter(off, on string, to *bool) func(string) error {
	return func(v string) error {
		*to = v == on
		if v != off && v != on {
			return fmt.Errorf("%q: must be %s or %s", v, off, on)
		}
		return nil
	}
}

// listSetter returns a setter that appends to a list.
func listSetter(to *[]string) func(string) error {
	return func(v string) error {
		*to = append(*to, splitList(v)...)
		return nil
	}
}

// splitList splits a list at commas and spaces.
func splitList(v string) []string {
	return strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
}

func addDevices(n *daemon.NamespaceConfig, v string) error {
	for _, d := range splitList(v) {
		if s, err := emulate.ParseSpec(d); err == nil {
			s.Profile, s.Backing = expandHome(s.Profile), expandHome(s.Backing)
			d = s.String()
		}
		n.Devices = append(n.Devices, expandHome(d))
	}
	return nil
}

func addAddress(l *daemon.LinkConfig, v string) error {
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
	isInHome := ok && (rest == "" || rest[0] == '/') // unlike "~name"
	if !isInHome {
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

// plannedFailures returns the planned failures of c, which start with their defaults.
func plannedFailures(c *daemon.Config) *status.PlannedFailures {
	if c.PlannedFailures == nil {
		c.PlannedFailures = &status.PlannedFailures{Servers: 1}
	}
	return c.PlannedFailures
}

func parseFailures(v string) (int, error) {
	k, err := units.ParseCount(v)
	if err == nil && (k < 0 || k > cluster.MaxMembers) {
		err = fmt.Errorf("%s failures: must be 0 to %d", v, cluster.MaxMembers)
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
