package main

import "time"

// A benchCase is a benchmark that can be selected by name.
type benchCase struct {
	name, description string
	run               func(*bench)
}

// caseGroups maps the name of a group to the names of its cases.
var caseGroups = map[string]string{
	"peers": "gets unpipelined small medium large distant flash lone device commands",
	"cpu":   "gets unpipelined small medium large device cluster",
	"gate": "small large cluster flash puts-1KiB-500us puts-1KiB-2ms puts-8KiB-500us puts-8KiB-2ms hot-keys " +
		"latency latency-single latency-500us sdk-get sdk-batch-get sdk-batch-put sdk-put",
	"defaults":  "strong-gets durable-puts durable-lone",
	"tail":      "tail-steady tail-scan tail-backup tail-eviction tail-rebuild",
	"waiting":   "waiting-gets waiting-puts waiting-pair", // the loads of the comparison with Aerospike
	"footprint": "idle memory connections links",
	"scaling":   "memory-reads forwarded-reads replicated-writes device-reads device-writes migration",
}

// Workloads of the comparisons, as "NAME KEY=VALUE…".
const (
	uniformGetsWorkload = "ycsb-c keys.distribution=uniform records=100k value-size=100B"
	// deviceGetsWorkload has a data set so large that a node's write cache holds only 3 % of it.
	deviceGetsWorkload  = "ycsb-c keys.distribution=uniform records=1M value-size=1KiB"
	ycsbA               = "ycsb-a records=20k value-size=1KiB"
	uniformPutsWorkload = "ycsb-a keys.distribution=uniform mix.get=0 mix.update=100 "
	smallPutsWorkload   = uniformPutsWorkload + "records=100k value-size=100B"
	sdkWorkload         = "ycsb-c records=100k value-size=100B"
)

// Round-trip times of the simulated networks.
const (
	nearRoundTrip = 500 * time.Microsecond
	farRoundTrip  = 2 * time.Millisecond
)

