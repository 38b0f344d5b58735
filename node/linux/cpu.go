package linux

import (
	"syscall"
	"time"
)

// OwnCPUTime returns the CPU time of this process, on any system. It returns zero if the time is unknown.
func OwnCPUTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
