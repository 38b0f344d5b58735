package daemon

import (
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"headroom/node/status"
	"net"
	"strconv"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/gateway/aerospike"
	"headroom/node/gateway/logins"
	"headroom/node/gateway/redis"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/transport/certs"
	"headroom/node/wire"
	"headroom/workloads/loopback"
	"headroom/workloads/version"
)

// gatewaySet holds the listeners for Aerospike and Redis clients, and the logins that they share.
type gatewaySet struct {
	*environment
	creds *certs.Credentials
	files *fileShortage

	aerospike *aerospike.Gateway  // nil unless configured
	redis     *redis.Gateway      // nil unless configured
	listeners []*gateway.Listener // those of both gateways
	logins    *logins.Table       // nil if the gateways require no login
}

// startAerospike starts the listener for Aerospike clients, if one is configured.
func (gs *gatewaySet) startAerospike() error {
	if gs.cfg.ClientProtocol == "" {
		return nil
	}
	cfg := aerospike.Config{
		Config: gs.sharedConfig(gs.cfg.ClientProtocol), Node: (*gatewayNode)(gs.environment), Version: version.String(),
	}
	for _, ns := range gs.namespaces {
		cfg.Requests = append(cfg.Requests, ns.Stats)
	}

	var err error
	if gs.aerospike, err = aerospike.Start(cfg); err != nil {
		return fmt.Errorf("client-protocol: %w", err)
	}
	gs.listeners = append(gs.listeners, gs.aerospike.Listener)
	gs.core.Progress.SetGateway(packGatewayAddr(gs.aerospike.Addr(), gs.aerospike.TLS()))
	return nil
}

// sharedConfig returns the settings that all gateways share, for one that listens on addr.
func (gs *gatewaySet) sharedConfig(addr string) gateway.Config {
	return gateway.Config{
		Listen:  addr,
		TLS:     gs.tlsConfig(),
		Logins:  gs.logins,
		Log:     gs.log,
		FDGuard: gs.files.clientFDGuard(),
		Budget:  gs.inFlightBudget,

		IsExcluded: gs.core.IsExcludedAsSlow,
	}
}

// tlsConfig returns the TLS configuration of the gateways, or nil.
func (gs *gatewaySet) tlsConfig() *tls.Config {
	if gs.cfg.ClientProtocolTLS != "true" {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return gs.creds.Present(), nil // the certificate is renewed while the node runs
	}}
}

func (gs *gatewaySet) countConns() (count int) {
	for _, l := range gs.listeners {
		count += l.Conns()
	}
	return count
}

func (gs *gatewaySet) close() {
	for _, l := range gs.listeners {
		l.Close()
	}
}

func (gs *gatewaySet) addStatus(s *status.Status) {
	if len(gs.listeners) > 0 {
		s.LoginsID = gs.logins.Fingerprint(gs.creds.Secret) // an insecure node has no secret
	}
	if gs.aerospike != nil {
		s.ClientProtocol = statusOfGateway(gs.aerospike.Listener, gs.aerospike.Errors())
	}
	if gs.redis != nil {
		s.RedisProtocol = statusOfGateway(gs.redis.Listener, gs.redis.Errors())
	}
}

func statusOfGateway(l *gateway.Listener, errorReplies map[stats.ErrorKind]uint64) *status.Gateway {
	t := l.Stats()
	return &status.Gateway{
		Addr:        l.Addr().String(),
		TLS:         l.TLS(),
		Connections: l.Conns(),
		Accepted:    t.Accepted.Load(),
		Requests:    t.Requests.Load(),
		Malformed:   t.Malformed.Load(),
		Refused:     t.Rejected.Load(),
		Slow:        t.TimedOut.Load(),
		BadLogins:   errorReplies[stats.WrongLogin],
	}
}

// readLogins reads the logins file at path. An empty path gives no users.
func readLogins(path string) (logins.Users, error) {
	if path == "" {
		return nil, nil
	}

	users, err := logins.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("client-protocol-users: %w", err)
	}
	return users, nil
}

// loadLogins reads the logins that both gateways share.
func (gs *gatewaySet) loadLogins() error {
	users, err := readLogins(gs.cfg.ClientProtocolUsers)
	if users != nil {
		gs.logins = logins.NewTable(users)
	}
	return err
}

// reloadLogins implements Node.ReloadLogins.
func (gs *gatewaySet) reloadLogins(path string) (closed int, err error) {
	if gs.logins == nil || path == "" {
		return 0, errors.New("client-protocol-users: turning logins on or off requires a restart")
	}
	users, err := readLogins(path)
	if err != nil {
		return 0, err
	}

	gs.logins.Replace(users)
	for _, l := range gs.listeners {
		closed += l.CloseRemovedLogins()
	}
	gs.log.Info("logins reloaded", "users", len(users), "closed_connections", closed)
	return closed, nil
}

