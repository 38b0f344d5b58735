package reclaim

import (
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/timer"
	"headroom/node/wire"
)

const (
	// maxRenewalsInFlight leaves most of a device's queue to the clients. With a step every renewalDelay, it allows
	// 128,000 renewals a second.
	maxRenewalsInFlight = 128
	renewalDelay        = time.Millisecond
	// A step visits about entriesPerStep index entries, and a call of Store.SearchUsed about entriesPerSearch.
	entriesPerStep   = 8192
	entriesPerSearch = 256

	// maxRepeatWait limits how long the search of a new pass delays the eviction of records that the previous pass
	// has already covered. Searching a large index takes seconds, and would save only the records that were first
	// read after the previous pass.
	maxRepeatWait = 100 * time.Millisecond
	// A pass repeats failed renewals at least minRetries times, and until none has succeeded for retryPeriod. The time alone may have
	// passed in a pause of the process.
	retryPeriod = time.Second
	minRetries  = 3
	// A record's mark does not move to its next master. For relearnPeriod after a View change, the records that earlier Views
	// have renewed therefore count as marked. By then, clients have read the active ones again.
	relearnPeriod = 30 * time.Minute
	// markWait is how long after a View change eviction waits, if there is space, so that new masters see some reads.
	markWait = time.Second
	// longPassSteps is the number of productive steps after which starving writes may cut a pass short. Elapsed time would
	// also count pauses and View changes, after which the pass ends soon by itself.
	longPassSteps = 256
)

// renewer is the hand of the CLOCK algorithm. A record is marked when a client uses it, and a renewal gives it a new
// write time. Before this node accepts a cutoff of the LRU policy, the renewer passes over the index. It asks the
// masters to renew the marked records that were written before the horizon (see evict.HorizonOf). Calls of step must
// not overlap.
type renewer struct {
	cfg         *Config
	pass        *renewalPass // nil between passes
	lastHorizon hlc.Stamp    // the horizon of the last finished pass

	inFlight      atomic.Int64  // renewals that wait for their reply
	renewed       atomic.Uint64 // renewals that have succeeded
	renewedAt     atomic.Int64  // the cluster.Instant of the last success
	viewChangedAt atomic.Int64  // the cluster.Instant of the last commit
	hasFailed     atomic.Bool   // a renewal of the pass has failed, and may succeed later
}

// renewalPass is the state of one pass over the index.
type renewalPass struct {
	horizon   hlc.Stamp
	startedAt cluster.Instant
	retries   int // how often the search has started over, because renewals have failed
	// productiveSteps counts the steps that have searched for the first time, or followed a successful renewal.
	productiveSteps int
	renewedSoFar    uint64 // renewer.renewed at the last step

	partition int // the search continues in this partition, at cursor
	cursor    storage.Cursor
	found     []record.Digest // the records whose renewal has not started
}

// startPass starts a pass unless one is running.
func (r *renewer) startPass(now cluster.Instant, horizon hlc.Stamp) {
	if r.pass == nil {
		r.pass = &renewalPass{horizon: horizon, startedAt: now}
	}
}

func (r *renewer) isPassLong() bool { return r.pass != nil && r.pass.productiveSteps >= longPassSteps }

// step continues the pass. It returns the write time before which records may be evicted now, which is usually zero.
func (r *renewer) step(now cluster.Instant) (evictableBefore hlc.Stamp) {
	p := r.pass
	if p == nil {
		return 0
	}
	if p.startedAt < cluster.Instant(r.viewChangedAt.Load()) { // the pass has missed the records of new partitions
		r.pass = nil
		r.lastHorizon = 0
		return 0
	}

	canSearch := p.partition < cluster.Partitions && p.retries == 0 && len(p.found) < maxRenewalsInFlight
	if renewed := r.renewed.Load(); canSearch || renewed != p.renewedSoFar {
		p.renewedSoFar = renewed
		p.productiveSteps++
	}
	r.search(now, p)

	n := min(len(p.found), maxRenewalsInFlight-int(r.inFlight.Load()))
	r.inFlight.Add(int64(n))
	for _, d := range p.found[:n] {
		timer.Yield()
		r.cfg.Namespace.Renew(d, r, now.Add(requestTimeout))
	}
	p.found = p.found[n:]

	if p.partition == cluster.Partitions && len(p.found) == 0 && r.inFlight.Load() == 0 {
		lastProgress := max(p.startedAt, cluster.Instant(r.renewedAt.Load()))
		givesUp := p.retries >= minRetries && now.Sub(lastProgress) > retryPeriod
		if !r.hasFailed.Swap(false) || givesUp {
			r.pass = nil
			r.lastHorizon = p.horizon
			return p.horizon
		}
		p.partition = 0 // the failed records still have their marks
		p.retries++
	}

	if p.partition < cluster.Partitions && p.retries == 0 && now.Sub(p.startedAt) > maxRepeatWait {
		return r.lastHorizon
	}
	return 0
}

// search does a bounded part of the search for marked records.
func (r *renewer) search(now cluster.Instant, p *renewalPass) {
	s := r.cfg.Store
	f := storage.UseFilter{WrittenBefore: p.horizon}
	if now.Sub(cluster.Instant(r.viewChangedAt.Load())) < relearnPeriod {
		f.MarksLostIn = uint32(r.cfg.Node.View().Key.Counter)
	}

	for work := int64(0); work < entriesPerStep && p.partition < cluster.Partitions && len(p.found) < maxRenewalsInFlight; {
		records := s.Partition(p.partition).Records
		work += 1 + min(records, entriesPerSearch) // an empty partition counts as one entry

		done := true
		if records > 0 {
			p.found, p.cursor, done = s.SearchUsed(p.partition, p.cursor, f, p.found)
		}
		if done {
			p.partition++
			p.cursor = 0
		}
	}
}

// Replied implements framing.LocalCaller for the renewals.
func (r *renewer) Replied(_ uint64, reply *wire.Reply) {
	switch reply.Status {
	case wire.StatusOK:
		r.renewed.Add(1)
		r.renewedAt.Store(int64(r.cfg.Host.Now()))
	case wire.StatusNotFound, wire.StatusUnavailable: // a repeat would end in the same way
	default:
		r.hasFailed.Store(true)
	}
	r.inFlight.Add(-1)
}
