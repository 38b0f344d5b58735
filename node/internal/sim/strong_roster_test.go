package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
)

// A roster change at any moment of a view change must be either rejected or carried out.
func TestAnAcceptedRosterChangeIsNeverLost(t *testing.T) {
	testmark.Slow(t)
	accepted, refused := 0, 0
	for seed := range uint64(24) {
		d, err := strongWorld(seed+1, 2, 8)
		if err != nil {
			t.Fatal(err)
		}
		want := []cluster.NodeID{1, 2, 3}
		d.World.Node(4).Crash(false)
		d.World.step("the view changes", func() bool { return d.World.Node(5).Membership.Frozen() || d.World.Node(5).View().Index(4) < 0 })
		_ = d.World.Run(time.Duration(seed) * time.Millisecond / 2) // errors are in World.Err
		n := d.World.Node(d.World.Node(5).View().Principal())
		_, err = n.proc.core.SetRoster(namespaceName(0), quorum.RosterChange{Nodes: want})
		n.runControlTurn()
		n.scheduleTick()
		if err != nil {
			refused++
			continue
		}
		accepted++
		_ = d.Await("the roster is in force", 5*time.Second, func() bool {
			s := n.proc.namespaces[0].QuorumStatus()
			return s.Open && slices.Equal(voterIDs(s.Roster.Voters), want)
		})
		if d.World.Err != nil {
			t.Errorf("seed %d: %v", seed+1, d.World.Err)
		}
		d.Close()
	}
	if accepted < 12 {
		t.Errorf("proves nothing: only %d changes were accepted, and %d rejected", accepted, refused)
	}
}
