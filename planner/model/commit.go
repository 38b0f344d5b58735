package model

import "cmp"

// The default costs of strong consistency and of group commit. A fitted Model replaces the two CPU times.
const (
	// DefaultStrongReadCPU is the microseconds of CPU time that strong consistency adds to a read, on all nodes together.
	// The benchmark strong-gets measured 0.8 to 1.2 with 256 reads in flight, which share their confirmations. The cost is
	// higher on idle nodes, where it does not matter.
	DefaultStrongReadCPU = 1
	// DefaultSyncCPU is the microseconds of CPU time to write a group of records and sync it. On a file, that took as
	// long as 17 unpipelined puts, of 7 us each in the default costs.
	DefaultSyncCPU = 120
	// HotKeyGroup is the number of writes to one key that share a round trip to the replicas and a sync.
	HotKeyGroup = 20
	// LocalRoundTrip is an estimate of the seconds in which a replica in the same zone acknowledges a write.
	LocalRoundTrip = 200e-6
	// LocalSync and NetworkSync are the seconds that a sync takes. They are the median times of a write and a flush in
	// the device profiles nvme and cloud-network.
	LocalSync, NetworkSync = 35e-6, 1.4e-3
)

// ModeCosts returns StrongReadCPU and SyncCPU. A cost that was not measured is the default, at the speed of the model's machine.
func (m *Model) ModeCosts() (strongRead, sync float64) {
	speed := cmp.Or(m.Host.Speed.VCPU, 1)
	return cmp.Or(m.StrongReadCPU, DefaultStrongReadCPU/speed), cmp.Or(m.SyncCPU, DefaultSyncCPU/speed)
}

// GroupCommits returns the syncs per second for writes that are spread over devices. The writes that arrive during a
// sync of the given seconds share the next one. A lone write has a sync to itself, but a device never needs more than
// one sync at a time.
func GroupCommits(writes, seconds, devices float64) float64 {
	return batchRate(writes, seconds, max(devices, 1))
}

// SyncPadding returns the bytes per second that syncs add to the given bytes per second of records. Each sync fills up
// its last page, which wastes half of it on average, and more if the whole group is small.
func SyncPadding(syncs, bytes float64) float64 {
	return max(syncs*PageBytes-bytes, syncs*PageBytes/2)
}
