package viewplan

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/registry"
	"headroom/node/partition"
)

// decideRecords returns the member records that follow from the reports for v, and the members whose side is overruled.
func decideRecords(v *cluster.View, reports []*partition.MemberReport) (registry.Records, []cluster.NodeID) {
	list := make([]registry.Report, len(reports))
	for i, r := range reports {
		records, _ := registry.Decode(r.Settings.Records)
		list[i] = registry.Report{Release: r.Settings.Release, Records: records, Settings: map[string]registry.Settings{}}
		list[i].Requests = registry.DecodeRequests(r.Settings.MemberRequests)

		for _, n := range r.Namespaces {
			list[i].Settings[n.Name] = registry.Settings{
				EvictsLRU: n.EvictsLRU, AutoRevives: n.AutoRevive, NeverEvicts: n.NeverEvicts, RF: uint32(n.RF), DefaultTTL: n.DefaultTTL,
			}
		}
	}
	return registry.Decide(v, list)
}

// findSuccessors reports, by member index, whether a member knows another with a different data directory.
func findSuccessors(v *cluster.View, reports []*partition.MemberReport) []bool {
	found := make([]bool, len(reports))
	var records []registry.Records
	for _, r := range reports {
		decoded, _ := registry.Decode(r.Settings.Records)
		records = append(records, decoded)
	}

	for i := range reports {
		for j, m := range v.Members {
			known := records[i][m.Node]
			found[i] = found[i] || known.LastView != 0 && known.Directory != records[j][m.Node].Directory
		}
	}
	return found
}

// markOverruledAsTooOld edits the reports so that the overruled members have been absent for too long. The other side then
// serves each partition of which it has a complete replica, and their replicas are set aside.
func (cl *Cluster) markOverruledAsTooOld(reports []*partition.MemberReport, maxAbsence time.Duration) {
	tooLongAgo := partition.AbsenceStart{AgeSeconds: uint32(maxAbsence/time.Second) + 1}
	for _, id := range cl.overruled {
		reports[cl.View.Index(id)].Settings.Absences.ServiceTimeMS = 0
		for _, r := range reports {
			a := r.Settings.Absences
			a.Departed = slices.DeleteFunc(a.Departed, func(d partition.Departure) bool { return d.Node == id })
			a.Departed = append(a.Departed, partition.Departure{Node: id, AbsenceStart: tooLongAgo})
		}
	}
}

// limitToAgreedSettings turns off the destructive settings of c that too few of the intended members have.
func (cl *Cluster) limitToAgreedSettings(c *Namespace, name string, maxAbsence time.Duration) {
	shared := cl.sharedAbsences()
	c.Agreed = cl.Records.Agreed(name, func(id cluster.NodeID) bool {
		return time.Duration(shared.SecondsAbsent(id))*time.Second > maxAbsence
	})

	c.Policy.RF = max(c.Policy.RF, int(c.Agreed.RF))
	c.Policy.Revive = c.Policy.ReviveRequested || c.Agreed.AutoRevives
	c.Eviction.LRU = c.Eviction.LRU && c.Agreed.EvictsLRU
}

// sharedAbsences returns the absences that all members adopt.
func (cl *Cluster) sharedAbsences() *partition.Absences {
	var absences []*partition.Absences
	for i := range cl.Members {
		absences = append(absences, cl.Members[i].Absences)
	}
	return partition.LongestServing(absences)
}
