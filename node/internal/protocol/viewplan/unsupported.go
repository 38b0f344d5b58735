package viewplan

import (
	"fmt"
	"slices"
)

// WhyUnsupported explains why member i is listed in Unsupported, and what the operator can do.
func (cl *Cluster) WhyUnsupported(i int) string {
	m := cl.View.Members[i]
	if err := cl.Members[i].reportErr; err != nil {
		return fmt.Sprintf("%v at %s has sent a corrupt report (%v): restart that node", m.Node, m.Addr, err)
	}
	return fmt.Sprintf("%v at %s: %v", m.Node, m.Addr, cl.Members[i].Release.Check())
}

// YieldsToUnsupported reports whether the members in Unsupported count as the cluster, so that member self must not serve.
// They cannot yield themselves, so they win a tie.
func (cl *Cluster) YieldsToUnsupported(self int) bool {
	type side struct{ running, all int }
	var ours, theirs side
	for i := range cl.Members {
		s := &ours
		if slices.Contains(cl.Unsupported, i) {
			s = &theirs
		}
		s.all++
		if cl.Members[i].HasCommittedView {
			s.running++
		}
	}

	switch {
	case slices.Contains(cl.Unsupported, self):
		return true
	case theirs.running > 0 && !cl.Members[self].HasCommittedView:
		// The other supported members may run the previous release, which keeps the unsupported ones in their cluster.
		return true
	case theirs.running != ours.running:
		return theirs.running > ours.running
	}
	return theirs.all >= ours.all
}
