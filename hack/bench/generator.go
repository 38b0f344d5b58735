package main

import (
	"cmp"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/drive"
	runresult "headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
)

const (
	generatorRounds = 9
	// In a quiet round, the reference client's p99 is at most maxQuietTailRatio times its p50, or at most quietTailMS. A faster
	// processor lowers the p50, but not the time that it takes to wake an idle core.
	maxQuietTailRatio = 5
	quietTailMS       = 0.25
	// maxLatencyRatio is the ratio to the reference client beyond which the case fails. The tighter targets for p50 and
	// p99 do not fail the case, because they are closer to the noise of a shared machine.
	maxLatencyRatio = 2.5

	// demoWorkload is that of hack/demo.sh, and sizeClients is the number of its clients for each core of a node.
	demoWorkload = "ycsb-b keys.distribution=uniform mix.get=89 mix.update=11 records=50k value-size=1KiB"
	sizeClients  = 64
)

// measureGenerator compares headroom-loadgen with two other clients, each on one core and against the same Valkey.
func measureGenerator(b *bench) {
	s := b.startGeneratorValkey()
	s.compareLatencyWithReference()
	s.compareClientCPU(1, 50_000)
	s.compareClientCPU(16, 500_000)
}

// measureGeneratorCPU compares the generator's CPU time with that of valkey-benchmark, and with that of a node.
func measureGeneratorCPU(b *bench) {
	s := b.startGeneratorValkey()
	s.compareClientCPU(16, 500_000)
	b.compareCPUWithNode("a get of 100 B", uniformGetsWorkload, s.data.cpus)
	b.compareCPUWithNode("the demo's load", demoWorkload, s.data.cpus)
}

// startGeneratorValkey pins this process and its children to one core, and starts Valkey on another.
func (b *bench) startGeneratorValkey() *redisServer {
	if !checkInstalled(redisClient) || !checkInstalled("valkey-server") {
		failf("%w: it needs %s and valkey-server", errNotChecked, redisClient)
	}
	split := testbed.SplitCPUs()
	if !split.Disjoint() {
		failf("%w: the server and the client need a core each", errNotChecked)
	}
	b.cleanup(must(testbed.PinProcess(split.Generator[:1])))

	s := b.startValkey(redisDataSet{records: cmp.Or(b.records, 100_000), valueBytes: 100, nodes: 1, cpus: split.Nodes[:1]})
	s.runLoadgen("--warmup", "0s", "--duration", "1s") // loads the generator's own keys
	return s
}

// compareCPUWithNode records the generator's CPU time relative to that of a node on the given CPUs. The clients are those
// of headroom-planner size: they use the node's own protocol, and each waits for its response.
func (b *bench) compareCPUWithNode(name, workload string, cpus []int) {
	cluster := b.startCluster(rig.Config{Nodes: 1, CPUs: cpus, Schedulers: len(cpus), NodesOnly: true}).Cluster
	clients := headroom.Config{Seeds: cluster.Addrs(), Credentials: cluster.CredentialsDir(), Connections: sizeClients}
	t := must(headroom.Dial(b.ctx, clients))
	b.cleanup(func() { t.Close() })

	c := newComparison(b, setup{workload: workload})
	d := must(drive.New(drive.Config{Workload: c.load, Target: t, Clients: sizeClients, ClosedLoopClients: sizeClients,
		Warmup: c.measuredTime / 8, Duration: c.measuredTime, Seed: b.seed}))
	check(d.Load(b.ctx, nil))

	b.interleave(generatorRounds, func() {
		s := c.runGenerator(d, clusterServer(headroomName, cluster))
		b.record("the generator's CPU time for "+name+", µs", clientCPUPerOp(s))
		b.record("the generator's CPU time for "+name+", relative to the node's", s.clientCores/s.serverCores).setTarget(atMost, 0.8)
	})
}

