package redis

import (
	"bufio"
	"context"
	"errors"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// Deployment is the servers that a client finds behind an address. It keeps no connection open, and follows no failover.
type Deployment struct {
	Spec      *target.Spec
	Primaries []string // the servers that take requests
	NodeIDs   []string // the ID of each of Primaries in a cluster
	IsProxy   bool     // the servers forward only commands with a key

	hostnames map[string]string // the host names that the nodes of a cluster announce, by address
}

// Discover finds the servers behind s. It accepts servers that cannot take a load, such as those that are loading their data.
func Discover(ctx context.Context, s *target.Spec) (*Deployment, error) {
	spec := *s
	spec.AcceptFailing = true
	spec.FindReplicas = false

	servers := newServers(&spec)
	t, err := discoverTopology(ctx, &spec, servers)
	if err != nil {
		return nil, err
	}
	defer t.Close()

	d := &Deployment{Spec: &spec, Primaries: t.(stream.QueryableTarget).Servers(), IsProxy: servers[0].Proxy}
	if c, ok := t.(*cluster); ok {
		m := c.Slots.Load()
		d.Primaries, d.NodeIDs, d.hostnames = m.Nodes, m.IDs, m.Hostnames
	}
	return d, nil
}

// IsCluster reports whether the servers form a Redis Cluster.
func (d *Deployment) IsCluster() bool { return d.NodeIDs != nil }

func (d *Deployment) serverAt(addr string) *stream.Server {
	s := newServer(specFor(d.Spec, addr, d.hostnames[addr]), true)
	s.Proxy = d.IsProxy
	return s
}

// Connect logs in at any server of the deployment, including a replica. The context applies only to connecting.
func (d *Deployment) Connect(ctx context.Context, addr string) (*Console, error) {
	c, err := d.serverAt(addr).Connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	return NewConsole(c), nil
}

// ConnectSentinel is like Connect for a Sentinel, which need not monitor the primary.
func (d *Deployment) ConnectSentinel(ctx context.Context, addr string) (*Console, error) {
	conn, err := d.serverAt(addr).Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })() // interrupts the login

	rw := bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	if _, err := querySentinel(rw, d.Spec); err != nil && !errors.Is(err, errNotMonitored) {
		conn.Close()
		return nil, err
	}
	return NewConsole(&stream.Conn{Conn: conn, Addr: addr, RW: rw}), nil
}
