package program

import (
	"context"
	"headroom/node/status"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// baseHeapBytes is the Go memory that a node may use beyond its in-flight bytes before the garbage
// collector runs more often than GOGC requires.
const baseHeapBytes = 192 << 20

const (
	// maxGCPercent is the highest GOGC that the node sets. Records live outside the Go heap, so the heap is small.
	// At the default of 100 percent it would be collected twenty times a second under load.
	maxGCPercent = 400
	minGCPercent = 25
	// minGarbageBytes is the lower bound of gcPercent's target for the garbage between two collections. It applies to a
	// heap with few pointers.
	minGarbageBytes = 64 << 20
)

// gcPercent returns the GOGC value, given the size of the live heap and of its part with pointers (scanned).
// The cost of a collection depends on that part, so the write buffers of devices do not raise the garbage
// allowed.
func gcPercent(live, scanned int64) int {
	garbage := max(scanned*maxGCPercent/100, minGarbageBytes)
	percent := 100 * garbage / max(live, 1) / minGCPercent * minGCPercent // rounded, so that it rarely changes
	return int(min(max(percent, minGCPercent), maxGCPercent))
}

// limitHeap tunes the garbage collector until ctx ends, so that garbage does not grow the heap to a multiple of the
// in-flight limit. It sets a soft memory limit, and raises the limit with the live heap so that the collector never
// runs constantly. Unless GOGC is set, it also applies gcPercent. If GOMEMLIMIT is set, it does nothing.
func limitHeap(ctx context.Context, s *status.Status) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1)) // -1 only reads the limit, which is restored on return

	base := baseHeapBytes + 2*s.InFlight.LimitBytes
	if usable := s.Process.MemoryBytes; usable > 0 {
		base = min(base, usable/3)
	}

	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/scan/total:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	liveHeap, stacks, scannable, numCycles := &samples[0].Value, &samples[1].Value, &samples[2].Value, &samples[3].Value

	appliedPercent := maxGCPercent
	var seenCycles uint64
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for appliedLimit := int64(0); ; {
		metrics.Read(samples)
		live := int64(liveHeap.Uint64() + stacks.Uint64())
		if limit := max(base, 2*live); limit != appliedLimit { // setting the limit stops the world
			appliedLimit = limit
			debug.SetMemoryLimit(limit)
		}

		// The scannable size includes new garbage, so only the first sample after a cycle is used.
		if n := numCycles.Uint64(); n != seenCycles && os.Getenv("GOGC") == "" {
			seenCycles = n
			if p := gcPercent(live, int64(scannable.Uint64())); p != appliedPercent {
				appliedPercent = p
				debug.SetGCPercent(p)
			}
		}

		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

const (
	// quietCheckInterval is the interval at which the node checks whether to return garbage to the system. It is
	// long enough for idle client connections to have freed their buffers.
	quietCheckInterval = 10 * time.Second
	// minFreedBytes is the smallest amount of garbage that is worth a forced collection.
	minFreedBytes = 2 << 20
	// A node counts as quiet if, at its current rate of allocation, it would take more than quietIntervals check
	// intervals to produce its present amount of garbage.
	quietIntervals = 16
)

// isWorthFreeing reports whether to return garbage to the system, given the bytes allocated in the last
// quietCheckInterval and since garbage was last freed, and the size of the heap.
func isWorthFreeing(recent, sinceFreeing, heap uint64) bool {
	garbage := min(sinceFreeing, heap)
	return garbage >= minFreedBytes && recent < garbage/quietIntervals
}

// freeHeapWhenQuiet returns garbage to the system after a burst of work, such as the handshakes of many clients,
// until ctx ends. The runtime alone takes minutes to do that.
func freeHeapWhenQuiet(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	var atLastCheck, atLastFreeing uint64
	t := time.NewTicker(quietCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		metrics.Read(samples)
		allocated, heap := samples[0].Value.Uint64(), samples[1].Value.Uint64()+samples[2].Value.Uint64()
		if isWorthFreeing(allocated-atLastCheck, allocated-atLastFreeing, heap) {
			runtime.GC() // a sync.Pool keeps its items for one more collection
			debug.FreeOSMemory()
			atLastFreeing = allocated
		}
		atLastCheck = allocated
	}
}
