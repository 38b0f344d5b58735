//go:build !scaling

package contention

import "sync"

// Enabled reports whether this build measures serial sections.
const Enabled = false

// Mutex is a lock whose hold time is measured in builds with the tag "scaling".
type Mutex = sync.Mutex

// Label gives the calling goroutine a unique profile label in builds with the tag "scaling".
func Label() {}

// Measure calls wait, and returns an empty Sample in this build.
func Measure(wait func()) (Sample, error) {
	wait()
	return Sample{}, nil
}
