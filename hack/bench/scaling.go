package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/contention"
	"headroom/node/linux"
	"headroom/node/status"
	"headroom/node/transport/certs"
)

// scalingCase is a case that derives how many cores a node can use, from the share of its CPU time in the
// busiest goroutine and under the busiest lock. node/docs/internals/scaling.md describes the method.
type scalingCase struct {
	minCores       float64 // the target for the number of usable cores; zero means no target
	nodes          int
	killLast       bool // the last node is killed before the records are loaded
	usesGateway    bool // Redis clients send each key to any node, instead of SDK clients to its master
	filesPerNode   int  // device files per node; zero keeps the records in memory
	defaultRecords int
	valueSize      string
	op             string // "get", "put", or empty for a migration to the killed node
}

// inFlightPerClient maps an operation to the number of requests that each client keeps in flight. With more puts in
// flight, their latency on a small machine would exceed the master's retransmission timeout.
var inFlightPerClient = map[string]int{"get": 16, "put": 2}

// loadMargin is how long the load runs before and after the measurement.
const loadMargin = time.Second

// A scalingTrial is a running cluster of a scaling case.
type scalingTrial struct {
	*bench
	scalingCase
	rig          *rig.Rig
	runningNodes []string // names of the nodes that have not been killed
	redisAddrs   []string // nil unless usesGateway is set
}

// scalingWindow returns the duration of a measurement. A node rejects a request to sample for more than 25 s.
func (b *bench) scalingWindow() time.Duration { return cmp.Or(b.roundDuration, 12*time.Second) }

func (s scalingCase) run(b *bench) {
	fmt.Printf("\nDerived from serial sections, with nodes configured for %d cores and %d clients.\n", b.cores, b.clients)
	b.runInScope(func() {
		b.setenv("HEADROOM_CORES", strconv.Itoa(b.cores))
		r := s.measure(b, nil)
		cores := b.record("usable cores", r.usableCores())
		if s.minCores > 0 {
			cores.setTarget(atLeast, s.minCores)
		}
		b.record("ceiling, operations/s", r.maxRate())
		b.record("CPU per operation, µs", 1e6*r.clusterCPU.Seconds()/float64(r.operations))
		b.record("busiest goroutine `"+r.busiestGoroutine.name+"`, % of CPU", 100*r.busiestGoroutine.share)
		b.record("busiest lock `"+r.busiestLock.name+"`, % of CPU", 100*r.busiestLock.share)
		b.record("profile samples", float64(r.numSamples))
	})
	switch {
	case s.op == "":
	case b.sweepCoreCounts:
		s.sweepCores(b)
	default:
		b.record("operations/s by core count (--sweep)")
	}
}

// sweepCores measures the rate with 1, 2, 4, … cores per node. The generator has half of the CPUs.
// A rate is a lower bound if the nodes' cores are not all busy.
func (s scalingCase) sweepCores(b *bench) {
	cpus := linux.Affinity()
	half := len(cpus) / 2
	b.cleanup(must(testbed.PinProcess(cpus[half:]))) // the generator inherits the affinity
	if s.killLast {
		s.nodes-- // a killed node would leave its CPUs unused
		s.killLast = false
	}
	seconds := b.scalingWindow().Seconds()
	for cores := 1; cores*s.nodes <= half; cores *= 2 {
		b.runInScope(func() {
			r := s.measure(b, cpus[:cores*s.nodes])
			b.record(fmt.Sprintf("%d cores per node: operations/s", cores), float64(r.operations)/seconds)
			b.record(fmt.Sprintf("%d cores per node: busy cores", cores), r.clusterCPU.Seconds()/seconds/float64(s.nodes))
		})
	}
}

// measure starts a cluster, loads its records, and profiles the nodes during the case's load or migration. If cpus
// is not nil, those CPUs are divided among the nodes.
func (s scalingCase) measure(b *bench, cpus []int) throughputCeiling {
	cfg := rig.Config{Binary: filepath.Join(b.binDir, "scaling", "headroom-node"), Nodes: s.nodes, CPUs: cpus, NodesOnly: true}
	if s.filesPerNode > 0 {
		cfg.Devices = s.filesPerNode
		cfg.Flags = map[string]string{"device-size": "256MiB"}
	} else if s.op == "" {
		cfg.Flags = map[string]string{"migrate-rate": "100GB"}
	}

	if s.usesGateway {
		for range s.nodes {
			cfg.RedisAddrs = append(cfg.RedisAddrs, b.freeAddr())
		}
	}

	t := &scalingTrial{bench: b, scalingCase: s, redisAddrs: cfg.RedisAddrs, rig: b.startCluster(cfg)}
	t.runningNodes = t.rig.Cluster.Names()
	last := t.runningNodes[s.nodes-1]
	if s.killLast {
		t.runningNodes = t.runningNodes[:s.nodes-1]
		must(t.rig.Cluster.Inject(b.ctx, testbed.Fault{Action: testbed.Kill, Node: last}, nil))
		t.awaitStatus("the view without "+last, func(s *testbed.Status) bool {
			return len(s.Members) == len(t.runningNodes) && s.Namespaces[0].Migrations.PartitionsLeft == 0
		})
	}

	must(commandOutput(b.ctx, b.programPath("loadgen"), t.loadgenArgs("load")...))
	b.pollUntil(t.devicesProbed) // ignore a timeout: after a failed probe, the device's class stays unknown
	if s.op != "" {
		return t.computeCeiling(t.sampleUnderLoad(), func(w contention.Work) uint64 { return w.Requests })
	}
	t.runningNodes = t.rig.Cluster.Names()
	must(t.rig.Cluster.Inject(b.ctx, testbed.Fault{Action: testbed.Restart, Node: last}, nil))
	t.awaitStatus("the restart of "+last, func(*testbed.Status) bool { return true })
	return t.computeCeiling(t.sampleNodes(b.scalingWindow()), func(w contention.Work) uint64 { return w.Migrated })
}

