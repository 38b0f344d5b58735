package status

import (
	"encoding/json"
	"errors"
	"fmt"

	"headroom/node/wire"
)

// CheckRelease applies wire.Release.Check to a node's version, such as "0.10.0+g1a2b3c4". Every program calls it before it
// interprets the reports of a running node, because those of an older node lack fields, which would read as zero.
func CheckRelease(node, version string) error {
	if err := wire.ParseRelease(version).Check(); err != nil {
		return fmt.Errorf("%s: %w", node, err)
	}
	return nil
}

// Parse reads the status that a running node has sent. The error wraps wire.ErrTooOld if the node's release is too old.
func Parse(text []byte) (*Status, error) {
	s := new(Status)
	if err := json.Unmarshal(text, s); err != nil || s.Format != "" && s.Format != "headroom-status/1" {
		return nil, errors.New("the response is not the status of a Headroom node in the format headroom-status/1")
	}
	if err := s.CheckRelease(); err != nil {
		return nil, err
	}
	return s, nil
}

// CheckRelease applies the function of that name to the node that has reported s.
func (s *Status) CheckRelease() error {
	if s.Format == "" { // s was decoded from a rejection
		return fmt.Errorf("%s does not report its status to these credentials", s.Node)
	}
	return CheckRelease(s.Node, s.Process.Version)
}
