package status

import "slices"

// Member is one node of the view.
type Member struct {
	Node     string `json:"node"`
	Addr     string `json:"addr"`
	Rack     uint32 `json:"rack"`              // 0: the node is its own rack
	Site     uint8  `json:"site,omitempty"`    // the failure domain above the rack; 0: none
	Witness  bool   `json:"witness,omitempty"` // votes, but stores no replicas
	Up       bool   `json:"up"`                // the reporting node receives the member's heartbeats, or is the member
	Quiesced bool   `json:"quiesced"`
	// Replication is the protocol of the replication connection to the member: "quic" or "tcp".
	// It is empty for the reporting node itself, and while there is no connection.
	Replication string `json:"replication,omitempty"`
	// TCPError is the reason why replication to the member uses QUIC, although node-transport is tcp.
	TCPError string `json:"tcp_error,omitempty"`
	// ReplicationConns is the number of connections over which the node replicates to the member.
	ReplicationConns int `json:"replication_connections,omitempty"`
}

// The values of MemberRecord.State.
const (
	MemberPresent  = "present"
	MemberDraining = "draining"
	MemberAbsent   = "absent"
	MemberRemoved  = "removed"
)

// MemberRecord is a node that belongs to the cluster, or was removed from it.
type MemberRecord struct {
	Node     string  `json:"node"`
	Addr     string  `json:"addr"`               // its last address; empty if that is unknown or reused
	State    string  `json:"state"`              // present, draining, absent or removed
	AbsentS  float64 `json:"absent_s,omitempty"` // the seconds since it left, if known
	Stopped  bool    `json:"stopped,omitempty"`  // the absent node has shut down cleanly
	Draining bool    `json:"draining,omitempty"` // its removal has begun, even if it is absent
	Blocked  string  `json:"blocked,omitempty"`  // why the reporting node's view cannot finish that removal

	// Replacing means that the node has taken over the ID of another server without a majority, and has no vote.
	Replacing bool `json:"replacing,omitempty"`
}

// MemberState returns the MemberRecord.State of a node, or "" if the node is unknown.
func (s *Status) MemberState(node string) string {
	if i := slices.IndexFunc(s.MemberRecords, func(r MemberRecord) bool { return r.Node == node }); i >= 0 {
		return s.MemberRecords[i].State
	}
	return ""
}

// ForeignNode is a node of another cluster that cannot be merged with the reporting node's.
type ForeignNode struct {
	Node   string `json:"node"`
	Addr   string `json:"addr"`
	Why    string `json:"why"` // the harm that a merge would do
	Remedy string `json:"remedy"`
}
