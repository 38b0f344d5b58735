package partition

import (
	"cmp"
	"slices"

	"headroom/node/record"
	"headroom/node/wire"
)

// Policy is the configuration of a namespace in a View. Members may be configured differently, by
// mistake or during a rollout. Settings that affect placement must be the same on all members, so
// they are derived from the reports.
type Policy struct {
	RF              int    // replication factor; 0 if no member has the namespace
	Revive          bool   // accept the data loss in partitions that have no Full replica left
	ReviveRequested bool   // an operator has requested Revive
	Strong          bool   // the View has strong consistency; package viewplan decides that, not PolicyOf
	MaxRecordBytes  uint32 // the size of the largest record that all members can store
	ShippedByXDR    bool   // some member replicates the namespace to another cluster (XDR)
}

// PolicyOf returns the policy of a namespace. The replication factor is that of the first member, in the View's order,
// that has the namespace. Revive is set if an operator requested it on any member, or if all members are configured to
// revive automatically. A nil report has no namespace.
func PolicyOf(members []*MemberReport, name string) (p Policy) {
	allAutoRevive := true
	for _, m := range members {
		n := m.Namespace(name)
		if n == nil {
			continue
		}

		if p.RF == 0 {
			p.RF = n.RF
		}
		allAutoRevive = allAutoRevive && n.AutoRevive
		p.ReviveRequested = p.ReviveRequested || n.Revive
		p.ShippedByXDR = p.ShippedByXDR || n.ShippedByXDR

		limit := cmp.Or(n.MaxRecordBytes, record.MaxSizeOfRelease10)
		if m.Settings != nil && m.Settings.Release >= wire.LargeRecordsRelease {
			limit = record.MaxSize
		}
		p.MaxRecordBytes = min(limit, cmp.Or(p.MaxRecordBytes, limit))
	}

	p.Revive = p.ReviveRequested || (allAutoRevive && p.RF > 0)
	return p
}

// Namespace returns the part of the report about a namespace, or nil.
func (r *MemberReport) Namespace(name string) *NamespaceReport {
	if r == nil {
		return nil
	}
	i := slices.IndexFunc(r.Namespaces, func(n NamespaceReport) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return &r.Namespaces[i]
}
