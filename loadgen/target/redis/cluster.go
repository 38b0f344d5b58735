package redis

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/node/timer"
)

// cluster is a router whose slots can move: a Redis Cluster, or a primary behind Sentinels.
type cluster struct {
	stream.Router
	// slotMapSource is the node that sent the latest map. It is queried before the others, because a
	// node that does not respond delays a failover by a timeout. Only refreshSlots uses it.
	slotMapSource string
	ctx           context.Context // stops the background goroutines in wg
	cancel        context.CancelFunc

	mu             sync.Mutex // guards all below
	refreshing     bool       // a background refresh of the slot map is running
	refreshPending bool       // another refresh was requested meanwhile
	stalledNodes   []string   // nodes that leave requests unanswered
	sentinels      []string   // the Sentinels that are polled, starting with the one that first reported the primary
	wg             sync.WaitGroup

	// servers caches a *stream.Server for each address and announced host name, because a Server remembers its round-trip time.
	servers sync.Map
}

func newCluster(s *target.Spec, m *stream.SlotMap) *cluster {
	c := new(cluster)
	c.Spec = s
	c.Server = c.serverAt
	c.Refresh = c.refreshSlots
	c.MayRetry = isRetried
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.Slots.Store(m)
	return c
}

// Close implements target.Target.
func (c *cluster) Close() error {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.wg.Wait()
	return nil
}

func (c *cluster) serverAt(addr string) *stream.Server {
	announced := c.Slots.Load().Hostnames[addr]
	s, _ := c.servers.LoadOrStore([2]string{addr, announced}, newServer(specFor(c.Spec, addr, announced), true))
	return s.(*stream.Server)
}

// specFor returns the spec of the server at addr, which need not be listed in base. announced is the host
// name that the server announces, if known.
func specFor(base *target.Spec, addr, announced string) *target.Spec {
	s := stream.SpecForServer(base, addr)
	if s.TLS != nil && !slices.Contains(base.Addrs, addr) {
		host, _, _ := net.SplitHostPort(addr)
		seed, _, _ := net.SplitHostPort(base.Addrs[0])
		s.TLS = tlsForDiscoveredServer(s.TLS, host, announced, seed)
	}
	return s
}

// Settings implements target.SettingsReporter.
func (c *cluster) Settings() map[string]string {
	settings := c.serverAt(c.Spec.Addrs[0]).Settings()
	if c.Spec.Sentinel != "" {
		settings["failover"] = fmt.Sprintf("polls each Sentinel every %v; a write rejected with READONLY waits for the new primary", sentinelPollInterval)
		return settings
	}
	settings["redirects"] = fmt.Sprintf("MOVED and ASK; after %d of them or TRYAGAIN, retried until the deadline", stream.MaxRedirects)
	settings["slot_refresh"] = fmt.Sprintf("after a redirect, an error or a stall, at most every %v", minRefreshInterval)
	if !c.Spec.FindReplicas {
		settings["read_from"] = "masters"
	}
	return settings
}

// checkPrimaries logs in at every primary, so that a wrong certificate, password or announced
// address is reported before the load starts.
func (c *cluster) checkPrimaries(ctx context.Context) error {
	if c.Spec.AcceptFailing {
		return nil
	}

	nodes := c.Slots.Load().Nodes
	errs := stream.ForEachAddr(ctx, nodes, func(ctx context.Context, i int) error {
		s := c.Server(nodes[i])
		return s.Exchange(ctx, s.Protocol.NewCodec().Handshake)
	})
	for i, err := range errs {
		if err != nil {
			return fmt.Errorf("the cluster's primary %s: %w", nodes[i], err)
		}
	}
	return nil
}

// minRefreshInterval is the shortest interval between requests for the slot map.
const minRefreshInterval = 100 * time.Millisecond

// refreshSlots updates the slot map of a cluster in the background. It queries the node at addr first, unless addr
// is empty. It repeats while requests are waiting for a node, because another node may take over. With
// Sentinels, which are polled anyway, it only resends the waiting requests.
func (c *cluster) refreshSlots(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refreshPending = true
	if c.refreshing || c.ctx.Err() != nil {
		return
	}

	c.refreshing = true
	c.refreshPending = false
	c.wg.Go(func() {
		for again := true; again; {
			if c.Spec.Sentinel == "" {
				c.fetchSlotsFromAny(addr)
				addr = ""
			}
			c.ResendWaiting()
			c.refreshReplicas()

			open := timer.Sleep(c.ctx, minRefreshInterval)
			waiting := c.ResendWaiting()
			c.mu.Lock()
			again = open && (waiting || c.refreshPending)
			c.refreshing = again
			c.refreshPending = false
			c.mu.Unlock()
		}
	})
}

// watchStalls refreshes the slot map while a node leaves requests unanswered. A node that hangs
// causes no error before the deadline of its requests, which may be long after its failover.
func (c *cluster) watchStalls() {
	for timer.Sleep(c.ctx, minRefreshInterval) {
		stalled := c.PollStalledServers()
		c.mu.Lock()
		c.stalledNodes = stalled
		c.mu.Unlock()
		if len(stalled) > 0 {
			c.refreshSlots("")
		}
	}
}

