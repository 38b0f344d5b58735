package main

import (
	"fmt"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/pace"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	tailConnections = 50
	// tailPipeline lets the requests of an open loop leave on time while the server stalls.
	tailPipeline = 64
	// closedLoop is the rate argument of offer that selects a closed loop: each connection sends its next request as
	// soon as the previous one has completed.
	closedLoop = 0
)

// fillWithGenerator connects the load generator, which sends equal shares of GETs and SETs for uniform keys, and lets
// it write the data set.
func (s *redisServer) fillWithGenerator() {
	w := must(workloads.Load("ycsb-a"))
	check(w.Set("keys.distribution", "uniform"))
	check(w.Set("value-size", fmt.Sprint(s.data.valueBytes, "B")))
	w.Records = int64(s.data.records)

	t := must(drivers.Open(s.ctx, parseURL("redis://"+s.addr, ""), headroom.Config{}))
	s.cleanup(func() { t.Close() })
	s.generator = must(drive.New(drive.Config{Workload: w, Target: t, ClosedLoopClients: tailConnections,
		Wait: pace.Spin, Deadline: waitTimeout, Seed: s.seed}))
	check(s.generator.Load(s.ctx, nil))

	// Freshly loaded files need neither compaction nor defragmentation. Random overwrites start both, the latter
	// only once they have used up the file.
	for writes := int64(0); s.data.onFile && writes < 2*w.Records; {
		writes += s.offer(closedLoop, 0, time.Second).Achieved / 2 // half of the operations are writes
	}
	s.awaitIdle()
}

// offer runs the generator with Poisson arrivals at the given rate per second, or as a closed loop.
func (s *redisServer) offer(rate float64, warmup, duration time.Duration) *drive.Report {
	d := s.generator
	if rate == closedLoop {
		d.SetPool(target.Pool{Connections: tailConnections, Pipeline: 1})
		d.SetClosedLoop(tailConnections)
	} else {
		d.SetPool(target.Pool{Connections: tailConnections, Pipeline: tailPipeline})
		d.SetRate(units.Rate(rate))
	}
	d.SetPhases(warmup, duration, nil)
	d.SetSeed(d.Seed() + 1)
	return s.runAudited(d)
}
