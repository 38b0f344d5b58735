package pace

import (
	"fmt"
	"os"
)

// cpuLatencyPath is the kernel's interface for limiting the wake-up latency of cores (see
// Documentation/power/pm_qos_interface.rst). A limit applies for as long as the file is open. cyclictest uses
// the same mechanism.
const cpuLatencyPath = "/dev/cpu_dma_latency"

// CPUWakeLock keeps the cores of this machine out of sleep states. On a virtual machine, a timer that has to wake a
// sleeping core waits about 100 us for the hypervisor. Cores that are kept awake spin in the kernel while
// idle, which uses power but takes no CPU time from any process.
type CPUWakeLock struct{ file *os.File }

// KeepAwake keeps the cores awake until Close. It requires root and a kernel with /dev/cpu_dma_latency. If it
// returns an error, it has changed nothing.
func KeepAwake() (*CPUWakeLock, error) {
	f, err := os.OpenFile(cpuLatencyPath, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("keep the cores awake: %w", err)
	}
	if _, err := f.Write(make([]byte, 4)); err != nil { // zero microseconds, 32 bits
		f.Close()
		return nil, fmt.Errorf("keep the cores awake: %w", err)
	}
	return &CPUWakeLock{file: f}, nil
}

// Close lets the cores sleep again. It may be called on nil.
func (l *CPUWakeLock) Close() error {
	if l == nil {
		return nil
	}
	return l.file.Close()
}
