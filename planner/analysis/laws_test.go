package analysis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

// trial is a random question with latency targets, and a random measured model of one store.
type trial struct {
	randomCase
	model *model.Model
}

func randomTrial(rng *rand.Rand, s store.Store) trial {
	m := s.Defaults().ScaleCPU(logUniform(rng, 0.5, 2))
	m.IsDefaultEstimate, m.Host.Type = false, "even"
	m.Errors = model.RelativeErrors{Throughput: 0.2 * rng.Float64(), P99: 0.4 * rng.Float64(), Bytes: 0.05 * rng.Float64()}
	m.IdleReadLatency, m.IdleWriteLatency = model.Lognormal(logUniform(rng, 80, 300), 0.5), model.Lognormal(logUniform(rng, 200, 600), 0.5)
	us := logUniform(rng, 40, 400)
	read, _ := model.NewDist([]float64{0, 0.5, 0.99, 0.9999, 1}, []float64{us / 2, us, 3 * us, 8 * us, logUniform(rng, 8*us, 1000*us)})
	m.Devices = map[string]model.Device{"nvme": {Channels: 4, ReadLatency: read, WriteLatency: model.Lognormal(4*us, 0.5),
		ReadIOPS: 3e6 / us, WriteIOPS: 2e6 / us, ReadBytesPerSec: 6e4 * 1e6 / us, WriteBytesPerSec: 3e4 * 1e6 / us}}
	racks := 1 + 2*rng.IntN(2)
	// The targets lie near the idle latency, so that they often set the node count.
	target := func(idle model.Dist) float64 {
		return (idle.Quantile(0.99)+3*us)*logUniform(rng, 1.3, 4) + float64(racks-1)*1000
	}
	text := fmt.Sprintf(`version: 1
draws: 100
max-nodes: 24
connections: %.0f
pipeline: %s
namespaces:
  - {name: n, storage: %s, records: %.0f, value-size: %.0fB, reads: %.0f/s, writes: %.0f/s, zipf: %s}
redundancy: {replication-factor: 3, fail-nodes: %d, racks: %d}
limits: {cpu: 90%%, device-iops: 90%%, device-bandwidth: 90%%}
targets: {read-p99: %.0fus, write-p99: %.0fus}
`, logUniform(rng, 2, 5000), pickOne(rng, "1", "1", "4", "32"), pickOne(rng, "dram", "flash"), logUniform(rng, 1e4, 3e7), logUniform(rng, 10, 3000),
		logUniform(rng, 1e4, 5e5), logUniform(rng, 10, 3e4), pickOne(rng, "0", "0.7"), rng.IntN(2), racks,
		target(m.IdleReadLatency), target(m.IdleWriteLatency))
	if !s.Traits().Storage.Flash && !s.Traits().Storage.Snapshots {
		text = strings.Replace(text, "storage: flash", "storage: dram", 1)
	}
	if !replicates(s) {
		text = strings.Replace(text, "replication-factor: 3", "replication-factor: 1", 1)
	}
	return trial{randomCase{text: text}, m}
}

// replicates reports whether a store can keep several replicas of a record.
func replicates(s store.Store) bool { return s.Topology().MaxCopies() > 1 }

// forEveryStore runs a law on seeded random trials of every store.
func forEveryStore(t *testing.T, stream uint64, law func(t *testing.T, rng *rand.Rand, q trial) (applied bool)) {
	const trials = 8
	for i, name := range registry.Names() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			applied := 0
			for seed := range uint64(trials) {
				rng := rand.New(rand.NewPCG(seed, stream<<8+uint64(i)))
				if law(t, rng, randomTrial(rng, openStore(t, name))) {
					applied++
				}
			}
			if applied < trials/2 {
				t.Errorf("only %d of %d trials have a feasible cluster", applied, trials)
			}
		})
	}
}

func (tr trial) String() string { return tr.text + strings.Join(tr.sets, " ") }

// search returns the only candidate of a trial.
func (tr trial) search(t *testing.T) (*plan.Planner, []plan.Candidate) {
	t.Helper()
	tr.typeNames = testCatalog(t)[:1]
	in := tr.input(t)
	in.Model = tr.model
	pl, err := plan.New(in)
	if err != nil {
		t.Fatalf("%v\n%v", err, tr)
	}
	candidates, err := pl.Search(t.Context())
	if err != nil {
		t.Fatalf("%v\n%v", err, tr)
	}
	return pl, candidates
}

func (tr trial) with(sets ...string) trial {
	tr.sets = sets
	return tr
}

// withSlowerDevice returns the trial with longer service times and lower rates of its device.
func (tr trial) withSlowerDevice(times, rates float64) trial {
	m, d := *tr.model, tr.model.Devices["nvme"]
	d.ReadLatency, d.WriteLatency = d.ReadLatency.Scale(times), d.WriteLatency.Scale(times)
	d.ReadIOPS, d.WriteIOPS, d.ReadBytesPerSec, d.WriteBytesPerSec =
		d.ReadIOPS/rates, d.WriteIOPS/rates, d.ReadBytesPerSec/rates, d.WriteBytesPerSec/rates
	m.Devices = map[string]model.Device{"nvme": d}
	tr.model, tr.text = &m, fmt.Sprintf("%s# device: times x %g, rates / %g\n", tr.text, times, rates)
	return tr
}

