package qualify

import (
	"context"
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/disk/profile"
	"headroom/node/linux"
)

// machineWatch measures how long the test machine was paused or out of CPU during a run.
type machineWatch struct {
	*health.Monitor
	cores  int
	latest result.Health // the health between the last two calls of takePauseTime
	cpu    time.Duration // the CPU time of this process at the last call of takePauseTime
}

func watchMachine() *machineWatch {
	return &machineWatch{Monitor: health.Start(pace.NewClock().Now), cores: testbed.Cores(), cpu: linux.OwnCPUTime()}
}

// saturatedCPU is the CPU utilization, over all cores, above which the test delays its own requests.
const saturatedCPU = 0.9

// takePauseTime implements device.Config.MachinePauseTime. A second in which this process saturated the cores counts as entirely lost.
func (w *machineWatch) takePauseTime() time.Duration {
	before := w.cpu
	w.latest = w.TakeReading()
	w.cpu = linux.OwnCPUTime()

	// The calls are one second apart, so the CPU seconds since the last call equal the number of busy cores.
	if (w.cpu - before).Seconds() > saturatedCPU*float64(w.cores) {
		return max(w.latest.TimeNotRunning(), time.Second)
	}
	return w.latest.TimeNotRunning()
}

// MeasureProfile is device.MeasureProfile on this machine, which it watches.
func MeasureProfile(ctx context.Context, cfg device.ProfileConfig) (*profile.Profile, error) {
	w := watchMachine()
	defer w.Close()

	// A closed loop also loses throughput without a pause: when it has to share the cores, or uses up its quota.
	cpus := linux.Affinity()
	last, lastAt := testbed.ReadCPUs(cpus, linux.OwnCPUTime()), time.Now()
	cfg.LostTime = func() time.Duration {
		now := testbed.ReadCPUs(cpus, linux.OwnCPUTime())
		use, elapsed := now.Since(last), time.Since(lastAt)
		last, lastAt = now, time.Now()

		paused := w.TakeReading().TimeNotRunning()
		if use.Own+use.Others+use.Steal > saturatedCPU || use.Own*float64(len(cpus)) > saturatedCPU*float64(w.cores) {
			return elapsed
		}
		return max(paused, time.Duration(use.Steal*float64(elapsed)))
	}
	return device.MeasureProfile(ctx, cfg)
}
