package reclaim

import (
	"sync"
	"sync/atomic"

	"headroom/node/lineage"
	"headroom/node/record"
)

// AccessLog is a lineage.AccessLog that is safe for concurrent use. See that type for the methods.
type AccessLog struct {
	wantsKeys, wantsHit atomic.Bool // copies of the log's state, which spare most requests the lock

	mu  sync.Mutex // guards log; a leaf lock
	log lineage.AccessLog
}

func (l *AccessLog) withLock(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	l.wantsKeys.Store(l.log.WantsKeys())
	l.wantsHit.Store(l.log.WantsHit())
}

// Abandon records that the member has stopped replicating one of its writes.
func (l *AccessLog) Abandon() { l.withLock(l.log.Abandon) }

// RecordRenewal records that the member renews the given version.
func (l *AccessLog) RecordRenewal(old record.Version) {
	l.withLock(func() { l.log.RecordRenewal(old) })
}

// RecordScan records a scan.
func (l *AccessLog) RecordScan() { l.withLock(l.log.RecordScan) }

// RecordRead records a read.
func (l *AccessLog) RecordRead(d *record.Digest, isHit bool) {
	if l.wantsKeys.Load() && (!isHit || l.wantsHit.Load()) {
		l.withLock(func() { l.log.RecordRead(d, isHit) })
	}
}

// RecordWrite records a put or a delete.
func (l *AccessLog) RecordWrite(d *record.Digest) {
	if l.wantsKeys.Load() {
		l.withLock(func() { l.log.RecordWrite(d) })
	}
}

// Report returns a copy of the log.
func (l *AccessLog) Report() (list lineage.Accesses) {
	l.withLock(func() { list = l.log.Report() })
	return list
}
