package wire

import "headroom/node/cluster"

// Progress is a member's report of its migrations and of the namespaces in stop-writes. Its fields
// are encoded in the order of declaration. Namespaces are numbered as in the sender's member report.
type Progress struct {
	View        cluster.ViewKey // the View to which the report refers
	Partitions  uint32          // the partitions that the member still has to migrate, in all namespaces
	Unavailable uint32          // the partitions for which the member knows no Full replica
	Bytes       uint64          // an estimate of the bytes left to migrate
	Stopped     uint32          // bit i: namespace i rejects all writes except deletes
	Stored      uint32          // bit i: namespace i has stored View on its devices
}

// Append appends the payload to b.
func (p *Progress) Append(b []byte) []byte { return appendStruct(b, p) }

// Parse reads the payload.
func (p *Progress) Parse(b []byte) error {
	r := NewReader(b)
	r.readStruct(p)
	return r.Done()
}

// Header flags of a KindProgress frame. 128 is reserved.
const (
	FlagFillsDelayed  uint8 = 1  // the copying of some replicas waits for migrate-fill-delay
	FlagFillsDeclined uint8 = 2  // some members have no space for their replicas
	FlagOnlyWaiting   uint8 = 4  // Partitions is not zero, and all those migrations are postponed
	FlagCaughtUp      uint8 = 8  // the member has XDR links, and they have delivered all but its latest changes
	FlagHasCorrupt    uint8 = 16 // the member has found corrupt records that are not repaired yet
	FlagClientsWait   uint8 = 32 // clients wait in a queue of the member
)
