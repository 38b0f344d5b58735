package plan

import "headroom/planner/store"

// SectionLoad is the load on one serial section of the busiest node.
type SectionLoad struct {
	*store.Section
	// Need and Capacity are in cores, or in bytes per second for store.ReplicaBytes. Capacity is the total of all
	// instances of the section, reduced to the limit in the requirements.
	Need, Capacity, Count float64
	Use                   float64
}

// BusiestSection returns the serial section with the highest utilization in a state. cpu is the
// node's CPU use in that state. The result is zero if no section has work.
func (d *Demand) BusiestSection(s *Shape, sp *Spread, cpu *CPUUse, k *Machine) SectionLoad {
	var busiest SectionLoad
	sections := d.traits.Limits.Sections
	node := store.Node{VCPUs: k.VCPU, Peers: float64(sp.Alive - 1), Devices: k.numDevices}
	serve, take := d.Work(sp)
	replicas, perMicrosecond := float64(min(s.Copies, sp.Alive)-1), 1e-6*k.relativeCPUTime*k.dedicatedCoreFactor
	// With racks or few partitions, the busiest peer receives more replica writes than the average peer.
	pair := max(sp.Pair, sp.Masters*replicas/max(node.Peers, 1))
	for i := range sections {
		section, need, limit := &sections[i], 0.0, d.Limits.CPU
		switch section.Path {
		case store.AllRequests:
			need = cpu.Total() - cpu.Waking
		case store.ReplicatedWrites:
			if replicas > 0 {
				need = cpu.Writes + cpu.Replicas + d.WriteBytes*(take*k.perByteCPU+max(take-serve, 0)*k.replicaByteCPU)
			}
			if replicas > 0 && section.PerPeer {
				need *= pair / (sp.Masters * replicas)
			}
		case store.DeviceReads:
			need = serve * d.FlashReads * k.DeviceCPU * k.dedicatedCoreFactor
		case store.DeviceWrites:
			need = take * d.flashWrites * perMicrosecond
		case store.Writes:
			need = take * d.Writes * perMicrosecond
		case store.ReplicaBytes:
			if replicas > 0 { // each replica of the hottest record gets all of its writes
				need = (pair*(1-d.hottestKeyShare) + d.hottestKeyShare) * (d.WriteBytes + d.Writes*k.RequestBytes)
				limit = k.flowBandwidth * d.Limits.Network
			}
		}
		need, count := need*section.Cost, section.Instances(node)
		if use := shareOfTarget(need, count*limit); use > busiest.Use {
			busiest.Section = section
			busiest.Need = need
			busiest.Capacity = count * limit
			busiest.Count = count
			busiest.Use = use
		}
	}
	return busiest
}
