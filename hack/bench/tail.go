package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	runresult "headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads/display"
)

const (
	tmpfsDir = "/dev/shm"

	tailRoundDuration = 1500 * time.Millisecond
	// tailWarmup is the length of the unmeasured load before each round.
	tailWarmup = 200 * time.Millisecond
	// steadyRate is the load of the case "tail-steady", in operations per second.
	steadyRate = 12_000

	// A round is discarded beyond either limit. A stall of 1 % of the time would decide the p99.
	maxTailLag      = 200 * time.Microsecond // for the p99 of the client's lag
	maxTailStealPct = 1.0
)

// tailStorages lists the places for the records.
var tailStorages = []string{"memory", "tmpfs", "disk"}

// A tailSide is a row of the table: a server under a fixed rate, with or without a background task.
type tailSide struct {
	*redisServer
	label  string
	task   *backgroundTask // nil if there is none
	rate   float64
	rounds []tailRound
}

// A tailRound is one measurement of a side. Its times are in milliseconds.
type tailRound struct {
	p50, p99, p999, lag float64
	stealPct            float64
	taskRate            float64 // the task's work per second
	missedTask          bool    // the task did no work, or ended before the round
}

func newTailRound(all *runresult.Operation, stealPct float64) tailRound {
	return tailRound{
		p50:      all.Response.Value("p50") / 1e3,
		p99:      all.Response.Value("p99") / 1e3,
		p999:     all.Response.Value("p99_9") / 1e3,
		lag:      all.SchedulingLag.Value("p99") / 1e3,
		stealPct: stealPct,
	}
}

func (r tailRound) isGood() bool {
	return r.lag <= milliseconds(maxTailLag) && r.stealPct <= maxTailStealPct && !r.missedTask
}

// tailDataSet returns the data set for a storage. With tmpfs, the later servers of the current scope keep their files there.
func (b *bench) tailDataSet(storage string, cpus []int) redisDataSet {
	data := redisDataSet{records: cmp.Or(b.records, 150_000), valueBytes: 1024, nodes: 1, cpus: cpus, onFile: storage != "memory",
		usesGenerator: true}
	if storage == "tmpfs" {
		b.setenv("TMPDIR", tmpfsDir)
	}

	// A record takes about 1,100 bytes, so the data fills half of the limit.
	limit := "memory-limit"
	if data.onFile {
		limit = "device-size"
	}
	data.flags = map[string]string{limit: fmt.Sprint(2*data.records*1100>>20, "MiB")}
	return data
}

func (s *redisServer) newTailSide(label string, task *backgroundTask) *tailSide {
	return &tailSide{redisServer: s, label: s.name + ", " + label, task: task}
}

// measureSteadyTail compares the storages and the other servers at one rate.
func measureSteadyTail(b *bench) {
	cpus := b.pinClient()
	diskDir := os.TempDir()
	var sides []*tailSide
	nodes := map[string]*tailSide{}

	for _, storage := range b.storages {
		b.setenv("TMPDIR", diskDir)
		data := b.tailDataSet(storage, cpus)
		node := b.startRedisNode(data, headroomName, b.currentVersion())
		nodes[storage] = node.newTailSide(storage, defragmentation(node))
		sides = append(sides, nodes[storage])

		switch {
		case b.base != "":
			base := b.startRedisNode(data, baseName, b.baseVersion())
			sides = append(sides, base.newTailSide(storage, defragmentation(base)))
		case !data.onFile && slices.Contains(b.peers, "valkey") && checkInstalled(valkeyServer):
			sides = append(sides, b.startValkey(data).newTailSide(storage, nil))
		case data.onFile && slices.Contains(b.peers, kvrocksName) && checkInstalled(kvrocksName):
			sides = append(sides, b.startKvrocks(data).newTailSide(storage, nil))
		}
	}

	printTailHeader()
	b.measureTail(steadyRate, sides...)
	if nodes["tmpfs"] != nil && nodes["memory"] != nil {
		nodes["tmpfs"].compareWith(nodes["memory"])
	}
}

