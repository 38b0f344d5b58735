package plan

import "headroom/planner/store"

// SerialSectionLoad is the load on one serial section of the busiest node. A serial section is work that more cores
// cannot speed up.
type SerialSectionLoad struct {
	*store.SerialSection
	// Need and Capacity are in cores, in bytes per second for store.ReplicaBytes, or in writes per second for
	// store.HotKeyWrites. Capacity is the total of all instances of the section, reduced to the limit in the requirements.
	Need, Capacity, Count float64
	Utilization           float64
}

// BusiestSerialSection returns the serial section with the highest utilization in a state. cpu is the
// node's CPU use in that state. The result is zero if no section has work.
func (d *Demand) BusiestSerialSection(s *Shape, sp *Spread, cpu *CPUUse, k *Machine) SerialSectionLoad {
	var busiest SerialSectionLoad
	sections := d.traits.Limits.SerialSections
	node := store.Node{VCPUs: k.VCPU, Peers: float64(sp.LiveNodes - 1), Devices: k.numDevices}
	opShare, writeShare := d.BusiestNodeShares(sp)
	replicas := float64(min(s.Copies, sp.LiveNodes) - 1)
	perMicrosecond := 1e-6 * k.relativeCPUTime * k.dedicatedCoreFactor // seconds here for a microsecond on the reference machine

	// peerShare is the share of all writes that the node sends to its busiest peer. With racks or few partitions, that
	// peer receives more replica writes than the average peer.
	peerShare := max(sp.PeerWriteShare, sp.MasterShare*replicas/max(node.Peers, 1))

	for i := range sections {
		section := &sections[i]
		need := 0.0
		limit := d.Limits.CPU
		switch section.Path {
		case store.AllRequests:
			need = cpu.Total() - cpu.WakeAndIdle
		case store.ReplicatedWrites:
			if replicas > 0 {
				need = cpu.Writes + cpu.Replicas + d.WriteBytes*writeShare*k.perByteCPU +
					d.peakTraffic.writeBytes*max(writeShare-opShare, 0)*k.replicaByteCPU
			}
			if replicas > 0 && section.PerPeer {
				need *= peerShare / (sp.MasterShare * replicas)
			}
		case store.DeviceReads:
			need = opShare * d.FlashReads * k.DeviceCPU * k.dedicatedCoreFactor
		case store.DeviceWrites:
			need = writeShare * d.flashWrites * perMicrosecond
		case store.Writes:
			need = writeShare * d.Writes * perMicrosecond
		case store.HotKeyWrites:
			need = d.hottestKeyShare * d.Writes
			limit = shareOfTarget(limit, d.hotKeyCycle(&s.Layout, k)) // zero, which is no limit, if a write waits for nothing
		case store.ReplicaBytes:
			if replicas > 0 { // each replica of the hottest record gets all of its writes
				need = (peerShare*(1-d.hottestKeyShare) + d.hottestKeyShare) * d.peakTraffic.replicaBytes(k.MessageOverheadBytes)
				limit = k.flowBandwidth * d.Limits.Network
			}
		}

		if need == 0 {
			continue
		}

		need *= section.Cost
		count := section.Instances(node)
		if use := shareOfTarget(need, count*limit); use > busiest.Utilization {
			busiest = SerialSectionLoad{SerialSection: section, Need: need, Capacity: count * limit, Count: count, Utilization: use}
		}
	}
	return busiest
}
