package redis

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// PrimaryWatch detects a change of the primaries of Redis or Valkey. A planned failover
// need not close any connection, so only a query reveals it. It is not safe for concurrent use.
type PrimaryWatch struct {
	cluster          *cluster        // closed, so that it keeps its first slot map; nil for a single server
	initialPrimaries []string        // the first primary that each of cluster.sentinels reported
	wasPrimary       map[string]bool // whether the server at each address has reported that it is a primary
}

// WatchPrimaries records the current primaries. Call it before OpenConsoles, so that Check also detects a
// failover between the two calls. The watch keeps no connection open.
func WatchPrimaries(ctx context.Context, s *target.Spec) (*PrimaryWatch, error) {
	t, err := Dial(ctx, s)
	if err != nil {
		return nil, err
	}
	t.Close()

	w := &PrimaryWatch{wasPrimary: map[string]bool{}}
	w.cluster, _ = t.(*cluster)
	if w.cluster != nil {
		w.initialPrimaries = make([]string, len(w.cluster.sentinels))
	}
	return w, nil
}

// Check returns an error if the primaries have changed since WatchPrimaries or an earlier Check,
// or if it cannot find that out. It queries the primaries only through their consoles.
func (w *PrimaryWatch) Check(ctx context.Context, consoles []*Console) error {
	for _, c := range consoles {
		if err := cmp.Or(w.checkRole(c), w.checkSlots(c)); err != nil {
			return fmt.Errorf("%s: %w", c.Addr, err)
		}
	}
	if len(w.initialPrimaries) == 0 {
		return nil
	}
	return w.checkSentinels(ctx, consoles[0].Addr)
}

// checkRole returns errDemoted if c's server has changed from primary to replica. It uses HELLO, which no ACL
// can deny, and falls back to ROLE for servers before Redis 6.
func (w *PrimaryWatch) checkRole(c *Console) error {
	replies, err := c.Do([]string{"HELLO", "2"})
	if err != nil {
		return err
	}
	role := respReply{elements: replies[0].elements}.fields()["role"]
	if role == "" {
		if replies, err = c.Do([]string{"ROLE"}); err != nil || len(replies[0].elements) == 0 {
			return err
		}
		role = replies[0].elements[0].text
	}

	if w.wasPrimary[c.Addr] && role != "master" {
		return errDemoted
	}
	w.wasPrimary[c.Addr] = role == "master"
	return nil
}

var errDemoted = errors.New("the primary has become a replica")

// checkSlots looks for a new primary in one node's view of a Redis Cluster.
func (w *PrimaryWatch) checkSlots(c *Console) error {
	if w.cluster == nil || w.cluster.Slots.Load().IDs == nil {
		return nil
	}
	replies, err := c.Do([]string{"CLUSTER", "SLOTS"})
	if err != nil {
		return err
	} else if replies[0].Err != nil {
		return replies[0].Err
	}

	now, err := parseSlots(respReply{elements: replies[0].elements}, c.Addr)
	if err != nil {
		return err
	}
	for i, id := range now.IDs {
		if !slices.Contains(w.cluster.Slots.Load().IDs, id) {
			return fmt.Errorf("the cluster has a new primary, %s", now.Nodes[i])
		}
	}
	return nil
}

// checkSentinels returns an error if a Sentinel reports a new primary. It queries them all, because the one
// that leads a failover reports it first. Only a change in a Sentinel's response counts, so a stale Sentinel
// causes no error.
func (w *PrimaryWatch) checkSentinels(ctx context.Context, primary string) error {
	c := w.cluster
	named := make([]string, len(w.initialPrimaries))
	errs := stream.ForEachAddr(ctx, c.sentinels, func(ctx context.Context, i int) error {
		return c.Server(c.sentinels[i]).Exchange(ctx, func(rw *bufio.ReadWriter) (err error) {
			named[i], err = querySentinel(rw, c.Spec)
			return err
		})
	})
	if !slices.Contains(errs, nil) {
		return fmt.Errorf("no Sentinel confirms the primary: %s: %w", c.sentinels[0], errs[0])
	}

	w.initialPrimaries[0] = cmp.Or(w.initialPrimaries[0], primary) // the consoles got this address from the first Sentinel
	for i, addr := range named {
		w.initialPrimaries[i] = cmp.Or(w.initialPrimaries[i], addr)
		hasChanged := addr != "" && addr != w.initialPrimaries[i]
		if hasChanged && addr != primary {
			return fmt.Errorf("the Sentinel %s names a new primary, %s", c.sentinels[i], addr)
		}
	}
	return nil
}
