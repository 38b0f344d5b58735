package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/internal/member/stats"
	"headroom/node/status"
	"headroom/node/wire"
)

// metricsCollector is the prometheus.Collector of Status and of the transport's counters.
type metricsCollector struct{ node *Node }

// Describe implements prometheus.Collector: the set of metrics is fixed.
func (m metricsCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, ch) }

// Collect implements prometheus.Collector.
func (m metricsCollector) Collect(ch chan<- prometheus.Metric) {
	n := m.node
	s := n.Status()

	addGauge(ch, "headroom_node_info", "Always 1; the label node_id identifies this node.", 1, "node_id", s.Node)
	addGauge(ch, "headroom_view_members", "Number of members in the current view.", len(s.Members))
	// The view of a removed or excluded node is outdated, and would look like a network partition.
	if v := n.View(); v != nil && s.State != status.MemberRemoved && s.State != status.StateSlow {
		addGauge(ch, "headroom_view_counter", "Counter of the current view; increases with each view change.",
			v.Key.Counter, "cluster_id", n.certs.clusterID())
	}

	addGauge(ch, "headroom_health", "Always 1; the label verdict is the health that the node's status reports.", 1,
		"verdict", string(s.Health.Verdict))
	addGauge(ch, "headroom_serving", "1 if this node serves requests.", boolToInt(s.State == "serving"))
	addGauge(ch, "headroom_data_dir_hung", "1 while a file operation in data-dir has exceeded device-timeout.",
		boolToInt(s.DataDirError != ""))
	addGauge(ch, "headroom_link_faults", "One-way connectivity failures between live nodes, as known to this node.", len(s.LinkFaults))
	addGauge(ch, "headroom_removed", "1 if an operator removed this node from its cluster.", boolToInt(s.State == status.MemberRemoved))
	addGauge(ch, "headroom_quiesced", "1 if an operator quiesced this node.", boolToInt(s.Quiesced))
	addGauge(ch, "headroom_restart_pending", "1 if the program or the configuration file has changes that need a restart.",
		boolToInt(s.PendingRestart != ""))
	if s.LoginsID != "" {
		addGauge(ch, "headroom_logins_info", "Always 1; the label logins_id is equal on nodes with the same logins.", 1,
			"cluster_id", s.ClusterID, "logins_id", s.LoginsID)
	}
	if s.CertEndsS != 0 {
		addGauge(ch, "headroom_certificate_ends_seconds",
			"Earliest expiry in the certificate chains of this node and its XDR links, in seconds since the Unix epoch.",
			s.CertEndsS)
	}

	addGauge(ch, "headroom_inflight_bytes", "Memory of the requests and responses in flight.", s.InFlight.Bytes)
	addGauge(ch, "headroom_inflight_limit_bytes", "Limit on the bytes in flight, above which clients are throttled.",
		s.InFlight.LimitBytes)
	addCounters(ch, "headroom_throttled_total", "Requests that were delayed or rejected because of the in-flight limit.", "action",
		map[string]uint64{"delayed": s.InFlight.Delayed, "rejected": s.InFlight.Rejected})

	collectMembers(ch, s)
	collectSlowMembers(ch, s)
	collectClock(ch, &s.Clock, s.State)
	for i := range s.Devices {
		collectDevice(ch, &s.Devices[i])
	}
	for i := range s.Namespaces {
		ns := &s.Namespaces[i]
		collectNamespace(ch, ns, s.Node, n.namespaces[i])
		collectRedundancy(ch, ns, s)
	}
	for i := range s.Links {
		collectXDRLink(ch, &s.Links[i])
	}
	n.collectTraffic(ch, s)
	n.collectLoad(ch, s.Load.Overload)
}

func (n *Node) collectLoad(ch chan<- prometheus.Metric, overload *status.Bottleneck) {
	rejections := n.core.Load().Rejections
	for q := wire.QueueInput; q < wire.NumQueues; q++ {
		addCounter(ch, "headroom_overload_rejections_total",
			"Requests rejected as overloaded, by queue: input, replica, master, device_reads, device_writes or record.",
			rejections[q], "queue", q.String())
	}
	if overload.IsCurrent() {
		addGauge(ch, "headroom_overloaded",
			"1 while this node or its SDK clients reject calls, by resource: cpu, device_reads, device_writes, hot_key, network, peer or unknown.",
			1, "resource", overload.Resource)
	}
}

