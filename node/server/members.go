package server

import (
	"errors"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/registry"
	"headroom/node/status"
)

// addMemberRecords fills in the fields that compare the members of v, which may be nil, with the intended ones.
func (n *Node) addMemberRecords(s *Status, v *cluster.View) {
	records, departures := n.core.Records(), n.core.Departures()
	s.MemberRecordsUnstored = !n.core.HasStoredRecords()
	s.NoMajority = n.core.WhyNoMajority()
	s.Stopping = n.core.IsLeaving() || int64(n.monotonicNow()) < n.stopAnnouncedUntil.Load()

	for _, id := range records.IDs() {
		r := records[id]
		m := MemberRecord{Node: id.String(), Addr: r.Addr, State: MemberPresent, AbsentS: departures[id].Seconds(), Replacing: r.Replacing}
		isInView := v != nil && v.Index(id) >= 0
		switch {
		case r.IsRemoved():
			m.State = MemberRemoved
		case !r.IsIntended() || n.core.IsRemoved(): // a removed node does not know where the others are
			continue
		case !isInView && id != n.id:
			m.State = MemberAbsent
			m.Stopped = r.Presence == registry.Stopped
		case r.IsDraining():
			m.State = MemberDraining
		}

		if r.IsDraining() {
			m.Draining, m.Blocked = true, n.core.WhyDrainCannotFinish(id)
		}
		s.MemberRecords = append(s.MemberRecords, m)
		if !r.IsRemoved() {
			s.IntendedMembers++
		}
	}
	s.StaleSeeds = n.core.Identity.StaleSeeds()
}

func collectMembers(ch chan<- prometheus.Metric, s *Status) {
	counts := map[string]int{MemberPresent: 0, MemberDraining: 0, MemberAbsent: 0, MemberRemoved: 0, status.StateSlow: 0}
	for _, r := range s.MemberRecords {
		if r.State == MemberAbsent && s.SlowMember(r.Node) != nil {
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

// stopAnnouncementTTL is how long after AdminAnnounceStop the node counts as stopping.
const stopAnnouncementTTL = time.Minute

// changeMembers executes AdminRemove or AdminAdd for the nodes in argument.
func (n *Node) changeMembers(change func(cluster.Instant, []cluster.NodeID) error, argument string) error {
	var ids []cluster.NodeID
	for name := range strings.FieldsSeq(argument) {
		id, err := cluster.ParseNodeID(name)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}

	result := make(chan error, 1)
	if n.isDataDirBlocking() || !n.postControlEvent(func(now cluster.Instant) { result <- change(now, ids) }) {
		return errors.New("this node is overloaded or cannot write to its data-dir; try another member")
	}
	select {
	case err := <-result:
		return err
	case <-time.After(controlPlaneTimeout):
		return errors.New("this node has not executed the command in time, but may yet do so; see headroom-node status")
	}
}
