package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/hack/parts"
	"headroom/workloads/units"
)

// A setup is the cluster and the load of one case.
type setup struct {
	nodes     int           // default 1; several nodes have replication factor 2
	device    bool          // the records are in a file
	roundTrip time.Duration // between the nodes, or to the clients of a single node

	workload string     // "NAME KEY=VALUE…"
	inFlight int        // of a closed loop
	rate     units.Rate // of an open loop
	clients  int        // connections to each server; default one per core
	sdk      string     // a mode of hack/sdkbench, which then replaces the generator

	crossCheck bool // also load each peer with its own benchmark program
	// sides, if not nil, replaces the usual sides: this checkout, and the peers or the base.
	sides func(*bench, context.Context) error
	// checks, if not nil, returns the results that have targets.
	checks func(*bench) []check
}

const (
	uniformGets = "ycsb-c keys.distribution=uniform records=100k value-size=100B"
	// deviceGets has a data set of which a node's write cache holds 3 %.
	deviceGets = "ycsb-c keys.distribution=uniform records=1M value-size=1KiB"
	ycsbA      = "ycsb-a records=20k value-size=1KiB"
	puts       = "ycsb-a keys.distribution=uniform mix.get=0 mix.update=100 "
	sdkRecords = "ycsb-c records=100k value-size=100B"
)

var cases = parts.Set[options]{
	newCase("gets", "uniform gets, 100 B, 64 in flight", setup{workload: uniformGets, inFlight: 64, crossCheck: true, checks: pipelinedChecks}),
	newCase("unpipelined", "uniform gets, 100 B, 200 connections with one each", setup{workload: uniformGets, inFlight: 200, clients: 200, crossCheck: true, checks: unpipelinedChecks}),
	newCase("small", "YCSB-B, 100 B, 64 in flight", setup{workload: "ycsb-b records=100k value-size=100B", inFlight: 64, crossCheck: true, checks: generatorChecks}),
	newCase("medium", "YCSB-A, 1 KiB, 64 in flight", setup{workload: ycsbA, inFlight: 64, crossCheck: true, checks: generatorChecks}),
	newCase("large", "YCSB-B, 16 KiB, 64 in flight", setup{workload: "ycsb-b records=5k value-size=16KiB", inFlight: 64, crossCheck: true, checks: generatorChecks}),
	newCase("distant", "YCSB-B, 1 KiB, clients 2 ms away, 256 in flight", setup{workload: "ycsb-b records=20k value-size=1KiB", inFlight: 256, roundTrip: 2 * time.Millisecond}),
	newCase("flash", "uniform gets, 1 KiB, Headroom from a file and the others from memory", setup{workload: deviceGets, inFlight: 64, device: true}),
	newCase("lone", "YCSB-B, 100 B, one operation at a time", setup{workload: "ycsb-b records=10k value-size=100B", inFlight: 1}),
	newCase("device", "uniform gets, 1 KiB, from a file, against fio with the same read sizes", setup{workload: deviceGets, inFlight: 64, device: true, sides: (*bench).deviceSides, checks: deviceChecks}),
	newCase("cluster", "YCSB-A, 1 KiB, three nodes, 64 in flight", setup{workload: ycsbA, nodes: 3, inFlight: 64}),
	putsCase("1KiB", "500us"), putsCase("1KiB", "2ms"), putsCase("8KiB", "500us"), putsCase("8KiB", "2ms"),
	newCase("hot-keys", "YCSB-A, 1 KiB, two nodes 2 ms apart, 128 in flight", setup{workload: ycsbA, nodes: 2, inFlight: 128, roundTrip: 2 * time.Millisecond}),
	newCase("latency", "YCSB-A, 1 KiB, three nodes, fixed rate", setup{workload: ycsbA, nodes: 3, rate: 20_000}),
	newCase("latency-single", "YCSB-A, 1 KiB, one node, fixed rate", setup{workload: ycsbA, rate: 100_000}),
	newCase("latency-500us", "YCSB-A, 1 KiB, two nodes 500 µs apart, fixed rate", setup{workload: ycsbA, nodes: 2, rate: 10_000, roundTrip: 500 * time.Microsecond}),
	newCase("sdk-get", "gets with the SDK alone, 100 B, 64 in flight", setup{workload: sdkRecords, sdk: "get", inFlight: 64}),
	newCase("sdk-batch-get", "records read with the SDK alone, 8 batches of 64 in flight", setup{workload: sdkRecords, sdk: "batch-get", inFlight: 8}),
	newCase("sdk-batch-put", "records written with the SDK alone, 8 batches of 64 in flight", setup{workload: sdkRecords, sdk: "batch-put", inFlight: 8}),
	newCase("sdk-put", "puts with the SDK alone, four nodes, 64 in flight", setup{workload: sdkRecords, sdk: "put", nodes: 4, inFlight: 64}),
	newCase("strong-gets", "gets with strong consistency and AP, three nodes, 256 in flight", setup{workload: uniformGets + " records=10k", nodes: 3, inFlight: 256, sides: (*bench).strongSides}),
	newCase("strong-puts", "puts with strong consistency and AP, three nodes, 256 in flight", setup{workload: puts + "records=10k value-size=100B", nodes: 3, inFlight: 256, sides: (*bench).strongSides}),
	gatewayCase("gets", "get", 64), gatewayCase("batch-gets", "batch-get", 8), gatewayCase("batch-puts", "batch-put", 8),
	{Name: "growth", What: "CPU per request and memory against nodes, records, clients and value size; writes " + growthChart, Run: growth},
}

