// Package headroom is the load driver for Headroom clusters. It submits operations through the
// asynchronous interface of node/client without allocating. It also queries the nodes' status and
// clocks, and fills a cluster for capacity tests. Start reading at Dial, then lane.
package headroom

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/health/poll"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// Driver returns the driver for quic://. It connects with cfg, and takes the addresses and the key
// space from the Spec unless cfg has seeds.
func Driver(cfg Config) target.Driver {
	return target.Driver{
		Schemes:      []string{"quic"},
		AddressForms: []string{"[quic://]HOST:PORT,… (Headroom)"},
		Parse:        parseSpec,
		Open: func(ctx context.Context, s *target.Spec) (target.Target, error) {
			cfg := cfg
			if len(cfg.Seeds) == 0 {
				cfg.Seeds = s.Addrs
				cfg.Set = cmp.Or(cfg.Set, s.KeySpace.String())
			}
			cfg.Connections = cmp.Or(s.Connections, cfg.Connections)
			cfg.Transport = transport.Protocol(s.Transport)
			return Dial(ctx, cfg)
		},
	}
}

func parseSpec(s *target.Spec, _, text string) error {
	if strings.Contains(text, "@") {
		return errors.New("a Headroom cluster takes no user or password: give --credentials")
	}
	text, settings, _ := strings.Cut(text, "?")
	for a := range strings.SplitSeq(text, ",") {
		s.Addrs = append(s.Addrs, strings.TrimSuffix(strings.TrimPrefix(a, "quic://"), "/"))
	}

	const usage = "connections=N (to each node) or transport=quic|tcp|auto"
	err := cmp.Or(target.CheckAddrs(s.Addrs), s.ParseQuery(settings, usage, map[string]*string{"transport": &s.Transport}))
	if err != nil {
		return err
	}
	_, err = transport.ParseProtocol(s.Transport)
	return err
}

// Config selects a cluster and configures its clients.
type Config struct {
	Seeds       []string // host:port of some members
	Credentials string   // the value of --credentials, as certs.ClientDir interprets it
	Insecure    bool
	Namespace   string // default client.DefaultNamespace
	Set         string // the set of all keys; may be empty
	Transport   transport.Protocol
	Connections int // the number of connections to each node, shared by the lanes; default one per core
	ReadFrom    ReadFrom
	Sites       *ClientSites  // nil unless sites are simulated
	DialTimeout time.Duration // as in client.Config, for each client
}

// LoadCredentials returns the credentials of a client, or none if c is insecure.
func (c *Config) LoadCredentials() (certs.Credentials, error) {
	if c.Insecure {
		return certs.Credentials{}, nil
	}
	return certs.LoadClient(c.Credentials)
}

// ExplainRejection names the credentials in the error of a failed handshake, because the user may not have chosen them.
// It returns other errors unchanged.
func (c *Config) ExplainRejection(err error) error {
	if c.Insecure || !errors.Is(err, transport.ErrPeerRejected) {
		return err
	}
	return fmt.Errorf("%w (with the credentials in %s; --credentials DIR selects others)", err, certs.ClientDir(c.Credentials))
}

// ClientSites distributes the lanes round-robin across simulated sites. The source address identifies
// a client's site, and the clients use QUIC.
type ClientSites struct {
	SourceAddrs []netip.Addr          // the source addresses of sites 1, 2, …
	SiteOfNode  func(node uint64) int // the site of a node, by its id
}

// dial opens the UDP socket of client i. It returns nil without sites.
func (s *ClientSites) dial(i int) (net.PacketConn, error) {
	if s == nil {
		return nil, nil
	}
	return net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(s.SourceAddrs[i], 0)))
}

// maxClients limits a Target's clients to the maximum number of lanes. Further clients would stay idle.
const maxClients = 256

// maxConcurrentDials limits the clients that connect at a time, so that a node's handshakes do not time out.
const maxConcurrentDials = 8

// Target is a Headroom cluster. It has several clients, each with one connection to each node, so that
// lanes do not wait for each other. With 64 operations in flight on two cores, that gives 1.2 times
// the throughput of a shared client.
type Target struct {
	client         *client.Client // the first of clients
	clients        []*session     // assigned to lanes round-robin
	numAssigned    atomic.Uint32  // how often a client was assigned to a lane
	namespaceID    uint8
	namespace, set string
	transport      transport.Protocol
	cfg            Config
	incrementBody  []byte       // the request body that increments and reads the counter
	poller         *poll.Poller // opened by the first Inspect
	digests        digestCache
	loops          transport.SharedLoops // see lane.AfterBurst
	sites          *ClientSites          // client i is at site i+1
}

