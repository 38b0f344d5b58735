package device

import (
	"flag"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/cgroup"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/node/timer"
	"headroom/workloads/units"
)

// The sizes of the requests, and of the emulated drives.
const (
	smallBytes = 4096
	largeBytes = 32 << 10
	driveBytes = 4 << 20
)

// blankDevice has no contents, and counts the bytes of its requests.
type blankDevice struct {
	disk.Device
	bytes [2]atomic.Int64
}

func (b *blankDevice) ReadAt(p []byte, _ int64) error {
	b.bytes[profile.Read].Add(int64(len(p)))
	return nil
}

func (b *blankDevice) WriteAt(p []byte, _ int64) error {
	b.bytes[profile.Write].Add(int64(len(p)))
	return nil
}

func newBlank() *blankDevice {
	return &blankDevice{Device: disk.NewMemory("blank", driveBytes, smallBytes)}
}

func profileConfig(d disk.Device, limit time.Duration) ProfileConfig {
	return ProfileConfig{Device: d, Load: Load{RecordBytes: smallBytes, BlockBytes: largeBytes, AlignBytes: smallBytes}, TimeLimit: limit,
		LostTime: func() time.Duration { return 0 }, Progress: func(string) {}}
}

// driveWith returns a drive whose service times vary around the given one.
func driveWith(channels int, service time.Duration) *profile.Profile {
	points := []profile.Point{{Q: 0, Time: service * 9 / 10}, {Q: 1, Time: service * 11 / 10}}
	return &profile.Profile{Name: "drive", Channels: channels, Service: []profile.ServiceTimes{
		{Op: profile.Read, Size: smallBytes, Points: points}, {Op: profile.Write, Size: smallBytes, Points: points},
		{Op: profile.Sync, Points: points},
	}}
}

// measureEmulated returns the profile that MeasureProfile saves for a drive, and the virtual time that it takes.
func measureEmulated(t *testing.T, drive *profile.Profile, limit time.Duration, change func(*ProfileConfig, *blankDevice)) (
	p *profile.Profile, took time.Duration,
) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		blank := newBlank()
		d, err := emulate.New(blank, emulate.Config{Profile: drive, Dilation: 1, Timer: timer.NewVirtual()})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()

		cfg, began := profileConfig(d, limit), time.Now()
		if change != nil {
			change(&cfg, blank)
		}
		if p, err = MeasureProfile(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		took = time.Since(began)

		p.Name = "measured"
		if p, err = profile.Parse("saved.yaml", p.YAML()); err != nil {
			t.Fatal(err)
		}
	})
	return p, took
}

func sustained(p *profile.Profile, r profile.Rate) float64 {
	if r.IsBandwidth() {
		return p.MaxRate(r.Op(), largeBytes)
	}
	return p.MaxRate(r.Op(), smallBytes)
}

var seedsFlag = flag.Int("drives", 12, "the number of random drives to measure")

// The drives are slow, so that few requests fill the time. Each serves at most 500 a second.
func TestEachRateIsNearTheTruthOrABoundOnItsSide(t *testing.T) {
	testmark.Slow(t)
	var measured, lower, upper int
	for seed := range uint64(*seedsFlag) {
		rng := rand.New(rand.NewPCG(seed, 123))
		logUniform := func(low, high float64) float64 { return low * math.Pow(high/low, rng.Float64()) }

		channels := int(logUniform(1, 1100))
		service := max(time.Duration(float64(channels)/logUniform(100, 500)*1e9), 5*time.Millisecond)
		drive := driveWith(channels, service)
		fresh := logUniform(0.5e6, 10e6)
		drive.Bandwidth = profile.Caps{Read: logUniform(1e6, 20e6), Write: fresh}

		// The writes slow down when the spare area is used up, or the burst credits, which may outlast the preconditioning.
		limit := time.Duration(logUniform(20, 1000)) * time.Second
		burst := logUniform(0.07, 1) * driveBytes
		if seed%2 == 1 {
			burst = logUniform(0.05, 1) * min(limit/10, time.Minute).Seconds() * min(fresh, sustained(drive, profile.WriteIOPS)*smallBytes)
		}
		drive.Burst = profile.Burst{Bytes: units.Bytes(burst), SustainedRate: fresh / logUniform(1.5, 8)}

		p, took := measureEmulated(t, drive, limit, nil)
		for _, r := range profile.Rates {
			ratio := sustained(p, r) / sustained(drive, r)
			isLower, isUpper := p.LowerBounds.Has(r), p.UpperBounds.Has(r)
			if ratio < 0.9 && !isLower || ratio > 1.1 && !isUpper {
				t.Errorf("seed %d: %s is %.2f times the truth, with the notes %q, for\n%s", seed, r, ratio, p.BoundNotes(), drive.YAML())
			}

			switch {
			case isUpper:
				upper++
			case isLower:
				lower++
			default:
				measured++
			}
		}

		// The requests in flight at the limit still complete, and so does one of each kind.
		if took > limit+limit/10+10*service {
			t.Errorf("seed %d: took %v with a limit of %v, for\n%s", seed, took, limit, drive.YAML())
		}
	}

	t.Logf("%d rates are measured, %d are lower bounds, and %d upper bounds", measured, lower, upper)
	if measured < lower+upper || lower == 0 || upper == 0 {
		t.Error("want mostly measured rates, and bounds of both kinds")
	}
}