// collectTraffic sends the metrics of client errors, the protocol gateways and dropped traffic.
func (n *Node) collectTraffic(ch chan<- prometheus.Metric, s *status.Status) {
	for protocol, counts := range n.clientErrors() {
		addCounters(ch, "headroom_client_errors_total", "Error replies to clients, by protocol (headroom, redis or aerospike) and kind.",
			"kind", counts, "protocol", protocol)
	}

	t := n.net.endpoint.Stats()
	dropped := map[string]uint64{
		"control_queue_full": n.control.eventsDropped.Load(),
		"bad_pulse":          n.net.badHeartbeats.Load(),
		"overdue_request":    n.core.OverdueRequests(),
		"not_allowed":        n.core.DeniedRequests(),
		"foreign_datagram":   t.PulsesGarbage.Load(),
		"refused_peer":       t.RefusedPeers.Load(),
		"malformed_frame":    t.Malformed.Load(),
		"backpressure":       t.Backpressure.Load(),
		"stalled_peer":       t.Stalled.Load(),
		"connection_limit":   s.Network.RejectedConns,
		"hung_connection":    t.Hung.Load(),
	}

	if c := s.ClientProtocol; c != nil {
		addGauge(ch, "headroom_client_protocol_connections",
			"Open connections of clients that speak the Aerospike wire protocol.", c.Connections)
		addCounter(ch, "headroom_client_protocol_requests_total", "Requests from clients that speak the Aerospike wire protocol.", c.Requests)
		dropped["client_protocol_malformed"] = c.Malformed
		dropped["client_protocol_refused"] = c.Refused
		dropped["client_protocol_slow"] = c.Slow
		dropped["client_protocol_login"] = c.BadLogins
	}
	if c := s.RedisProtocol; c != nil {
		addGauge(ch, "headroom_redis_protocol_connections", "Open connections of Redis clients.", c.Connections)
		addCounter(ch, "headroom_redis_protocol_requests_total", "Commands from Redis clients.", c.Requests)
		dropped["redis_protocol_malformed"] = c.Malformed
		dropped["redis_protocol_refused"] = c.Refused
		dropped["redis_protocol_slow"] = c.Slow
		dropped["redis_protocol_login"] = c.BadLogins
	}

	addCounters(ch, "headroom_dropped_total", "Messages, requests and connections that were dropped or rejected, by reason.",
		"reason", dropped)
}

// clientErrors returns the error replies since the start, for each protocol that the node serves.
func (n *Node) clientErrors() map[string]map[stats.ErrorKind]uint64 {
	byProtocol := map[string]map[stats.ErrorKind]uint64{"headroom": n.handler.nativeErrors.ByKind(nativeErrorKinds)}
	if n.gateways.aerospike != nil {
		byProtocol["aerospike"] = n.gateways.aerospike.Errors()
	}
	if n.gateways.redis != nil {
		byProtocol["redis"] = n.gateways.redis.Errors()
	}
	return byProtocol
}

func collectDevice(ch chan<- prometheus.Metric, d *status.Device) {
	of := []string{"path", d.Path, "class", d.Class}
	addGauge(ch, "headroom_device_failed", "1 if the device is marked failed.", boolToInt(d.State == "failed"), of...)
	addGauge(ch, "headroom_device_used_bytes", "Live bytes on a device.", d.UsedBytes, of...)
	addGauge(ch, "headroom_device_size_bytes", "Size of a device, 0 for memory without a limit.", d.SizeBytes, of...)
	addCounter(ch, "headroom_device_damaged_total", "Corrupt records and regions found on a device.", d.Corrupt, of...)
	addCounter(ch, "headroom_device_overloads_total", "Writes rejected because the device's write queue was full.", d.Overloads, of...)
	addCounter(ch, "headroom_device_hangs_total", "Periods in which a request took more than half of device-timeout.", d.Hangs, of...)
	addGauge(ch, "headroom_device_unflushed_seconds", "Age of the oldest write that is not durable on a device.",
		float64(d.UnflushedMS)/1e3, of...)
	if l := d.Load; l != nil {
		addCounters(ch, "headroom_device_requests_total", "I/O requests to a device, by kind: read, write or sync.", "kind",
			map[string]uint64{"read": l.Reads, "write": l.Writes, "sync": l.Syncs}, of...)
		addCounters(ch, "headroom_device_request_seconds_total", "Total duration of the I/O requests to a device.", "kind",
			map[string]float64{"read": float64(l.ReadUS) / 1e6, "write": float64(l.WriteUS) / 1e6, "sync": float64(l.SyncUS) / 1e6}, of...)
	}
}

