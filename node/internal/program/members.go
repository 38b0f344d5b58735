package program

import (
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"strings"
	"sync"

	"headroom/node/health/poll"
	"headroom/node/internal/daemon"
)

// nodeFunc runs a command's requests against one node, to which a points.
type nodeFunc func(a *adminFlags, node string, out io.Writer) error

// forEachNode calls f for each member. It also fails if the cluster has nodes that are not members at the moment.
func (a *adminFlags) forEachNode(out io.Writer, f nodeFunc) error {
	missed, err := a.forEachMember(out, f)
	return errors.Join(err, missed)
}

// forEachMember calls f for all members concurrently, so that the silent ones take one timeout together. It writes
// their output in order. err names the members for which f failed, and missed the other nodes that may be running.
func (a *adminFlags) forEachMember(out io.Writer, f nodeFunc) (missed, err error) {
	var s status.Status
	if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
		return nil, err
	}
	var vitals status.Vitals
	if err := a.SendCommand(daemon.AdminVitals, &vitals); err != nil {
		return nil, err
	}

	members := s.Members
	if len(members) == 0 { // the node has no View yet
		members = []status.Member{{Node: s.Node}}
	}
	outputs := make([]strings.Builder, len(members))
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		member := &adminFlags{Flags: new(*a.Flags), json: a.json}
		if m.Node != s.Node {
			member.Addr = m.Addr
		}
		wg.Go(func() {
			if err := f(member, m.Node, &outputs[i]); err != nil {
				errs[i] = fmt.Errorf("%s: %w", m.Node, err)
			}
		})
	}
	wg.Wait()

	for i := range outputs {
		fmt.Fprint(out, outputs[i].String())
	}
	return missedNodesError(&s, &vitals), errors.Join(errs...)
}

// missedNodesError names the nodes outside the view of s that have not shut down cleanly. It is nil if there are none.
func missedNodesError(s *status.Status, vitals *status.Vitals) error {
	var errs []error
	if s.AwaitsSeeds {
		errs = append(errs, fmt.Errorf("%s has not found its cluster, so the other nodes were not reached", s.Node))
	}
	for _, l := range poll.NonMembers(s, vitals) {
		if !l.Left {
			errs = append(errs, fmt.Errorf("%s was not reached: it is down, or cut off from %s", l.From, s.Node))
		}
	}
	return errors.Join(errs...)
}