// fetchSlotsFromAny updates the slot map from the first node that responds. It tries stalled nodes last,
// because each costs a timeout.
func (c *cluster) fetchSlotsFromAny(first string) {
	c.mu.Lock()
	stalled := c.stalledNodes
	c.mu.Unlock()

	m := c.Slots.Load()
	nodes := slices.Clone(m.Nodes)
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	sources := slices.Concat([]string{first, c.slotMapSource}, nodes, m.Replicas, c.Spec.Addrs)
	sources = slices.DeleteFunc(sources, func(a string) bool { return slices.Contains(stalled, a) })

	tried := map[string]bool{"": true} // skips first and slotMapSource if they are empty
	for _, addr := range append(sources, stalled...) {
		if !tried[addr] && c.fetchSlots(addr) == nil {
			return
		}
		tried[addr] = true
	}
}

// fetchSlots updates the slot map from the node at addr.
func (c *cluster) fetchSlots(addr string) error {
	s := c.Server(addr)
	return s.Query(c.ctx, func(rw *bufio.ReadWriter) error {
		r, err := query(rw, "CLUSTER", "SLOTS")
		if err = cmp.Or(err, r.err); err != nil {
			return err
		}
		m, err := parseSlots(r, addr)
		if err != nil {
			return err
		}
		c.Slots.Store(m)

		// A node that is cut off from the others never learns of its successor, so the next refresh tries a random node.
		c.slotMapSource = addr
		if info, _ := query(rw, "CLUSTER", "INFO"); serverinfo.ParseRedis(info.text)["cluster_state"] == "fail" {
			c.slotMapSource = ""
		}
		return nil
	})
}

// sameCluster reports whether two maps have a master in common.
func sameCluster(m, other *stream.SlotMap) bool {
	return slices.ContainsFunc(m.IDs, func(id string) bool { return slices.Contains(other.IDs, id) })
}

// parseSlotNode parses a node entry of a slot range (host, port, ID and metadata), records its host name in m, and
// returns its address.
func parseSlotNode(m *stream.SlotMap, node []respReply, from string) string {
	addr := stream.FillMissingHost(net.JoinHostPort(node[0].text, node[1].text), from)
	if len(node) > 3 && node[3].fields()["hostname"] != "" {
		m.Hostnames[addr] = node[3].fields()["hostname"]
	}
	return addr
}

// parseSlots parses the reply to CLUSTER SLOTS, which lists the first slot, the last slot, the master and the
// replicas of each range. from is the address of the queried node; its host is used for entries that have
// none.
func parseSlots(r respReply, from string) (*stream.SlotMap, error) {
	m := &stream.SlotMap{Hostnames: map[string]string{}}
	for i := range m.Owner {
		m.Owner[i] = -1
	}

	for _, entry := range r.elements {
		if len(entry.elements) < 3 || len(entry.elements[2].elements) < 2 {
			return nil, errors.New("redis: CLUSTER SLOTS has a range without a master")
		}
		first, ok1 := stream.ParseUint([]byte(entry.elements[0].text))
		last, ok2 := stream.ParseUint([]byte(entry.elements[1].text))
		if !ok1 || !ok2 || first > last || last >= stream.NumSlots {
			return nil, fmt.Errorf("redis: CLUSTER SLOTS has the range %.20q to %.20q", entry.elements[0].text, entry.elements[1].text)
		}

		// A master can own many ranges. It is added, with its replicas, at the first one.
		master := entry.elements[2].elements
		addr := parseSlotNode(m, master, from)
		owner := slices.Index(m.Nodes, addr)
		if owner < 0 {
			owner = len(m.Nodes)
			m.Nodes = append(m.Nodes, addr)
			m.IDs = append(m.IDs, master[min(2, len(master)-1)].text) // servers before 4.0 send no ID
			var replicas []string
			for _, replica := range entry.elements[3:] {
				if len(replica.elements) >= 2 {
					replicas = append(replicas, parseSlotNode(m, replica.elements, from))
				}
			}
			m.Replicas = append(m.Replicas, replicas...)
			m.ReadReplicas = append(m.ReadReplicas, replicas)
		}

		for slot := first; slot <= last; slot++ {
			m.Owner[slot] = int16(owner)
		}
	}

	if len(m.Nodes) == 0 {
		return nil, errors.New("redis: the cluster has no slots yet: create it with redis-cli --cluster create")
	}
	return m, nil
}

// tlsForDiscoveredServer returns the TLS configuration for a server that was discovered through a cluster or a
// Sentinel. The server's certificate may match its host, the host name that it announces, or the name of the
// whole cluster, which is base.ServerName or else seed.
func tlsForDiscoveredServer(base *tls.Config, host, announced, seed string) *tls.Config {
	cfg := base.Clone()
	shared := cmp.Or(base.ServerName, seed)
	names := []string{host, cmp.Or(announced, host), shared}
	firstMatchOrHost := func(matches func(string) bool) string { return names[max(0, slices.IndexFunc(names, matches))] }
	if cfg.ServerName == "" { // ServerName is sent as SNI, which cannot be an IP address
		cfg.ServerName = firstMatchOrHost(func(name string) bool { return net.ParseIP(name) == nil })
	}
	if base.InsecureSkipVerify {
		return cfg
	}

	cfg.InsecureSkipVerify = true // crypto/tls checks a single name; VerifyConnection replaces it
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates // never empty on the client side

		// Verify the first name that the certificate covers. If it covers none, the error names the host.
		options := x509.VerifyOptions{Roots: base.RootCAs, Intermediates: x509.NewCertPool(),
			DNSName: firstMatchOrHost(func(name string) bool { return chain[0].VerifyHostname(name) == nil })}
		for _, c := range chain[1:] {
			options.Intermediates.AddCert(c)
		}
		if _, err := chain[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return nil
	}
	return cfg
}