// collectNamespace turns the status of a namespace of this node into samples.
func collectNamespace(ch chan<- prometheus.Metric, s *status.Namespace, node string, ns *namespace) {
	of := []string{"namespace", s.Name}
	addCounters(ch, "headroom_operations_total", "Operations executed, by kind: read, write, replica_write, in_doubt or forwarded.", "kind", map[string]uint64{
		"read":          s.Reads,
		"write":         s.Writes,
		"replica_write": s.ReplicaWrites,
		"in_doubt":      s.InDoubt,
		"forwarded":     s.Forwarded,
	}, of...)
	addCounter(ch, "headroom_zone_reads_total",
		"Forwarded reads whose value this node supplied, after a master in another zone had confirmed its version.", s.ZoneReads, of...)
	collectHistogram(ch, &s.ReadHistogram, s.Name, "read")
	collectHistogram(ch, &s.WriteHistogram, s.Name, "write")
	addGauge(ch, "headroom_damaged_records",
		"Corrupt records on this node that have not yet been repaired or overwritten.", s.Damaged, "namespace", s.Name)
	addGauge(ch, "headroom_compression_ratio",
		"Original size of the record bodies on this node, divided by their stored size.", s.CompressionRatio, of...)
	addGauge(ch, "headroom_compression_dictionaries_retiring",
		"Compression dictionaries that are being replaced, as after a truncate.", s.RetiringDictionaries, of...)
	for kind, v := range map[string]uint64{"live": s.LiveRecords, "dead": s.DeadRecords, "tombstone": s.Tombstones} {
		addGauge(ch, "headroom_records",
			"Records stored on this node, by kind: live, dead (expired or evicted, and not yet removed) or tombstone.",
			v, "namespace", s.Name, "kind", kind)
	}
	addGauge(ch, "headroom_migrate_partitions_left", "Partitions that this node has yet to migrate.", s.Migrations.PartitionsLeft, of...)
	for reason, v := range map[string]int{"fill_delay": s.Migrations.Delayed, "no_room": s.Migrations.NoRoom} {
		addGauge(ch, "headroom_migrate_partitions_waiting",
			"Partitions mastered by this node whose migration is postponed, by reason: fill_delay or no_room.", v, "namespace", s.Name,
			"reason", reason)
	}
	addGauge(ch, "headroom_migrate_bytes_left", "Bytes that this node has yet to migrate.", s.Migrations.BytesLeft, of...)
	addCounter(ch, "headroom_migrate_bytes_total", "Bytes moved in migrations.", s.Migrations.BytesMoved, of...)
	addGauge(ch, "headroom_partitions_unavailable", "Partitions without a complete replica on any member.", s.Unavailable, of...)
	addGauge(ch, "headroom_replicas_set_aside", "Replicas on all members that are too old to merge and wait for an operator.",
		replicasSetAside(s), of...)
	addCounters(ch, "headroom_conflicts_discarded_total",
		"Acknowledged writes that lost a conflict after a network partition, as counted by this node, by cause: merge or access.", "cause",
		map[string]uint64{"merge": s.Conflicts.Merge, "access": s.Conflicts.Access}, of...)
	addGauge(ch, "headroom_partitions_mastered", "Partitions that this node serves as acting master.", s.Masters[node], of...)
	addCounter(ch, "headroom_evicted_total", "Records evicted before their expiry to free space.", s.Evicted, of...)
	addCounter(ch, "headroom_renewals_total", "Records rewritten instead of evicted, because they had been read (evict-policy lru).",
		s.Renewals, of...)
	addGauge(ch, "headroom_eviction",
		"0: no eviction; 1: eviction starts soon; 2: records are being evicted; 3: eviction is stalled.",
		max(ns.evictionState(s.UsedPct), evictIdle)-evictIdle, of...) // evictOff and evictIdle both give 0
	addGauge(ch, "headroom_eviction_lru", "1 if evict-policy lru is in force, so that eviction is normal.",
		boolToInt(s.Limits.EvictPolicy == policyLRU), of...)
	collectCapacity(ch, s, ns)
	if s.ReadCache != nil {
		collectReadCache(ch, s.ReadCache, of)
	}
	if s.Strong != nil {
		collectStrong(ch, s.Strong, of)
	}
}

