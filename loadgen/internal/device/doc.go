package device

// # Bounds
//
// MeasureProfile raises the queue depth, up to 4,096, until a doubling gains at most 10%. It preconditions the drive
// with large random writes of twice its size, and for at least a minute. A rate is steady if its last five rounds span
// at most 20% of their mean, and their trend at most 10%. The rate is that mean. The measurement stops after 25 rounds.
//
// The same conditions apply to a test and to an import (profile.Evidence). A rate is a lower bound in these cases:
//
//   - The rate still rose with the queue depth, or only one depth was tried.
//   - The machine was paused or out of CPU for over 10% of the time, a cgroup throttled the drive, or other work read from it.
//   - The rounds were too few, too short or not steady, unless they were writes that fell in every round.
//
// It is an upper bound in these:
//
//   - Under 90% of the bytes reached the drive by the kernel's counters, or the drive of a file has no counters.
//   - The reads were faster than flash, or the drive is a loop device.
//   - The rate was still falling, or the rounds of writes were too few or not steady.
//   - Flash was not preconditioned, or the test covered less than 75% of it, as a file usually does.
//   - The load lasted under a minute for writes, or under an hour on a network disk, so a cache or burst credits may be left.
//
// If a cache served the small reads, their service times count as assumed. If the machine was busy, the profile's
// source says that the service times are upper bounds.
//
// The service times are measured at queue depth 1. Without the kernel's counters, as on ZFS or an overlay, only reads
// that are faster than any drive show that the file system served a run from memory. "make accuracy
// RUN=OfADeviceProfile" compares the profile of one file with fio's results, in alternating rounds.
//
// # Ranking
//
// The table of several devices, which is "ranking" in JSON, has each device's highest rate under the mixed load, and
// the p99 of the reads at that rate. A drive whose writes were not measured is ranked after the others that meet the
// limits.
