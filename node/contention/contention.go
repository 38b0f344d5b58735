// Package contention measures the serial sections of a node: the goroutines and locks that limit how
// many cores it can use. It measures only in builds with the tag "scaling". In other builds, Mutex
// is sync.Mutex and Label does nothing.
//
// Start reading at on.go. node/docs/internals/scaling.md describes the method.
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