func collectReadCache(ch chan<- prometheus.Metric, c *status.ReadCache, of []string) {
	addGauge(ch, "headroom_read_cache_size_bytes", "The read-cache-size of a namespace on devices.", c.SizeBytes, of...)
	addGauge(ch, "headroom_read_cache_used_bytes", "Bytes of the records in the read cache.", c.UsedBytes, of...)
	addCounters(ch, "headroom_read_cache_reads_total", "Client reads of records on devices, by result: hit or miss.", "result",
		map[string]uint64{"hit": c.Hits, "miss": c.Misses}, of...)
}

func collectCapacity(ch chan<- prometheus.Metric, s *status.Namespace, ns *namespace) {
	of := []string{"namespace", s.Name}
	addGauge(ch, "headroom_memory_used_bytes", "Memory used by the index and data of a namespace.", s.Limits.MemoryUsedBytes, of...)
	addGauge(ch, "headroom_memory_limit_bytes",
		"The memory-limit of a namespace, configured or derived; 0 without one. With devices, it limits the index.",
		s.Limits.MemoryLimitBytes, of...)
	addGauge(ch, "headroom_capacity", "0: enough free space; 1: nearly full; 2: writes are rejected.", ns.fullness(), of...)
	for _, u := range ns.store.Usages() {
		addGauge(ch, "headroom_usage_ratio",
			"Usage of a namespace's memory or fullest device, as a share of the level at which writes stop.",
			u.Share(), "namespace", s.Name, "resource", resourceName(u))
	}
}

func collectRedundancy(ch chan<- prometheus.Metric, s *status.Namespace, node *status.Status) {
	// The view of a removed or excluded node is outdated.
	underReplicated := s.Migrations.UnderReplicated
	if node.State == "serving" && status.CheckPresent(node, s).MissingReplicas > 0 {
		underReplicated = s.Masters[node.Node]
	}
	addGauge(ch, "headroom_partitions_under_replicated",
		"Partitions mastered by this node that have too few complete replicas and are not being copied.",
		underReplicated, "namespace", s.Name)

	for _, t := range node.PlannedTakeovers(s) {
		addGauge(ch, "headroom_absorbs_failure",
			"1 if this node has space for its share of the replicas after a planned failure (server or zone), and no quiesced node is needed. Absent during migrations.",
			boolToInt(t.Fits()), "namespace", s.Name, "failure", t.Failure)
	}
}

func collectHistogram(ch chan<- prometheus.Metric, h *status.Histogram, namespace, kind string) {
	buckets, total := map[float64]uint64{}, uint64(0)
	for i, n := range h.Counts {
		total += n
		if i < len(stats.LatencyBoundsUS) {
			buckets[float64(stats.LatencyBoundsUS[i])/1e6] = total
		}
	}
	desc := prometheus.NewDesc("headroom_operation_duration_seconds",
		"Time from the arrival of a single-record request or a Redis pipeline to its response, for a sample of 1 in 32 requests.",
		[]string{"namespace", "kind"}, nil)
	ch <- prometheus.MustNewConstHistogram(desc, total, h.SumS, buckets, namespace, kind)
}

