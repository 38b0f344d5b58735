package main

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/linux"
	"headroom/node/record"
	"headroom/node/transport/certs"
	"headroom/workloads/units"
)

func measureIdle(b *bench) {
	b.runInScope(func() { b.record("CPU of a single node, % of a core", b.measureIdleCPU(1)...).setTarget(atMost, 0.3) })
	b.runInScope(func() {
		b.record("CPU of each of five nodes, % of a core", b.measureIdleCPU(5)...).setTarget(atMost, 0.8)
	})
}

// measureIdleCPU starts a cluster, lets it settle, and returns the CPU use of each node in percent of a core.
func (b *bench) measureIdleCPU(nodes int) (percent series) {
	length := cmp.Or(b.roundDuration, time.Minute)
	r := b.startCluster(rig.Config{Nodes: nodes, NodesOnly: true})
	b.sleep(length / 5)
	before := map[int]time.Duration{}
	for _, name := range r.Cluster.Names() {
		pid := must(r.PID(name))
		before[pid] = linux.ProcessCPU(pid)
	}
	b.sleep(length)
	for pid, cpu := range before {
		percent = append(percent, 100*float64(linux.ProcessCPU(pid)-cpu)/float64(length))
	}
	return percent
}

func measureMemory(b *bench) {
	records := cmp.Or(b.records, 5_000_000)
	r := b.startCluster(rig.Config{Nodes: 1, ClosedLoopInFlight: 64, NoAudit: true, MaxDuration: time.Hour,
		WorkloadOverrides: []string{"records", strconv.Itoa(records), "value-size", "100B"}})
	b.sleep(2 * time.Second)
	empty := clusterResidentBytes(r)
	check(r.LoadRecords(b.ctx))
	b.sleep(5 * time.Second)
	full := clusterResidentBytes(r)
	b.record("resident size when empty, MB", empty/1e6).setTarget(atMost, 100)
	b.record("resident size when full, MB", full/1e6)
	b.record("resident bytes per record", (full-empty)/float64(records)).setTarget(atMost, 165)
}

func measureXDR(b *bench) {
	b.runInScope(func() { b.measureShipping(100, cmp.Or(b.records, 200_000)) })
	b.runInScope(func() { b.measureShipping(1<<10, cmp.Or(b.records, 100_000)) })
	b.runInScope(func() { b.measureShipping(10<<10, cmp.Or(b.records, 20_000)) })
}

// measureShipping fills a cluster while its XDR link is cut, and measures the cost of catching up.
// It subtracts the cost of idle clusters over the same time.
func (b *bench) measureShipping(size units.Bytes, records int) {
	cfg := testbed.Config{Binary: b.programPath("node"), Nodes: 1, Flags: map[string]string{"replication-factor": "1", "memory-only": "true"}}
	p := must(testbed.StartPair(b.ctx, cfg))
	b.cleanup(p.Close)

	names := []string{"CPU to ship a record of %v, µs", "CPU to store a shipped record of %v, µs", "bytes on the link per record of %v"}
	counters := func() series {
		return series{1e6 * p.Clusters[0].CPUTime().Seconds(), 1e6 * p.Clusters[1].CPUTime().Seconds(), float64(p.BytesTransferred())}
	}

	// catchUp restores the link and waits until the clusters are in sync. It returns the increase of each counter,
	// and the elapsed time.
	catchUp := func() (used series, seconds float64) {
		before, began := counters(), time.Now()
		p.Heal()
		check(p.AwaitConvergence(b.ctx, 2*time.Minute))
		seconds = time.Since(began).Seconds()
		for i, after := range counters() {
			used = append(used, after-before[i])
		}
		return used, seconds
	}
	catchUp()                      // connects the clusters
	idle, idleSeconds := catchUp() // nothing is left to ship, so this is the cost of idle clusters

	must(p.Inject(b.ctx, testbed.Fault{Action: testbed.Cut, Node: testbed.Link}, nil))
	b.putRecords(p.Clusters[0], size, records)
	busy, busySeconds := catchUp()
	for i, name := range names {
		b.record(fmt.Sprintf(name, size), (busy[i]-idle[i]*busySeconds/idleSeconds)/float64(records))
	}
}

func (b *bench) putRecords(c *testbed.Cluster, size units.Bytes, records int) {
	const batchSize = 256
	cl := must(client.Dial(b.ctx, client.Config{Seeds: c.Addrs(), Credentials: certs.ClientDir(c.CredentialsDir())}))
	defer cl.Close()
	bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, size))}}
	for first := 0; first < records; first += batchSize {
		var batch []client.KeyBins
		for i := first; i < min(first+batchSize, records); i++ {
			batch = append(batch, client.KeyBins{Key: client.Key{Set: "figures", Value: record.Int(int64(i))}, Bins: bins})
		}
		for _, r := range must(cl.BatchPut(b.ctx, batch)) {
			check(r.Err)
		}
	}
}
