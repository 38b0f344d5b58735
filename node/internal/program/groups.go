package program

import "headroom/workloads/command"

// commandGroups groups the subcommands by task in the help. Subcommands in no group are listed last.
var commandGroups = []command.Group{
	{Title: "run a cluster", Names: "init run check status top diagnose"},
	{Title: "read and write records", Names: "get put delete scan truncate"},
	{Title: "maintain nodes", Names: "safe-to-stop quiesce unquiesce remove add set reload"},
	{Title: "back up and recover", Names: "backup restore revive resolve"},
	{Title: "strong consistency and XDR", Names: "roster links"},
	{Title: "manage credentials", Names: "certs init-pod"},
}

// flagGroups groups the flags in the help of commands that have many. Flags in no group are listed last.
var flagGroups = []command.Group{
	{Title: "common flags", Names: "config listen seed credentials data-dir http namespace replication-factor device memory-limit compression"},
	{Title: "identity and placement", Names: "node-id cluster-name cluster-number rack site witness"},
	{Title: "network", Names: "advertise multicast transport node-transport insecure heartbeat-interval inflight-limit"},
	{Title: "consistency", Names: "consistency commit reads missing-copies"},
	{Title: "expiry and eviction", Names: "default-ttl keep-deletes evict-used evict-policy stop-writes-used"},
	{Title: "devices", Names: "device-size claim-devices data-in-memory read-cache-size commit-to-device write-block-size device-timeout"},
	{Title: "rebalancing and shutdown", Names: "migrate-rate migrate-fill-delay drain-timeout"},
	{Title: "Redis and Aerospike clients",
		Names: "redis-protocol redis-namespace redis-cluster redis-multi client-protocol client-protocol-tls client-protocol-users"},
}