// Dial connects to a cluster. The context applies only to connecting.
func Dial(ctx context.Context, cfg Config) (*Target, error) {
	if cfg.Namespace == "" {
		cfg.Namespace = client.DefaultNamespace
	}
	increment, err := wire.AppendOps(nil, cfg.Set, record.Value{}, []record.Op{
		{Kind: record.OpAdd, Bin: target.CounterBin, Value: record.Int(1)}, {Kind: record.OpRead, Bin: target.CounterBin}})
	if err != nil {
		return nil, err
	}

	t := &Target{cfg: cfg, namespace: cfg.Namespace, set: cfg.Set, incrementBody: increment, transport: cfg.Transport, sites: cfg.Sites}
	if err := t.dialClients(ctx); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	if err := cfg.ReadFrom.check(t.client.Members()); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	if t.namespaceID, err = t.client.NamespaceIndex(cfg.Namespace); err != nil {
		return nil, errors.Join(fmt.Errorf("%w; choose one with --namespace: %s", err, namespaceNames(t.client)), t.Close())
	}
	return t, nil
}

// dialClients connects the first client, which shows that the cluster is reachable, and then the
// others concurrently.
func (t *Target) dialClients(ctx context.Context) error {
	n := min(cmp.Or(t.cfg.Connections, runtime.GOMAXPROCS(0)), maxClients)
	if t.sites != nil {
		n = len(t.sites.SourceAddrs)
	}

	all := make([]*session, n)
	errs := make([]error, n)
	if all[0], errs[0] = t.dialClient(ctx, 0); errs[0] != nil {
		return errs[0]
	}

	var wg sync.WaitGroup
	for first := 1; first <= maxConcurrentDials; first++ {
		wg.Go(func() {
			for i := first; i < n; i += maxConcurrentDials {
				if all[i], errs[i] = t.dialClient(ctx, i); errs[i] != nil {
					return
				}
			}
		})
	}
	wg.Wait()

	t.client = all[0].Client
	t.clients = slices.DeleteFunc(all, func(s *session) bool { return s == nil })
	return cmp.Or(errs...)
}

// dialClient connects client i.
func (t *Target) dialClient(ctx context.Context, i int) (*session, error) {
	cfg := &t.cfg
	s := new(session)
	if t.sites != nil {
		s.site = i + 1
	}
	creds, err := cfg.LoadCredentials()
	if err != nil {
		return nil, err
	}
	sock, err := t.sites.dial(i)
	if err != nil {
		return nil, err
	}

	s.Client, err = client.Dial(transport.WithSharedLoops(ctx, &t.loops), client.Config{
		PacketConn:  sock,
		Seeds:       cfg.Seeds,
		Identity:    creds,
		Insecure:    cfg.Insecure,
		Name:        "loadgen",
		Namespace:   cfg.Namespace,
		Transport:   cfg.Transport,
		DialTimeout: cfg.DialTimeout,
		ReadZone:    cfg.ReadFrom.zoneOf(i),
		AfterDone:   s.afterDone,
		ManualFlush: true,
	})
	if err != nil {
		return nil, cfg.ExplainRejection(err)
	}
	return s, nil
}

func namespaceNames(c *client.Client) string {
	var names []string
	for _, ns := range c.Map().Namespaces {
		if ns.Name != "" {
			names = append(names, ns.Name)
		}
	}
	return strings.Join(names, ", ")
}

// Close implements target.Target.
func (t *Target) Close() error {
	var errs []error
	if t.poller != nil {
		errs = append(errs, t.poller.Close())
	}
	for _, c := range t.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// SharedConnections implements target.Multiplexer.
func (t *Target) SharedConnections() int { return len(t.clients) }

// LoadBatchSize implements target.Batcher. With 256 records each node gets enough of them for its
// replicas to share packets.
func (t *Target) LoadBatchSize() int { return 256 }

// ReportsStages implements target.StageReporter. Nodes report the stages of every kind of operation.
func (t *Target) ReportsStages(target.Kind) bool { return true }

// Linearizable implements target.Linearizable. It is true for a strong-consistency namespace, which a
// client recognizes after its first write.
func (t *Target) Linearizable() bool {
	return slices.ContainsFunc(t.clients, func(c *session) bool { return c.Strong(t.namespace) })
}

// Expiry implements target.Expirer.
func (t *Target) Expiry(ctx context.Context, key uint64) (at time.Time, found bool, err error) {
	rec, err := t.client.GetHeader(ctx, client.Key{Set: t.set, Value: record.Int(int64(key))})
	if errors.Is(err, client.ErrNotFound) {
		return at, false, nil
	}
	if err == nil && rec.Expiry != 0 {
		at = time.Unix(int64(rec.Expiry), 0)
	}
	return at, err == nil, err
}

// Settings implements target.SettingsReporter.
func (t *Target) Settings() map[string]string {
	s := map[string]string{
		"client":        "headroom/node/client",
		"connections":   strconv.Itoa(len(t.clients)) + " per node, multiplexed",
		"transport":     cmp.Or(string(t.transport), "auto"),
		"read_retries":  "until the deadline",
		"write_retries": "until the deadline, if not applied; also an unconditional put, delete or touch in doubt, in an AP namespace",
		"put":           target.PutSemanticsText,
		"batch":         "one request per node, concurrently",
	}
	if t.cfg.ReadFrom != (ReadFrom{}) {
		s["read_from"] = t.cfg.ReadFrom.String()
	}
	return s
}
