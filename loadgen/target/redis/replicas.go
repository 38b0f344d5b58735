package redis

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// AllowReplicaReads implements stream.LoadPreparer. Without READONLY, a cluster's replica redirects reads
// to its primary.
func (c *codec) AllowReplicaReads(rw *bufio.ReadWriter) error {
	if inCluster := c.splitsBatches && c.Spec.Sentinel == ""; !inCluster {
		return nil
	}
	return expectStatus(rw, "OK", "READONLY")
}

// queryReplicas returns the addresses of a primary's synchronized replicas. It is an error if there is none.
func queryReplicas(ctx context.Context, s *stream.Server) (addrs []string, err error) {
	if s.Proxy {
		return nil, errors.New("a proxy does not name its replicas")
	}

	err = s.Query(ctx, func(rw *bufio.ReadWriter) error {
		// A primary replies with its role, its replication offset and a list of its replicas. Each entry
		// of that list starts with a host and a port.
		r, err := query(rw, "ROLE")
		if err = cmp.Or(err, r.err); err != nil || len(r.elements) < 3 {
			return err
		}
		for _, replica := range r.elements[2].elements {
			if len(replica.elements) >= 2 {
				addrs = append(addrs, net.JoinHostPort(replica.elements[0].text, replica.elements[1].text))
			}
		}
		return nil
	})

	if err == nil && len(addrs) == 0 {
		err = errors.New("ROLE lists none")
	}
	return addrs, err
}

// withReplicas returns a copy of m with its missing replicas filled in. If m lists no replica for a
// primary, withReplicas queries that primary. That is necessary even in a cluster, because CLUSTER SLOTS
// omits a replica until it has received a write. The error names a primary that still has no replica.
func withReplicas(ctx context.Context, m *stream.SlotMap, server func(addr string) *stream.Server) (*stream.SlotMap, error) {
	next := *m
	next.ReadReplicas = make([][]string, len(m.Nodes))
	copy(next.ReadReplicas, m.ReadReplicas)
	errs := stream.ForEachAddr(ctx, m.Nodes, func(ctx context.Context, i int) (err error) {
		if len(next.ReadReplicas[i]) == 0 {
			next.ReadReplicas[i], err = queryReplicas(ctx, server(m.Nodes[i]))
		}
		if err != nil {
			return fmt.Errorf("no replica of %s to read from: %w", m.Nodes[i], err)
		}
		return nil
	})
	return &next, cmp.Or(errs...)
}

// checkReplicas logs in at every replica in m, so that one that is unusable is reported before the load starts.
func checkReplicas(ctx context.Context, m *stream.SlotMap, server func(addr string) *stream.Server) error {
	addrs := slices.Concat(m.ReadReplicas...)
	return cmp.Or(stream.ForEachAddr(ctx, addrs, func(ctx context.Context, i int) error {
		s := server(addrs[i])
		c := &codec{protocol: s.Protocol.(protocol)}
		if err := s.Query(ctx, c.AllowReplicaReads); err != nil {
			return fmt.Errorf("the replica %s: %w", addrs[i], err)
		}
		return nil
	})...)
}

// shardWithReplicas returns the target for one or more independent primaries and their replicas.
func shardWithReplicas(ctx context.Context, cfg *target.Spec, servers []*stream.Server) (target.Target, error) {
	m := stream.EvenSlotMap(cfg.Addrs)
	m, err := withReplicas(ctx, m, stream.NewStaticRouter(cfg, m, servers).Server)
	if err != nil {
		return nil, err
	}

	for _, addr := range slices.Concat(m.ReadReplicas...) {
		servers = append(servers, newServer(specFor(cfg, addr, ""), false))
	}
	r := stream.NewStaticRouter(cfg, m, servers)
	return r, checkReplicas(ctx, m, r.Server)
}

// requireReplicas finds and checks the replicas of every primary, if the Spec requires them.
func (c *cluster) requireReplicas(ctx context.Context) error {
	if !c.Spec.FindReplicas {
		return nil
	}
	m, err := withReplicas(ctx, c.Slots.Load(), c.Server)
	if err != nil {
		return err
	}
	c.Slots.Store(m)
	return checkReplicas(ctx, m, c.Server)
}

// refreshReplicas queries the primaries that have no known replica, as is the case after a failover.
// Behind Sentinels, it always queries the primary, so that replicas which are gone leave the list.
func (c *cluster) refreshReplicas() {
	if !c.Spec.FindReplicas {
		return
	}
	old := c.Slots.Load()
	known := old
	if c.Spec.Sentinel != "" {
		known = &stream.SlotMap{Nodes: old.Nodes}
	}

	// Waiting for a hung primary must not delay the next refresh, which may find its successor.
	ctx, cancel := context.WithTimeout(c.ctx, c.Server(old.Nodes[0]).OpenTimeout())
	defer cancel()
	if m, err := withReplicas(ctx, known, c.Server); err == nil || c.Spec.Sentinel == "" {
		c.Slots.CompareAndSwap(old, m)
	}
}
