package aerospike

import (
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"
	"golang.org/x/sys/unix"

	"headroom/loadgen/target"
)

const (
	// connectTimeout is the client's timeout for opening a connection and for the info
	// requests with which it tends the cluster. While it waits for a dead node it does not
	// refresh its partition map, so this timeout adds to the failover time.
	connectTimeout = time.Second
	// readRetries and scanRetries are the client's defaults for reads and
	// scans. Writes are never retried, which is its default too.
	readRetries = 2
	scanRetries = 5
	// maxPoolSize bounds the connections to one node, across all lanes. A server accepts 15,000 by default
	// (proto-fd-max).
	maxPoolSize = 15_000
	// maxConcurrentDials limits how many connections the client opens at a time. Each waiting
	// operation requests one every millisecond, and opening thousands delays all of them.
	maxConcurrentDials = 16
	// idleTimeout is how long the client keeps an idle connection. It is below the minute after which servers
	// close idle connections (proto-fd-idle-ms).
	idleTimeout = 55 * time.Second
)

// clientPolicy returns the client policy. It overrides two defaults that would keep load from reaching the
// servers: a pool smaller than the number of operations in flight, and a circuit breaker that fails
// operations without sending them.
func clientPolicy(cfg *target.Spec) *as.ClientPolicy {
	p := as.NewClientPolicy()
	p.User = cfg.User
	p.Password = cfg.Password.Reveal()
	p.TlsConfig = cfg.TLS
	p.Timeout = connectTimeout

	p.ConnectionQueueSize = maxPoolSize
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Cur < maxPoolSize+spareFileDescriptors {
		p.ConnectionQueueSize = max(spareFileDescriptors, int(files.Cur)-spareFileDescriptors)
	}

	p.MaxErrorRate = 0 // disables the circuit breaker
	p.OpeningConnectionThreshold = maxConcurrentDials
	p.IdleTimeout = idleTimeout
	return p
}

// allowRetries limits a read to its time budget, and each attempt to half of it. If one attempt could take
// the whole budget, a read from a paused node would never be retried on a replica.
func allowRetries(p *as.BasePolicy, budget time.Duration, retries int) {
	p.TotalTimeout = budget
	p.SocketTimeout = budget / 2
	p.MaxRetries = retries
}

func readPolicy(op *target.Op) *as.BasePolicy {
	p := as.NewPolicy()
	allowRetries(p, op.Timeout, readRetries)
	return p
}

func writePolicy(op *target.Op, ttl time.Duration) *as.WritePolicy {
	p := as.NewWritePolicy(0, ttlToExpiration(ttl))
	if op.KeepTTL {
		p.Expiration = as.TTLDontUpdate
	}
	p.TotalTimeout = op.Timeout
	p.SocketTimeout = op.Timeout
	p.MaxRetries = 0
	return p
}

// putPolicy returns a write policy that replaces the whole record, as a put does on every other target. The client's
// default merges bins, for which the server must first read the old record.
func putPolicy(op *target.Op) *as.WritePolicy {
	p := writePolicy(op, op.TTL)
	p.RecordExistsAction = as.REPLACE
	return p
}

func batchPolicy(op *target.Op) *as.BatchPolicy {
	p := as.NewBatchPolicy()
	p.TotalTimeout = op.Timeout
	p.SocketTimeout = op.Timeout
	p.MaxRetries = 0
	p.ConcurrentNodes = 0 // all nodes at once
	if op.Kind == target.BatchRead {
		allowRetries(&p.BasePolicy, op.Timeout, readRetries)
	}
	return p
}

// retryConcurrency bounds the concurrent single-record reads that retry one batch.
const retryConcurrency = 64

func batchPutPolicy(op *target.Op) *as.BatchWritePolicy {
	p := as.NewBatchWritePolicy()
	p.Expiration = ttlToExpiration(op.TTL)
	p.RecordExistsAction = as.REPLACE
	return p
}

func scanPolicy(op *target.Op) *as.ScanPolicy {
	p := as.NewScanPolicy()
	p.MaxRecords = int64(op.ScanLen)
	allowRetries(&p.BasePolicy, op.Timeout, scanRetries)
	return p
}

// Settings implements target.SettingsReporter.
func (t *Target) Settings() map[string]string {
	p := t.policy
	return map[string]string{
		"client":              "aerospike-client-go " + moduleVersion("github.com/aerospike/aerospike-client-go/v8"),
		"connect_timeout":     p.Timeout.String(),
		"tend_interval":       p.TendInterval.String(),
		"connections":         "one per operation in flight, at most " + strconv.Itoa(p.ConnectionQueueSize) + " per node",
		"idle_timeout":        p.IdleTimeout.String(),
		"circuit_breaker":     "off",
		"read_retries":        strconv.Itoa(readRetries) + ", replicas in sequence; unanswered keys of a batch are read singly",
		"scan_retries":        strconv.Itoa(scanRetries),
		"read_socket_timeout": "half of the deadline",
		"write_retries":       "0",
		"put":                 target.PutSemanticsText,
		"write_commit":        "all replicas",
		"batch":               "one request per node, concurrently",
		"tls":                 target.FormatOnOff(p.TlsConfig != nil),
	}
}

// retryKeysWithoutResponse retries the keys of a batch that got no response, as single-record reads, which fail over to
// a replica when a node dies. The client's own batch retry does not fail over: it stops if a connection fails while it
// awaits the response.
func (t *Target) retryKeysWithoutResponse(list []as.BatchRecordIfc, deadline time.Time) {
	slots := make(chan struct{}, retryConcurrency)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, b := range list {
		rec := b.BatchRec()
		if rec.ResultCode >= types.OK && rec.ResultCode != types.TIMEOUT { // the client's own codes are negative
			continue
		}

		slots <- struct{}{}
		left := time.Until(deadline)
		if left <= 0 {
			return
		}
		wg.Go(func() {
			defer func() { <-slots }()
			record, err := t.api().Get(readPolicy(&target.Op{Timeout: left}), rec.Key, b.(*as.BatchRead).BinNames...)
			if err == nil {
				rec.ResultCode, rec.Record = types.OK, record
			} else if err.Matches(types.KEY_NOT_FOUND_ERROR) {
				rec.ResultCode = types.KEY_NOT_FOUND_ERROR
			}
		})
	}
}

// moduleVersion returns the version of a dependency of this program.
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == path {
				return m.Version
			}
		}
	}
	return "(unknown version)"
}