// checkGateways validates the settings for Aerospike and Redis clients.
func (c *Config) checkGateways() error {
	hasGateway := c.ClientProtocol != "" || c.RedisProtocol != ""
	switch {
	case !hasGateway && (c.ClientProtocolTLS != "" || c.ClientProtocolUsers != ""):
		return errors.New("client-protocol-tls and client-protocol-users require client-protocol: HOST:PORT, or redis-protocol")
	case c.RedisProtocol == "" && (c.RedisNamespace != "" || c.RedisCluster || c.RedisMultiPerKey):
		return errors.New("redis-namespace, redis-cluster and redis-multi require redis-protocol: HOST:PORT")
	case c.RedisProtocol != "" && c.redisNamespaceIndex() < 0:
		return errors.New("redis-namespace must name the namespace of this node that Redis clients use")
	case c.ClientProtocolTLS == "true" && c.Insecure:
		return errors.New("client-protocol-tls: an insecure node has no certificate: give it credentials, or set client-protocol-tls: false")
	}

	_, err := readLogins(c.ClientProtocolUsers)
	return cmp.Or(c.checkGatewayAddr("client-protocol", c.ClientProtocol), c.checkGatewayAddr("redis-protocol", c.RedisProtocol), err)
}

// checkGatewayAddr rejects a gateway that would let other machines access, without a login, data that certificates
// otherwise protect.
func (c *Config) checkGatewayAddr(setting, addr string) error {
	if addr == "" {
		return nil
	}
	if err := CheckAddr(setting, addr); err != nil {
		return err
	}

	switch host, _, _ := net.SplitHostPort(addr); {
	case loopback.Is(host):
	case c.ClientProtocolTLS == "":
		return fmt.Errorf("%s: %s is reachable from other machines: set client-protocol-tls: true, or false if you trust the network",
			setting, addr)
	case c.ClientProtocolUsers == "" && !c.Insecure:
		return fmt.Errorf("%s: %s is reachable from other machines, and its clients have no certificates: "+
			"require logins with client-protocol-users: FILE", setting, addr)
	}
	return nil
}

// packGatewayAddr packs a gateway's address into 64 bits. Bits 0 to 15 are the port, and bit 16 is set for TLS. Bits
// 32 to 63 are the IPv4 address, or zero if the gateway has none or listens on all interfaces.
func packGatewayAddr(a *net.TCPAddr, tls bool) uint64 {
	packed := uint64(a.Port)
	if tls {
		packed |= 1 << 16
	}
	if ip := a.IP.To4(); ip != nil && !ip.IsUnspecified() {
		packed |= uint64(binary.BigEndian.Uint32(ip)) << 32
	}
	return packed
}

// unpackGatewayAddr decodes a result of packGatewayAddr into a host:port and the TLS flag. If it holds no IP
// address, the host is taken from nodeAddr, the address of the gateway's node.
func unpackGatewayAddr(packed uint64, nodeAddr string) (at string, tls bool) {
	host, _, _ := net.SplitHostPort(nodeAddr)
	if ip := uint32(packed >> 32); ip != 0 {
		host = net.IP(binary.BigEndian.AppendUint32(nil, ip)).String()
	}
	return net.JoinHostPort(host, strconv.Itoa(int(uint16(packed)))), packed>>16&1 == 1
}

// gatewayNode adapts a node's core and namespaces to the interface aerospike.Node.
type gatewayNode environment

// Lookup implements aerospike.Node.
func (g *gatewayNode) Lookup(nsIndex int, d *record.Digest, dst []byte) (wire.Reply, []byte, bool) {
	const isUse = true // the read counts for LRU eviction
	return g.core.Lookup(nsIndex, d, dst, isUse)
}

// requestPool holds reusable *txn.Request values.
var requestPool = sync.Pool{New: func() any { return new(txn.Request) }}

// Submit implements aerospike.Node.
func (g *gatewayNode) Submit(kind wire.Kind, q *wire.Request, c gateway.Caller, id uint64) {
	r := requestPool.Get().(*txn.Request)
	*r = txn.Request{Request: *q, Kind: kind, FromGateway: true, From: txn.RequestSource{Conn: c, ID: id},
		Deadline: g.monotonicNow().Add(time.Duration(q.DeadlineMS) * time.Millisecond)}
	g.core.Submit(r)
	*r = txn.Request{}
	requestPool.Put(r)
}

