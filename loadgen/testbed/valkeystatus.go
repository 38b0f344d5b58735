package testbed

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/result"
	"headroom/loadgen/serverstats"
	"headroom/node/status"
)

// stateServing is the Status.State of a node that is ready for requests.
const stateServing = "serving"

// role is the state of a server in a view.
type role byte

const (
	roleFailed role = iota // the server has failed, or is unknown
	rolePrimary
	roleReplica
	roleSpare // a primary without slots
)

// rolesByAddr has the role of each server by address, according to one server or the Sentinel.
type rolesByAddr map[string]role

// clusterRoles returns the roles in a node's view, and whether all primaries have different epochs.
func clusterRoles(nodes []probe.ClusterNode) (_ rolesByAddr, distinct bool) {
	roles := rolesByAddr{}
	epochs := map[int64]bool{}
	distinct = true
	for _, n := range nodes {
		switch {
		case n.HasFailed || n.IsJoining:
		case n.IsReplica:
			roles[n.Addr] = roleReplica
		case n.HasSlots:
			roles[n.Addr] = rolePrimary
			distinct = distinct && !epochs[n.Epoch]
			epochs[n.Epoch] = true
		default:
			roles[n.Addr] = roleSpare
		}
	}
	return roles, distinct
}

// sentinelRoles returns the roles in the Sentinel's view, and whether it has contacted all servers in it.
func sentinelRoles(view *probe.Sentinel) (_ rolesByAddr, contacted bool) {
	roles := rolesByAddr{}
	contacted = true
	add := func(server probe.Instance, r role) {
		if !server.IsDown {
			roles[server.Addr] = r
			contacted = contacted && server.RunID != ""
		}
	}
	for _, replica := range view.Replicas {
		add(replica, roleReplica)
	}
	add(view.Primary, rolePrimary)
	return roles, contacted
}

// timedView records when a node's current view was first seen. Its key includes the run IDs of the node's
// servers, so a restart counts as a new view.
type timedView struct {
	key string
	at  time.Time
}

// shardStatus is the part of a Status that only a Valkey or Redis node has.
type shardStatus struct {
	readings []*serverstats.Reading // one for each of the node's servers
	server   result.Server
	limits   serverstats.Limits

	primarySlots     int64 // the slots of the node's primaries
	totalSlots       int64 // the slots of all its servers
	syncingSlots     int64 // the slots of its replicas that are in a full synchronization
	unavailableSlots int64 // the slots of the whole cluster that have no primary
	degraded         bool  // a shard lacks a replica
	settled          bool  // all primaries have distinct epochs; with a Sentinel, it has contacted all servers
}

func (v *valkey) status(ctx context.Context, n *node) (*Status, error) {
	s := &Status{Status: status.Status{Node: n.name, State: stateServing}, shards: &shardStatus{limits: v.limits, settled: true}}
	var views []rolesByAddr
	var infos []map[string]string
	for _, server := range v.serversByNode[n] {
		snapshot, roles, err := v.poll(ctx, server, s)
		if err != nil {
			return nil, err
		}
		snapshot.Config = v.settings
		s.shards.readings = append(s.shards.readings, serverstats.RedisReading(snapshot, v.limits))
		infos = append(infos, snapshot.Info)
		views = append(views, roles)
	}

	// Valkey and Redis do not commit views, so the testbed derives a commit time. A view counts as
	// committed from the first poll at which all servers of the node agree on it and every slot has a
	// primary. Until then, the key is empty.
	v.applyView(s, views[0])
	key := s.ViewKey
	for _, info := range infos {
		key += info["run_id"]
	}
	viewsDiffer := slices.ContainsFunc(views, func(o rolesByAddr) bool { return !maps.Equal(o, views[0]) })
	if s.ViewKey == "" || s.shards.unavailableSlots > 0 || viewsDiffer {
		key = ""
	}

	v.mu.Lock()
	if v.views[n].key != key {
		v.views[n] = timedView{key, time.Now()}
	}
	if key != "" {
		s.CommittedMS = v.views[n].at.UnixMilli()
	}
	v.mu.Unlock()

	description := s.shards.readings[0].Server
	description.Name = n.name
	description.Addr = n.addr
	description.Cores = float64(len(infos)) // each server executes commands on one thread
	delete(description.Settings, "role")    // it describes only the node's first server
	delete(description.Settings, "connected_slaves")
	s.shards.server = description
	s.JSON, _ = json.MarshalIndent(result.RedisNode{Servers: infos}, "", "  ") // cannot fail for strings
	return s, nil
}

