package wire

import "encoding/binary"

// Clock is the time of a heartbeat's sender, in milliseconds since the Unix epoch. Package
// wallclock defines its two times, NodeMS and MachineMS.
//
// A Clock travels as the address of a last Endpoint with the sender's ID: Status as one byte, NodeMS as a varint, and
// MachineMS minus NodeMS as a varint. If SafeTimeLagMS or SinceEmptyStartMS is set, another Endpoint with the sender's ID precedes it. Its
// address is clockProofTag and a varint: SafeTimeLagMS, or the negated SinceEmptyStartMS.
type Clock struct {
	Status    ClockStatus
	NodeMS    int64
	MachineMS int64
	// SafeTimeLagMS is the difference between NodeMS and the earlier time that the sender uses for removing records. It is
	// zero if the sender trusts NodeMS enough to remove records by it. NodeMS is then called proven.
	SafeTimeLagMS int64
	// SinceEmptyStartMS is the time since the cluster started without records. It is set only if that empty start is the sole
	// reason why the time counts as proven. At most one of SafeTimeLagMS and SinceEmptyStartMS is set, and neither is negative.
	SinceEmptyStartMS int64
}

// clockProofTag precedes SafeTimeLagMS or SinceEmptyStartMS in the address of their Endpoint. No address begins with it.
const clockProofTag = 0xfe

// ClockStatus is a node's assessment of its own clock.
type ClockStatus uint8

// These are the values of ClockStatus.
const (
	ClockUnknown     ClockStatus = iota // the heartbeat has no Clock
	ClockUnconfirmed                    // the node may serve, but no majority has agreed with its clock
	ClockConfirmed                      // a majority has agreed with the clock
	ClockWithdrawn                      // the node joins no view because of its clock
	ClockKnownWrong                     // the node joins no view, and knows that its clock is wrong
)

// MaxClockBytes is the maximum number of bytes that a Clock adds to an encoded heartbeat. Each of its two Endpoints
// has a node ID, a length byte, and a status or tag byte. Together they hold three varints.
const MaxClockBytes = 2*(8+1+1) + 3*binary.MaxVarintLen64

// Withdrawn reports whether the node must not be a member of a view.
func (c Clock) Withdrawn() bool { return c.Status >= ClockWithdrawn }

func (c Clock) append(b []byte) []byte {
	b = append(b, byte(c.Status))
	b = binary.AppendVarint(b, c.NodeMS)
	return binary.AppendVarint(b, c.MachineMS-c.NodeMS)
}

// parseClock decodes a Clock. It reports false unless b is exactly what Clock.append writes.
func parseClock(b []byte) (c Clock, ok bool) {
	if len(b) == 0 || b[0] == byte(ClockUnknown) || b[0] > byte(ClockKnownWrong) {
		return Clock{}, false
	}
	node, n := binary.Varint(b[1:])
	step, _ := binary.Varint(b[1+max(n, 0):])
	c = Clock{Status: ClockStatus(b[0]), NodeMS: node, MachineMS: node + step}
	var buf [MaxClockBytes]byte
	return c, string(c.append(buf[:0])) == string(b)
}

// hasProof reports whether the Clock needs the Endpoint for SafeTimeLagMS or SinceEmptyStartMS.
func (c Clock) hasProof() bool { return c.SafeTimeLagMS != 0 || c.SinceEmptyStartMS != 0 }

func (c Clock) appendProof(b []byte) []byte {
	b = append(b, clockProofTag)
	return binary.AppendVarint(b, c.SafeTimeLagMS-c.SinceEmptyStartMS)
}

// withProof returns c with the SafeTimeLagMS or SinceEmptyStartMS in addr. It reports false unless addr is exactly what
// appendProof writes.
func (c Clock) withProof(addr string) (Clock, bool) {
	if len(addr) == 0 || len(addr) > MaxClockBytes {
		return c, false
	}
	var buf [MaxClockBytes]byte
	ms, _ := binary.Varint(append(buf[:0], addr[1:]...))
	c.SafeTimeLagMS, c.SinceEmptyStartMS = max(ms, 0), max(-ms, 0)
	return c, c.hasProof() && string(c.appendProof(buf[:0])) == addr
}
