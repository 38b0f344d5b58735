package experiment

import (
	"cmp"
	"errors"
	"fmt"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
)

// DefaultConnections is the number of connections if only their pipeline or reconnect interval is given. It is
// also the default of valkey-benchmark, and of one thread of memtier_benchmark.
const DefaultConnections = 50

// driver returns the driver of the target. For local Headroom nodes it returns the zero Driver.
func (o *Spec) driver() target.Driver {
	if o.Nodes > 0 {
		return drivers.Find(o.store().Name)
	}
	return drivers.Find(o.Target.Scheme)
}

// HasHeadroomTarget reports whether the load goes to Headroom nodes through their own protocol.
func (o *Spec) HasHeadroomTarget() bool {
	return o.Target.Scheme == "quic" || o.Nodes > 0 && !o.driver().SupportsPools
}

// CompletePool derives the parts of Pool that were not given from the others and from Closed, and checks that the
// target supports the result. If closedByDefault is set and Closed is zero, the load becomes a closed loop that keeps
// the pool's pipelines full.
func (o *Spec) CompletePool(closedByDefault bool) error {
	p := &o.Pool
	switch {
	case p.ReadReplicas && !o.driver().SupportsReplicas:
		return errors.New("--read-from replica needs Redis or Valkey; for Headroom, name a zone such as zone2")
	case o.ReadFrom != (headroom.ReadFrom{}) && !o.HasHeadroomTarget():
		return errors.New("--read-from with a zone needs a Headroom target; for Redis or Valkey, give --read-from replica")
	case p.Connections == 0 && p.Pipeline == 0 && p.ReconnectInterval == 0:
		return nil
	case o.Closed == 0:
		p.Connections, p.Pipeline = cmp.Or(p.Connections, DefaultConnections), max(p.Pipeline, 1)
	case p.Connections == 0:
		p.Pipeline = max(p.Pipeline, 1)
		p.Connections = ceilDiv(o.Closed, p.Pipeline)
	case p.Pipeline == 0:
		p.Pipeline = ceilDiv(o.Closed, p.Connections)
	}
	if closedByDefault && o.Closed == 0 {
		o.Closed, o.FillsPool = p.MaxInFlight(), true
	}
	if err := o.checkPool(); err != nil {
		return err
	}
	if o.HasHeadroomTarget() { // each lane has one client, with one connection to each node
		o.Clients, o.Lanes = p.Connections, p.Connections
	}
	return nil
}

// fitPoolTo applies SharesPool and FillsPool, once the servers of the target are known.
func (o *Spec) fitPoolTo(t target.Target) {
	p, ok := t.(target.Pooler)
	if !ok {
		return
	}
	servers := max(p.NumServers(), 1)
	if o.SharesPool {
		o.Pool.Connections, o.SharesPool = ceilDiv(o.Pool.Connections, servers), false
	}
	if o.FillsPool {
		o.Closed = min(o.Pool.MaxInFlight()*servers, drive.MaxClosedLoopClients)
	}
}

func (o *Spec) checkPool() error {
	p := o.Pool
	switch {
	case p.MaxInFlight() > drive.MaxClosedLoopClients:
		return fmt.Errorf("%d connections with a pipeline of %d: want at most %d requests in flight", p.Connections, p.Pipeline, drive.MaxClosedLoopClients)
	case o.Closed > p.MaxInFlight():
		return fmt.Errorf("--closed %d: %d connections with a pipeline of %d carry only %d requests at a time; omit one of the three flags",
			o.Closed, p.Connections, p.Pipeline, p.MaxInFlight())
	case o.Target.Connections > 0 || o.Clients > 0:
		return errors.New("--connections, --pipeline and --reconnect-interval cannot be combined with --clients or ?connections=")
	case o.Hosts != nil && p.Connections < len(o.Hosts.Inventory.Generators):
		return fmt.Errorf("--connections %d: want a connection for each of the %d generators", p.Connections, len(o.Hosts.Inventory.Generators))
	case o.driver().SupportsPools:
		return nil
	case p.ReconnectInterval > 0:
		return errors.New("--reconnect-interval needs Redis, Valkey or memcached: any other client keeps its connections")
	case !o.HasHeadroomTarget() && p.Pipeline > 1:
		return errors.New("--pipeline needs Redis, Valkey, memcached or Headroom; for other targets, --connections sets the requests in flight")
	case !o.HasHeadroomTarget():
		return nil
	case p.Connections > drive.MaxLanes:
		return fmt.Errorf("%d connections: want at most %d to a Headroom node", p.Connections, drive.MaxLanes)
	case o.Lanes > 0:
		return errors.New("each connection to Headroom has its own worker, so --connections and --pipeline exclude --lanes")
	}
	return nil
}

// reducePoolToShard reduces the connections and the closed-loop clients to part i of n.
func (o *Spec) reducePoolToShard(i, n int) {
	o.Pool, o.Closed = o.Pool.Split(o.Closed, i, n)
	if o.Pool.Connections > 0 && o.Clients > 0 {
		o.Clients, o.Lanes = o.Pool.Connections, o.Pool.Connections
	}
}

// describeClients returns the connections of a run, or nil if the target has none.
func describeClients(cfg drive.Config, usage []target.PoolUsage, inFlightPeak int) *result.Clients {
	var lanes []*result.Clients
	for _, u := range usage {
		lanes = append(lanes, &result.Clients{Connections: u.Connections, Servers: u.Servers, ConnectionsOpened: u.Opened,
			Requests: u.Requests, SocketWrites: u.Writes, ReplicaReads: u.ReplicaReads, PrimaryReads: u.PrimaryReads})
	}
	c := result.SumClients(lanes)
	switch t := cfg.Target.(type) {
	case target.Pooler:
	case target.Multiplexer:
		c = &result.Clients{Connections: min(t.SharedConnections(), cfg.Lanes)}
	case target.ConnectionCounter: // each operation in flight takes a connection
		return &result.Clients{Connections: inFlightPeak, Pipeline: 1, OnDemand: true}
	default:
		return nil
	}
	c.Pipeline, c.ReconnectInterval, c.ReadReplicas = cfg.Pool.Pipeline, cfg.Pool.ReconnectInterval, cfg.Pool.ReadReplicas
	if c.Pipeline == 0 && cfg.ClosedLoopClients > 0 {
		c.Pipeline = ceilDiv(cfg.ClosedLoopClients, max(c.Connections, 1))
	}
	return c
}