// poll reads one server's statistics and view, and adds its slots to s.
func (v *valkey) poll(ctx context.Context, server *server, s *Status) (*probe.RedisServer, rolesByAddr, error) {
	snapshot, err := v.readServer(ctx, server)
	if err != nil {
		return nil, nil, err
	}

	roles := rolesByAddr{server.addr: rolePrimary}
	if view := snapshot.Cluster; view != nil {
		var distinct bool
		roles, distinct = clusterRoles(view.Nodes)
		s.shards.settled = s.shards.settled && distinct
		if view.Info["cluster_state"] != "ok" {
			s.State = "in a cluster that is down"
		}
	} else if v.sentinel != nil {
		view, err := callRelay(ctx, v, v.sentinel, "ReadSentinel", RedisRelay{}.ReadSentinel, RedisRequest{})
		if err != nil {
			return nil, nil, err
		}
		roles, s.shards.settled = sentinelRoles(view)
	}

	first, last := v.slotRange(server.shard)
	count := int64(last - first + 1)
	isPrimary := snapshot.Role == probe.RolePrimary
	s.shards.totalSlots += count
	if isPrimary {
		s.shards.primarySlots += count
	}
	if snapshot.IsSyncing {
		s.shards.syncingSlots += count
	}

	disagreesWithView := isPrimary != (roles[server.addr] == rolePrimary)
	isDetachedReplica := !isPrimary && !snapshot.IsLinkUp
	if snapshot.IsLoading || disagreesWithView || isDetachedReplica {
		s.State = "synchronizing"
	}
	return snapshot, roles, nil
}

// applyView sets the members and the view key. A node is a member while any of its servers is.
func (v *valkey) applyView(s *Status, roles rolesByAddr) {
	if len(roles) == 0 && v.Shards > 1 {
		return // the server is loading
	}

	hash := fnv.New32a()
	for shard, servers := range v.shards {
		count := map[role]int{}
		for _, server := range servers {
			r := roles[server.addr]
			count[r]++
			hash.Write([]byte{byte(r)})
			if r != roleFailed && !s.HasMember(server.node.name) {
				s.Members = append(s.Members, status.Member{Node: server.node.name, Addr: server.node.addr, Up: true})
			}
		}
		if count[rolePrimary] == 0 {
			first, last := v.slotRange(shard)
			s.shards.unavailableSlots += int64(last - first + 1)
		}
		s.shards.degraded = s.shards.degraded || count[roleReplica] < v.ReplicationFactor-1
	}

	// Comparing the lengths first puts node2 before node10.
	slices.SortFunc(s.Members, func(a, b status.Member) int { return cmp.Or(len(a.Node)-len(b.Node), strings.Compare(a.Node, b.Node)) })
	s.ViewKey = fmt.Sprintf("%08x", hash.Sum32())
}

// fillSample sums the usage of the node's servers. The CPU utilization is that of the busiest main
// thread, because that thread limits the throughput.
func (s *shardStatus) fillSample(before *Status, elapsed time.Duration, out *result.NodeSample) {
	out.Masters, out.Copies = s.primarySlots, s.totalSlots
	out.RSSBytes = 0
	out.CPUPct = 0
	out.NetBusyPct = 0
	out.NetDropped = -1

	// A negative value is unknown, and makes the sum unknown.
	add := func(sum *float64, v float64) {
		if v < 0 || *sum < 0 {
			*sum = -1
		} else {
			*sum += v
		}
	}

	for i, r := range s.readings {
		var earlier *serverstats.Reading
		if before != nil {
			earlier = before.shards.readings[i]
		}
		sample := r.Sample(earlier, elapsed, s.limits)
		add(&out.CPUPct, sample.CPUPct)
		add(&out.NetBusyPct, sample.NetBusyPct)
		out.RSSBytes += sample.RSSBytes
		out.UsedBytes += sample.UsedBytes
		out.Evicted += sample.Evicted
		out.CPUSec += sample.CPUSec
		out.StopWrites = out.StopWrites || sample.StopWrites
		out.NetSentBytes += sample.NetSentBytes
		out.NetReceivedBytes += sample.NetReceivedBytes
		if sample.CPUBusyPct != nil && (out.CPUBusyPct == nil || *sample.CPUBusyPct > *out.CPUBusyPct) {
			out.CPUBusyPct = sample.CPUBusyPct
		}
	}
}

// Servers describes the nodes of a Valkey or Redis cluster, as of their last responses.
func (w *Watcher) Servers() (list []result.Server) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.cluster.nodes {
		if s := w.nodeStates[n.name].lastStatus; s != nil && s.shards != nil {
			list = append(list, s.shards.server)
		}
	}
	return list
}
