// Package stats counts and times the requests of clients, whatever their protocol, for status and metrics. Nothing in
// it affects how a request is served. All methods are safe for concurrent use, except those of Sampler.
//
// Start reading at Requests, then Errors.
package stats

import (
	"headroom/node/cluster"
)

// Requests holds the statistics of one namespace's requests.
type Requests struct {
	FastReads     Counter // gets that were served without a transaction
	Forwards      Counter // requests that were passed on to their master
	ZoneReads     Counter // the Forwards whose value this node has supplied, once the master had confirmed its version
	Reads, Writes *Latency
	HotKeys       HotKeys

	now func() cluster.Instant
}

// New returns empty request statistics. now is the node's monotonic clock.
func New(now func() cluster.Instant) *Requests {
	return &Requests{Reads: newLatency(), Writes: newLatency(), now: now}
}

// Now returns the time on the clock of the latency windows.
func (r *Requests) Now() cluster.Instant { return r.now() }

// RecordLatency adds a sampled request that arrived at an earlier value of Now, and has just been served.
func (r *Requests) RecordLatency(arrived cluster.Instant, write bool) {
	l := r.Reads
	if write {
		l = r.Writes
	}

	now := r.now()
	l.Record(now, now.Sub(arrived))
}

// One request in requestsPerSample is timed, and counts towards the hot keys. A sample costs 0.3 us, or 10 ns per request.
const requestsPerSample = 32

// Sampler selects the requests of one connection or worker that are sampled. Any initial value is valid.
type Sampler uint32

// Next reports whether the next request is sampled.
func (s *Sampler) Next() bool { return s.nextOffset() == 0 }

// nextOffset returns a number below requestsPerSample. Multiplying by the golden ratio avoids a fixed period. With every
// 32nd request, a client that alternates reads and writes would have only one kind sampled.
func (s *Sampler) nextOffset() int {
	*s++
	hash := uint32(*s) * 0x9E3779B9
	const hashesPerOffset = 1 << 32 / requestsPerSample
	return int(hash / hashesPerOffset)
}
