//go:build !linux

package linux

import (
	"os"
	"syscall"
	"time"
)

// Constants that only Linux defines.
const (
	ODirect           = 0
	OPath             = 0
	BlkGetSize64      = 0
	FallocKeepSize    = 0
	MapPopulate       = 0
	MadvHugePage      = 0
	MadvNoHugePage    = 0
	MadvPopulateWrite = 0
	SysRingSetup      = 0
	SysRingEnter      = 0
	SysRingRegister   = 0
	SoTimestampNS     = 0
	SoRxqOverflow     = 0
	UDPGRO            = 0
	UDPSegment        = 0
)

// Fallocate is not supported.
func Fallocate(int, uint32, int64) error { return Require("fallocate") }

// Fdatasync is not supported.
func Fdatasync(int) error { return Require("fdatasync") }

// Exchange is not supported.
func Exchange(_, _ string) error { return Require("exchanging file names") }

// DirectAlign returns 0: the alignment is unknown.
func DirectAlign(int) int { return 0 }

// IsOnTmpfs returns false.
func IsOnTmpfs(int) bool { return false }

// TotalMemory returns 0: the size is unknown.
func TotalMemory() int64 { return 0 }

// OpenEvent is not supported.
func OpenEvent() (*os.File, error) { return nil, Require("eventfd") }

// SignalEvent does nothing.
func SignalEvent(uintptr) {}

// YieldCPU does nothing.
func YieldCPU() {}

// KillWithParent has no effect on this system, and returns its argument unchanged.
func KillWithParent(a *syscall.SysProcAttr) *syscall.SysProcAttr { return a }

// ClockOffset reports that there is no estimate.
func ClockOffset() (offset, bound time.Duration, ok bool) { return 0, 0, false }

// Monotonic returns zero.
func Monotonic() time.Duration { return 0 }

// Boottime returns zero.
func Boottime() time.Duration { return 0 }

// ThreadCPU returns 0.
func ThreadCPU() time.Duration { return 0 }

// Affinity returns nil: the CPUs are unknown.
func Affinity() []int { return nil }

// SetAffinity is not supported.
func SetAffinity(int, []int) error { return Require("CPU affinity") }

// ProcessCPU returns zero.
func ProcessCPU(int) time.Duration { return 0 }

// SetThreadFileUser fails, because only Linux has a user for each thread.
func SetThreadFileUser(uid, gid int, groups []int) error { return syscall.ENOSYS }
