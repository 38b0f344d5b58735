package target

import (
	"strconv"
	"sync"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"
	"golang.org/x/sys/unix"
)

const (
	// aerospikeTimeout is the client's timeout for opening a connection and for the info
	// requests with which it tends the cluster. While it waits for a dead node it does not
	// refresh its partition map, so this timeout adds to the failover time.
	aerospikeTimeout = time.Second
	// aerospikeRetries and aerospikeScanRetries are the client's defaults for reads and
	// scans. Writes are never retried, which is its default too.
	aerospikeRetries     = 2
	aerospikeScanRetries = 5
	// aerospikePool bounds the connections to a node, of all lanes. A server
	// takes 15,000 by default (proto-fd-max).
	aerospikePool = 15_000
	// aerospikeOpening limits how many connections the client opens at a time. Each waiting
	// operation requests one every millisecond, and opening thousands delays all of them.
	aerospikeOpening = 16
	// aerospikeIdle is below the minute after which servers close idle connections
	// (proto-fd-idle-ms).
	aerospikeIdle = 55 * time.Second
)

// aerospikePolicy returns the client policy. It removes two defaults that would hide the
// servers from the load: a pool smaller than the operations in flight, and a circuit
// breaker that fails operations without sending them.
func aerospikePolicy(cfg *StreamConfig) *as.ClientPolicy {
	p := as.NewClientPolicy()
	p.User, p.Password, p.TlsConfig = cfg.User, cfg.Password.Reveal(), cfg.TLS
	p.Timeout = aerospikeTimeout
	p.ConnectionQueueSize = aerospikePool
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Cur < aerospikePool+spareFiles {
		p.ConnectionQueueSize = max(spareFiles, int(files.Cur)-spareFiles)
	}
	p.MaxErrorRate = 0
	p.OpeningConnectionThreshold, p.IdleTimeout = aerospikeOpening, aerospikeIdle
	return p
}

// allowRetries limits a read to its budget, and each attempt to half of it. If one attempt
// could take the whole budget, a read from a paused node would never be retried on a
// replica.
func allowRetries(p *as.BasePolicy, budget time.Duration, retries int) {
	p.TotalTimeout, p.SocketTimeout, p.MaxRetries = budget, budget/2, retries
}

func readPolicy(op *Op) *as.BasePolicy {
	p := as.NewPolicy()
	allowRetries(p, op.Budget, aerospikeRetries)
	return p
}

func writePolicy(op *Op, ttl time.Duration) *as.WritePolicy {
	p := as.NewWritePolicy(0, expiration(ttl))
	if op.KeepTTL {
		p.Expiration = as.TTLDontUpdate
	}
	p.TotalTimeout, p.SocketTimeout, p.MaxRetries = op.Budget, op.Budget, 0
	return p
}

// putPolicy replaces the whole record, as a put does on every other target. The client's
// default merges bins, for which the server must first read the old record.
func putPolicy(op *Op) *as.WritePolicy {
	p := writePolicy(op, op.TTL)
	p.RecordExistsAction = as.REPLACE
	return p
}

func batchPolicy(op *Op) *as.BatchPolicy {
	p := as.NewBatchPolicy()
	p.TotalTimeout, p.SocketTimeout, p.MaxRetries = op.Budget, op.Budget, 0
	p.ConcurrentNodes = 0 // all nodes at once
	if op.Kind == BatchRead {
		allowRetries(&p.BasePolicy, op.Budget, aerospikeRetries)
	}
	return p
}

// retryConcurrency bounds the single reads with which one batch is retried.
const retryConcurrency = 64

// retryUnanswered reads the keys of a batch that got no response, one by one. The client's
// own retry of a batch does not reach a replica when a node dies: it gives up if a
// connection fails while it awaits the response. Its single reads do.
func (a *Aerospike) retryUnanswered(list []as.BatchRecordIfc, deadline time.Time) {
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
			record, err := a.store.Get(readPolicy(&Op{Budget: left}), rec.Key, b.(*as.BatchRead).BinNames...)
			if err == nil {
				rec.ResultCode, rec.Record = types.OK, record
			} else if err.Matches(types.KEY_NOT_FOUND_ERROR) {
				rec.ResultCode = types.KEY_NOT_FOUND_ERROR
			}
		})
	}
}

func batchPutPolicy(op *Op) *as.BatchWritePolicy {
	p := as.NewBatchWritePolicy()
	p.Expiration, p.RecordExistsAction = expiration(op.TTL), as.REPLACE
	return p
}

func scanPolicy(op *Op) *as.ScanPolicy {
	p := as.NewScanPolicy()
	p.MaxRecords = int64(op.ScanLen)
	allowRetries(&p.BasePolicy, op.Budget, aerospikeScanRetries)
	return p
}

// Settings implements Configured.
func (a *Aerospike) Settings() map[string]string {
	p := a.policy
	return map[string]string{
		"client":              "aerospike-client-go " + moduleVersion("github.com/aerospike/aerospike-client-go/v8"),
		"connect_timeout":     p.Timeout.String(),
		"tend_interval":       p.TendInterval.String(),
		"connections":         "one per operation in flight, at most " + strconv.Itoa(p.ConnectionQueueSize) + " per node",
		"idle_timeout":        p.IdleTimeout.String(),
		"circuit_breaker":     "off",
		"read_retries":        strconv.Itoa(aerospikeRetries) + ", replicas in sequence; unanswered keys of a batch are read singly",
		"scan_retries":        strconv.Itoa(aerospikeScanRetries),
		"read_socket_timeout": "half of the deadline",
		"write_retries":       "0",
		"put":                 putReplaces,
		"write_commit":        "all replicas",
		"batch":               "one request per node, concurrently",
		"tls":                 onOff(p.TlsConfig != nil),
	}
}