// A tailTaskCase compares each storage with and without a background task, at a third of the maximum load without it.
type tailTaskCase struct {
	nodes int
	name  string
	// newTask returns the task, and the server on which it runs.
	newTask func(*redisServer) (*redisServer, *backgroundTask)
}

func (c tailTaskCase) run(b *bench) {
	cpus := b.pinClient()
	printTailHeader()

	for _, storage := range b.storages {
		b.runInScope(func() {
			data := b.tailDataSet(storage, cpus)
			data.nodes = c.nodes
			node := b.startRedisNode(data, headroomName, b.currentVersion())
			without := node.newTailSide(storage, nil)
			server, task := c.newTask(node)
			with := server.newTailSide(storage+", during "+c.name, task)

			maxRate := without.offer(closedLoop, 0, time.Second).Achieved
			b.measureTail(float64(maxRate/3), without, with)
			with.compareWith(without)
		})
	}
}

func printTailHeader() {
	printHeader(os.Stdout, "server", "operations/s", "p50, ms", "p99, ms", "p99.9, ms", "background work per second",
		"client's lag at p99, ms", "steal, %", "rounds discarded")
}

// measureTail runs interleaved rounds, and prints a row for each side. --rate replaces defaultRate.
func (b *bench) measureTail(defaultRate float64, sides ...*tailSide) {
	var rounds []func()
	for _, s := range sides {
		s.rate = cmp.Or(float64(b.rate), defaultRate)
		rounds = append(rounds, func() { b.runInScope(s.measureRound) })
	}
	b.interleave(minRounds, rounds...)

	for _, s := range sides {
		printRow(os.Stdout, s.row()...)
	}
}

func (s *tailSide) measureRound() {
	duration := cmp.Or(s.roundDuration, tailRoundDuration)

	var workBefore float64
	if s.task != nil {
		workBefore = s.task.startUnderLoad(s)
	}

	ticks := testbed.ReadCPUTicks()
	began := time.Now()
	report := s.offer(s.rate, tailWarmup, duration)
	r := newTailRound(&report.All, testbed.ReadCPUTicks().StealPct(ticks))

	if s.task != nil {
		work, hasEnded := s.task.progress()
		r.taskRate = (work - workBefore) / time.Since(began).Seconds()
		r.missedTask = hasEnded || r.taskRate <= 0
	}
	s.rounds = append(s.rounds, r)
}

// row returns the cells of a side. The lag and the steal time cover all rounds, and the other cells the good ones.
func (s *tailSide) row() []any {
	var p50, p99, p999, work, lag, steal series
	missedTask := 0
	for _, r := range s.rounds {
		lag = append(lag, r.lag)
		steal = append(steal, r.stealPct)
		if r.missedTask {
			missedTask++
		}
		if r.isGood() {
			p50 = append(p50, r.p50)
			p99 = append(p99, r.p99)
			p999 = append(p999, r.p999)
			work = append(work, r.taskRate)
		}
	}

	workCell := ""
	if s.task != nil && len(work) > 0 {
		workCell = display.Number(work.median()) + " " + s.task.unit
	}
	discarded := fmt.Sprintf("%d of %d", len(s.rounds)-len(p99), len(s.rounds))
	if missedTask > 0 {
		discarded += fmt.Sprintf(", %d without the task", missedTask)
	}
	return []any{s.label, math.Round(s.rate), p50, p99, p999, workCell, lag, steal, discarded}
}

// compareWith records the ratio of the p99 in each round that is good for both sides.
func (s *tailSide) compareWith(baseline *tailSide) {
	ratio := s.record("p99 of "+s.label+", relative to "+baseline.label).setTarget(atMost, 2)
	for i, r := range s.rounds {
		if r.isGood() && baseline.rounds[i].isGood() {
			ratio.values = append(ratio.values, r.p99/baseline.rounds[i].p99)
		}
	}
}
