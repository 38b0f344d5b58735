// Package aerospike is the load driver for Aerospike clusters. It uses the official Go client,
// with policies that never retry a write, and also reads statistics and samples of records for
// the planner. Start reading at Dial.
package aerospike

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/loadgen/address"
	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/node/timer"
)

// Driver returns the driver for aerospike://.
func Driver() target.Driver {
	return target.Driver{Schemes: []string{"aerospike"}, AddressForms: []string{"aerospike://[USER@]HOST:PORT/NAMESPACE"}, Parse: parseSpec,
		Open: func(ctx context.Context, s *target.Spec) (target.Target, error) { return Dial(ctx, s) }}
}

func parseSpec(s *target.Spec, _, text string) error {
	path, settings, err := s.ParseURL(text, "3000")
	s.Namespace = path
	if err == nil && path == "" {
		err = errors.New("want a namespace, aerospike://HOST:PORT/NAMESPACE")
	}
	return cmp.Or(err, s.ParseQuery(settings, "connections=N (per lane)", nil))
}

const (
	// numPartitions is the number of partitions of a namespace, which the protocol fixes.
	numPartitions = 4096
	// maxWorkers limits the operations that a lane has in flight, each of which needs a goroutine and a
	// connection. It allows 80,000 operations per second at a latency of 50 ms.
	maxWorkers = 4096
	// spareFileDescriptors is the number of file descriptors that the connection pool leaves for other uses.
	spareFileDescriptors = 64
	// clientRetireDelay is the time that a replaced client gets to complete its operations.
	clientRetireDelay = time.Minute
)

// clientAPI is the subset of *as.Client that the driver uses.
type clientAPI interface {
	Get(*as.BasePolicy, *as.Key, ...string) (*as.Record, as.Error)
	PutBins(*as.WritePolicy, *as.Key, ...*as.Bin) as.Error
	Delete(*as.WritePolicy, *as.Key) (bool, as.Error)
	Touch(*as.WritePolicy, *as.Key) as.Error
	Operate(*as.WritePolicy, *as.Key, ...*as.Operation) (*as.Record, as.Error)
	BatchOperate(*as.BatchPolicy, []as.BatchRecordIfc) as.Error
	ScanPartitions(*as.ScanPolicy, *as.PartitionFilter, string, string, ...string) (*as.Recordset, as.Error)
	Close()
}

// Target is an Aerospike cluster. The official client has no asynchronous interface: each operation in
// flight holds a goroutine and a connection, and allocates. The generator therefore needs a few
// microseconds more per operation than with the other drivers.
type Target struct {
	api            func() clientAPI          // returns client, or a fake
	client         atomic.Pointer[as.Client] // replaced when the password is renewed
	stopRenewal    func()                    // ends followPassword; nil with a fake
	policy         *as.ClientPolicy
	namespace      string
	set            target.KeySpace
	workersPerLane int // maximum workers per lane, sized to fit the connection pool
	loadBatchSize  int // records per load batch; zero without batch writes

	openConns     func()     // opens a connection to each node; may be nil
	mu            sync.Mutex // guards all below
	activeWorkers int        // the number of workers in all lanes
	openedConns   int        // the number of connections per node that were opened for workers
}

// Dial connects to a cluster. The context applies only to connecting.
func Dial(ctx context.Context, cfg *target.Spec) (*Target, error) {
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

	// The client hides the cause of a failed TLS handshake, or hangs, so try a connection without the client first.
	if cfg.TLS != nil {
		c, err := stream.Dial(ctx, cfg.Addrs, cfg.TLS)
		if err != nil {
			return nil, fmt.Errorf("aerospike: %w", err)
		}
		c.Close()
	}

	policy := clientPolicy(cfg)
	c, err := connect(ctx, policy, hosts)
	switch {
	case err == nil:
	case cfg.TLS == nil && stream.IsHangUp(err):
		return nil, fmt.Errorf("aerospike: %w", stream.ErrHungUp)
	default:
		return nil, wrapError(err)
	}

	a := &Target{policy: policy, namespace: cfg.Namespace, set: cfg.KeySpace,
		workersPerLane: max(1, min(maxWorkers, policy.ConnectionQueueSize/runtime.GOMAXPROCS(0)))}
	if !slices.ContainsFunc(c.GetNodes(), func(n *as.Node) bool { return !n.SupportsBatchAny() }) {
		a.loadBatchSize = 256
	}
	a.client.Store(c)
	a.api = func() clientAPI { return a.client.Load() }
	a.stopRenewal = a.followPassword(cfg.Password, hosts)
	a.openConns = func() { _, _ = a.client.Load().WarmUp(1) } // the first operation reports any error
	return a, nil
}

