package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/registry"
	"headroom/node/status"
)

// addMemberRecords fills in the fields that compare the members of v, which may be nil, with the intended ones.
func addMemberRecords(core *member.Node, s *status.Status, v *cluster.View) {
	records, departures := core.Records(), core.Departures()
	s.MemberRecordsUnstored = !core.HasStoredRecords()
	s.NoMajority = core.WhyNoMajority()

	for _, id := range records.IDs() {
		r := records[id]
		m := status.MemberRecord{Node: id.String(), Addr: r.Addr, State: status.MemberPresent, AbsentS: departures[id].Seconds(), Replacing: r.Replacing}
		isInView := v != nil && v.Index(id) >= 0
		switch {
		case r.IsRemoved():
			m.State = status.MemberRemoved
		case !r.IsIntended() || core.IsRemoved(): // a removed node does not know where the others are
			continue
		case !isInView && id != core.ID():
			m.State = status.MemberAbsent
			m.Stopped = r.Presence == registry.Stopped
		case r.IsDraining():
			m.State = status.MemberDraining
		}

		if r.IsDraining() {
			m.Draining, m.Blocked = true, core.WhyDrainCannotFinish(id)
		}
		s.MemberRecords = append(s.MemberRecords, m)
		if !r.IsRemoved() {
			s.IntendedMembers++
		}
	}
	s.StaleSeeds = core.Identity.StaleSeeds()
}

func collectMembers(ch chan<- prometheus.Metric, s *status.Status) {
	counts := map[string]int{status.MemberPresent: 0, status.MemberDraining: 0, status.MemberAbsent: 0, status.MemberRemoved: 0, status.StateSlow: 0}
	for _, r := range s.MemberRecords {
		if r.State == status.MemberAbsent && s.SlowMember(r.Node) != nil {
			r.State = status.StateSlow
		}
		counts[r.State]++
	}
	for state, count := range counts {
		addGauge(ch, "headroom_members",
			"Nodes of the cluster as this node knows them, by state: present, draining, slow (running, but excluded), absent or removed.",
			count, "state", state)
	}
}
