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
	key  string // also the flag
	help string // for the flag
	kind string // how the value is written; a list ends with "…", and set is called for each item
	set  func(to *T, v string) error
}

// otherInFile are the keys that differ from their flags.
var otherInFile = map[string]string{"seed": "seeds", "namespace": "name"}

// settings are the keys of a block. Those of a node and of a namespace are flags, too.
type settings[T any] []setting[T]

func (l settings[T]) find(key string) *setting[T] {
	if i := slices.IndexFunc(l, func(s setting[T]) bool { return s.key == key || otherInFile[s.key] == key }); i >= 0 {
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

// inFile lists the keys as they stand in a file.
func (l settings[T]) inFile() (keys []string) {
	for _, s := range l {
		keys = append(keys, cmp.Or(otherInFile[s.key], s.key))
	}
	return keys
}

var nodeSettings = settings[server.Config]{
	{"node-id", "unique ID of this node: a small number, or 16 hex digits (default: random, stored in data-dir)", "ID", value(cluster.ParseNodeID, func(c *server.Config) *cluster.NodeID { return &c.Node })},
	{"cluster-name", "name of the cluster; nodes with a different name are ignored (default headroom)", "NAME", value(word, func(c *server.Config) *string { return &c.ClusterName })},
	{"listen", "address for client, replication and heartbeat traffic (default 127.0.0.1:4300)", "HOST:PORT", value(word, func(c *server.Config) *string { return &c.Listen })},
	{"advertise", "address at which other nodes and clients reach this node (default: listen)", "HOST:PORT", value(word, func(c *server.Config) *string { return &c.Advertise })},
	{"seed", "addresses of nodes to join, separated by commas", "HOST:PORT,…", list(func(c *server.Config) *[]string { return &c.Seeds })},
	{"transport", "protocol for clients: quic, tcp, or auto for both (default auto)", "quic|tcp|auto", value(word, func(c *server.Config) *string { return (*string)(&c.Transport) })},
	{"node-transport", "protocol of replication: quic, or tcp for TLS over TCP between nodes that both set it, which costs less CPU; auto means quic (default quic)", "quic|tcp|auto", value(word, func(c *server.Config) *string { return (*string)(&c.NodeTransport) })},
	{"multicast", "multicast group in which nodes discover each other without seeds, for example 239.1.99.222:9918", "GROUP:PORT", value(word, func(c *server.Config) *string { return &c.Multicast })},
	{"http", "address of /metrics, /healthz, /readyz and /status, or off (default 127.0.0.1, a free port)", "HOST:PORT", value(word, func(c *server.Config) *string { return &c.HTTP })},
	{"client-protocol", "TCP address for clients that speak the Aerospike wire protocol (default: none)", "HOST:PORT", value(word, func(c *server.Config) *string { return &c.ClientProtocol })},
	{"client-protocol-tls", "whether Aerospike clients use TLS, with this node's certificate; required for a non-loopback address (default false)", "true|false", value(said, func(c *server.Config) *string { return &c.ClientProtocolTLS })},
	{"client-protocol-users", "file of NAME:PASSWORD lines for Aerospike logins (default: no login required)", "FILE", value(home, func(c *server.Config) *string { return &c.ClientProtocolUsers })},
	{"data-dir", "directory for the node's identity and metadata (default headroom-data)", "DIR", value(home, func(c *server.Config) *string { return &c.DataDir })},
	{"credentials", "directory with this node's certificates (default data-dir/certs, generated if the node listens on loopback)", "DIR", value(home, func(c *server.Config) *string { return &c.Credentials })},
	{"insecure", "run without certificates; anyone who can reach the port has full access", "true|false", value(boolean, func(c *server.Config) *bool { return &c.Insecure })},
	{"rack", "failure domain of this node; replicas are placed in different racks (default: each node is its own rack)", "NUMBER", value(rack, func(c *server.Config) *cluster.RackID { return &c.Rack })},
	{"cluster-number", "ID of this cluster in cross-datacenter replication (XDR), 1 to 255; must be the same on all its nodes (default: none)", "NUMBER", value(small[uint8], func(c *server.Config) *uint8 { return &c.Number })},
	{"site", "failure domain above the rack; replicas are placed at different sites (default: none)", "NUMBER", value(small[cluster.SiteID], func(c *server.Config) *cluster.SiteID { return &c.Site })},
	{"witness", "vote for strong-consistency namespaces, but store no replicas (default false)", "true|false", value(boolean, func(c *server.Config) *bool { return &c.Witness })},
	{"heartbeat-interval", "time between heartbeats; a node is declared dead after about six missed heartbeats (default 100ms)", "DURATION", value(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.HeartbeatInterval })},
	{"drain-timeout", "maximum time to spend handing partitions over after SIGTERM (default 25s)", "DURATION", value(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.DrainTimeout })},
	{"inflight-limit", "memory for requests and responses in flight; above it, clients are throttled (default: a quarter of the memory limits, 32MiB to 256MiB)", "SIZE", number(units.ParseBytes, func(c *server.Config) *int64 { return &c.InFlightLimit })},
	{"migrate-fill-delay", "how long to wait for a node that has left before its partitions are re-replicated (default 0s)", "DURATION", value(units.ParseDuration, func(c *server.Config) *time.Duration { return &c.MigrateFillDelay })},
	{"migrate-rate", "maximum bytes per second that this node sends in migrations (default: adapts to client latency)", "SIZE", number(units.ParseByteRateOrZero, func(c *server.Config) *int64 { return &c.MigrateRate })},
}

