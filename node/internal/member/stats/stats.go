// Package stats counts and times a node's requests for status and metrics. Nothing in it affects how
// a request is served. All methods are safe for concurrent use.
//
// Start reading at Requests.
package stats

// Requests holds the statistics of one namespace's requests.
type Requests struct {
	FastReads     Counter // gets that were served without a transaction
	Reads, Writes *Latency
	HotKeys       HotKeys
}

// New returns empty request statistics.
func New() *Requests { return &Requests{Reads: newLatency(), Writes: newLatency()} }
