package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"

	"headroom/hack/rig"
	"headroom/loadgen/drive"
	"headroom/loadgen/hlog"
	runresult "headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads/units"
)

const (
	nodeQuota      = 10 * time.Millisecond // a node's CPU time in every 100 ms; one core can then offer ten times the capacity
	valkeyPipeline = 1000                  // on each of 8 connections; together about two periods of work, so that Valkey is never idle
	maxOfferLagUS  = 50_000                // the limit for the p99 of the generator's lag, which is half a period of the quota
)

// measureOverload prints and draws goodput against offered load, for three nodes and for Valkey with the same total quota.
func measureOverload(b *bench) {
	c := newComparison(b, setup{workload: uniformPutsWorkload + "records=10k value-size=1000B", connections: 1})
	valkey := b.startValkey(redisDataSet{nodes: 2, records: 1, valueBytes: 1})
	b.limitCPU(3*nodeQuota, valkey.pid, valkey.replica.pid)
	r := b.startCluster(rig.Config{Nodes: 3, Schedulers: runtime.NumCPU(), NodesOnly: true})
	for _, name := range r.Cluster.Names() {
		b.limitCPU(nodeQuota, must(r.PID(name)))
	}

	printHeader(os.Stdout, "server", "times the capacity", "offered/s", "goodput/s", "% of the capacity", "p99 of successes, ms")
	sdk := c.openTarget(strings.Join(r.Cluster.Addrs(), ","), r.Cluster.CredentialsDir())
	ourLabel, ours := c.measureGoodput("Headroom", refusingTarget{sdk, drive.MaxInFlight})
	theirLabel, theirs := c.measureGoodput("Valkey", refusingTarget{c.openTarget("redis://"+valkey.addr, ""), valkeyPipeline})

	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text = "offered load, times the server's own capacity", "goodput, % of the server's own capacity"
	p.X.Min, p.X.Max, p.Y.Min, p.Y.Max = 0, 10.2, 0, 150
	p.Legend.Top = true
	check(plotutil.AddLinePoints(p, ourLabel, ours, theirLabel, theirs))
	check(p.Save(560, 300, "hack/docs/overload.png"))
}

// measureGoodput prints a row for each load, and returns a labeled curve of the loads that the generator could offer.
func (c *comparison) measureGoodput(name string, t target.Target) (label string, curve plotter.XYs) {
	phase := cmp.Or(c.roundDuration, 10*time.Second)
	newDriver := func(rate float64) *drive.Driver {
		d := must(drive.New(drive.Config{Workload: c.load, Target: t, Rate: units.Rate(rate), MaxInFlight: drive.MaxInFlight,
			Lanes: 8, Warmup: phase / 2, Duration: phase, Seed: c.seed, NoAudit: true}))
		check(d.Load(c.ctx, nil))
		return d
	}
	capacity := float64(must(newDriver(1).Calibrate(c.ctx, 2048, phase*3/2)).Rate)

	for _, times := range []float64{0.5, 0.9, 1.2, 2, 5, 10} {
		successes := responseSink{hlog.NewCounts()}
		r := must(newDriver(times*capacity).Run(c.ctx, successes, nil))
		check(c.ctx.Err())
		if !wasOffered(r) {
			printRow(os.Stdout, name, times, "not offered: the generator fell behind", "", "", "")
			continue
		}
		goodput := float64(r.Achieved-successes.CountAbove(float64(drive.DefaultDeadline))) / phase.Seconds()
		printRow(os.Stdout, name, times, float64(r.Offered)/phase.Seconds(), goodput, 100*goodput/capacity, successes.Quantile(0.99)/1e6)
		curve = append(curve, plotter.XY{X: times, Y: 100 * goodput / capacity})
	}
	return fmt.Sprintf("%s, capacity %.0f puts/s", name, capacity), curve
}

// wasOffered reports whether the generator passed the arrivals of a run to the client in time.
func wasOffered(r *drive.Report) bool {
	lag := r.All.SchedulingLag.P99
	return r.Shed == 0 && r.TimesHeldBack == 0 && lag != nil && *lag <= maxOfferLagUS
}

// A refusingTarget fails a call at once if its client is full. The generator would otherwise delay the later calls.
type refusingTarget struct {
	target.Target
	maxInFlight int // the limit for each lane
}

type refusingLane struct{ target.Lane }

var errRefused = errors.New("refused by the client")

func (t refusingTarget) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	lane, err := t.Target.NewLane(min(inFlight, t.maxInFlight), complete)
	return refusingLane{lane}, err
}

func (l refusingLane) Submit(op *target.Op) error {
	if err := l.Lane.Submit(op); !errors.Is(err, target.ErrFull) {
		return err
	}
	return errRefused
}

// A responseSink is a drive.Sink that collects the response times of the operations that succeeded.
type responseSink struct{ *hlog.Counts }

func (s responseSink) WriteInterval(_ string, kind runresult.Kind, h *hlog.Counts, _, _ time.Time) {
	if kind == runresult.Response {
		s.Merge(h)
	}
}

// limitCPU lets processes share quota in every 100 ms, until the current scope ends.
func (b *bench) limitCPU(quota time.Duration, pids ...int) {
	root, quotaFile := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	if _, err := os.Stat(root); err != nil { // cgroup v2
		root, quotaFile = "/sys/fs/cgroup", "cpu.max"
	}
	dir := must(os.MkdirTemp(root, "headroom-bench-"))
	b.cleanup(func() { os.Remove(dir) })
	check(os.WriteFile(filepath.Join(dir, quotaFile), fmt.Append(nil, quota.Microseconds()), 0))
	for _, pid := range pids {
		check(os.WriteFile(filepath.Join(dir, "cgroup.procs"), fmt.Append(nil, pid), 0))
		b.cleanup(func() { os.WriteFile(filepath.Join(root, "cgroup.procs"), fmt.Append(nil, pid), 0) }) // only an empty cgroup can be removed
	}
}