var namespaceSettings = settings[server.NamespaceConfig]{
	{"namespace", "name of the namespace; in a file, the key is name (default \"default\")", "NAME", value(word, func(n *server.NamespaceConfig) *string { return &n.Name })},
	{"replication-factor", "number of replicas of each record, including the master (default 2)", "NUMBER", value(copies, func(n *server.NamespaceConfig) *int { return &n.ReplicationFactor })},
	{"commit", "acknowledge a write when all replicas have it, or when only the master has it (default all)", "all|master", choice("all", "master", func(n *server.NamespaceConfig) *bool { return &n.CommitMaster })},
	{"missing-copies", "a partition without a complete replica is unavailable until one returns, or restarts fresh from the remaining data (default unavailable)", "unavailable|fresh", choice("unavailable", "fresh", func(n *server.NamespaceConfig) *bool { return &n.MissingFresh })},
	{"consistency", "available (AP): all sides of a network partition serve; strong (CP): linearizable, needs a quorum; cannot be changed later (default available)", "available|strong", choice("available", "strong", func(n *server.NamespaceConfig) *bool { return &n.Strong })},
	{"reads", "read mode under strong consistency: leased saves a round trip, but can be stale if clocks run at different rates (default linearizable)", "linearizable|leased", choice("linearizable", "leased", func(n *server.NamespaceConfig) *bool { return &n.Leased })},
	{"default-ttl", "time to live of records that are written without one (default: no expiry)", "DURATION", value(seconds, func(n *server.NamespaceConfig) *uint32 { return &n.DefaultTTL })},
	{"keep-deletes", "how long tombstones (44 bytes each) are kept; an XDR link that is down for longer can resurrect deleted records (default 24h, with cluster-number 7d)", "DURATION", value(units.ParseDuration, func(n *server.NamespaceConfig) *time.Duration { return &n.KeepDeletes })},
	{"device", "files, block devices or emulated:PROFILE:PATH that store the records, separated by commas (default: memory)", "PATH,…", addDevices},
	{"device-size", "size of each device file (default 1GiB for a new file)", "SIZE", number(units.ParseBytes, func(n *server.NamespaceConfig) *int64 { return &n.DeviceSize })},
	{"device-timeout", "mark a device as failed, or data-dir as hung, when a request takes longer than this (default 10s)", "DURATION", value(units.ParseDuration, func(n *server.NamespaceConfig) *time.Duration { return &n.DeviceTimeout })},
	{"write-block-size", "unit of writing and defragmentation; each record must fit in one block (default 1MiB)", "SIZE", number(units.ParseBytes, func(n *server.NamespaceConfig) *int { return &n.WriteBlock })},
	{"commit-to-device", "acknowledge a write only when it is durable on the devices of its replicas (default false: a crash can lose the last second of writes)", "true|false", value(boolean, func(n *server.NamespaceConfig) *bool { return &n.CommitToDevice })},
	{"defrag-lwm", "defragment a block when its live data falls below this percentage (default 50)", "PERCENT", value(percentage, func(n *server.NamespaceConfig) *int { return &n.LowWater })},
	{"stop-writes-used", "stop writes when live data exceeds this percentage of a device (default 70)", "PERCENT", value(percentage, func(n *server.NamespaceConfig) *int { return &n.StopWritesUsed })},
	{"evict-used", "evict the records closest to expiry when usage exceeds this percentage of a device or of memory-limit (default: no eviction)", "PERCENT", value(percentage, func(n *server.NamespaceConfig) *int { return &n.EvictUsed })},
	{"data-in-memory", "also keep the records in memory, so that devices are read only at startup (default false)", "true|false", value(boolean, func(n *server.NamespaceConfig) *bool { return &n.InMemory })},
	{"memory-limit", "memory for the index and data; writes stop at 90 % of it (default: derived from the memory of the control group or machine)", "SIZE", number(units.ParseBytes, func(n *server.NamespaceConfig) *int64 { return &n.MemoryLimit })},
}

