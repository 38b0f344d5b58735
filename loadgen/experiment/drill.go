package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/outage"
	"headroom/loadgen/probe"
	"headroom/loadgen/result"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
)

const (
	// statePollInterval is the time between two probes while the servers synchronize after a drill.
	statePollInterval = 500 * time.Millisecond
	// minReplicaKeyShare allows for other clients' writes between the readings of a primary and of its replica.
	minReplicaKeyShare = 0.95
	// maxReplicaLagSec allows for one late acknowledgement. A replica sends one each second.
	maxReplicaLagSec = 2
)

// simulatedServers is a Spec.Simulation that has servers.
type simulatedServers interface {
	State() result.TargetState
	SendSamples(to func(testbed.Sample))
}

// readBeforeDrill reads the servers and a sample of the records, if the run has a failover limit.
func (m *localMeasurement) readBeforeDrill(ctx context.Context) {
	if m.trial.Spec.WitnessInterval == gateWitnessInterval { // a generator on a host does not know the limits
		m.trial.Driver.SampleRecords(ctx)
		m.drill = &result.Drill{Before: m.generator.readState(ctx)}
	}
}

// readServersAfterDrill reads the servers again. It waits at most r.Settle for them to synchronize.
func (m *localMeasurement) readServersAfterDrill(ctx context.Context, r Request) {
	t, d := m.trial, m.drill
	clock := t.Driver.Clock()
	for end := clock.Now() + r.Settle; ; t.observer.Statusf("waiting for full redundancy") {
		d.After = m.generator.readState(ctx)
		d.EndSec = (clock.Now() - t.report.MeasuredFrom).Seconds()

		isSettled := !outage.IsSynchronizing(d, r.MayBeRepaired) && !t.recorder.isMigrating()
		if isSettled || clock.Now() >= end {
			return
		}
		if !timer.Sleep(ctx, statePollInterval) {
			d.After = result.TargetState{} // the servers had no time to synchronize
			return
		}
	}
}

// readState probes the servers. The samples of Headroom and Aerospike already show their state.
func (l *localGenerator) readState(ctx context.Context) result.TargetState {
	switch t := l.Target.(type) {
	case simulatedServers:
		return t.State()
	case stream.QueryableTarget:
		if !redis.HandlesSpec(l.targetSpec) { // memcached has no primaries
			conn, err := t.Connect(ctx, t.Servers()[0])
			if err == nil {
				conn.Close()
			}
			return result.TargetState{IsProxy: errors.Is(err, stream.ErrProxy)}
		}

		if l.probe == nil {
			var err error
			if l.probe, err = probe.OpenRedis(ctx, l.targetSpec, probe.RedisOptions{}); err != nil {
				l.observer.Logf("the servers cannot be read: %v", err)
				break
			}
		}
		return redisState(l.probe.Read(ctx))
	}
	return result.TargetState{}
}

// redisState reduces a snapshot to what a drill compares.
func redisState(r *probe.Redis) (state result.TargetState) {
	if r.Topology == probe.TopologyHidden {
		return hiddenState(r)
	}

	for _, s := range r.Servers {
		if s.Err != nil && s.IsServing {
			state.SilentPrimaries = append(state.SilentPrimaries, s.Addr)
		}
		if s.Err != nil || s.InfoErr != nil {
			continue
		}

		x := result.ServerState{Addr: s.Addr, ProcessID: s.RunID, UptimeSec: s.Uptime.Value,
			Keys: s.Keys().Value, UsedBytes: s.UsedMemory.Value, MaxBytes: s.MaxMemory.Value, Evicted: s.Evicted.Value}
		x.IsPrimary = s.IsServing && s.Role == probe.RolePrimary
		if x.IsPrimary {
			state.Servers = append(state.Servers, unreachableReplicas(r, s)...)
		} else {
			x.Problem = replicaProblem(r, s)
		}
		state.Servers = append(state.Servers, x)
	}
	return state
}

// hiddenState describes a proxy, or the gateways of a Headroom cluster. In cluster mode, the client sees the primaries.
// Otherwise the oldest gateway stands for a primary that is replaced with each change of the members.
func hiddenState(r *probe.Redis) result.TargetState {
	gateways := slices.DeleteFunc(slices.Clone(r.Servers), func(s *probe.RedisServer) bool { return s.Product != probe.ProductHeadroom })
	if len(gateways) == 0 || gateways[0].Cluster != nil {
		return result.TargetState{IsProxy: len(gateways) == 0}
	}
	s := slices.MaxFunc(gateways, func(a, b *probe.RedisServer) int { return cmp.Compare(a.Uptime.Value, b.Uptime.Value) })
	view := result.ServerState{Addr: "Headroom's gateway", ProcessID: s.Info["headroom_view"], UptimeSec: s.Uptime.Value, IsPrimary: true}
	return result.TargetState{Servers: []result.ServerState{view}}
}

// replicaProblem returns the reason why s is not a current copy of a serving primary, or "".
func replicaProblem(r *probe.Redis, s *probe.RedisServer) string {
	serving := r.Serving()
	i := slices.IndexFunc(serving, func(p *probe.RedisServer) bool {
		return p.Addr == s.Primary || (p.ReplicationID != "" && p.ReplicationID == s.ReplicationID) // it may follow another replica
	})
	switch {
	case s.Role != probe.RoleReplica || i < 0:
		return "does not replicate from a current primary"
	case !s.IsLinkUp:
		return "has not synchronized"
	case float64(s.Keys().Value) < minReplicaKeyShare*float64(serving[i].Keys().Value):
		return fmt.Sprintf("has %d of its primary's %d keys", s.Keys().Value, serving[i].Keys().Value)
	}
	return ""
}

// unreachableReplicas returns the replicas that only their primary can vouch for, such as those of a managed service.
func unreachableReplicas(r *probe.Redis, primary *probe.RedisServer) (list []result.ServerState) {
	for _, link := range primary.Replicas {
		s := r.Server(link.Addr)
		isCurrent := link.IsOnline && link.Lag.Known && link.Lag.Value <= maxReplicaLagSec
		hasNoAlias := len(r.ReplicasOf(primary))+len(list) < len(primary.Replicas)
		if (s == nil || s.Err != nil) && isCurrent && hasNoAlias {
			list = append(list, result.ServerState{Addr: link.Addr})
		}
	}
	return list
}
