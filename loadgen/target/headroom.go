package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/wire"
)

const (
	// closeGrace is how long Close waits for operations in flight beyond their
	// deadlines.
	closeGrace = 5 * time.Second
	// valueBin holds the value of every record, counterBin what operate counts.
	valueBin   = "v"
	counterBin = "n"
)

// HeadroomConfig says which cluster to load.
type HeadroomConfig struct {
	Seeds       []string // host:port of some members
	Credentials string   // directory of a client's credentials, or of a development cluster
	Insecure    bool
	Namespace   string // default client.DefaultNamespace
	Set         string // of all keys, may be empty
	InFlight    int    // limit per connection, default the client's
	Transport   transport.Protocol
	Connections int // to each node, shared by the lanes; default one for each core, at most connectionsUsual
	ReadFrom    ReadFrom
	Sites       *ClientSites // nil: the clients stand nowhere in particular
}

// ClientSites puts clients at several sites, the lanes in turn. What they send is told by
// the address that it comes from, and goes by QUIC.
type ClientSites struct {
	From []netip.Addr          // of the clients at site 1, 2, …
	Of   func(node uint64) int // the site of a node, by its id
}

// dial opens the UDP socket of client i, nil without sites.
func (s *ClientSites) dial(i int) (net.PacketConn, error) {
	if s == nil {
		return nil, nil
	}
	return net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(s.From[i], 0)))
}

// connectionsUsual bounds the connections to each node that nobody asked for.
const connectionsUsual = 8

// Headroom is a Headroom cluster behind native clients. Each has one connection to each
// node. With one for each lane, lanes do not wait for each other: 1.2 times the
// operations with 64 in flight on two cores.
type Headroom struct {
	client    *client.Client   // the first
	clients   []*client.Client // of the lanes, in turn
	lanes     atomic.Uint32    // opened so far
	namespace uint8
	name, set string
	transport transport.Protocol
	cfg       HeadroomConfig
	count     []byte       // body of an operate: add one, read
	asker     *StatusAsker // opened by the first Inspect
	answers   answers
	digests   digests      // of the keys of set
	sites     *ClientSites // client i is at site i+1
}

// DialHeadroom connects to a cluster; it waits as long as ctx lets it.
func DialHeadroom(ctx context.Context, cfg HeadroomConfig) (*Headroom, error) {
	if cfg.Namespace == "" {
		cfg.Namespace = client.DefaultNamespace
	}
	cfg.Credentials = ClientOf(cfg.Credentials)
	count, err := wire.AppendOps(nil, cfg.Set, record.Value{}, []record.Op{
		{Kind: record.OpAdd, Bin: counterBin, Value: record.Int(1)}, {Kind: record.OpRead, Bin: counterBin}})
	if err != nil {
		return nil, err
	}
	h := &Headroom{cfg: cfg, name: cfg.Namespace, set: cfg.Set, count: count, transport: cfg.Transport, sites: cfg.Sites}
	clients := cmp.Or(cfg.Connections, min(runtime.GOMAXPROCS(0), connectionsUsual))
	if h.sites != nil {
		clients = len(h.sites.From)
	}
	for i := range clients {
		sock, err := h.sites.dial(i)
		if err != nil {
			return nil, errors.Join(err, h.Close())
		}
		c, err := client.Dial(ctx, client.Config{PacketConn: sock, Seeds: cfg.Seeds, Credentials: cfg.Credentials, Insecure: cfg.Insecure,
			Name: "loadgen", Namespace: cfg.Namespace, MaxInFlight: cfg.InFlight, Transport: cfg.Transport, ReadZone: cfg.ReadFrom.zoneOf(i)})
		if err != nil {
			return nil, errors.Join(err, h.Close())
		}
		h.clients = append(h.clients, c)
	}
	h.client = h.clients[0]
	if err := cfg.ReadFrom.check(h.client.Members()); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	if h.namespace, err = h.client.NamespaceIndex(cfg.Namespace); err != nil {
		return nil, errors.Join(fmt.Errorf("%w; choose one with --namespace: %s", err, namespaceNames(h.client)), h.Close())
	}
	return h, nil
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

// Close implements Target.
func (h *Headroom) Close() error {
	var errs []error
	if h.asker != nil {
		errs = append(errs, h.asker.Close())
	}
	for _, c := range h.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// Members lists the cluster's nodes as the client knows them.
func (h *Headroom) Members() []client.Member { return h.client.Members() }

// LoadBatch implements Batcher. With 256 records each node gets enough of them for its
// replicas to share packets.
func (h *Headroom) LoadBatch() int { return 256 }

// NewLane implements Target.
func (h *Headroom) NewLane(inFlight int, complete func(*Result)) (Lane, error) {
	i := int(h.lanes.Add(1)-1) % len(h.clients)
	l := &headroomLane{h: h, client: h.clients[i], complete: complete, limit: inFlight}
	if h.sites != nil {
		l.site = i + 1
	}
	l.slow = newSlowLane(min(inFlight, slowHelpers), complete, l.doSlow)
	return l, nil
}

// headroomLane keeps the calls of one lane for reuse.
type headroomLane struct {
	h        *Headroom
	client   *client.Client
	complete func(*Result)
	limit    int
	site     int       // where its client is, 0 without sites
	slow     *slowLane // of scans and batches

	mu     sync.Mutex // guards all below; never held while calling out
	free   []*headroomCall
	told   []*Result // for completions, as complete may keep none
	made   int
	active int           // calls whose callback has not returned
	drain  chan struct{} // set by Close, closed when active is zero
}

// headroomCall is a client.Call with its own memory for the body.
type headroomCall struct {
	client.Call
	lane    *headroomLane
	token   uint64
	kind    Kind
	bins    []record.Bin
	ops     []record.Op
	sampled client.Stages // of a sampled operation
}

func (l *headroomLane) take() *headroomCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.free); n > 0 {
		c := l.free[n-1]
		l.free = l.free[:n-1]
		l.active++
		return c
	}
	if l.made == l.limit {
		return nil
	}
	l.made++
	l.active++
	c := &headroomCall{lane: l}
	c.Namespace, c.Queued = l.h.namespace, true
	c.Done = c.done
	return c
}