// connect discovers the cluster. The client limits discovery to policy.Timeout, which a distant cluster or a
// login can exceed. After each timeout, connect doubles policy.Timeout and retries, while ctx leaves enough
// time.
func connect(ctx context.Context, policy *as.ClientPolicy, hosts []*as.Host) (*as.Client, as.Error) {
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

// followPassword replaces the client whenever the password changes, because a client keeps its first password. It runs
// until the returned function is called.
func (t *Target) followPassword(password address.Secret, hosts []*as.Host) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for policy := *t.policy; !password.Empty() && timer.Sleep(ctx, target.PasswordPollInterval); {
			renewed := policy
			renewed.Password = password.Reveal()
			if renewed.Password == policy.Password {
				continue
			}

			// Any node will do, because the seeds may have been replaced.
			seeds := slices.Clone(hosts)
			for _, node := range t.client.Load().GetNodes() {
				seeds = append(seeds, node.GetHost())
			}
			c, err := connect(ctx, &renewed, seeds)
			if err != nil { // the servers may not accept the new password yet
				timer.Sleep(ctx, connectTimeout)
				continue
			}

			t.mu.Lock()
			conns := t.openedConns
			t.mu.Unlock()
			_, _ = c.WarmUp(max(conns, 1)) // the first operation reports any error
			old := t.client.Swap(c)
			policy = renewed
			wg.Go(func() {
				timer.Sleep(ctx, clientRetireDelay)
				old.Close()
			})
		}
	})
	return func() { cancel(); wg.Wait() }
}

// prepareWorker opens a connection to each node for a new worker, unless the pool has spare ones from a closed
// lane.
func (t *Target) prepareWorker() {
	t.mu.Lock()
	t.activeWorkers++
	more := t.activeWorkers > t.openedConns
	t.openedConns = max(t.openedConns, t.activeWorkers)
	t.mu.Unlock()
	if more && t.openConns != nil {
		t.openConns()
	}
}

// LoadBatchSize implements target.Batcher. Servers before 6.0 do not support batch writes.
func (t *Target) LoadBatchSize() int { return t.loadBatchSize }

// Connections implements target.ConnectionCounter. The client opens connections on demand, so the result is
// only a useful minimum.
func (t *Target) Connections(inFlight int) int { return min(inFlight, spareFileDescriptors) }

// Close implements target.Target.
func (t *Target) Close() error {
	if t.stopRenewal != nil {
		t.stopRenewal()
	}
	t.api().Close()
	return nil
}

func (t *Target) newKey(k uint64) (*as.Key, as.Error) {
	return as.NewKey(t.namespace, t.set.String(), int64(k))
}

// Expiry implements target.Expirer.
func (t *Target) Expiry(_ context.Context, key uint64) (at time.Time, found bool, err error) {
	k, aerr := t.newKey(key)
	if aerr != nil {
		return at, false, wrapError(aerr)
	}
	rec, aerr := t.api().Get(as.NewPolicy(), k)
	if aerr != nil {
		_, err = outcomeOf(aerr)
		return at, false, err
	}
	if rec.Expiration != as.TTLDontExpire && rec.Expiration != 0 {
		at = time.Now().Add(time.Duration(rec.Expiration) * time.Second)
	}
	return at, true, nil
}
