package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"
)

const (
	// aerospikePartitions is fixed by the protocol.
	aerospikePartitions = 4096
	// aerospikeHelpers is how many operations of a lane are at the servers at a
	// time, each with a goroutine and a connection: 80,000 a second that take 50 ms.
	aerospikeHelpers = 4096
	// spareFiles are the descriptors that are left for everything else.
	spareFiles = 64
)

// aerospikeStore is what this driver uses of *as.Client.
type aerospikeStore interface {
	Get(*as.BasePolicy, *as.Key, ...string) (*as.Record, as.Error)
	PutBins(*as.WritePolicy, *as.Key, ...*as.Bin) as.Error
	Delete(*as.WritePolicy, *as.Key) (bool, as.Error)
	Touch(*as.WritePolicy, *as.Key) as.Error
	Operate(*as.WritePolicy, *as.Key, ...*as.Operation) (*as.Record, as.Error)
	BatchOperate(*as.BatchPolicy, []as.BatchRecordIfc) as.Error
	ScanPartitions(*as.ScanPolicy, *as.PartitionFilter, string, string, ...string) (*as.Recordset, as.Error)
	Close()
}

// Aerospike is an Aerospike cluster behind its official Go client. That client
// has no asynchronous path: each operation in flight holds a goroutine and a
// connection, and allocates. The generator's own cost is therefore some
// microseconds per operation more than with the other drivers; lateness and
// service time show what of it matters.
type Aerospike struct {
	store     aerospikeStore
	client    *as.Client // the same as store; nil if store is a fake
	policy    *as.ClientPolicy
	namespace string
	set       KeySpace
	helpers   int                                                // of each lane: no more than there are connections for
	tables    func(context.Context) ([]map[string]string, error) // of each node
	loadBatch int                                                // see LoadBatch

	connect func()     // opens a connection to each node; nil: not needed
	mu      sync.Mutex // guards all below
	serving int        // helpers of all lanes
	opened  int        // connections to each node that were opened for them
}

// DialAerospike connects to a cluster; it waits as long as ctx lets it.
func DialAerospike(ctx context.Context, cfg StreamConfig, namespace string) (*Aerospike, error) {
	policy := aerospikePolicy(&cfg)
	var hosts []*as.Host
	for _, a := range cfg.Addrs {
		host, port, err := net.SplitHostPort(a)
		if err != nil {
			return nil, err
		}
		n, err := strconv.Atoi(port)
		if err != nil {
			return nil, err
		}
		h := as.NewHost(host, n)
		if cfg.TLS != nil {
			h.TLSName = cmp.Or(cfg.TLS.ServerName, host)
		}
		hosts = append(hosts, h)
	}
	if cfg.TLS != nil { // the client would tell of a lost connection only, or wait for ever
		c, err := dialAny(ctx, cfg.Addrs, cfg.TLS)
		if err != nil {
			return nil, fmt.Errorf("aerospike: %w", err)
		}
		c.Close()
	}
	c, err := connectAerospike(ctx, policy, hosts)
	switch {
	case err == nil:
	case cfg.TLS == nil && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return nil, fmt.Errorf("aerospike: %w", errHungUp)
	default:
		return nil, aerospikeError(err)
	}
	a := &Aerospike{store: c, client: c, policy: policy, namespace: namespace, set: cfg.KeySpace,
		helpers: max(1, min(aerospikeHelpers, policy.ConnectionQueueSize/runtime.GOMAXPROCS(0)))}
	if !slices.ContainsFunc(c.GetNodes(), func(n *as.Node) bool { return !n.SupportsBatchAny() }) {
		a.loadBatch = 256
	}
	a.connect = func() { _, _ = c.WarmUp(1) } // an error shows at the first operation
	a.tables = func(ctx context.Context) ([]map[string]string, error) { return aerospikeTables(ctx, c, namespace) }
	return a, nil
}

// connectAerospike discovers the cluster. The client allows discovery only policy.Timeout,
// which a distant cluster or a login can exceed. Each timeout doubles it, until ctx ends.
func connectAerospike(ctx context.Context, policy *as.ClientPolicy, hosts []*as.Host) (*as.Client, as.Error) {
	deadline, _ := ctx.Deadline()
	for {
		attempt := *policy
		c, err := as.NewClientWithPolicyAndHost(&attempt, hosts...)
		if err == nil || !err.Matches(types.TIMEOUT) || ctx.Err() != nil || time.Until(deadline) < 2*policy.Timeout {
			return c, err
		}
		policy.Timeout *= 2
	}
}

// prepare opens a connection to each node for one more helper, which has one
// operation at a time, unless an earlier lane has left some.
func (a *Aerospike) prepare() {
	a.mu.Lock()
	a.serving++
	more := a.serving > a.opened
	a.opened = max(a.opened, a.serving)
	a.mu.Unlock()
	if more && a.connect != nil {
		a.connect()
	}
}