// Scan implements aerospike.Node.
func (g *gatewayNode) Scan(q wire.Scan) *wire.ScanReply {
	c := scanPageConn{page: make(chan *wire.ScanReply, 1)}
	g.core.ScanPage(c, q)
	return <-c.page
}

// scanPageConn is a framing.Conn that receives one page of a scan.
type scanPageConn struct {
	framing.Conn
	page chan *wire.ScanReply
}

// Reply implements framing.Conn.
func (c scanPageConn) Reply(_ wire.Header, m framing.Message) { c.page <- m.(*wire.ScanReply) }

// Cluster implements aerospike.Node.
func (g *gatewayNode) Cluster() *aerospike.Cluster {
	c := &aerospike.Cluster{Name: g.cfg.ClusterName, Node: aerospikeName(g.id), Namespaces: make([]aerospike.Namespace, len(g.namespaces))}

	v := g.core.View()
	c.IsMember = v != nil && v.Index(g.id) >= 0 && g.core.HasPartitionMap() && !g.core.IsRemoved()
	if c.IsMember {
		c.Size = len(v.Members)
		c.ViewKey = fmt.Sprintf("%X", v.Key.Tag())
		for i := range v.Members {
			m := &v.Members[i]
			if m.Node == g.id {
				c.Rack = m.Rack.Number()
			} else if packed := g.core.Progress.GatewayOf(m.Node); packed != 0 {
				p := aerospike.Peer{Node: aerospikeName(m.Node)}
				p.Addr, p.TLS = unpackGatewayAddr(packed, m.Addr)
				c.Peers = append(c.Peers, p)
			}
		}
	}

	for i, ns := range g.namespaces {
		c.Namespaces[i] = aerospike.Namespace{
			Name:             ns.cfg.Name,
			DefaultTTL:       ns.cfg.DefaultTTL,
			Strong:           ns.IsStrong(),
			PartitionBitmaps: g.ownedPartitionBitmaps(i, ns),
		}
	}
	return c
}

// ownedPartitionBitmaps returns, for each replica position, a bitmap of the partitions that this node holds in that
// position. Position 0 is the master. A bitmap has one bit for each of the 4096 partitions, the highest bit of a byte
// first.
func (g *gatewayNode) ownedPartitionBitmaps(nsIndex int, ns *namespace) [][512]byte {
	v, replicasOf := g.core.Replicas(nsIndex)
	if v == nil {
		return make([][512]byte, 1)
	}
	bitmaps := make([][512]byte, max(1, min(ns.cfg.ReplicationFactor, len(v.Members))))
	var members []uint16
	for pid := range cluster.Partitions {
		members = replicasOf(pid, members[:0])
		for position, m := range members[:min(len(members), len(bitmaps))] {
			if v.Members[m].Node == g.id {
				bitmaps[position][pid/8] |= 0x80 >> (pid % 8)
			}
		}
	}
	return bitmaps
}

// aerospikeName returns a node's name in the Aerospike protocol: 15 or 16 uppercase hex digits.
func aerospikeName(id cluster.NodeID) string { return fmt.Sprintf("%015X", uint64(id)) }

// NamespaceStats implements aerospike.Node.
func (g *gatewayNode) NamespaceStats(nsIndex int) gateway.NamespaceStats {
	ns := g.namespaces[nsIndex]
	s, st := ns.status(), ns.store.Stats()
	result := gateway.NamespaceStats{
		Records:               s.Records,
		Tombstones:            s.Tombstones,
		UsedBytes:             st.IndexBytes + st.DataBytes,
		LimitBytes:            ns.currentConfig().MemoryLimit,
		Reads:                 s.Reads,
		Writes:                s.Writes - s.Deletes,
		Deletes:               s.Deletes,
		RecordBytes:           s.RecordBytes,
		UnavailablePartitions: s.Unavailable,
		Evicted:               s.Evicted,
		PartitionsToMigrate:   s.Migrations.PartitionsLeft,
		StopWrites:            s.StopWrites,
		OnDevices:             len(ns.cfg.Devices) > 0,
		ReplicationFactor:     ns.cfg.ReplicationFactor,
	}
	for pid := range cluster.Partitions {
		if ns.Routes.Serves(pid) {
			result.MasterRecords += uint64(ns.store.Partition(pid).Records)
		}
	}
	if result.OnDevices {
		result.UsedBytes, result.LimitBytes = 0, 0
		for _, d := range ns.store.Devices() {
			result.UsedBytes += d.UsedBytes
			result.LimitBytes += d.SizeBytes
		}
	}
	return result
}
