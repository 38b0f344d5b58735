package registry

import (
	"cmp"
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// maxEncodedBytes is the share of a member's report that the records may take. It suffices for about 500 nodes with one namespace.
const maxEncodedBytes = 24 << 10

// Encode returns the records for a report or a file. If not all fit, it keeps those of the operator's commands, and then the
// most recent. Each record and each Settings has a length, so that a later release can append fields.
//
//	records:  record bytes... | 0
//	record:   node u64 | Revision uvarint | LastView uvarint | Presence u8 | Addr string |
//	          count uvarint | (name string, settings bytes)... | standing
//	standing: Directory u64 | count uvarint | FormerDirectories u64... | Provisional u8 | Outvoted u8 |
//	          Forced uvarint | Overruled uvarint | Replacing u8 | NewVote u8 | AddedIn uvarint
//	settings: EvictsLRU u8 | AutoRevives u8 | NeverEvicts u8 | RF u32 | DefaultTTL u32
func (rs Records) Encode() (b []byte) {
	// A Revision above zero results from an operator's command. All such records rank equally, ahead of the others.
	ids := rs.IDs()
	slices.SortStableFunc(ids, func(x, y cluster.NodeID) int {
		return cmp.Or(cmp.Compare(min(rs[y].Revision, 1), min(rs[x].Revision, 1)), cmp.Compare(rs[y].LastView, rs[x].LastView))
	})

	for _, id := range ids {
		if len(b) < maxEncodedBytes {
			b = wire.AppendBytes(b, rs[id].append(wire.AppendU64(nil, uint64(id))))
		}
	}
	return append(b, 0)
}

func (r Record) append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(r.Revision))
	b = wire.AppendUvarint(b, r.LastView)
	b = append(b, byte(r.Presence))
	b = wire.AppendString(b, r.Addr)

	b = wire.AppendUvarint(b, uint64(len(r.Settings)))
	for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
		s := r.Settings[name]
		flags := wire.AppendBool(wire.AppendBool(wire.AppendBool(nil, s.EvictsLRU), s.AutoRevives), s.NeverEvicts)
		b = wire.AppendString(b, name)
		b = wire.AppendBytes(b, wire.AppendU32(wire.AppendU32(flags, s.RF), s.DefaultTTL))
	}

	b = wire.AppendUvarint(wire.AppendU64(b, r.Directory), uint64(len(r.FormerDirectories)))
	for _, dir := range r.FormerDirectories {
		b = wire.AppendU64(b, dir)
	}
	b = wire.AppendBool(wire.AppendBool(b, r.Provisional), r.Outvoted)
	b = wire.AppendUvarint(wire.AppendUvarint(b, r.Forced), r.Overruled)
	b = append(wire.AppendBool(b, r.Replacing), byte(r.NewVote))
	return wire.AppendUvarint(b, r.AddedIn)
}

// Decode is the inverse of Encode. After an error, it returns the records before the error.
func Decode(b []byte) (Records, error) {
	rs := Records{}
	list := wire.NewReader(b)
	for {
		in := wire.NewReader(list.Bytes(list.Len()))
		if in.Len() == 0 { // an empty record ends the list
			return rs, list.Err()
		}

		id := cluster.NodeID(in.U64())
		r := Record{Revision: Revision(in.Uvarint()), LastView: in.Uvarint(), Presence: Presence(in.U8()), Addr: in.String(wire.MaxAddr)}
		r.Settings = map[string]Settings{}
		for range in.Count(wire.MaxNamespaces, 2) {
			name := in.String(record.MaxNamespace)
			s := wire.NewReader(in.Bytes(in.Len()))
			r.Settings[name] = Settings{EvictsLRU: s.Bool(), AutoRevives: s.Bool(), NeverEvicts: s.Bool(), RF: s.U32(), DefaultTTL: s.U32()}
		}

		if in.Len() > 0 { // the records in a file of release 0.9 end here
			r.Directory = in.U64()
			for range in.Count(maxFormerDirectories, 8) {
				r.FormerDirectories = append(r.FormerDirectories, in.U64())
			}
			r.Provisional, r.Outvoted, r.Forced, r.Overruled = in.Bool(), in.Bool(), in.Uvarint(), in.Uvarint()
			r.Replacing, r.NewVote, r.AddedIn = in.Bool(), NewVote(in.U8()), in.Uvarint()
		}
		if in.Err() != nil {
			return rs, in.Err()
		}
		rs[id] = r
	}
}

// Encode returns the requests for a report: HasStored u8 | count uvarint | (Node u64, To uvarint, Force u8, ForSuccessor u8)...
func (qs *Requests) Encode() []byte {
	list := qs.List[:min(len(qs.List), cluster.MaxMembers)]
	b := wire.AppendUvarint(wire.AppendBool(nil, qs.HasStored), uint64(len(list)))
	for _, q := range list {
		b = wire.AppendUvarint(wire.AppendU64(b, uint64(q.Node)), uint64(q.To))
		b = wire.AppendBool(wire.AppendBool(b, q.Force), q.ForSuccessor)
	}
	return b
}

// DecodeRequests is the inverse of Requests.Encode. If b is corrupt, the result has no requests.
func DecodeRequests(b []byte) *Requests {
	in := wire.NewReader(b)
	qs := &Requests{HasStored: in.Bool()}
	for range in.Count(cluster.MaxMembers, 11) {
		q := Request{Node: cluster.NodeID(in.U64()), To: Revision(in.Uvarint()), Force: in.Bool(), ForSuccessor: in.Bool()}
		qs.List = append(qs.List, q)
	}
	if in.Err() != nil {
		return &Requests{}
	}
	return qs
}