func collectStrong(ch chan<- prometheus.Metric, s *status.Strong, of []string) {
	number := uint64(0)
	if s.Roster != nil {
		number = s.Roster.Number
	}
	addGauge(ch, "headroom_strong_open", "1 if a strong-consistency namespace has a quorum and serves on this node.", boolToInt(s.Open), of...)
	addGauge(ch, "headroom_strong_votes_spare",
		"Votes in the view beyond the quorum of a strong-consistency namespace; negative without a quorum.",
		s.Votes-s.Needed, of...)
	for state, v := range map[string]int{"served": s.Served, "without_copy": s.NoCopy} {
		addGauge(ch, "headroom_strong_partitions", "Partitions of a strong-consistency namespace, by state: served or without_copy.",
			v, "namespace", of[1], "state", state)
	}
	addGauge(ch, "headroom_roster_number", "Number of the roster, which increases with each change; 0 if no roster is set.", number, of...)
	addCounter(ch, "headroom_strong_confirmations_total",
		"Rounds in which a quorum confirmed the view before this node responded.", s.Confirmed, of...)
	addCounter(ch, "headroom_strong_confirmation_seconds_total",
		"Total duration of the rounds in which a quorum confirmed the view.", float64(s.ConfirmUS)/1e6, of...)
	addCounter(ch, "headroom_strong_refused_total", "Responses withheld because the view had ended.", s.Refused, of...)
}

func collectXDRLink(ch chan<- prometheus.Metric, s *status.XDRLink) {
	addGauge(ch, "headroom_link_up", "1 if an XDR link is shipping, 0 if it is cut or refused.",
		boolToInt(s.State != linkDisconnected && s.State != linkRejected), "link", s.Name)
	addGauge(ch, "headroom_link_clock_seconds", "The remote cluster's clock minus this node's clock.", float64(s.ClockMS)/1000, "link", s.Name)
	for _, x := range s.Namespaces {
		of := []string{"link", s.Name, "namespace", x.Name}
		addGauge(ch, "headroom_link_lag_seconds", "Age of the oldest change that the remote cluster may not have.",
			float64(x.LagMS)/1000, of...)
		addGauge(ch, "headroom_link_waiting", "Records queued for shipping or awaiting acknowledgement.", x.Waiting, of...)
		addGauge(ch, "headroom_link_partitions_behind",
			"Partitions that must be compared with the remote cluster to find missing changes.", x.Behind, of...)
		addCounter(ch, "headroom_link_shipped_total", "Records shipped to the remote cluster.", x.Shipped, of...)
		addCounter(ch, "headroom_link_shipped_bytes_total", "Bytes shipped to the remote cluster.", x.ShippedBytes, of...)
		addCounters(ch, "headroom_link_refused_total", "Shipped records that the remote cluster rejected, by reason: full, ahead, later or bad.",
			"reason", map[string]uint64{
				"full":  x.RefusedFull,
				"ahead": x.RefusedAhead,
				"later": x.Refused - x.RefusedFull - x.RefusedAhead,
				"bad":   x.Bad,
			}, of...)
	}
}

type sampleValue interface {
	~uint8 | ~int | ~int64 | ~uint32 | ~uint64 | ~float64
}

func boolToInt(on bool) int {
	if on {
		return 1
	}
	return 0
}

// addGauge adds a sample. Each label is given as its name and value.
func addGauge[F sampleValue](ch chan<- prometheus.Metric, name, help string, v F, labels ...string) {
	addSample(ch, prometheus.GaugeValue, name, help, float64(v), labels)
}

// addCounter adds a sample of a counter.
func addCounter[F sampleValue](ch chan<- prometheus.Metric, name, help string, v F, labels ...string) {
	addSample(ch, prometheus.CounterValue, name, help, float64(v), labels)
}

// addCounters adds one counter sample for each entry of the map, whose keys are the values of label.
func addCounters[K ~string, F sampleValue](ch chan<- prometheus.Metric, name, help, label string, of map[K]F, labels ...string) {
	for value, v := range of {
		addCounter(ch, name, help, v, append([]string{label, string(value)}, labels...)...)
	}
}

func addSample(ch chan<- prometheus.Metric, t prometheus.ValueType, name, help string, v float64, labels []string) {
	var names, values []string
	for i := 0; i < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, names, nil), t, v, values...)
}