// runLoadgen runs the whole program, with its audit, its run folder and its polls of the server. The load is uniform gets.
func (s *redisServer) runLoadgen(flags ...string) *runresult.Summary {
	dir := filepath.Join(s.tempDir(), "run")
	args := []string{"run", "ycsb-c", "--target", "redis://" + s.addr, "--out", dir, "--read-back", "0s",
		"--connections", strconv.Itoa(tailConnections), "--set", "keys.distribution=uniform",
		"--set", fmt.Sprint("records=", s.data.records), "--set", fmt.Sprint("value-size=", s.data.valueBytes)}
	must(commandOutput(s.ctx, s.programPath("loadgen"), append(args, flags...)...))
	return &must(runresult.Open(dir)).Summary
}

// compareLatencyWithReference records the response times of both clients in the rounds in which the machine was quiet.
func (s *redisServer) compareLatencyWithReference() {
	duration := cmp.Or(s.roundDuration, 3*time.Second)
	reference := s.dialReferenceClient(s.addr, s.data)
	var ours, theirs []tailRound

	s.interleave(generatorRounds, func() {
		run := s.runLoadgen("--no-load", "--rate", fmt.Sprint(steadyRate, "/s"), "--warmup", "1s", "--duration", duration.String())
		ours = append(ours, newTailRound(&run.All, run.Generator.StealPct))
	}, func() {
		times := reference.offer(steadyRate, duration)
		theirs = append(theirs, tailRound{p50: percentileMS(times, 50), p99: percentileMS(times, 99)})
	})
	s.recordLatencyRatios(ours, theirs)
}

// recordLatencyRatios compares the generator's rounds with those of the reference client. The generator's own results
// never discard a round, because they are under test.
func (b *bench) recordLatencyRatios(ours, theirs []tailRound) {
	quietRounds := 0
	for i, want := range theirs {
		got := ours[i]
		if want.p99 > max(maxQuietTailRatio*want.p50, quietTailMS) || got.stealPct > maxTailStealPct {
			continue
		}
		quietRounds++

		b.record("p50 of the reference client, ms", want.p50)
		b.record("p99 of the reference client, ms", want.p99)
		b.record("p50, relative to the reference client", got.p50/want.p50).setTarget(atMost, 1.3)
		b.record("p99, relative to the reference client", got.p99/want.p99).setTarget(atMost, 1.5)
		b.record("the higher of both ratios", max(got.p50/want.p50, got.p99/want.p99)).setTarget(atMost, maxLatencyRatio).required = true
		b.record("p99 of the generator's scheduling lag, ms", got.lag).setTarget(atMost, 0.1)
	}

	if 3*quietRounds < len(theirs) {
		failf("%w: the machine was quiet in only %d of %d rounds", errNotChecked, quietRounds, len(theirs))
	}
}

// compareClientCPU records the generator's CPU time for a get in a closed loop, relative to that of valkey-benchmark.
func (s *redisServer) compareClientCPU(pipeline, requests int) {
	host, port, _ := net.SplitHostPort(s.addr)
	depth := strconv.Itoa(pipeline)
	count := strconv.Itoa(requests)
	var ours, theirs series

	s.interleave(generatorRounds, func() {
		run := s.runLoadgen("--no-load", "--pipeline", depth, "--warmup", "200ms", "--duration", "1s")

		// Both series hold the CPU seconds for the same number of requests.
		ours = append(ours, run.Generator.CPUPct/100/run.AchievedOpsPerSec*float64(requests))
	}, func() {
		cmd := exec.CommandContext(s.ctx, redisClient, "-h", host, "-p", port, "-t", "get", "-r", strconv.Itoa(s.data.records),
			"-c", strconv.Itoa(tailConnections), "-P", depth, "-n", count)
		check(cmd.Run())
		theirs = append(theirs, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	})

	name := "CPU time of a get with a pipeline of " + depth + ", relative to " + redisClient
	s.record(name, ours.dividedBy(theirs)...).setTarget(atMost, 1)
}
