package status

import (
	"errors"
	"fmt"
)

// ErrTooOld is wrapped by the error for a node whose release is too old for this package. The documents of such a node
// lack fields, which would read as zero.
var ErrTooOld = errors.New("release 0.9 or earlier is too old: upgrade the cluster through 0.10, " +
	"or with a stop and start of all its nodes; until then, use the programs of its own release")

// CheckRelease returns an error that wraps ErrTooOld unless a node's version, such as "0.10.0+g1a2b3c4", is 0.10 or later.
// Every program calls it before it interprets the reports of a running node.
func CheckRelease(node, version string) error {
	const oldestMinor = 10

	// Releases up to 0.3 report no version, or one without a number.
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	if err != nil || major == 0 && minor < oldestMinor {
		return fmt.Errorf("%s: %w", node, ErrTooOld)
	}
	return nil
}

// CheckRelease applies the function of that name to the node that has reported s.
func (s *Status) CheckRelease() error {
	if s.Format == "" { // s was decoded from a rejection
		return fmt.Errorf("%s does not report its status to these credentials", s.Node)
	}
	return CheckRelease(s.Node, s.Process.Version)
}
