package member

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// truncMark records one truncation. It covers the versions of a set that were stored under an
// earlier View and written before a given time.
//
// The View separates writes before the truncation from those after it, whatever the clocks
// say. It also lets later restores and links store records with old write times. The time
// protects later writes on the other side of a network partition, which counts its own Views.
type truncMark struct {
	set    string    // empty: the whole namespace
	regime uint32    // counter of the View in which the truncation took effect
	before hlc.Stamp // covered versions have a smaller stamp
	atMS   int64     // when the truncation took effect, in milliseconds since the Unix epoch
}

// truncMarkSize is the maximum size of an encoded mark, without its set name.
const truncMarkSize = 1 + 4 + 8 + 8

func (m *truncMark) covers(v record.Version) bool {
	return v.Regime < m.regime && v.Written() < m.before
}

// includes reports whether m covers every version that o covers.
func (m *truncMark) includes(o *truncMark) bool {
	return (m.set == "" || m.set == o.set) && m.regime >= o.regime && m.before >= o.before
}

func appendTruncMarks(b []byte, list []truncMark) []byte {
	b = wire.AppendUvarint(b, uint64(len(list)))
	for _, m := range list {
		b = wire.AppendU32(wire.AppendString(b, m.set), m.regime)
		b = wire.AppendU64(wire.AppendU64(b, uint64(m.before)), uint64(m.atMS))
	}
	return b
}

func readTruncMarks(r *wire.Reader) (list []truncMark) {
	for range r.Count(partition.MaxTruncationBytes*cluster.MaxMembers/truncMarkSize, truncMarkSize) {
		list = append(list, truncMark{r.String(record.MaxSet), r.U32(), hlc.Stamp(r.U64()), int64(r.U64())})
	}
	return list
}

// truncMarks is the immutable set of truncations in force in a namespace. A nil *truncMarks is
// empty.
type truncMarks struct {
	list  []truncMark // newest first; none includes another
	bySet map[string][]truncMark
	all   []truncMark // the marks for the whole namespace
	outer truncMark   // covers every version that any mark covers
}

// newTruncMarks sorts list, and leaves out the marks that others include.
func newTruncMarks(list []truncMark) *truncMarks {
	if len(list) == 0 {
		return nil
	}
	slices.SortFunc(list, func(a, b truncMark) int {
		return cmp.Or(
			cmp.Compare(b.regime, a.regime),
			cmp.Compare(b.before, a.before),
			cmp.Compare(a.set, b.set),
			cmp.Compare(b.atMS, a.atMS),
		)
	})
	t := &truncMarks{bySet: map[string][]truncMark{}}
	for _, m := range list {
		includes := func(x truncMark) bool { return x.includes(&m) }
		if slices.ContainsFunc(t.bySet[""], includes) || slices.ContainsFunc(t.bySet[m.set], includes) {
			continue
		}
		t.list = append(t.list, m)
		t.bySet[m.set] = append(t.bySet[m.set], m)
		t.outer.regime = max(t.outer.regime, m.regime)
		t.outer.before = max(t.outer.before, m.before)
	}
	t.all = t.bySet[""]
	return t
}

func (t *truncMarks) marks() []truncMark {
	if t == nil {
		return nil
	}
	return t.list
}

// mayCover reports whether a version can be truncated, depending on its set.
func (t *truncMarks) mayCover(v record.Version) bool { return t != nil && t.outer.covers(v) }

// covering returns a mark that covers the version with that body, or nil. With a nil body it
// finds only marks of the whole namespace.
func (t *truncMarks) covering(v record.Version, body []byte) *truncMark {
	if !t.mayCover(v) {
		return nil
	}
	for _, list := range [...][]truncMark{t.all, t.bySet[record.Body(body).Set()]} {
		for i := range list {
			if list[i].covers(v) {
				return &list[i]
			}
		}
	}
	return nil
}

// truncReport is a member's part in the truncations of a namespace, as it is sent in
// partition.NamespaceReport.Truncation.
type truncReport struct {
	clock    hlc.Stamp   // greater than the stamps of all writes that the member has stored
	marks    []truncMark // in force on the member
	requests []truncMark // pending on the member; only set and before are used, and zero before means now
	lastID   uint64      // ID of the last of requests
}

func (t *truncReport) append(b []byte) []byte {
	b = wire.AppendU64(wire.AppendU64(b, uint64(t.clock)), t.lastID)
	return appendTruncMarks(appendTruncMarks(b, t.marks), t.requests)
}

// parseTruncReport ignores trailing bytes, which a later release may add.
func parseTruncReport(b []byte) (t truncReport, ok bool) {
	r := wire.NewReader(b)
	t.clock, t.lastID = hlc.Stamp(r.U64()), r.U64()
	t.marks, t.requests = readTruncMarks(&r), readTruncMarks(&r)
	return t, r.Err() == nil
}

// truncOutcome is the effect of a View on the truncations of a namespace.
type truncOutcome struct {
	marks *truncMarks
	// lastIDs is, for each member that reported requests, the id of the last one.
	lastIDs map[cluster.NodeID]uint64
	// older is a member whose release knows no marks, or zero. If there is one, or if the
	// namespace is closed, the requests were not carried out.
	older  cluster.NodeID
	closed bool
}

// truncOutcomeOf merges the marks of all members, and adds a mark for each request.
func truncOutcomeOf(v *cluster.View, members []*partition.MemberReport, name string, closed bool) truncOutcome {
	o := truncOutcome{closed: closed}
	var marks, requests []truncMark
	var clock hlc.Stamp
	for i, m := range members {
		ns := m.Namespace(name)
		if ns == nil {
			continue
		}
		r, ok := parseTruncReport(ns.Truncation)
		if !ok {
			o.older = v.Members[i].Node
			continue
		}
		marks = append(marks, r.marks...)
		requests = append(requests, r.requests...)
		clock = max(clock, r.clock)
		if len(r.requests) > 0 {
			if o.lastIDs == nil {
				o.lastIDs = map[cluster.NodeID]uint64{}
			}
			o.lastIDs[v.Members[i].Node] = r.lastID
		}
	}
	// Counters start again when all nodes have lost node.meta. A mark from before must not cover new writes.
	regime := uint32(v.Key.Counter)
	marks = slices.DeleteFunc(marks, func(m truncMark) bool { return m.regime > regime })
	if o.older == 0 && !closed {
		for _, q := range requests {
			marks = append(marks, truncMark{q.set, regime, cmp.Or(q.before, clock), clock.Millis()})
		}
	}
	o.marks = newTruncMarks(marks)
	return o
}
