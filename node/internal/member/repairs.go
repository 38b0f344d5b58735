package member

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/repair"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
)

// minRepairInterval is the minimum interval between requests for a new View because replicas were lost or
// may have diverged. Repairs within the interval share one View.
const minRepairInterval = time.Second

// repairState holds the reasons for which a namespace needs a new View.
type repairState struct {
	divergence          repair.Divergence
	drainedForNextView  atomic.Bool // this node has drained partitions for the next View
	hasDeclinedReplicas atomic.Bool // this node has declined replicas in the current View
	withoutDevice       atomic.Bool // all devices have failed; only a restart clears it

	mu                sync.Mutex // guards failedDeviceSlots
	failedDeviceSlots []int      // devices that have failed since this node's last report

	// Only the control plane uses these fields.
	refill            repair.RefillLimiter
	nextViewRequestAt cluster.Instant // earliest time for the next View request
}

// DeviceFailed reports that a device was marked failed. Writes that were waiting to become durable
// are in doubt. This node's next report lists the device's replicas as lost.
func (s *Namespace) DeviceFailed(slot int) {
	s.DurabilityGate.Fail()
	if s.store.NumHealthyDevices() == 0 && !s.repairs.withoutDevice.Swap(true) {
		s.n.log.Error("all devices have failed, so this node holds no replicas of the namespace; replace the devices and restart it",
			"namespace", s.cfg.Name)
	}
	s.repairs.mu.Lock()
	s.repairs.failedDeviceSlots = append(s.repairs.failedDeviceSlots, slot)
	s.repairs.mu.Unlock()
	s.n.host.Post(func(cluster.Instant) {}) // triggers a RunControlPlane; if the queue is full, one follows anyway
}

// ReportCorruptRecord reports that a record of a partition is corrupt. In the next View the replicas are
// compared, and this node gets the record from another. If no node has it, the record is
// unavailable everywhere until it is rewritten; see record.Version.Damaged.
func (s *Namespace) ReportCorruptRecord(pid int) {
	// Without a second replica there is nothing to compare. A replica whose node returns later is compared anyway.
	if c := s.CommittedPlan(); c != nil && len(c.Plan.Partitions[pid].WriteSet) > 1 {
		// The entry names no node, so the comparison does not wait for free space.
		s.repairs.divergence.AddMissedWrites([]txn.MissedWrite{{Partition: pid}})
	}
}

// requestViewForRepairs requests a new View if replicas were lost since this node's last report, or if they
// may have diverged and can be compared.
func (n *Node) requestViewForRepairs(now cluster.Instant) {
	if n.mustStayQuiesced() && !n.quiesced.Swap(true) {
		n.control.heartbeat.SetQuiesced(now, true)
		n.control.membership.SetSelf(now, n.selfMember())
	}
	for _, s := range n.namespaces {
		r := &s.repairs
		// Requests for the drained partitions are waiting for a new View, so request one without delay.
		if !n.frozen.Load() && s.repairs.drainedForNextView.Swap(false) {
			n.control.membership.WantView(now)
		}
		if now < r.nextViewRequestAt {
			continue
		}
		differ := s.WantsComparison()
		if differ {
			n.log.Info("comparing replicas to repair a corrupt record, or a write that was missed for lack of space",
				"namespace", s.cfg.Name)
		}
		if differ || s.WantsRepair() || s.claimRefillAttempt(now) {
			r.nextViewRequestAt = now.Add(minRepairInterval)
			n.control.membership.WantView(now)
		}
	}
}

// WantsComparison reports whether a new View is needed to compare replicas that may have diverged.
func (s *Namespace) WantsComparison() bool {
	c := s.CommittedPlan()
	return c != nil && s.repairs.divergence.WantsComparison(c.View, s.n.id, s.rejectsWrites)
}

// WantsRepair reports whether replicas were lost since this node's last report.
func (s *Namespace) WantsRepair() bool {
	s.repairs.mu.Lock()
	defer s.repairs.mu.Unlock()
	return len(s.repairs.failedDeviceSlots) > 0
}

// IsWithoutDevice reports whether all devices of the namespace have failed.
func (s *Namespace) IsWithoutDevice() bool { return s.repairs.withoutDevice.Load() }

// NoDeviceReason is the reason why a node stores nothing; see AllDevicesFailed.
const NoDeviceReason = "this node has no working device and holds no replicas; replace the devices and restart it"

// AllDevicesFailed reports whether all devices of all namespaces have failed.
func (n *Node) AllDevicesFailed() bool {
	return len(n.namespaces) > 0 && !slices.ContainsFunc(n.namespaces, func(s *Namespace) bool { return !s.IsWithoutDevice() })
}

// mustStayQuiesced reports whether failed devices require that the whole node is quiesced. That is the case if the
// node has no working device at all. It is also the case if one namespace has none and another member ignores
// failed devices, because only quiescing then moves the namespace's partitions to other nodes.
func (n *Node) mustStayQuiesced() bool {
	x := n.numbering.Load()
	return n.AllDevicesFailed() || slices.ContainsFunc(n.namespaces, (*Namespace).IsWithoutDevice) && x != nil && x.IgnoresFailedDevices()
}

// UnderReplicatedByFailedDevices reports whether a namespace has fewer replicas than configured because members have no
// working device for it.
func (n *Node) UnderReplicatedByFailedDevices() bool {
	return slices.ContainsFunc(n.namespaces, func(s *Namespace) bool {
		c := s.CommittedPlan()
		return c != nil && len(c.MembersWithoutDevice) > 0 && c.Table.RF() < c.Policy.RF
	})
}

// rejectsWrites reports whether this node rejects the namespace's writes. It still accepts deletes.
func (s *Namespace) rejectsWrites() bool { return s.store.Stats().StopWrites }

// markLostReplicas passes the lost replicas to the migration core, for the report that is about to be made. It
// reports whether no working device is left.
func (s *Namespace) markLostReplicas() (withoutDevice bool) {
	r := &s.repairs
	r.mu.Lock()
	slots := r.failedDeviceSlots
	r.failedDeviceSlots = nil
	r.mu.Unlock()
	for _, slot := range slots {
		pids := s.store.DropFailedDevice(slot)
		s.migration.mu.Lock()
		s.migration.core.MarkLost(pids)
		s.migration.mu.Unlock()
	}
	if withoutDevice = s.IsWithoutDevice() && !planted.Is(planted.FailedDeviceIgnored); withoutDevice {
		s.migration.mu.Lock()
		s.migration.core.MarkWithoutDevice()
		s.migration.mu.Unlock()
	}
	return withoutDevice
}
