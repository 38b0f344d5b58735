package daemon

import (
	"fmt"
	"os"
	"runtime/metrics"
	"time"

	"github.com/prometheus/procfs"
)

// residentBytes returns the resident memory of this process; 0 if it is unknown.
func residentBytes() int64 {
	var size, resident int64
	statm, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(statm), &size, &resident) // an error leaves 0
	return resident * int64(os.Getpagesize())
}

// runQueueTime returns the total time that this process's threads have spent on a run queue. It
// undercounts when threads exit, which is rare.
func runQueueTime() (sum time.Duration) {
	self, _ := procfs.Self() // in a container, /proc may be the host's, whose process IDs differ from os.Getpid
	threads, _ := procfs.AllThreads(self.PID)
	for _, t := range threads {
		s, _ := t.Schedstat() // zero if the thread has ended
		sum += time.Duration(s.WaitingNanoseconds)
	}
	return sum
}

// heapBytes returns the size of the Go heap's objects. It avoids runtime.ReadMemStats, which stops all goroutines,
// because a node's status is polled ten times a second.
func heapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return sample[0].Value.Uint64()
}
