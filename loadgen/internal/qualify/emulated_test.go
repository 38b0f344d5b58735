package qualify

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/summary"
	"headroom/node/disk"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/node/timer"
	"headroom/workloads/expect"
	"headroom/workloads/units"
)

// blank is a device without contents.
type blank struct{ disk.Device }

func (blank) ReadAt([]byte, int64) error  { return nil }
func (blank) WriteAt([]byte, int64) error { return nil }

// drive holds the properties of an emulated drive. A higher value always makes it slower.
type drive [numProperties]float64

const (
	readMS = iota
	writeMS
	syncMS
	msPerMBRead
	msPerMBWritten
	msPerRequest
	stallMS
	inverseChannels
	inverseBurstMB
	numProperties
)

func (d drive) profile() *profile.Profile {
	ms := func(v float64) time.Duration { return time.Duration(v * 1e6) }
	row := func(op profile.Op, size units.Bytes, v float64) profile.ServiceTimes {
		return profile.ServiceTimes{Op: op, Size: size, Points: []profile.Point{{Q: 0.5, Time: ms(v)}}}
	}
	return &profile.Profile{Name: "drive", Channels: max(int(1/d[inverseChannels]), 1),
		Service: []profile.ServiceTimes{
			row(profile.Read, 4096, d[readMS]), row(profile.Write, 4096, d[writeMS]), row(profile.Sync, 0, d[syncMS]),
		},
		Bandwidth: profile.Caps{Read: 1e9 / d[msPerMBRead], Write: 1e9 / d[msPerMBWritten]},
		IOPS:      profile.Caps{Total: 1e3 / d[msPerRequest]},
		Stalls:    profile.Stalls{EveryBytes: 1 << 20, Duration: ms(d[stallMS])},
		Burst:     profile.Burst{Bytes: units.Bytes(1e6 / d[inverseBurstMB]), SustainedRate: 100e3},
	}
}

// qualifyEmulated runs spec in virtual time. Each run starts on an idle drive with the profile p.
func qualifyEmulated(t *testing.T, spec Spec, p *profile.Profile, afterSecond func(int)) *Result {
	t.Helper()
	r, err := runWithLoadRunner(t.Context(), spec, quiet{}, func(_ context.Context, cfg device.Config) (r *device.Report, err error) {
		if record := cfg.OnSecond; record != nil && afterSecond != nil {
			cfg.OnSecond = func(s device.SecondStats) {
				record(s)
				afterSecond(s.TSec + 1)
			}
		} else {
			cfg.OnSecond = nil // saves the time to write the logs
		}
		virtualtime.Test(t, func(t *testing.T) {
			var d *emulate.Device
			if d, err = emulate.New(blank{disk.NewMemory("blank", 1<<30, 4096)},
				emulate.Config{Profile: p, Dilation: 1, Timer: timer.NewVirtual()}); err != nil {
				return
			}
			defer d.Close()
			cfg.Device, cfg.MachinePauseTime, cfg.VirtualTime = d, nil, true
			r, err = device.Run(t.Context(), cfg)
		})
		return r, err
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// At about 1,000 operations a second, this drive is near its limit in every respect.
var typicalDrive = drive{readMS: 6, writeMS: 30, syncMS: 40, msPerMBRead: 70, msPerMBWritten: 300, msPerRequest: 0.8, stallMS: 10,
	inverseChannels: 1.0 / 16, inverseBurstMB: 1.0 / 12}

func TestASlowerDeviceNeverGetsAHigherRating(t *testing.T) {
	testmark.Slow(t)
	lower := 0
	for seed := range uint64(2) {
		rng, spec := rand.New(rand.NewPCG(seed, 62)), newSpec(t)
		spec.Limits = []device.Limit{{Threshold: 30 * time.Millisecond, MaxShare: 0.05}}
		spec.Warmup, spec.StepDuration, spec.Duration, spec.Seed = 0, time.Second, 4*time.Second, seed
		spec.Load.Pattern = []device.Pattern{device.PatternACT, device.PatternEngine}[seed%2]
		rate := func(d drive) float64 {
			if r := qualifyEmulated(t, spec, d.profile(), nil); r.Outcome == devicefile.Passed {
				return r.Rate
			}
			return 0
		}
		fast := typicalDrive
		for i := range fast {
			fast[i] *= 0.7 + 0.6*rng.Float64()
		}
		want := rate(fast)
		for i := range fast {
			slow := fast
			slow[i] *= 1.1 + 7*rng.Float64()
			got := rate(slow)
			if got > want {
				t.Errorf("seed %d: %v is rated %g, but %v is rated %g", seed, fast, want, slow, got)
			}
			if got < want {
				lower++
			}
		}
	}
	if lower < numProperties {
		t.Errorf("only %d slower drives got a lower rating, so the drives are too fast for this test", lower)
	}
}

// The files that a reader sees during the run are also those that a crash leaves.
func TestARunningTestCanBeRead(t *testing.T) {
	spec := newSpec(t)
	spec.Load.Rate, spec.Duration, spec.SliceDuration = 300, 8*time.Second, 3*time.Second
	f := func(readLimit time.Duration, want devicefile.Outcome) {
		spec.Limits[0].Threshold = readLimit
		read := false
		qualifyEmulated(t, spec, typicalDrive.profile(), func(seconds int) {
			if seconds != 7 {
				return
			}
			doc := readDocument(t, spec.Dir)
			expect.DeepEqual(t, "document", []any{doc.Incomplete, doc.Outcome, len(doc.Slices)}, []any{true, want, 2})
			run, err := summary.Open(spec.Dir)
			read = err == nil && run.Summary.Incomplete && run.Summary.DurationSec == 7 && run.Summary.Operations["block-write"].OK > 0 &&
				!run.Summary.MeasuredFrom.IsZero()
		})
		expect.DeepEqual(t, "read during the run, incomplete after it", []bool{read, readDocument(t, spec.Dir).Incomplete}, []bool{true, false})
	}
	f(time.Second, devicefile.Inconclusive)
	f(time.Millisecond, devicefile.Failed)
}
