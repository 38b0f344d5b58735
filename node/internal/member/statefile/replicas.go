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
//
// While the node has offline replicas, the report lists the namespace a second time, with their states.
const (
	replicasMagic       = "HDRMCOP2"
	maxReplicasFileSize = 4 << 20 // maximum file size in bytes
)

// ShutdownState records in the replica state file whether the process that wrote the file shut down cleanly.
type ShutdownState uint32

// The values of ShutdownState.
const (
	Running ShutdownState = iota
	Clean                 // the node stopped properly, and everything it had acknowledged is on its devices
	// Unsynced is stored instead of Running for a strong-consistency namespace without commit-to-device. If the next process
	// enables that setting, it must still not trust the replicas.
	Unsynced
)

// ReplicasFileName returns the name of a namespace's replica state file.
func ReplicasFileName(namespace string) string { return namespace + ".copies" }

// Replicas is the contents of a replica state file.
type Replicas struct {
	Shutdown ShutdownState
	Online   *partition.Report
	// Offline has the states with which offline replicas return when their device is back, or is nil. Shutdown does
	// not apply to them, because the process has not used them since.
	Offline *partition.Report
}

// Encode returns the bytes of a namespace's replica state file.
func (r Replicas) Encode(namespace string, rf int) []byte {
	m := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: namespace, RF: rf, Report: r.Online}}}
	if r.Offline != nil {
		m.Namespaces = append(m.Namespaces, partition.NamespaceReport{Name: namespace, RF: rf, Report: r.Offline})
	}

	b := append([]byte(replicasMagic), make([]byte, 8)...)
	b[12] = byte(r.Shutdown)
	b = m.Append(b)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	return b
}

// ReadReplicas reads and verifies a namespace's replica state file.
func ReadReplicas(dir disk.Dir, namespace string) (r Replicas, err error) {
	name := ReplicasFileName(namespace)
	b, err := disk.ReadFile(dir, name, maxReplicasFileSize)
	if err != nil {
		return r, err
	}
	if len(b) < 16 || string(b[:8]) != replicasMagic || crc32.Checksum(b[12:], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return r, fmt.Errorf("%s is corrupt or from an older version: restore the file, "+
			"or rename it, so that the records on the devices count as incomplete replicas", name)
	}

	m, err := partition.ParseMemberReport(b[16:])
	if err == nil && (len(m.Namespaces) == 0 || len(m.Namespaces) > 2) {
		err = errors.New("it does not describe exactly one namespace")
	}
	if err != nil {
		return r, fmt.Errorf("%s may have been written by another version: %w", name, err)
	}

	r = Replicas{Shutdown: ShutdownState(binary.LittleEndian.Uint32(b[12:])), Online: m.Namespaces[0].Report}
	if len(m.Namespaces) == 2 {
		r.Offline = m.Namespaces[1].Report
	}
	return r, nil
}