func putsCase(size, roundTrip string) parts.Part[options] {
	d, _ := time.ParseDuration(roundTrip) // a constant of this file
	return newCase("puts-"+size+"-"+roundTrip, fmt.Sprintf("puts of %s, two nodes %v apart, 128 in flight", size, d),
		setup{workload: puts + "records=2k value-size=" + size, nodes: 2, inFlight: 128, roundTrip: d})
}

func gatewayCase(name, op string, inFlight int) parts.Part[options] {
	return newCase("aerospike-"+name, fmt.Sprintf("%s over the Aerospike protocol with the official client, %d connections; a batch has 64 records", name, inFlight),
		setup{workload: uniformGets + " batch-size=64 mix.get=0 mix." + op + "=100", inFlight: inFlight, sides: (*bench).gatewaySides})
}

// newCase returns the case that starts the sides of s, measures them and prints their table.
func newCase(name, what string, s setup) parts.Part[options] {
	if s.sides == nil {
		s.sides = (*bench).usualSides
	}
	return parts.Part[options]{Name: name, What: what, Run: func(ctx context.Context, o *options) error {
		b, err := newBench(o, s)
		if err != nil {
			return err
		}
		defer b.close()
		if err := s.sides(b, ctx); err != nil {
			return err
		}
		if err := b.measure(ctx); err != nil {
			return err
		}
		fmt.Print("\n", table(b.list), "\n")
		var checks []check
		if o.base != "" {
			checks = gateChecks(b)
		} else if s.checks != nil {
			checks = s.checks(b)
		}
		for _, c := range checks {
			c.what = name + ": " + c.what
			o.checks = append(o.checks, c)
		}
		return nil
	}}
}

// usualSides adds this checkout, and then the base or, for a single node, the peers.
func (b *bench) usualSides(ctx context.Context) error {
	err := b.addNodes(ctx, ours, version{node: b.node, source: "."}, nil)
	if err == nil && b.base != "" {
		var old version
		if old, err = findVersion(b.base); err == nil {
			err = b.addNodes(ctx, base, old, b.baseFlags)
		}
	}
	if err == nil && b.tcp && b.nodes > 1 {
		err = b.addNodes(ctx, ours+", node-transport tcp", version{node: b.node, source: "."}, map[string]string{"node-transport": "tcp"})
	}
	for _, name := range b.peers {
		if err == nil && b.nodes == 1 && b.sdk == "" {
			err = b.addPeer(ctx, name)
		}
	}
	return err
}

func (b *bench) strongSides(ctx context.Context) error {
	v := version{node: b.node}
	if err := b.addNodes(ctx, ours+", strong", v, map[string]string{"consistency": "strong"}); err != nil {
		return err
	}
	return b.addNodes(ctx, ours+", AP", v, nil)
}

func (b *bench) gatewaySides(ctx context.Context) error {
	addr, err := b.freeAddr()
	if err != nil {
		return err
	}
	c, err := b.startNodes(ctx, b.node, map[string]string{"client-protocol": addr})
	if err != nil {
		return err
	}
	return b.addGenerator(ctx, nodesServer(ours, c), "aerospike://"+addr+"/default", "")
}

// nodeFlags returns the flags of the case's nodes, with more added.
func (s *setup) nodeFlags(more map[string]string) map[string]string {
	flags := map[string]string{"replication-factor": fmt.Sprint(min(s.nodes, 2))}
	if s.device {
		flags["device-size"] = "4GiB"
	}
	maps.Copy(flags, more)
	return flags
}

// find returns the side with that server and client, or nil.
func (b *bench) find(server, client string) *side {
	i := slices.IndexFunc(b.list, func(s *side) bool { return s.server.name == server && strings.HasPrefix(s.client, client) })
	if i < 0 {
		return nil
	}
	return b.list[i]
}

const valkeyBenchmark = "valkey-benchmark"

func pipelinedChecks(b *bench) []check { return append(nodeChecks(b, 0.9), generatorChecks(b)...) }

func unpipelinedChecks(b *bench) []check { return append(nodeChecks(b, 1), generatorChecks(b)...) }

func nodeChecks(b *bench, limit float64) []check {
	return []check{{what: "node CPU per get, against Valkey without TLS", limit: limit,
		ratios: ratios(b.list[0], b.find("valkey", valkeyBenchmark), serverCPU)}}
}

// generatorChecks compares clients that all encrypt.
func generatorChecks(b *bench) []check {
	theirs := b.find("valkey-tls", valkeyBenchmark)
	return []check{
		{what: "generator CPU on Headroom, against valkey-benchmark with TLS", limit: 1.5, ratios: ratios(b.list[0], theirs, clientCPU)},
		{what: "generator CPU on Valkey with TLS, against valkey-benchmark", limit: 1.5, ratios: ratios(b.find("valkey-tls", generator), theirs, clientCPU)},
	}
}

func deviceChecks(b *bench) []check {
	return []check{{what: "node CPU per device read, against fio", limit: 1.8, ratios: ratios(b.list[0], b.find(fio, ""), func(s sample) float64 {
		return s.serverCores / s.rate / cmp.Or(s.readsPerOp, 1)
	})}}
}

// gateChecks requires the throughput of a closed loop to be at least 0.95 times that of the base.
func gateChecks(b *bench) []check {
	if old := b.find(base, ""); old != nil && b.inFlight > 0 {
		return []check{{what: "throughput, against the base", limit: 0.95, atLeast: true, gate: true, ratios: ratios(b.list[0], old, rate)}}
	}
	return nil
}