// give makes c free for the next Submit. The Result that it returns is the
// caller's until ended.
func (l *headroomLane) give(c *headroomCall) *Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, c)
	if n := len(l.told); n > 0 {
		r := l.told[n-1]
		l.told = l.told[:n-1]
		return r
	}
	return &Result{}
}

// ended counts a call as over.
func (l *headroomLane) ended(r *Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.told = append(l.told, r)
	if l.active--; l.active == 0 && l.drain != nil {
		close(l.drain)
	}
}

// Submit implements Lane.
func (l *headroomLane) Submit(op *Op) error {
	if op.Kind == Scan || op.Kind == BatchRead || op.Kind == BatchWrite {
		return l.slow.submit(op)
	}
	c := l.take()
	if c == nil {
		return ErrFull
	}
	digest, err := l.h.digests.of(l.h.set, op.Key)
	if err == nil {
		err = c.fill(op, digest)
	}
	if err == nil {
		err = l.client.Submit(&c.Call)
	}
	if err != nil {
		l.ended(l.give(c))
		if errors.Is(err, client.ErrBusy) {
			return ErrFull
		}
	}
	return err
}

// fill makes c the request of op.
func (c *headroomCall) fill(op *Op, digest record.Digest) (err error) {
	c.token, c.kind, c.Digest, c.Deadline = op.Token, op.Kind, digest, op.Budget
	c.TTL, c.Body, c.Stages = wire.TTLDefault, c.Body[:0], nil
	if op.Sample {
		c.Stages = &c.sampled
	}
	switch op.Kind {
	case Read, ReadCounter, ReadHash:
		c.Kind = wire.KindGet
	case Delete, DeleteCounter:
		c.Kind = wire.KindDelete
	case Touch, TouchCounter:
		c.Kind, c.TTL = wire.KindTouch, op.wireTTL()
	case Operate:
		c.Kind, c.TTL = wire.KindOperate, wire.TTLKeep
		c.Body = append(c.Body, c.lane.h.count...)
	case Write:
		return c.put(op, append(c.bins[:0], record.Bin{Name: valueBin, Value: record.Bytes(op.Value)}))
	case WriteCounter:
		return c.put(op, append(c.bins[:0], record.Bin{Name: counterBin, Value: record.Int(1)}))
	case WriteHash:
		c.bins = c.bins[:0]
		for i := range op.Fields {
			c.bins = append(c.bins, op.Fields[i].bin())
		}
		return c.put(op, c.bins)
	default:
		if op.Kind == ReadFields && len(op.Fields) > record.MaxOps { // more than one request may name
			c.Kind = wire.KindGet
			break
		}
		if c.Kind, c.TTL = wire.KindOperate, wire.TTLKeep; op.Kind == WriteFields {
			c.TTL = op.wireTTL()
		}
		c.ops = appendFieldOps(c.ops[:0], op)
		c.Body, err = wire.AppendOps(c.Body, c.lane.h.set, record.Value{}, c.ops)
	}
	return err
}