// awaitStatus waits until the status of every running node satisfies ok.
func (t *scalingTrial) awaitStatus(event string, ok func(*testbed.Status) bool) {
	t.await(event, func() bool {
		return !slices.ContainsFunc(t.runningNodes, func(name string) bool {
			s, err := t.rig.Cluster.Status(t.ctx, name)
			return err != nil || !ok(s)
		})
	})
}

// devicesProbed reports whether the first node has probed its devices, which it does once after its start.
func (t *scalingTrial) devicesProbed() bool {
	s, err := t.rig.Cluster.Status(t.ctx, t.runningNodes[0])
	return err == nil && !slices.ContainsFunc(s.Devices, func(d status.Device) bool { return d.Class == "unknown" })
}

// loadgenArgs writes the workload file, and returns the arguments of a subcommand of headroom-loadgen.
func (t *scalingTrial) loadgenArgs(subcommand string, flags ...string) []string {
	const format = "version: 1\nname: scaling\nrecords: %d\nvalue-size: %s\nkeys: {distribution: uniform}\nmix: {%s: 1}\n"
	file := filepath.Join(t.rig.Dir(), "workload.yaml")
	check(os.WriteFile(file, fmt.Appendf(nil, format, cmp.Or(t.records, t.defaultRecords), t.valueSize, cmp.Or(t.op, "get")), 0o644))
	if t.usesGateway {
		return append([]string{subcommand, file, "--target", "redis://" + strings.Join(t.redisAddrs, ",")}, flags...)
	}
	c := t.rig.Cluster
	args := []string{subcommand, file, "--target", "quic://" + c.Addrs()[0], "--credentials", certs.ClientDir(c.CredentialsDir())}
	return append(args, flags...)
}

// sampleUnderLoad samples the nodes while headroom-loadgen runs a closed loop.
func (t *scalingTrial) sampleUnderLoad() []contention.Sample {
	args := t.loadgenArgs("run", "--no-load", "--out", filepath.Join(t.rig.Dir(), "run"),
		"--warmup", loadMargin.String(), "--duration", (t.scalingWindow() + loadMargin).String())
	if inFlight := inFlightPerClient[t.op]; t.usesGateway {
		args = append(args, "--connections", strconv.Itoa(max(t.clients/t.nodes, 1)), "--pipeline", strconv.Itoa(inFlight))
	} else {
		args = append(args, "--closed", strconv.Itoa(t.clients*inFlight), "--clients", strconv.Itoa(t.clients))
	}

	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	exited := make(chan error, 1)
	go func() {
		_, err := commandOutput(ctx, t.programPath("loadgen"), args...)
		exited <- err
	}()

	// The load counts as running once a short sample has more requests than there are clients.
	t.await("the load", func() bool {
		select {
		case err := <-exited:
			failf("headroom-loadgen exited before the measurement: %v", err)
		default:
		}
		return t.sampleNodes(loadMargin / 4)[0].Requests > uint64(t.clients)
	})
	t.sleep(loadMargin / 2)

	samples := t.sampleNodes(t.scalingWindow())
	check(<-exited)
	if t.usesGateway {
		t.checkForwarding()
	}
	return samples
}

// checkForwarding fails the case if a node has hardly forwarded. Of three nodes, each forwards two requests for every
// three that it serves.
func (t *scalingTrial) checkForwarding() {
	for _, name := range t.runningNodes {
		ns := must(t.rig.Cluster.Status(t.ctx, name)).Namespaces[0]
		if served := ns.Reads + ns.Writes; 2*ns.Forwarded < served {
			failf("%s served %d requests, but forwarded only %d", name, served, ns.Forwarded)
		}
	}
}

// sampleNodes measures all running nodes at the same time. They must be built with the tag scaling.
func (t *scalingTrial) sampleNodes(d time.Duration) []contention.Sample {
	samples := make([]contention.Sample, len(t.runningNodes))
	runInParallel(len(samples), func(i int) error {
		return t.getJSON(t.rig, t.runningNodes[i], contention.HTTPPath+"?for="+d.String(), &samples[i])
	})
	return samples
}

// computeCeiling returns the ceiling, and stores the profiles if --profiles is set.
func (t *scalingTrial) computeCeiling(samples []contention.Sample, operations func(contention.Work) uint64) throughputCeiling {
	if t.profileDir != "" {
		for i, s := range samples {
			check(os.WriteFile(filepath.Join(t.profileDir, t.caseName+"-"+t.runningNodes[i]+".pprof"), s.Profile, 0o644))
		}
	}
	return must(clusterCeiling(samples, operations))
}
