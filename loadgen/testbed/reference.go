package testbed

import (
	"errors"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/node/linux"
	"headroom/workloads/numeric"
)

// The reference load shows the speed of a core while a node runs on it. It has a part in user space, which sorts 256 numbers,
// and a part in the kernel, which passes a datagram of 1 KiB through loopback. Models store its times, and package model
// converts them to the catalog's speeds, so a change to either part needs new constants there.
const (
	// referenceInterval keeps the load below 1 % of a core.
	referenceInterval = 15 * time.Millisecond
	// referenceRepeats is the number of timed repeats of a part, after one that fills the caches.
	referenceRepeats = 4
)

// TimeReferenceLoad runs the reference load at intervals on the CPUs of local nodes. The function that it returns ends the
// load, and returns its median CPU times. They are zero if the load never ran, or if the system has no clock for them.
func TimeReferenceLoad() (stop func() result.ReferenceTime) {
	done, times := make(chan struct{}), make(chan result.ReferenceTime)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and its affinity with it
		var t result.ReferenceTime
		if compute, kernel, err := repeatReferenceLoad(done); err == nil && len(compute) > 0 {
			t = result.ReferenceTime{ComputeUS: numeric.Median(compute), KernelUS: numeric.Median(kernel)}
		}
		times <- t
	}()
	return func() result.ReferenceTime {
		close(done)
		return <-times
	}
}

// repeatReferenceLoad returns the microseconds of both parts in each interval until done is closed.
func repeatReferenceLoad(done <-chan struct{}) (compute, kernel []float64, err error) {
	if cpus := SplitCPUs().Nodes; len(cpus) > 0 {
		if err := linux.SetAffinity(0, cpus); err != nil {
			return nil, nil, err
		}
	}
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, nil, err
	}
	defer socket.Close()

	numbers, sorted := rand.New(rand.NewPCG(1, 1)).Perm(256), make([]int, 256)
	self, datagram := socket.LocalAddr().(*net.UDPAddr).AddrPort(), make([]byte, 1024)
	for err == nil {
		select {
		case <-done:
			return compute, kernel, nil
		case <-time.After(referenceInterval):
		}

		err = socket.SetDeadline(time.Now().Add(time.Second))
		compute = append(compute, threadMicros(func() {
			copy(sorted, numbers)
			slices.Sort(sorted)
		}))
		kernel = append(kernel, threadMicros(func() {
			_, writeErr := socket.WriteToUDPAddrPort(datagram, self)
			_, readErr := socket.Read(datagram)
			err = errors.Join(err, writeErr, readErr)
		}))
	}
	return nil, nil, err
}

// threadMicros returns the microseconds of the calling thread's CPU time that a call of work takes.
func threadMicros(work func()) float64 {
	work()
	before := linux.ThreadCPU()
	for range referenceRepeats {
		work()
	}
	return float64(linux.ThreadCPU()-before) / 1e3 / referenceRepeats
}