// put makes c the request that replaces a record with bins.
func (c *headroomCall) put(op *Op, bins []record.Bin) (err error) {
	c.Kind, c.TTL, c.bins = wire.KindPut, op.wireTTL(), bins
	c.Body, err = record.AppendBody(c.Body, c.lane.h.set, record.Value{}, bins)
	return err
}

// wireTTL returns the TTL of a write or touch in Headroom's protocol.
func (op *Op) wireTTL() uint32 {
	if op.KeepTTL {
		return wire.TTLKeep
	}
	return ttlSeconds(op.TTL)
}

// ttlSeconds is a time to live as the wire has it; zero is the namespace's.
func ttlSeconds(ttl time.Duration) uint32 {
	switch ttl {
	case 0:
		return wire.TTLDefault
	case NoExpiry:
		return wire.TTLNever
	}
	return wholeSeconds(ttl)
}

// done is the client's callback.
func (c *headroomCall) done(*client.Call) {
	r := Result{Token: c.token, Outcome: outcome(c.Err), Err: c.Err}
	bins, gotRecord := c.Bins, r.Outcome == OK && c.Kind == wire.KindGet
	if r.Outcome == OK && c.Kind == wire.KindOperate && c.kind == ReadFields {
		r.setReadBins(c.Bins)
	} else if r.Outcome == OK && c.kind == Operate {
		if bin, _, err := record.ReadBin(c.Bins); err == nil {
			r.Count, _ = bin.Value.Int()
		}
	}
	if r.Outcome == NotFound {
		r.Err = nil
	}
	if c.Stages != nil && c.Stages.Known {
		stages := told(c.Call.Stages)
		r.Stages = &stages
	}
	// Given back first, so that who is told of the free place finds it; what r
	// points to is the connection's and outlives this callback only.
	l := c.lane
	if r.Outcome == OK || r.Outcome == NotFound {
		l.h.answers.add(c.Node)
		if l.h.sites != nil {
			r.Site = l.h.sites.Of(uint64(c.Node))
		}
	}
	kind := c.kind
	told := l.give(c)
	r.Fields = told.Fields
	if *told = r; gotRecord {
		told.setBins(bins)
		told.findCounter(kind)
	}
	l.complete(told)
	clear(told.Fields)
	*told = Result{Fields: told.Fields[:0]}
	l.ended(told)
}

// Sampled implements Stager: nodes tell of every kind.
func (h *Headroom) Sampled(Kind) bool { return true }

// told is what client and node tell of a sampled operation.
func told(s *client.Stages) Stages {
	n := &s.Node
	return Stages{Node: s.From.String(), D: [NumStages]time.Duration{StageWait: s.Wait, StageSend: s.Send, StageQueue: n.Queue,
		StageAdmission: n.Admission, StageStorage: n.Storage, StageReplication: n.Replication, StageDurable: n.Durable,
		StageForward: n.Forward, StageReply: n.Reply, StageNetwork: s.Network, StageReceive: s.Receive}}
}

// outcome maps the client's errors, which are unwrapped in a Call.
func outcome(err error) Outcome {
	switch {
	case err == nil:
		return OK
	case errors.Is(err, client.ErrNotFound):
		return NotFound
	case errors.Is(err, client.ErrInDoubt):
		return InDoubt
	}
	return Failed
}

// Site implements Sited.
func (l *headroomLane) Site() int { return l.site }

// Flush implements Lane.
func (l *headroomLane) Flush() { l.client.Flush() }

// Close implements Lane. Operations in flight end by their deadlines.
func (l *headroomLane) Close() error {
	l.slow.close()
	l.mu.Lock()
	drain := make(chan struct{})
	l.drain = drain
	if l.active == 0 {
		close(drain)
	}
	l.mu.Unlock()
	select {
	case <-drain:
		return nil
	case <-time.After(closeGrace):
		return errors.New("target: the client did not complete all operations")
	}
}

// ClientOf is where a client's credentials are: the directory of a development
// cluster has them in "client".
func ClientOf(dir string) string {
	dev := filepath.Join(dir, "client")
	if _, err := os.Stat(filepath.Join(dev, "client.crt")); dir != "" && err == nil {
		return dev
	}
	return dir
}

// Linearizable implements the interface: a strong namespace promises it. A client knows
// after its first write.
func (h *Headroom) Linearizable() bool {
	return slices.ContainsFunc(h.clients, func(c *client.Client) bool { return c.Strong(h.name) })
}
