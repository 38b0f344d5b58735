package wire

import (
	"fmt"
	"time"

	"headroom/node/cluster"
)

// ViewMessage is a message of the membership core. These messages are sent on the control connection,
// whose peer is authenticated, so none of them names its sender.
type ViewMessage interface {
	// Kind is the frame kind of the message.
	Kind() Kind
	// Append appends the encoded payload to b.
	Append(b []byte) []byte
}

// Prepare starts a round of the view change protocol. It asks the receiver to be a member of a View with this ballot
// as its key, and to reject lower ballots from now on.
type Prepare struct {
	Ballot  cluster.ViewKey
	Members []cluster.Member // in succession order; includes sender and receiver
}

// Promise is the positive response to Prepare. View and Fences are as in Accepted. They are sent
// this early so that most of the wait for leases is over before the members freeze.
type Promise struct {
	Ballot cluster.ViewKey
	View   cluster.ViewKey
	Fences []Fence
}

// Nack rejects a Prepare or an Accept.
type Nack struct {
	Ballot   cluster.ViewKey // the rejected ballot
	Promised cluster.ViewKey // the highest ballot the receiver has promised
	// ProposerExcluded means that the ballot is not the reason: the receiver's failure detector would leave
	// the proposer out of the View.
	ProposerExcluded bool
}

// Accept asks every member that has sent a Promise to freeze (stop serving until the Commit) and to report the state
// of its replicas.
type Accept struct {
	Ballot  cluster.ViewKey
	Members []cluster.Member
}

// Accepted is the response to Accept: the sender is frozen under Ballot.
type Accepted struct {
	Ballot cluster.ViewKey
	View   cluster.ViewKey // the View the sender leaves
	// Fences has an entry for every member of View that is not a proposed member. The entry says how long a lease that
	// the sender granted to that member may still be valid.
	Fences  []Fence
	Payload []byte // the sender's encoded partition.MemberReport; opaque to membership
}

// ViewRequest requests another View of the same members from the principal, for example because the sender must
// report lost replicas.
type ViewRequest struct{ View cluster.ViewKey } // the sender's current View

// Kind implements ViewMessage.
func (r *ViewRequest) Kind() Kind { return KindWant }

// Append implements ViewMessage. Layout: key.
func (r *ViewRequest) Append(b []byte) []byte { return AppendViewKey(b, r.View) }

// Fence says how much longer a read lease that the sender granted to Node may be valid. The proposer of a View without
// that node waits for its lease to expire.
type Fence struct {
	Node cluster.NodeID
	Inc  cluster.Incarnation
	Wait time.Duration // counted from the sending of the message; zero means no lease
}

// Commit publishes the View and the report of every member.
type Commit struct {
	View     cluster.View
	Payloads [][]byte // one per member, in succession order
}

// CommitPart is a piece of an encoded Commit that is too large for one frame.
// Pieces are sent in order on one connection.
type CommitPart struct {
	Key         cluster.ViewKey // the key of the committed View
	Index, Last uint16          // the zero-based indexes of this piece and of the last piece
	Data        []byte
}

const (
	// commitPartBytes is the size of a piece: half a frame, so that other messages on the
	// connection get their turn.
	commitPartBytes = 512 << 10
	// MaxCommitParts bounds the commit that a receiver reassembles. Its 32 MiB suffice for 128
	// members with 32 namespaces of 8 KiB each.
	MaxCommitParts = 64
)

// Split returns c itself if it fits a frame, or its pieces.
func (c *Commit) Split() []ViewMessage {
	const perMember = MaxAddr + 64             // an upper bound for a member's description and length prefixes
	size := 64 + len(c.View.Members)*perMember // 64 bytes cover the view's key and the counts
	for _, p := range c.Payloads {
		size += len(p)
	}
	if size <= MaxSharedPayload {
		return []ViewMessage{c}
	}

	b := c.Append(nil)
	var parts []ViewMessage
	last := uint16((len(b) - 1) / commitPartBytes)
	for i := uint16(0); i <= last; i++ {
		data := b[int(i)*commitPartBytes:]
		parts = append(parts, &CommitPart{Key: c.View.Key, Index: i, Last: last, Data: data[:min(len(data), commitPartBytes)]})
	}
	return parts
}

// Kind implements ViewMessage.
func (*Prepare) Kind() Kind { return KindPrepare }

// Kind implements ViewMessage.
func (*Promise) Kind() Kind { return KindPromise }

// Kind implements ViewMessage.
func (*Nack) Kind() Kind { return KindNack }

// Kind implements ViewMessage.
func (*Accept) Kind() Kind { return KindAccept }

// Kind implements ViewMessage.
func (*Accepted) Kind() Kind { return KindAccepted }

// Kind implements ViewMessage.
func (*Commit) Kind() Kind { return KindCommit }

// Kind implements ViewMessage.
func (*CommitPart) Kind() Kind { return KindCommitPart }

// Append implements ViewMessage. Layout: key, index u16, last u16, data bytes.
func (p *CommitPart) Append(b []byte) []byte {
	b = AppendViewKey(b, p.Key)
	b = AppendU16(b, p.Index)
	b = AppendU16(b, p.Last)
	return AppendBytes(b, p.Data)
}

// Append implements ViewMessage. Layout: key, members.
func (p *Prepare) Append(b []byte) []byte {
	b = AppendViewKey(b, p.Ballot)
	return appendMembers(b, p.Members)
}