var allCases = []benchCase{
	// Comparisons of servers under the same load.
	{"gets", "uniform gets, 100 B, 64 in flight",
		setup{workload: uniformGetsWorkload, inFlight: 64, runPeerBenchmarks: true, maxCPURatio: 0.9}.run},
	{"unpipelined", "uniform gets, 100 B, 200 connections with one each",
		setup{workload: uniformGetsWorkload, inFlight: 200, connections: 200, runPeerBenchmarks: true, maxCPURatio: 1.05}.run},
	{"small", "YCSB-B, 100 B, 64 in flight",
		setup{workload: "ycsb-b records=100k value-size=100B", inFlight: 64, runPeerBenchmarks: true}.run},
	{"medium", "YCSB-A, 1 KiB, 64 in flight",
		setup{workload: ycsbA, inFlight: 64, runPeerBenchmarks: true, maxCPURatio: 1.1}.run},
	{"large", "YCSB-B, 16 KiB, 64 in flight",
		setup{workload: "ycsb-b records=5k value-size=16KiB", inFlight: 64, runPeerBenchmarks: true}.run},
	{"distant", "YCSB-B, 1 KiB, clients 2 ms away, 256 in flight",
		setup{workload: "ycsb-b records=20k value-size=1KiB", inFlight: 256, roundTrip: farRoundTrip}.run},
	{"flash", "uniform gets, 1 KiB, Headroom from a file and the others from memory",
		setup{workload: deviceGetsWorkload, inFlight: 64, onDevice: true}.run},
	{"read-cache", "YCSB-B and uniform gets, 1 KiB, from a file, with a read cache of 5 % of the data and without one", measureReadCache},
	{"lone", "YCSB-B, 100 B, one operation at a time",
		setup{workload: "ycsb-b records=10k value-size=100B", inFlight: 1}.run},
	{"device", "uniform gets, 1 KiB, from a file, against fio with the same read sizes",
		setup{workload: deviceGetsWorkload, inFlight: 64, onDevice: true, addSides: (*comparison).addDeviceSides}.run},
	{"commands", "CPU time and traffic of every command group, through each protocol, on one node and on three, beside Valkey", measureCommands},
	{"cluster", "YCSB-A, 1 KiB, three nodes, 64 in flight",
		setup{workload: ycsbA, nodes: 3, inFlight: 64}.run},
	{"waiting-gets", "uniform gets, 100 B, 50 connections with one each",
		setup{workload: uniformGetsWorkload, inFlight: 50, connections: 50}.run},
	{"waiting-puts", "uniform puts, 100 B, 50 connections with one each",
		setup{workload: smallPutsWorkload, inFlight: 50, connections: 50}.run},
	{"waiting-pair", "uniform puts, 100 B, two nodes with two replicas, 50 connections with one each",
		setup{workload: smallPutsWorkload, nodes: 2, inFlight: 50, connections: 25}.run},
	{"puts-1KiB-500us", "puts of 1 KiB, two nodes 500 µs apart, 128 in flight", replicatedPutsSetup("1KiB", nearRoundTrip).run},
	{"puts-1KiB-2ms", "puts of 1 KiB, two nodes 2 ms apart, 128 in flight", replicatedPutsSetup("1KiB", farRoundTrip).run},
	{"puts-8KiB-500us", "puts of 8 KiB, two nodes 500 µs apart, 128 in flight", replicatedPutsSetup("8KiB", nearRoundTrip).run},
	{"puts-8KiB-2ms", "puts of 8 KiB, two nodes 2 ms apart, 128 in flight", replicatedPutsSetup("8KiB", farRoundTrip).run},
	{"hot-keys", "YCSB-A, 1 KiB, two nodes 2 ms apart, 128 in flight",
		setup{workload: ycsbA, nodes: 2, inFlight: 128, roundTrip: farRoundTrip}.run},
	{"latency", "YCSB-A, 1 KiB, three nodes, fixed rate",
		setup{workload: ycsbA, nodes: 3, offeredRate: 20_000}.run},
	{"latency-single", "YCSB-A, 1 KiB, one node, fixed rate",
		setup{workload: ycsbA, offeredRate: 100_000}.run},
	{"latency-500us", "YCSB-A, 1 KiB, two nodes 500 µs apart, fixed rate",
		setup{workload: ycsbA, nodes: 2, offeredRate: 10_000, roundTrip: nearRoundTrip}.run},
	{"sdk-get", "gets with the SDK alone, 100 B, 64 in flight",
		setup{workload: sdkWorkload, sdkMode: "get", inFlight: 64}.run},
	{"sdk-batch-get", "records read with the SDK alone, 8 batches of 64 in flight",
		setup{workload: sdkWorkload, sdkMode: "batch-get", inFlight: 8}.run},
	{"sdk-batch-put", "records written with the SDK alone, 8 batches of 64 in flight",
		setup{workload: sdkWorkload, sdkMode: "batch-put", inFlight: 8}.run},
	{"sdk-put", "puts with the SDK alone, four nodes, 64 in flight",
		setup{workload: sdkWorkload, sdkMode: "put", nodes: 4, inFlight: 64}.run},
	{"strong-gets", "gets with strong consistency and AP, three nodes, 256 in flight", strongAndAPSetup(uniformGetsWorkload).run},
	{"strong-puts", "puts with strong consistency and AP, three nodes, 256 in flight", strongAndAPSetup(uniformPutsWorkload + "value-size=100B").run},
	{"durable-puts", "puts with default settings and buffered, three nodes on files, 64 in flight", durableSetup(64, (*comparison).recordDurableCPU).run},
	{"durable-lone", "the same with one put at a time, against one sync and one round trip", durableSetup(1, (*comparison).recordLoneWrite).run},

	// Tail latency through the Redis protocol, with half writes of 1 KiB.
	{"tail-steady", "response times at 12,000 operations/s, beside Valkey and Kvrocks", measureSteadyTail},
	{"tail-scan", "response times during SCAN, at a third of the maximum load", tailTaskCase{1, "a scan", scan}.run},
	{"tail-backup", "the same during a backup", tailTaskCase{1, "a backup", backup}.run},
	{"tail-eviction", "the same during LRU eviction", tailTaskCase{1, "eviction", eviction}.run},
	{"tail-rebuild", "the same on two nodes, while one fills the other", tailTaskCase{2, "a rebuild", rebuild}.run},

	// Failures.
	{"kills", "30 kills of one node of four under 2,000 operations/s: failover time, rebuild time, lost writes", measureKills},
	{"overload", "goodput at up to ten times the capacity, under a CPU quota, beside Valkey; draws hack/docs/overload.png",
		overloadCase{picture: "hack/docs/overload.png"}.run},
	{"overload-durable", "the same with default settings; draws hack/docs/overload-durable.png",
		overloadCase{defaultModes, "hack/docs/overload-durable.png"}.run},

	// Resource use.
	{"idle", "CPU of a node without clients, alone and in a cluster of five", measureIdle},
	{"memory", "5 million records of 100 B in memory: resident size", measureMemory},
	{"connections", "client connections that have become idle: resident size of each", measureConnections},
	{"compression", "the records in --data with and without compression: memory, device space and CPU", measureCompression},
	{"links", "CPU and bytes to ship a record to another cluster", measureXDR},
	{"scale", "a node's life at --records and at a tenth of that: CPU, bytes and stalls of each step", measureScale},

	// The cores that a node can use; see node/docs/internals/scaling.md.
	{"memory-reads", "usable cores for gets of 100 B from memory",
		scalingCase{minCores: 64, nodes: 1, defaultRecords: 100_000, valueSize: "100B", op: "get"}.run},
	{"forwarded-reads", "usable cores for pipelined Redis GETs on three nodes, two thirds of them forwarded",
		scalingCase{minCores: 32, nodes: 3, usesGateway: true, defaultRecords: 100_000, valueSize: "100B", op: "get"}.run},
	{"replicated-writes", "usable cores for puts of 1 KiB on three nodes, one of them killed",
		scalingCase{minCores: 32, nodes: 3, killLast: true, defaultRecords: 20_000, valueSize: "1KiB", op: "put"}.run},
	{"device-reads", "usable cores for gets of 1 KiB from four files",
		scalingCase{minCores: 32, nodes: 1, filesPerNode: 4, defaultRecords: 200_000, valueSize: "1KiB", op: "get"}.run},
	{"device-writes", "usable cores for puts of 1 KiB to four files",
		scalingCase{nodes: 1, filesPerNode: 4, defaultRecords: 100_000, valueSize: "1KiB", op: "put"}.run},
	{"migration", "usable cores for filling an empty node with records of 1 KiB",
		scalingCase{nodes: 2, killLast: true, defaultRecords: 300_000, valueSize: "1KiB"}.run},

	{"generator", "the latency and CPU time of the load generator, against a minimal client and valkey-benchmark", measureGenerator},
	{"generator-cpu", "the CPU time of the load generator, against valkey-benchmark with a pipeline and against a node", measureGeneratorCPU},
	{"planner", "the planner's predictions for configurations that its model was not fitted to", measurePredictions},
}

func replicatedPutsSetup(valueSize string, roundTrip time.Duration) setup {
	return setup{workload: uniformPutsWorkload + "records=2k value-size=" + valueSize, nodes: 2, inFlight: 128, roundTrip: roundTrip}
}

func strongAndAPSetup(workload string) setup {
	return setup{workload: workload + " records=10k", nodes: 3, inFlight: 256, addSides: (*comparison).addStrongSides}
}

func durableSetup(inFlight int, recordResults func(*comparison)) setup {
	return setup{workload: smallPutsWorkload, nodes: 3, onDevice: true, inFlight: inFlight,
		addSides: (*comparison).addDurableSides, recordResults: recordResults}
}
