// Package emulate slows a device down to the performance that a profile (node/disk/profile) describes, so that a laptop
// can run a cluster as if it had data center disks. It does not slow the CPU. If the machine's timers are too coarse
// for a fast device, all device times are multiplied by a factor, the dilation.
//
// Schedule computes each request's completion in virtual time, without a clock. Device completes
// the request at that time, or later if the machine is too slow. It records both times, so that
// Report can show when the emulation was inaccurate.
//
// The report names a mismatch if the measured p99 differs from the scheduled one by more than 10 %.
//
// Start reading at Schedule.
package emulate