// Append implements ViewMessage. Layout: ballot key, view key, fences.
func (p *Promise) Append(b []byte) []byte {
	b = AppendViewKey(b, p.Ballot)
	b = AppendViewKey(b, p.View)
	return appendFences(b, p.Fences)
}

// Append implements ViewMessage. Layout: ballot key, promised key, proposer excluded u8.
func (n *Nack) Append(b []byte) []byte {
	b = AppendViewKey(b, n.Ballot)
	b = AppendViewKey(b, n.Promised)
	return AppendBool(b, n.ProposerExcluded)
}

// Append implements ViewMessage. Layout: key, members.
func (a *Accept) Append(b []byte) []byte { return appendMembers(AppendViewKey(b, a.Ballot), a.Members) }

// Append implements ViewMessage. Layout: ballot key, view key, fences, payload bytes.
func (a *Accepted) Append(b []byte) []byte {
	b = AppendViewKey(b, a.Ballot)
	b = AppendViewKey(b, a.View)
	b = appendFences(b, a.Fences)
	return AppendBytes(b, a.Payload)
}

// appendFences appends a count uvarint and per fence node u64, inc u64, wait in nanoseconds u64.
func appendFences(b []byte, fences []Fence) []byte {
	b = AppendUvarint(b, uint64(len(fences)))
	return appendStruct(b, fences)
}

// Append implements ViewMessage. Layout: key, members, count uvarint, and each payload as bytes.
func (c *Commit) Append(b []byte) []byte {
	b = AppendView(b, &c.View)
	b = AppendUvarint(b, uint64(len(c.Payloads)))
	for _, p := range c.Payloads {
		b = AppendBytes(b, p)
	}
	return b
}

// ParseViewMessage decodes the payload of a membership frame. Payload byte
// strings of the result alias b.
func ParseViewMessage(kind Kind, b []byte) (ViewMessage, error) {
	r := NewReader(b)
	var m ViewMessage
	switch kind {
	case KindPrepare:
		m = &Prepare{Ballot: r.ViewKey(), Members: readMembers(&r)}
	case KindPromise:
		m = &Promise{Ballot: r.ViewKey(), View: r.ViewKey(), Fences: readFences(&r)}
	case KindNack:
		m = &Nack{Ballot: r.ViewKey(), Promised: r.ViewKey(), ProposerExcluded: r.Bool()}
	case KindAccept:
		m = &Accept{Ballot: r.ViewKey(), Members: readMembers(&r)}
	case KindAccepted:
		m = &Accepted{Ballot: r.ViewKey(), View: r.ViewKey(), Fences: readFences(&r), Payload: r.Bytes(MaxPayload)}
	case KindCommit:
		m = readCommit(&r)
	case KindWant:
		m = &ViewRequest{View: r.ViewKey()}
	case KindCommitPart:
		m = &CommitPart{Key: r.ViewKey(), Index: r.U16(), Last: r.U16(), Data: r.Bytes(MaxPayload)}
	default:
		return nil, fmt.Errorf("%w: kind %d is not a membership message", ErrFrame, kind)
	}
	return m, r.Done()
}

func readFences(r *Reader) []Fence {
	var fs []Fence
	for range r.Count(cluster.MaxMembers, 24) { // a fence is three u64s
		f := Fence{Node: cluster.NodeID(r.U64()), Inc: cluster.Incarnation(r.U64()), Wait: time.Duration(r.U64())}
		if f.Wait < 0 || f.Wait > time.Hour {
			r.Fail("fence out of range")
		}
		fs = append(fs, f)
	}
	return fs
}

func readCommit(r *Reader) *Commit {
	m := &Commit{View: ReadView(r)}
	for range r.Count(cluster.MaxMembers, 1) {
		m.Payloads = append(m.Payloads, r.Bytes(MaxPayload))
	}
	if len(m.Payloads) != len(m.View.Members) {
		r.Fail("commit needs one payload per member")
	}
	return m
}

// AppendView appends a View: key, members.
func AppendView(b []byte, v *cluster.View) []byte {
	b = AppendViewKey(b, v.Key)
	return appendMembers(b, v.Members)
}

// ReadView decodes the output of AppendView. Nothing in it aliases the payload.
func ReadView(r *Reader) cluster.View {
	return cluster.View{Key: r.ViewKey(), Members: readMembers(r)}
}

// appendMembers appends a count uvarint and per member node u64, inc u64, rack u32,
// quiesced bool, addr string.
func appendMembers(b []byte, ms []cluster.Member) []byte {
	b = AppendUvarint(b, uint64(len(ms)))
	for i := range ms {
		b = AppendU64(b, uint64(ms[i].Node))
		b = AppendU64(b, uint64(ms[i].Inc))
		b = AppendU32(b, uint32(ms[i].Rack))
		b = AppendBool(b, ms[i].Quiesced)
		b = AppendString(b, ms[i].Addr)
	}
	return b
}

func readMembers(r *Reader) []cluster.Member {
	n := r.Count(cluster.MaxMembers, 22) // a member with an empty address takes 22 bytes
	if n == 0 {
		return nil
	}
	ms := make([]cluster.Member, n)
	for i := range ms {
		ms[i] = cluster.Member{Node: cluster.NodeID(r.U64()), Inc: cluster.Incarnation(r.U64()),
			Rack: cluster.RackID(r.U32()), Quiesced: r.Bool(), Addr: r.String(MaxAddr)}
		if i > 0 && ms[i].Node >= ms[i-1].Node {
			r.Fail("members are not in succession order")
		}
	}
	return ms
}
