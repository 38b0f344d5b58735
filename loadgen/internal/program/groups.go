package program

import "headroom/workloads/command"

// commandGroups groups the commands by task in the help text. Commands without a group are listed last.
var commandGroups = []command.Group{
	{Title: "measure performance", Names: "run compare knee overload matrix"},
	{Title: "prepare workloads and data", Names: "workloads capture convert load clean copy"},
	{Title: "use several machines", Names: "hosts merge agent"},
	{Title: "test the hardware", Names: "device calibrate"},
}

// flagGroups groups the flags of the large commands in the help text. Flags without a group are listed last.
var flagGroups = []command.Group{
	{Title: "common flags", Names: "target local-nodes store workload nodes follow check rate duration slo threshold gate-on undecided during budget size fault set out json verbose"},
	{Title: "load", Names: "values think replay speed trace arrivals warmup deadline seed over under before over-for after"},
	{Title: "clients", Names: "connections pipeline reconnect-interval read-from"},
	{Title: "rate search", Names: "confirm probe start max resolution hysteresis down"},
	{Title: "device test", Names: "limit slice step read-share record-size write-block low-water"},
	{Title: "nodes and faults", Names: "device replication-factor value-size sites site-latency clusters settle"},
	{Title: "other machines", Names: "hosts kubernetes pods image keep shard start-at"},
	{Title: "existing data", Names: "namespace key-space no-load overwrite ignore-capacity filled"},
	{Title: "authentication and TLS", Names: "credentials insecure target-user target-password-file target-sentinel-user target-sentinel-password-file target-tls target-ca target-server-name target-cert target-key"},
	{Title: "authentication and TLS of the source", Names: "source-user source-password-file source-sentinel-user " +
		"source-sentinel-password-file source-tls source-ca source-server-name source-cert source-key"},
	{Title: "measurements and output", Names: "audit read-back waterfall link-speed target-cores metrics fit profile import-fio import-act replace retry"},
	{Title: "generator tuning", Names: "lanes precise"},
}

// expertFlags tune the generator or its measurements. The help of run only names them.
const expertFlags = "--think --trace --arrivals --seed --reconnect-interval --settle --read-back --waterfall --link-speed " +
	"--target-cores --precise --sites --site-latency --clusters --shard --start-at"
