package main

import (
	"fmt"
	"os"
)

// measureReadCache compares a node whose read cache holds 5 % of the data with a node that has none. The devices are
// half full.
func measureReadCache(b *bench) {
	const (
		records = " records=200k value-size=1KiB"
		// The node's write buffers, which serve recently written records, depend on the size of the device.
		deviceBytesPerRecord = 2200
		minDeviceBytes       = 64 << 20
	)
	compare := func(workload string) (cached, plain *side) {
		c := newComparison(b, setup{workload: workload + records, inFlight: 64, onDevice: true})
		deviceSize := fmt.Sprint(max(c.load.Records*deviceBytesPerRecord, minDeviceBytes)>>20, "MiB")
		cached = c.addCountedNode("with cache", deviceSize, c.load.Records<<10/20)
		plain = c.addCountedNode("without", deviceSize, 0)

		cached.measure() // fills the cache
		b.interleave(minRounds,
			func() { cached.samples = append(cached.samples, cached.measure()) },
			func() { plain.samples = append(plain.samples, plain.measure()) })
		fmt.Printf("\n%s\n", workload)
		printComparisonTable(os.Stdout, c.sides)
		return cached, plain
	}

	cached, plain := compare("ycsb-b")
	readsPerGet := func(s roundSample) float64 { return s.readsPerOp }
	b.record("YCSB-B: device reads per get with the cache", cached.values(readsPerGet)...)
	b.record("YCSB-B: device reads, relative to no cache", ratiosByRound(cached, plain, readsPerGet)...).setTarget(atMost, 0.5)

	cached, plain = compare("ycsb-c keys.distribution=uniform")
	b.record("uniform gets: CPU time, relative to no cache", ratiosByRound(cached, plain, serverCPUPerOp)...).setTarget(atMost, 1.03)
}

// addCountedNode starts a node on a file, and returns its side, whose samples have the device reads for each get.
func (c *comparison) addCountedNode(name, deviceSize string, cacheBytes int64) *side {
	flags := map[string]string{"device-size": deviceSize, "read-cache-size": fmt.Sprint(cacheBytes)}
	cluster := c.addNodes(name, c.currentVersion(), flags)
	count := func() (deviceReads, gets uint64) {
		s := must(cluster.Status(c.ctx, cluster.Names()[0]))
		return s.Devices[0].Load.Reads, s.Namespaces[0].Reads
	}

	node := c.sides[len(c.sides)-1]
	generate := node.measure
	node.measure = func() roundSample {
		readsBefore, getsBefore := count()
		s := generate()
		reads, gets := count()
		s.readsPerOp = float64(reads-readsBefore) / float64(gets-getsBefore)
		return s
	}
	return node
}