func TestAQuickProfileFindsTheDepthOfAParallelDrive(t *testing.T) {
	for _, channels := range []int{32, 256, 1024} {
		p, took := measureEmulated(t, driveWith(channels, time.Second), MinProfileTime, nil)
		if got := sustained(p, profile.ReadIOPS); got < 0.7*float64(channels) || took > 2*MinProfileTime {
			t.Errorf("%d channels: %.0f reads a second after %v", channels, got, took)
		}
	}
}

func TestAFreshDriveIsMeasuredAfterItSlowsDown(t *testing.T) {
	drive := driveWith(8, 20*time.Millisecond)
	drive.Bandwidth.Write = 1e6
	drive.Burst = profile.Burst{Bytes: driveBytes * 3 / 2, SustainedRate: 200e3}

	quick, _ := measureEmulated(t, drive, MinProfileTime, nil)
	if !strings.Contains(quick.UpperBounds[profile.WriteBandwidth], "preconditioning") {
		t.Errorf("a quick test has the notes %q, want an upper bound", quick.BoundNotes())
	}

	p, took := measureEmulated(t, drive, 24*time.Hour, nil)
	if math.Abs(p.Bandwidth.Write/200e3-1) > 0.02 || p.HasBounds() || took > 10*time.Minute {
		t.Errorf("a long test measured %.0f B/s in %v with the notes %q, want 200,000 within minutes", p.Bandwidth.Write, took, p.BoundNotes())
	}
}

func TestAnUnmetConditionMakesBounds(t *testing.T) {
	testmark.Slow(t)
	// f compares the bounds of the reads and writes of small requests. < marks an upper bound, and > a lower bound.
	f := func(want, reason string, change func(*ProfileConfig, *blankDevice)) *profile.Profile {
		t.Helper()
		p, _ := measureEmulated(t, driveWith(2, 20*time.Millisecond), 150*time.Second, change)
		got := ""
		for _, r := range []profile.Rate{profile.ReadIOPS, profile.WriteIOPS} {
			got += r.Op().String() + map[bool]string{true: ">"}[p.LowerBounds.Has(r)] + map[bool]string{true: "<"}[p.UpperBounds.Has(r)] + " "
		}
		if notes := strings.Join(p.BoundNotes(), "\n"); strings.TrimSpace(got) != want || !strings.Contains(notes, reason) {
			t.Errorf("got %s, want %s and %q in\n%s", got, want, reason, notes)
		}
		return p
	}
	counting := func(shares ...float64) func(*ProfileConfig, *blankDevice) {
		return func(c *ProfileConfig, b *blankDevice) {
			c.Drive.counters = func(op profile.Op) float64 { return shares[op] * float64(b.bytes[op].Load()) }
		}
	}
	on := func(d Drive) func(*ProfileConfig, *blankDevice) {
		return func(c *ProfileConfig, _ *blankDevice) { c.Drive = d }
	}

	f("read write", "", counting(1, 1.5))
	f("read write<", "only 0 % of the writes", counting(1, 0))
	f("read> write", "other reads", counting(2, 1))
	if p := f("read< write", "only 75 % of the reads", counting(0.75, 1)); !p.IsAssumed(profile.Read) {
		t.Error("the service times of a cache count as those of the drive")
	}
	f("read< write<", "no counters", on(Drive{hasFilesystem: true}))
	f("read< write<", "from memory", on(InspectDrive(&class.Facts{Filesystem: "tmpfs"}, class.Tmpfs)))
	f("read< write<", "loop device", on(Drive{Class: class.Loop}))
	f("read< write<", "faster than flash", on(InspectDrive(&class.Facts{Probe: &class.Probe{Direct: true, P50: 9000}}, class.SSD)))
	f("read< write<", "burst credits", on(Drive{Class: class.Network}))
	f("read write<", "too little to precondition", on(Drive{bytes: 2 * driveBytes}))
	f("read write<", "less than a minute", func(c *ProfileConfig, _ *blankDevice) {
		c.Drive.Class, c.TimeLimit = class.HDD, 30*time.Second
	})
	f("read> write", "cgroup", on(Drive{limits: cgroup.IOLimits{Reads: 100, Writes: 5000}}))
	f("read> write>", "out of CPU", func(c *ProfileConfig, _ *blankDevice) {
		c.LostTime = func() time.Duration { return time.Second }
	})
}

func TestARunIsComparedWithTheCounters(t *testing.T) {
	for share, wantCached := range map[float64]bool{1: false, 0.5: true} {
		b := newBlank()
		b.bytes[profile.Write].Store(1 << 30) // earlier traffic must not count
		drive := Drive{counters: func(op profile.Op) float64 { return share * float64(b.bytes[op].Load()) }}

		c := drive.Count(b)
		if err := c.WriteAt(make([]byte, smallBytes), 0); err != nil {
			t.Fatal(err)
		}
		if why, isCached := c.WhyCached(); isCached != wantCached {
			t.Errorf("with %g of the writes counted: WhyCached() = %q, %v", share, why, isCached)
		}
	}
}
