package wire

// Standing carries parts of the registry.Standing of a heartbeat's sender and of its destination, as the sender knows them.
type Standing struct {
	Present bool // the heartbeat has this part; otherwise all fields are zero

	Directory, Overruled  uint64 // the sender's
	ToDirectory, ToForced uint64 // the destination's
	ToReplaced            bool   // another data directory has taken over the destination's ID
}

// standingTag precedes a Standing in the address of its Endpoint.
const standingTag = 0xfb

// StandingBytes is the encoded size of a Standing.
const StandingBytes = 1 + 4*8 + 1

// append appends standingTag, the four numbers as u64, and ToReplaced u8.
func (s *Standing) append(b []byte) []byte {
	b = append(b, standingTag)
	for _, number := range [...]uint64{s.Directory, s.Overruled, s.ToDirectory, s.ToForced} {
		b = AppendU64(b, number)
	}
	return AppendBool(b, s.ToReplaced)
}

// parse sets s, and reports whether addr holds a Standing.
func (s *Standing) parse(addr []byte) bool {
	if len(addr) != StandingBytes || addr[0] != standingTag || addr[StandingBytes-1] > 1 || s.Present {
		return false
	}
	r := NewReader(addr[1:])
	*s = Standing{Present: true, Directory: r.U64(), Overruled: r.U64(), ToDirectory: r.U64(), ToForced: r.U64(), ToReplaced: r.Bool()}
	return true
}
