package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/transport/certs"
)

// stepClients selects the clients that run during a step.
type stepClients int

const (
	withoutClients stepClients = iota
	withProbe                  // only the probe for stalls
	withLoad                   // the probe and the audited load
)

// A stepCost holds the measurements of one step of a life.
type stepCost struct {
	name                    string
	elapsed                 time.Duration
	cpu                     time.Duration // of all nodes
	readBytes, writtenBytes float64       // disk I/O of all processes
	networkBytes            float64       // sent and received by the first node
}

func (l *life) cost(step string) stepCost {
	return l.steps[slices.IndexFunc(l.steps, func(c stepCost) bool { return c.name == step })]
}

// stepTimeout is the time after which a step counts as stuck.
func (l *life) stepTimeout() time.Duration {
	return 5*time.Minute + l.roundDuration + time.Duration(l.records)*100*time.Microsecond
}

func printStepHeader() {
	printHeader(os.Stdout, "step", "time, s", "nodes' CPU, s", "CPU per record, ns", "read, MB", "written, MB", "network, MB",
		"longest stall, ms")
}

// step measures f, and prints its row.
func (l *life) step(name string, clients stepClients, f func()) {
	if clients == withLoad {
		check(l.rig.StartLoad(l.ctx))
	}
	stopProbe := func() time.Duration { return 0 }
	if clients != withoutClients {
		stopProbe = l.startProbe()
	}

	cost := l.measure(name, f)
	l.steps = append(l.steps, cost)

	// The load gives up on an operation at its deadline, so only the probe sees the whole of a longer outage.
	stall := stopProbe()
	if clients == withLoad {
		for _, second := range must(l.rig.StopLoad()).Timeline {
			stall = max(stall, second.Slowest.Length)
		}
	}

	var stallCell any = milliseconds(stall)
	if clients == withoutClients {
		stallCell = "no clients"
	}
	printRow(os.Stdout, name, cost.elapsed.Seconds(), cost.cpu.Seconds(), float64(cost.cpu)/float64(l.records),
		cost.readBytes/1e6, cost.writtenBytes/1e6, cost.networkBytes/1e6, stallCell)
}

// measure runs f within stepTimeout, and returns its cost. If f fails, measure prints the end of the nodes' logs.
func (l *life) measure(name string, f func()) stepCost {
	outer := l.ctx
	ctx, cancel := context.WithTimeout(outer, l.stepTimeout())
	defer cancel()

	before, _ := l.status(firstNode) // zero while the node is down
	readBefore, writtenBefore := l.diskBytes()
	began, cpuBefore := time.Now(), l.rig.Cluster.CPUTime()

	l.ctx = ctx
	err := l.try(f)
	l.ctx = outer
	if err != nil {
		for node, log := range l.rig.Cluster.Logs(4096) {
			fmt.Fprintf(os.Stderr, "%s:\n%s\n", node, log)
		}
		failf("the step %q did not complete: %w", name, err)
	}

	cost := stepCost{name: name, elapsed: time.Since(began), cpu: l.rig.Cluster.CPUTime() - cpuBefore}
	read, written := l.diskBytes()
	cost.readBytes, cost.writtenBytes = read-readBefore, written-writtenBefore

	// The counters of a node that has restarted during the step began at zero.
	after := must(l.status(firstNode))
	cost.networkBytes = float64(after.Network.OwnSentBytes + after.Network.OwnReceivedBytes)
	if after.Process.PID == before.Process.PID {
		cost.networkBytes -= float64(before.Network.OwnSentBytes + before.Network.OwnReceivedBytes)
	}
	return cost
}

// diskBytes returns the disk I/O of the running nodes and of this process, which includes its children that have exited.
func (l *life) diskBytes() (read, written float64) {
	pids := []int{os.Getpid()}
	for _, node := range l.rig.Cluster.Names() {
		if pid, err := l.rig.PID(node); err == nil {
			pids = append(pids, pid)
		}
	}

	for _, pid := range pids {
		counts := must(must(procfs.NewProc(pid)).IO())
		read += float64(counts.ReadBytes)
		written += float64(counts.WriteBytes)
	}
	return read, written
}

// startProbe reads a new key every 10 ms, and repeats each read until a node responds. stop returns the longest wait.
func (l *life) startProbe() (stop func() time.Duration) {
	if l.probeClient == nil {
		cluster := l.rig.Cluster
		cfg := client.Config{Seeds: cluster.Addrs(), Credentials: certs.ClientDir(cluster.CredentialsDir())}
		l.probeClient = must(client.Dial(l.ctx, cfg))
		l.cleanup(func() { l.probeClient.Close() })
	}

	ctx, cancel := context.WithCancel(l.ctx)
	var longest time.Duration
	var wg sync.WaitGroup
	wg.Go(func() {
		for key := int64(0); rig.Sleep(ctx, 10*time.Millisecond) == nil; key++ {
			began := time.Now()
			for !l.isServed(ctx, key) && ctx.Err() == nil {
				time.Sleep(10 * time.Millisecond)
			}
			longest = max(longest, time.Since(began))
		}
	})

	l.cleanup(wg.Wait)
	l.cleanup(cancel)
	return func() time.Duration {
		// A client reconnects some time after a node has started.
		l.await("the client to reconnect", func() bool { return l.isServed(ctx, 0) })
		cancel()
		wg.Wait()
		return longest
	}
}

// isServed reports whether a node responds to the read of a key that does not exist.
func (l *life) isServed(ctx context.Context, key int64) bool {
	_, err := l.probeClient.Get(ctx, client.Key{Set: "probe", Value: record.Int(key)})
	return errors.Is(err, client.ErrNotFound)
}

func (l *life) status(node string) (s testbed.Status, err error) {
	err = l.getJSON(l.rig, node, "/status", &s)
	return s, err
}

// stopNode sends a signal to a node, and waits until it has exited.
func (l *life) stopNode(node string, signal testbed.Action) {
	pid := must(l.rig.PID(node))
	must(l.rig.Cluster.Inject(l.ctx, testbed.Fault{Action: signal, Node: node}, nil))
	for syscall.Kill(pid, 0) == nil {
		l.sleep(10 * time.Millisecond)
	}
}

// startNode starts a node, and waits until it and the first node are complete.
func (l *life) startNode(node string) {
	must(l.rig.Cluster.Inject(l.ctx, testbed.Fault{Action: testbed.Restart, Node: node}, nil))
	l.awaitComplete(slices.Compact([]string{firstNode, node})...)
}

// awaitComplete waits until the nodes are the cluster's members, each holds all records, and no migration is left.
func (l *life) awaitComplete(nodes ...string) {
	began := time.Now()
	for _, node := range nodes {
		for lastMigration := time.Now(); ; {
			// A status costs the node CPU time, so a long wait polls less often.
			l.sleep(max(50*time.Millisecond, min(time.Since(began)/20, time.Second)))
			must(l.rig.PID(node)) // fails if the node has exited

			s, err := l.status(node)
			settled := err == nil && len(s.Members) == len(nodes) && s.CommittedMS != 0 && s.PartsLeft == 0
			if settled && s.Namespaces[0].Unavailable == 0 && int(s.Namespaces[0].Records) == l.storedRecords {
				break
			}

			// Records that are missing without a migration will not arrive.
			if !settled {
				lastMigration = time.Now()
			}
			if time.Since(lastMigration) > waitTimeout || time.Since(began) > l.stepTimeout() {
				failf("%s has %+v, want %d records", node, s.Namespaces, l.storedRecords)
			}
		}
	}
}
