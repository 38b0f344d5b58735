package wire

// The kinds of the control plane are 1 to 31. A number is never reused with another meaning,
// because nodes of different releases may communicate.
const (
	KindPulse    Kind = 1 // heartbeat datagram
	KindPrepare  Kind = 2 // membership, see view.go
	KindPromise  Kind = 3
	KindNack     Kind = 4
	KindAccept   Kind = 5
	KindAccepted Kind = 6
	KindCommit   Kind = 7
	// KindCommitPart is a piece of a commit that is too large for a frame.
	KindCommitPart Kind = 8
	KindWant       Kind = 9
	// KindPart continues the payload of a large frame; see MaxPart. Package transport sends and consumes it.
	KindPart Kind = 30
	// KindKeepalive has no payload. Package transport sends and consumes it, on connections of any class.
	KindKeepalive Kind = 31
)