// linkSettings and acceptSettings are the keys of an item below xdr, and below xdr-accept.
var (
	linkSettings = settings[server.LinkConfig]{
		{key: "name", set: value(word, func(l *server.LinkConfig) *string { return &l.Name })},
		{key: "seeds", kind: "HOST:PORT,…", set: list(func(l *server.LinkConfig) *[]string { return &l.Seeds })},
		{key: "credentials", set: value(home, func(l *server.LinkConfig) *string { return &l.Credentials })},
		{key: "namespaces", kind: "NAME,…", set: list(func(l *server.LinkConfig) *[]string { return &l.Namespaces })},
		{key: "rate", set: number(units.ParseByteRateOrZero, func(l *server.LinkConfig) *int64 { return &l.Rate })},
		{key: "addresses", kind: "ADVERTISED=REACHED,…", set: addAddress},
	}
	acceptSettings = settings[server.AcceptConfig]{
		{key: "cluster-number", set: value(small[uint8], func(a *server.AcceptConfig) *uint8 { return &a.Cluster })},
		{key: "namespaces", kind: "NAME,…", set: list(func(a *server.AcceptConfig) *[]string { return &a.Namespaces })},
	}
)

// value returns a setter of the field that at points to.
func value[T, V any](parse func(v string) (V, error), at func(to *T) *V) func(*T, string) error {
	return func(to *T, v string) (err error) {
		*at(to), err = parse(v)
		return err
	}
}

// number is value for a field of another type than parse returns.
func number[T any, N int | int64](parse func(v string) (units.Bytes, error), at func(to *T) *N) func(*T, string) error {
	return func(to *T, v string) error {
		b, err := parse(v)
		*at(to) = N(b)
		return err
	}
}

// choice returns a setter of a switch that has a word for off and one for on.
func choice[T any](off, on string, at func(to *T) *bool) func(*T, string) error {
	return func(to *T, v string) error {
		*at(to) = v == on
		if v != off && v != on {
			return fmt.Errorf("%q: must be %s or %s", v, off, on)
		}
		return nil
	}
}

// list returns a setter that adds to a list.
func list[T any](at func(to *T) *[]string) func(*T, string) error {
	return func(to *T, v string) error {
		*at(to) = append(*at(to), items(v)...)
		return nil
	}
}

// items splits a list that was written as one value.
func items(v string) []string {
	return strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
}

func addDevices(n *server.NamespaceConfig, v string) error {
	for _, d := range items(v) {
		if s, err := emulate.ParseSpec(d); err == nil {
			s.Profile, s.Backing = atHome(s.Profile), atHome(s.Backing)
			d = s.String()
		}
		n.Devices = append(n.Devices, atHome(d))
	}
	return nil
}

func addAddress(l *server.LinkConfig, v string) error {
	there, here, ok := strings.Cut(v, "=")
	if !ok {
		return fmt.Errorf("%q: expected ADVERTISED=REACHABLE, such as 10.88.0.1:4300=203.0.113.7:4300", v)
	}
	if l.Addresses == nil {
		l.Addresses = map[string]string{}
	}
	l.Addresses[there] = here
	return nil
}

func word(v string) (string, error) { return v, nil }

func home(v string) (string, error) { return atHome(v), nil }

// atHome puts the user's home directory in place of a leading "~", which no
// shell does in a file, nor behind a flag's "=". A directory that is called so
// is taken as it is.
func atHome(path string) string {
	rest, ok := strings.CutPrefix(path, "~")
	if !ok || rest != "" && rest[0] != '/' {
		return path
	}
	home, err := os.UserHomeDir()
	if _, there := os.Stat("~"); err != nil || there == nil {
		return path
	}
	return filepath.Join(home, rest)
}

func copies(v string) (int, error) {
	k, err := units.ParseCount(v)
	if err == nil && (k < 1 || k > 16) {
		err = fmt.Errorf("%s replicas: must be 1 to 16", v)
	}
	return int(k), err
}

func rack(v string) (cluster.RackID, error) {
	n, err := units.ParseCount(v)
	if err != nil || n < 0 || n > 1<<31 {
		return 0, fmt.Errorf("%q is not a rack number", v)
	}
	return cluster.RackID(n), nil
}

// small reads the number of a cluster or a site.
func small[N ~uint8](v string) (N, error) {
	n, err := units.ParseCount(v)
	if err != nil || n < 1 || n > 255 {
		return 0, fmt.Errorf("%q: must be a number from 1 to 255", v)
	}
	return N(n), nil
}

// seconds parses a TTL and rounds it up. It saturates at a value that the configuration's
// validation rejects, instead of wrapping around.
func seconds(v string) (uint32, error) {
	d, err := units.ParseDuration(v)
	return uint32(min(math.Ceil(d.Seconds()), math.MaxUint32)), err
}

func percentage(v string) (int, error) {
	share, err := units.ParsePercent(v)
	k := math.Round(100 * share)
	if err == nil && (k < 1 || k > 100 || math.Abs(k-100*share) > 1e-9) {
		err = fmt.Errorf("%s: must be a whole percentage from 1%% to 100%%", v)
	}
	return int(k), err
}

func boolean(v string) (bool, error) {
	switch strings.ToLower(v) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q: must be true or false", v)
}

// said is boolean for a setting that must be made by someone.
func said(v string) (string, error) {
	on, err := boolean(v)
	return strconv.FormatBool(on), err
}