// LoadBatch implements Batcher. Servers before 6.0 take no batches of writes.
func (a *Aerospike) LoadBatch() int { return a.loadBatch }

// Connections implements Connector: they are opened as needed, and these are
// the least that make sense.
func (a *Aerospike) Connections(inFlight int) int { return min(inFlight, spareFiles) }

// Evicted implements Evicter.
func (a *Aerospike) Evicted(ctx context.Context) (sum int64, err error) {
	list, err := a.tables(ctx)
	for _, table := range list {
		if text, ok := table["evicted_objects"]; ok {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				return sum, err
			}
			sum += n
		}
	}
	return sum, err
}

// Close implements Target.
func (a *Aerospike) Close() error { a.store.Close(); return nil }

// NewLane implements Target.
func (a *Aerospike) NewLane(inFlight int, complete func(*Result)) (Lane, error) {
	l := &aerospikeLane{a: a, complete: complete}
	l.slow = newSlowLane(min(inFlight, a.helpers), complete, l.do)
	l.slow.prepare = a.prepare
	return l, nil
}

type aerospikeLane struct {
	a        *Aerospike
	complete func(*Result)
	slow     *slowLane
}

// Submit implements Lane.
func (l *aerospikeLane) Submit(op *Op) error { return l.slow.submit(op) }

// Flush implements Lane.
func (l *aerospikeLane) Flush() {}

// Close implements Lane.
func (l *aerospikeLane) Close() error {
	l.slow.close()
	l.a.mu.Lock()
	defer l.a.mu.Unlock()
	l.a.serving -= int(l.slow.started.Swap(0))
	return nil
}

// do executes op on a helper's goroutine.
func (l *aerospikeLane) do(op *Op, r *Result) {
	key, err := l.a.key(op.Key)
	if err == nil {
		err = l.execute(op, key, r)
	}
	if err != nil {
		r.Outcome, r.Err = aerospikeOutcome(err)
	}
}

func (a *Aerospike) key(k uint64) (*as.Key, as.Error) {
	return as.NewKey(a.namespace, a.set.String(), int64(k))
}

func (l *aerospikeLane) execute(op *Op, key *as.Key, r *Result) as.Error {
	s := l.a.store
	switch op.Kind {
	case Read, ReadCounter, ReadHash:
		rec, err := s.Get(readPolicy(op), key)
		if err == nil {
			r.setAerospikeBins(rec)
			r.findCounter(op.Kind)
		}
		return err
	case Write:
		return s.PutBins(putPolicy(op), key, as.NewBin(valueBin, op.Value))
	case WriteCounter:
		return s.PutBins(putPolicy(op), key, as.NewBin(counterBin, 1))
	case WriteHash, ReadFields, WriteFields, DeleteFields, IncrementField:
		return l.executeHash(op, key, r)
	case Delete, DeleteCounter:
		found, err := s.Delete(writePolicy(op, 0), key)
		if !found {
			r.Outcome = NotFound
		}
		return err
	case Touch, TouchCounter:
		return s.Touch(writePolicy(op, op.TTL), key)
	case Operate:
		p := writePolicy(op, 0)
		p.Expiration = as.TTLDontUpdate
		rec, err := s.Operate(p, key, as.AddOp(as.NewBin(counterBin, 1)), as.GetBinOp(counterBin))
		if err == nil {
			r.Count = aerospikeCount(rec.Bins[counterBin])
		}
		return err
	case Scan:
		return l.scan(op, key, r)
	case BatchRead, BatchWrite:
		return l.batch(op, r)
	}
	return nil
}

// batch sends one BatchOperate and reports each of its records.
func (l *aerospikeLane) batch(op *Op, r *Result) as.Error {
	list := make([]as.BatchRecordIfc, len(op.Keys))
	for i, k := range op.Keys {
		key, err := l.a.key(k)
		if err != nil {
			return err
		}
		if op.Kind == BatchRead {
			list[i] = as.NewBatchRead(nil, key, []string{valueBin})
			continue
		}
		list[i] = as.NewBatchWrite(batchPutPolicy(op), key, as.PutOp(as.NewBin(valueBin, op.Values[i])))
	}
	deadline := time.Now().Add(op.Budget)
	err := l.a.store.BatchOperate(batchPolicy(op), list)
	if err != nil && op.Kind == BatchRead {
		l.a.retryUnanswered(list, deadline)
	}
	if err != nil && !someDone(list) {
		return err
	}
	for i, b := range list {
		rec := b.BatchRec()
		item := Result{Token: r.Token, More: true, Item: i, Outcome: OK}
		switch {
		case rec.ResultCode == types.KEY_NOT_FOUND_ERROR:
			item.Outcome = NotFound
		case rec.ResultCode != types.OK:
			item.Outcome, item.Err = Failed, fmt.Errorf("aerospike: %s", types.ResultCodeToString(rec.ResultCode))
			// The client says nothing of records that it had no answer for.
			if rec.InDoubt || op.Kind == BatchWrite && rec.ResultCode == types.NO_RESPONSE && err != nil && err.IsInDoubt() {
				item.Outcome = InDoubt
			}
		case op.Kind == BatchRead:
			item.setAerospikeBins(rec.Record)
		}
		if item.Outcome > NotFound && item.Outcome > r.Outcome {
			r.Outcome, r.Err = item.Outcome, item.Err
		}
		l.complete(&item)
	}
	return nil
}

