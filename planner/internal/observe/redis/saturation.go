package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
)

const (
	// notableBufferBytes is the output buffer size above which it is worth finding out whether the client is a subscriber.
	notableBufferBytes = 256 << 10
	// maxListedClients is the number of clients above which CLIENT LIST is not sent. Each takes about clientListLineBytes.
	maxListedClients, clientListLineBytes = 2000, 512
)

// outputBufferLimits returns the lower of the hard and the soft limit in bytes, for each class of clients: "normal",
// "pubsub" and "replica".
func outputBufferLimits(config serverinfo.Table) serverinfo.Table {
	// Each class has four words: its name, a hard limit, a soft limit, and the seconds for which a buffer may exceed the soft limit.
	limits := serverinfo.Table{}
	for class := range slices.Chunk(strings.Fields(strings.Replace(config["client-output-buffer-limit"], "slave", "replica", 1)), 4) {
		if len(class) == 4 {
			hard, soft := observe.ParseNumber(class[1]), observe.ParseNumber(class[2])
			limits[class[0]] = fmt.Sprintf("%.0f", observe.LowestPositive(hard, soft)) // 0 disables a limit
		}
	}
	return limits
}

// readSaturation fills in g from a snapshot: how close connections and buffers are to their limits, and how many
// disconnects, full syncs and delayed fsyncs the server has counted.
func (s *redisServer) readSaturation(now *probe.RedisServer, g *observe.Gauges) (err error) {
	info, replicas := now.Info, now.Replicas
	g.ReplicationID = info["master_replid"]
	g.ReplicationOffset = info.Sum("master_repl_offset")
	sat := &g.Saturation
	sat.HistorySeconds = info.Sum("uptime_in_seconds")

	// Replicas and the cluster bus also count against maxclients.
	sat.Connections.Used = observe.ReadingOf(info, "connected_clients")
	sat.Connections.Used.Value += info.Sum("connected_slaves", "cluster_connections")
	sat.Connections.Limit = cmp.Or(observe.ReadingOf(info, "maxclients"), observe.ReadingOf(s.Config, "maxclients"))

	// Each replica needs one full sync when it first connects, so only further syncs count.
	sat.FullSyncs.Count = observe.ReadingOf(info, "sync_full")
	sat.FullSyncs.Count.Value = max(sat.FullSyncs.Count.Value-float64(len(replicas)), 0)

	// This counter includes replicas. A disconnected replica needs a full sync, so the repeated full syncs are
	// subtracted to estimate the disconnects of other clients.
	overflows := observe.ReadingOf(info, "client_output_buffer_limit_disconnections")
	clientOverflows := max(overflows.Value-sat.FullSyncs.Count.Value, 0)
	disconnects := clientOverflows + info.Sum("client_query_buffer_limit_disconnections", "evicted_clients")
	sat.Disconnects.Count = requirements.Reading{Value: disconnects, Known: overflows.Known || disconnects > 0}
	sat.DelayedFsyncs.Count = observe.ReadingOf(info, "aof_delayed_fsync")

	for _, replica := range replicas {
		if acknowledged := float64(replica.Offset.Value); replica.IsOnline && acknowledged > 0 {
			bytesBehind := g.ReplicationOffset - acknowledged
			sat.ReplicaLag.Used = requirements.KnownReading(max(sat.ReplicaLag.Used.Value, bytesBehind))

			// lag is the whole seconds since the replica's last acknowledgement. It can be rounded up by nearly a
			// second. ReplicaDelay must be a lower bound, so that second is subtracted.
			sat.ReplicaDelay = max(sat.ReplicaDelay, float64(replica.Lag.Value-1))
		}
	}

	// Unsent bytes wait in the replica's output buffer, so the limit of that buffer applies to the lag.
	sat.ReplicaLag.Limit = observe.ReadingOf(outputBufferLimits(s.Config), "replica")

	sat.ClientMemory = info.Sum("mem_clients_normal")
	sat.ClientBuffer, err = s.readOutputBuffer(info, g)
	if !g.IsReplica { // on a replica, the largest query buffer is that of its primary
		queryBuffer := s.clientBuffer(info, "client_recent_max_input_buffer", observe.ReadingOf(s.Config, "client-query-buffer-limit"))
		sat.ClientBuffer = observe.CloserToLimit(sat.ClientBuffer, queryBuffer)
	}
	return err
}

// clientBuffer returns the size and limit of the largest buffer of one kind. The server reports the maximum of the last
// seconds, which includes the buffers of replicas. The size is therefore capped at the memory that the other clients
// currently hold. statistic is a field of INFO.
func (s *redisServer) clientBuffer(info serverinfo.Table, statistic string, limit requirements.Reading) requirements.LimitUsage {
	buffer := requirements.LimitUsage{Used: observe.ReadingOf(info, statistic), Limit: limit}
	if all := observe.ReadingOf(info, "mem_clients_normal"); all.Known {
		buffer.Used.Value = min(buffer.Used.Value, all.Value)
	}

	// maxmemory-clients limits all buffers together, and therefore each one. It is in bytes, or a percentage of maxmemory.
	totalLimit := s.Config.Sum("maxmemory-clients")
	if percent, ok := strings.CutSuffix(s.Config["maxmemory-clients"], "%"); ok {
		totalLimit = observe.ParseNumber(percent) / 100 * info.Sum("maxmemory")
	}
	buffer.Limit.Value = observe.LowestPositive(buffer.Limit.Value, totalLimit)
	return buffer
}

// readOutputBuffer returns the output buffer that is closest to its limit. Subscribers have their own limit, but INFO
// does not say whose buffer is the largest. If a buffer is large, the function therefore lists the subscribers. If
// that list could be long or cause evictions, the buffer is taken to be a subscriber's.
func (s *redisServer) readOutputBuffer(info serverinfo.Table, g *observe.Gauges) (requirements.LimitUsage, error) {
	limits := outputBufferLimits(s.Config)
	largest := s.clientBuffer(info, "client_recent_max_output_buffer", observe.ReadingOf(limits, "normal"))
	if largest.Used.Value < notableBufferBytes || info.Sum("pubsub_channels", "pubsub_patterns", "pubsubshard_channels") == 0 {
		return largest, nil
	}

	subscriber := s.clientBuffer(info, "client_recent_max_output_buffer", observe.ReadingOf(limits, "pubsub"))
	if canListClients(g) {
		replies, err := s.Request([]string{"CLIENT", "LIST", "TYPE", "pubsub"})
		if err != nil {
			return largest, err
		}
		if replies[0].Err == nil {
			subscriber.Used.Value = 0 // the exact sizes in the list replace the guess from INFO
		}
		for line := range strings.Lines(replies[0].Text) {
			outputBytes := serverinfo.Parse(line, " ", "=").Sum("omem")
			subscriber.Used.Value = max(subscriber.Used.Value, outputBytes)
		}
	}
	return observe.CloserToLimit(largest, subscriber), nil
}

// canListClients reports whether the reply to CLIENT LIST is short, and cannot cause evictions.
func canListClients(g *observe.Gauges) bool {
	clients := g.Saturation.Connections.Used.Value
	fitsInMemory := g.LimitBytes == 0 || g.UsedBytes+2*clients*clientListLineBytes < g.LimitBytes
	return clients <= maxListedClients && fitsInMemory
}
