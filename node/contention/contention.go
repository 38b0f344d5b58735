// Package contention measures the serial sections of a node: the goroutines and locks that limit how
// many cores it can use. It measures only in builds with the tag "scaling". In other builds, Mutex
// is sync.Mutex and Label does nothing.
//
// "make bench-scaling" builds a node that labels its goroutines in the CPU profile and times its locks. It starts
// local clusters that are sized for 64 cores, and loads them over encrypted connections. Memory reads and forwarded
// reads use records of 100 B, and the other cases 1 KiB. Forwarded reads are pipelined Redis GETs without TLS, sent
// to any of three nodes. Replicated writes run on three nodes, of which one has been killed. The device cases use
// four device files. With CASES=replicated-writes FLAGS='--cores 16 --profiles /tmp', it runs one case for 16 cores,
// and keeps its profiles.
//
// The method understates the usable cores if the profile is short, or if the busiest section is periodic work, which
// it counts as growing with the load.
//
// Start reading at on.go. node/docs/internals/scaling.md has the results.
package contention

import "time"

// HTTPPath is the HTTP path at which a node that was built with the tag "scaling" serves a Sample. The
// query parameter "for" is the duration of the measurement.
const HTTPPath = "/debug/serial"

// LabelKey is the profile label that identifies a goroutine.
const LabelKey = "goroutine"

// Sample describes the activity of a node during one measurement.
type Sample struct {
	Work
	CPU     time.Duration // CPU time of the whole process
	Profile []byte        // CPU profile in pprof format
	Locks   []Hold
}

// Work counts the operations of a node.
type Work struct {
	Requests uint64 // reads and writes served as the master
	Migrated uint64 // records sent in migrations
}

// Hold is the estimated time for which one lock was held.
type Hold struct {
	Name string // a function that takes the lock
	Time time.Duration
}
