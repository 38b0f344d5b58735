// Package viewplan derives from a commit everything that the members of a View must agree on: the plan of each
// namespace, the namespace numbers that clients use, the merged cluster and namespace identities (origins), and
// whether the members may share the View at all. Packages partition, roster and origin supply the rules.
//
// Placement, migration and voting for a namespace consider only the members whose reports list it.
//
// Invariant: the result depends only on the commit and the Config, so all members compute the same
// one. It is immutable, and may be shared between goroutines and between the nodes of a simulation.
//
// Start reading at Compute, then namespace.go, consistency.go and conflict.go.
package viewplan

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/registry"
	"headroom/node/partition"
	"headroom/node/wire"
)

// Config holds the settings on which a plan depends. All fields are required.
type Config struct {
	MaxAbsence     time.Duration // how long nodes may be apart and still merge
	ClockTolerance time.Duration // the largest offset at which two clocks count as agreeing
	// NewTable places partitions on nodes.
	NewTable func(v *cluster.View, rf int) *partition.Table
}

// Cluster holds the plans and member descriptions that are derived from a commit.
type Cluster struct {
	View *cluster.View
	// Members describes the members of View, by member index.
	Members []Member
	// Unsupported lists the members, by index, that fail wire.Release.Check, or whose reports are corrupt. If there
	// are any, the View must not be installed, and the remaining fields are not set.
	Unsupported []int
	// Namespaces has the plan of each namespace that any member has, by name.
	Namespaces map[string]*Namespace
	// NamesByNumber has the namespace names by the number that clients use.
	NamesByNumber []string
	// MergedUpToView is the counter of the last view up to which the members' writes count as merged; see
	// partition.MergedUpToView.
	MergedUpToView uint64
	// Searching means that the members have not found their cluster, so a namespace that they do not know cannot start empty.
	Searching bool
	// Records has the merged member records.
	Records registry.Records

	origins   *viewOrigins
	overruled []cluster.NodeID // see Namespace.Overruled
}

// Member describes a member's configuration, as given in its report.
type Member struct {
	partition.Settings
	NamespaceNames []string // the member's namespaces, indexed by their ID on that member

	isStrongNamespace []bool // whether the member would serve each namespace with strong consistency
	reportErr         error  // why the report could not be parsed
	lastViewCounter   uint64 // the counter of the last View that the member committed
}

// ServesRecords reports whether the member is running, and so may have the only replica of its records.
func (m *Member) ServesRecords() bool { return m.HasCommittedView && !m.Empty }

// Compute returns the plan for a commit.
func Compute(c *wire.Commit, cfg Config) *Cluster {
	v := c.View
	m := &Cluster{View: &v, Namespaces: map[string]*Namespace{}}

	reports := make([]*partition.MemberReport, len(v.Members))
	for i, p := range c.Payloads {
		r, err := partition.ParseMemberReport(p)
		if err != nil {
			r = &partition.MemberReport{}
		}
		reports[i] = r
		m.Members = append(m.Members, memberOf(r))
		m.Members[i].reportErr = err
		if m.Members[i].Release.Check() != nil {
			m.Unsupported = append(m.Unsupported, i)
		}
	}
	if len(m.Unsupported) > 0 {
		return m
	}

	// This step edits the reports of members from other clusters, so it must precede all other uses of the reports.
	m.origins = mergeOrigins(&v, reports)
	m.Searching = m.origins.isSearching(reports)
	m.Records, m.overruled = decideRecords(&v, reports)
	m.markOverruledAsTooOld(reports, cfg.MaxAbsence)
	for i, r := range reports {
		m.Members[i] = memberOf(r)
	}

	for i := range m.Members {
		for _, name := range m.Members[i].NamespaceNames {
			if m.Namespaces[name] == nil {
				m.Namespaces[name] = m.planNamespace(cfg, reports, name)
			}
		}
	}
	m.NamesByNumber = assignNamespaceNumbers(m.Members)
	m.MergedUpToView = partition.MergedUpToView(&v, reports)
	return m
}

func memberOf(r *partition.MemberReport) Member {
	var c Member
	if r.Settings != nil {
		c.Settings = *r.Settings
	} else { // the member is unsupported, but YieldsToUnsupported must know whether it is running
		c.HasCommittedView = len(r.History) > 0
	}

	for i := range r.Namespaces {
		c.NamespaceNames = append(c.NamespaceNames, r.Namespaces[i].Name)
	}
	c.isStrongNamespace = make([]bool, len(r.Namespaces))

	for _, k := range r.History {
		c.lastViewCounter = max(c.lastViewCounter, k.Counter)
	}
	return c
}

// assignNamespaceNumbers merges the namespace numbers that the members know, and assigns a number to each
// new namespace. The members with the most recent Views take precedence.
func assignNamespaceNumbers(members []Member) []string {
	members = slices.Clone(members)
	slices.SortStableFunc(members, func(a, b Member) int { return cmp.Compare(b.lastViewCounter, a.lastViewCounter) })

	// Clients address a namespace by its number, so existing numbers are kept wherever they do not collide.
	numbers := make([]string, wire.MaxNamespaces)
	live := map[string]bool{}
	for i := range members {
		for at, name := range members[i].NamesByNumber {
			if numbers[at] == "" && !slices.Contains(numbers, name) {
				numbers[at] = name
			}
		}
		for _, name := range members[i].NamespaceNames {
			live[name] = true
		}
	}

	// Unused numbers come first, because a client may still use the number of a removed namespace.
	for i := range members {
		for _, name := range members[i].NamespaceNames {
			if slices.Contains(numbers, name) {
				continue
			}
			at := slices.Index(numbers, "")
			if at < 0 { // reuse the number of a removed namespace
				at = slices.IndexFunc(numbers, func(x string) bool { return !live[x] })
			}
			if at >= 0 { // otherwise clients cannot use the namespace until all members have removed another one
				numbers[at] = name
			}
		}
	}

	for len(numbers) > 0 && numbers[len(numbers)-1] == "" {
		numbers = numbers[:len(numbers)-1]
	}
	return numbers
}
