package statefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"headroom/node/disk"
	"headroom/node/partition"
)

// The replica state file NAME.copies records the states of the replicas on the devices for the next
// process:
//
//	0          8        12      16
//	| HDRMCOP2 | crc32c | state | member report of the one namespace (node/partition)
//	| 8        | u32    | u32   |
const (
	replicasMagic       = "HDRMCOP2"
	maxReplicasFileSize = 4 << 20 // maximum file size in bytes
)

// ShutdownState records in the replica state file whether the process that wrote the file shut down cleanly.
type ShutdownState uint32

// The values of ShutdownState. Older releases treat every value except Clean as Running.
const (
	Running ShutdownState = iota
	Clean                 // the node stopped properly, and everything it had acknowledged is on its devices
	// Unsynced is stored instead of Running for a strong-consistency namespace without commit-to-device. If the next process
	// enables that setting, it must still not trust the replicas.
	Unsynced
)

// ReplicasFileName returns the name of a namespace's replica state file.
func ReplicasFileName(namespace string) string { return namespace + ".copies" }

// EncodeReplicas returns the contents of a namespace's replica state file.
func EncodeReplicas(namespace string, rf int, r *partition.Report, state ShutdownState) []byte {
	b := append([]byte(replicasMagic), make([]byte, 8)...)
	b[12] = byte(state)
	m := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: namespace, RF: rf, Report: r}}}
	b = m.Append(b)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	return b
}

// ReadReplicas returns the contents of a namespace's replica state file, for DecodeReplicas.
func ReadReplicas(dir disk.Dir, namespace string) ([]byte, error) {
	return disk.ReadFile(dir, ReplicasFileName(namespace), maxReplicasFileSize)
}

// DecodeReplicas verifies and decodes the contents of a namespace's replica state file.
func DecodeReplicas(namespace string, b []byte) (r *partition.Report, state ShutdownState, err error) {
	if len(b) < 16 || string(b[:8]) != replicasMagic || crc32.Checksum(b[12:], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return nil, 0, fmt.Errorf("%s is corrupt or from an older version: restore the file, "+
			"or remove it and the namespace's devices so that the other nodes refill this node", ReplicasFileName(namespace))
	}
	m, err := partition.ParseMemberReport(b[16:])
	if err == nil && len(m.Namespaces) != 1 {
		err = errors.New("it does not describe exactly one namespace")
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s may have been written by another version: %w", ReplicasFileName(namespace), err)
	}
	return m.Namespaces[0].Report, ShutdownState(binary.LittleEndian.Uint32(b[12:])), nil
}
