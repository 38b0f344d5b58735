package linux

import (
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Constants of golang.org/x/sys/unix.
const (
	ODirect           = unix.O_DIRECT
	OPath             = unix.O_PATH
	BlkGetSize64      = unix.BLKGETSIZE64
	FallocKeepSize    = unix.FALLOC_FL_KEEP_SIZE
	MapPopulate       = unix.MAP_POPULATE
	MadvHugePage      = unix.MADV_HUGEPAGE
	MadvNoHugePage    = unix.MADV_NOHUGEPAGE
	MadvPopulateWrite = unix.MADV_POPULATE_WRITE
	SysRingSetup      = unix.SYS_IO_URING_SETUP
	SysRingEnter      = unix.SYS_IO_URING_ENTER
	SysRingRegister   = unix.SYS_IO_URING_REGISTER
	SoTimestampNS     = unix.SO_TIMESTAMPNS
	SoRxqOverflow     = unix.SO_RXQ_OVFL
	UDPGRO            = unix.UDP_GRO
	UDPSegment        = unix.UDP_SEGMENT
)

// Fallocate allocates the first size bytes of a file.
func Fallocate(fd int, mode uint32, size int64) error { return unix.Fallocate(fd, mode, 0, size) }

// Fdatasync makes the data of a file durable.
func Fdatasync(fd int) error { return unix.Fdatasync(fd) }

// Exchange swaps the names of two files atomically.
func Exchange(a, b string) error {
	return unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
}

// DirectAlign returns the alignment that direct I/O on a file needs, or 0 if it is unknown.
func DirectAlign(fd int) int {
	var st unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st); err != nil || st.Mask&unix.STATX_DIOALIGN == 0 {
		return 0
	}
	align := int(st.Dio_offset_align)
	if physical, err := unix.IoctlGetInt(fd, unix.BLKPBSZGET); err == nil {
		align = max(align, physical)
	}
	return align
}

// IsOnTmpfs reports whether an open file is in a tmpfs.
func IsOnTmpfs(fd int) bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(fd, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
}

// TotalMemory returns the machine's memory in bytes, or 0 if it is unknown.
func TotalMemory() int64 {
	var s unix.Sysinfo_t
	if unix.Sysinfo(&s) != nil {
		return 0
	}
	return int64(uint64(s.Totalram) * uint64(s.Unit))
}

// OpenEvent opens an eventfd(2) for which a goroutine can wait in Go's network poller.
func OpenEvent() (*os.File, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	return os.NewFile(uintptr(fd), "eventfd"), nil
}

// SignalEvent ends the next wait for a file from OpenEvent. It bypasses Go's scheduler, because it never blocks.
func SignalEvent(fd uintptr) {
	one := uint64(1)
	unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

// YieldCPU lets another thread run, if one is waiting for this thread's core.
func YieldCPU() { unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// KillWithParent makes the kernel kill a child process when the thread that started it ends.
func KillWithParent(a *syscall.SysProcAttr) *syscall.SysProcAttr {
	a.Pdeathsig = syscall.SIGKILL
	return a
}

// ClockOffset returns the kernel's estimate of how far the wall clock is ahead of true time,
// and the error bound of that estimate. ok is false if neither NTP nor PTP disciplines the clock.
func ClockOffset() (offset, bound time.Duration, ok bool) {
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil || t.Status&unix.STA_UNSYNC != 0 {
		return 0, 0, false
	}
	unit := time.Microsecond
	if t.Status&unix.STA_NANO != 0 {
		unit = time.Nanosecond
	}
	// t.Offset is the correction that remains to be applied.
	return -time.Duration(t.Offset) * unit, time.Duration(t.Maxerror) * time.Microsecond, true
}

// Monotonic reads the clock that stops while the machine is suspended.
func Monotonic() time.Duration { return readClock(unix.CLOCK_MONOTONIC) }

// Boottime reads the clock that also counts the time for which the machine was suspended.
func Boottime() time.Duration { return readClock(unix.CLOCK_BOOTTIME) }

// ThreadCPU returns the CPU time of the calling thread.
func ThreadCPU() time.Duration { return readClock(unix.CLOCK_THREAD_CPUTIME_ID) }

// readClock returns zero if the clock is missing. It bypasses the Go scheduler, which would wake
// its monitor thread for each heartbeat of an idle node.
func readClock(id int32) time.Duration {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		return 0
	}
	return time.Duration(t.Nano())
}

// Affinity returns the CPUs on which the calling thread may run, or nil if they are unknown.
func Affinity() (cpus []int) {
	var set unix.CPUSet
	if unix.SchedGetaffinity(0, &set) != nil {
		return nil
	}
	for cpu := 0; len(cpus) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpus
}

// SetAffinity restricts a thread, and the threads and processes that it starts, to the given
// CPUs. Thread 0 is the calling one.
func SetAffinity(thread int, cpus []int) error {
	var set unix.CPUSet
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	return unix.SchedSetaffinity(thread, &set)
}

// ProcessCPU returns the CPU time of all threads of a process, or 0 if it does not exist.
func ProcessCPU(pid int) time.Duration {
	var ts unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &ts) != nil { // the clock of clock_getcpuclockid(3)
		return 0
	}
	return time.Duration(ts.Nano())
}

// SetThreadFileUser makes the calling thread, and no other, access files as another user. It needs root.
func SetThreadFileUser(uid, gid int, groups []int) error {
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	if err := unix.Setfsgid(gid); err != nil {
		return err
	}
	return unix.Setfsuid(uid)
}