// harderTrials returns variants of a trial that each demand more.
func (tr trial) harderTrials(rng *rand.Rand, r *requirements.Requirements) []trial {
	more, n := logUniform(rng, 1.01, 2), &r.Namespaces[0]
	return []trial{
		tr.with(fmt.Sprintf("reads=%.0f/s", math.Ceil(n.Reads.P50*more))), tr.with(fmt.Sprintf("writes=%.0f/s", math.Ceil(n.Writes.P50*more))),
		tr.with(fmt.Sprint("peak-factor=", more)), tr.with(fmt.Sprintf("connections=%.0f", math.Ceil(r.Connections.P50*more))),
		tr.with(fmt.Sprint("redundancy.fail-nodes=", r.Redundancy.FailNodes+1)), tr.with("redundancy.zone-round-trip=1200us"),
		tr.with(fmt.Sprintf("targets.read-p99=%.0fus", r.Targets.ReadP99*1e6/more)), tr.with(fmt.Sprintf("targets.write-p99=%.0fus", r.Targets.WriteP99*1e6/more)),
		tr.withSlowerDevice(more, more), tr.withSlowerDevice(1, more), tr.withSlowerDevice(more, 1),
	}
}

// percentilesOf returns all percentiles of a cluster size: when healthy, and in the worst state.
func percentilesOf(pl *plan.Planner, c *plan.Candidate, nodes int) (list [2][model.NumPercentiles][2]float64) {
	layout := c.Layout.WithoutFixedShards()
	layout.Nodes = nodes
	s, k := pl.Shapes.Of(layout), pl.MedianMachine(c.MachineType)
	var l plan.Loads
	plan.EvaluateStates(s, &pl.MedianDemand, &k, &l)
	for state := range planfile.NumStates {
		for p := 0; p < model.NumPercentiles && s.States[state].IsRequiredState; p++ {
			read, write := pl.MedianDemand.Latency(s, state, p, &k, &l)
			list[1][p] = [2]float64{max(list[1][p][0], read), max(list[1][p][1], write)}
			if state == planfile.Healthy {
				list[0][p] = [2]float64{read, write}
			}
		}
	}
	return list
}

func TestDemandingMoreNeverSavesNodesOrLatency(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	forEveryStore(t, 1, func(t *testing.T, rng *rand.Rand, q trial) bool {
		pl, candidates := q.search(t)
		nodes := nodesByTypeOf(candidates)["even"]
		const size = 12 // any size that suits all numbers of racks
		before := percentilesOf(pl, &candidates[0], size)
		for _, harder := range q.harderTrials(rng, pl.Req) {
			w, other := harder.search(t)
			if got := nodesByTypeOf(other)["even"]; got < nodes {
				t.Errorf("%d nodes, but %d for the easier question\n%v", got, nodes, harder)
			}
			after := percentilesOf(w, &other[0], size)
			for i := range 2 * model.NumPercentiles * 2 {
				if a, b := before[i%2][i/4][i/2%2], after[i%2][i/4][i/2%2]; !(b >= a*(1-1e-9)) {
					t.Errorf("the percentiles fall from %.4g to %.4g\n%v", before, after, harder)
					break
				}
			}
		}
		return candidates[0].Feasible
	})
}

func TestARecommendationMeetsEveryTargetInEveryState(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	forEveryStore(t, 3, func(t *testing.T, _ *rand.Rand, q trial) bool {
		pl, candidates := q.search(t)
		p := buildPlan(t.Context(), pl, candidates)
		best, r := p.Best(), p.Requirements
		if best == nil {
			return false
		}
		for _, s := range best.States {
			for name, use := range s.Resources {
				if use == nil || *use > 1+plan.UtilizationEpsilon {
					t.Errorf("%s exceeds its limit in state %s\n%v", name, s.State, q)
				}
			}
			within(t, "the read p99 as a share of its target", *s.Resources["read_p99"], *s.P99/1e3/r.Targets.ReadP99, 1e-9)
			within(t, "the write p99 as a share of its target", *s.Resources["write_p99"], *s.WriteP99/1e3/r.Targets.WriteP99, 1e-9)
			if !(*s.P50 < *s.P99 && *s.P99 < *s.P999 && s.P99Range[0] < *s.P99 && *s.P99 < s.P99Range[1]) {
				t.Errorf("%s: p50 %g, p99 %g in %v, p99.9 %g\n%v", s.State, *s.P50, *s.P99, *s.P99Range, *s.P999, q)
			}
		}
		for _, c := range p.ProbabilityCurve {
			if c.Nodes < best.Nodes && c.PFeasible >= r.Probability ||
				c.Nodes == best.Nodes && (c.PFeasible != best.PFeasible || c.PFeasible < r.Probability) {
				t.Errorf("%d nodes with probability %g are recommended, but the curve has %+v\n%v", best.Nodes, best.PFeasible, c, q)
			}
		}
		return true
	})
}