func someDone(list []as.BatchRecordIfc) bool {
	for _, b := range list {
		if code := b.BatchRec().ResultCode; code == types.OK || code == types.KEY_NOT_FOUND_ERROR {
			return true
		}
	}
	return false
}

// scan reads records from the partition of the key on.
func (l *aerospikeLane) scan(op *Op, key *as.Key, r *Result) as.Error {
	first := key.PartitionId()
	set, err := l.a.store.ScanPartitions(scanPolicy(op), as.NewPartitionFilterByRange(first, min(scanPartitionsMax, aerospikePartitions-first)),
		l.a.namespace, l.a.set.String())
	if err != nil {
		return err
	}
	for res := range set.Results() {
		if res.Err != nil {
			return res.Err
		}
		r.Count++
	}
	return nil
}

// expiration is a time to live in seconds; zero is the namespace's.
func expiration(ttl time.Duration) uint32 {
	if ttl == NoExpiry {
		return as.TTLDontExpire
	}
	return wholeSeconds(ttl)
}

// aerospikeOutcome maps the client's errors.
func aerospikeOutcome(err as.Error) (Outcome, error) {
	switch {
	case err.Matches(types.KEY_NOT_FOUND_ERROR):
		return NotFound, nil
	case err.IsInDoubt() && !neverSent(err):
		return InDoubt, fmt.Errorf("aerospike: in doubt: %w", aerospikeCause(err))
	}
	return Failed, aerospikeError(err)
}

// unreached are results of a client that found no connection.
var unreached = []types.ResultCode{types.NO_AVAILABLE_CONNECTIONS_TO_NODE, types.INVALID_NODE_ERROR, types.SERVER_NOT_AVAILABLE}

// neverSent reports that the client only looked for a connection until the time
// was up, which it calls in doubt, too. One that was sent ends otherwise.
func neverSent(err error) bool {
	for first := true; err != nil; first = false {
		e, ok := err.(*as.AerospikeError)
		if err = errors.Unwrap(err); !ok || !slices.Contains(unreached, e.ResultCode) && !(first && e.ResultCode == types.TIMEOUT && err != nil) {
			return false
		}
	}
	return true
}

func aerospikeError(err error) error { return fmt.Errorf("aerospike: %w", aerospikeCause(err)) }

// aerospikeRefusals are results that no further try mends.
var aerospikeRefusals = map[types.ResultCode]string{
	types.INVALID_NAMESPACE:      "the cluster has no such namespace",
	types.INVALID_USER:           "unknown user",
	types.INVALID_PASSWORD:       "the password is wrong",
	types.INVALID_CREDENTIAL:     "invalid user name or password",
	types.NOT_AUTHENTICATED:      "the cluster requires authentication: give --target-user and --target-password-file",
	types.ROLE_VIOLATION:         "permission denied: grant the user the role read-write",
	types.SECURITY_NOT_ENABLED:   "security is not enabled on the cluster: omit the user and password",
	types.SECURITY_NOT_SUPPORTED: "this edition of the server has no authentication: omit the user and password",
	types.RECORD_TOO_BIG:         "the record exceeds the namespace's max-record-size: load smaller values",
	types.FAIL_FORBIDDEN:         "the namespace forbids this operation; a TTL requires nsup-period (see the server's log)",
}

// aerospikeCause is what lies at the bottom of a chain of the client's errors:
// on top stands, after a failed try, only that there was no other one. It has no
// addresses and counts, so that equal errors have equal texts.
func aerospikeCause(err error) error {
	text := ""
	for e := err; e != nil; e = errors.Unwrap(e) {
		switch e := e.(type) {
		case *as.AerospikeError:
			if why, ok := aerospikeRefusals[e.ResultCode]; ok {
				return &Refusal{types.ResultCodeToString(e.ResultCode) + ": " + why}
			}
			switch e.ResultCode {
			case types.NETWORK_ERROR:
				text = "the connection was lost"
			case types.NO_AVAILABLE_CONNECTIONS_TO_NODE:
				text = "no connection to the node"
			default:
				text = types.ResultCodeToString(e.ResultCode)
			}
		case *net.OpError:
			return fmt.Errorf("%s: %s: %w", text, e.Op, e.Err)
		default:
			if errors.Is(e, io.EOF) {
				return errors.New(text + ": the connection was closed by the other side")
			}
		}
	}
	return errors.New(text)
}
