package device

import (
	"context"
	"crypto/sha256"
	"errors"
	"math"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/loadgen/devicefile"
	"headroom/node/disk"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/node/timer"
	"headroom/workloads/expect"
)

// stub is a device without contents. before, if not nil, sees each request and returns its error.
type stub struct {
	disk.Device
	before func(op profile.Op, p []byte) error
}

func newStub(before func(profile.Op, []byte) error) stub {
	if before == nil {
		before = func(profile.Op, []byte) error { return nil }
	}
	return stub{disk.NewMemory("stub", 1<<30, 512), before}
}

func (s stub) ReadAt(p []byte, _ int64) error  { return s.before(profile.Read, p) }
func (s stub) WriteAt(p []byte, _ int64) error { return s.before(profile.Write, p) }
func (s stub) Sync() error                     { return s.before(profile.Sync, nil) }

// emulated returns a drive that serves a request in 200 us, with the given sync time and further lines of a profile.
func emulated(t *testing.T, sync, more string) disk.Device {
	t.Helper()
	p, err := profile.Parse("drive.yaml", []byte("version: 1\nname: drive\nchannels: 64\n"+more+"\nservice:\n"+
		"- {op: read, size: 4KiB, p50: 200us}\n- {op: write, size: 4KiB, p50: 200us}\n- {op: sync, p50: "+sync+"}\n"))
	if err != nil {
		t.Fatal(err)
	}
	d, err := emulate.New(newStub(nil), emulate.Config{Profile: p, Dilation: 1, Timer: timer.NewVirtual()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// newConfig returns 30 s of a tenth of ACT's reads and of its writes, in virtual time. That is 308 kB/s of block writes.
func newConfig(d disk.Device) Config {
	return Config{Device: d, Load: act(300), Duration: 30 * time.Second, SliceDuration: 10 * time.Second, Limits: ACTLimits(), Seed: 1,
		VirtualTime: true}
}

func mustRun(t *testing.T, cfg Config) *Report {
	t.Helper()
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantFailure checks the cause of a run's failure and a part of its explanation. An empty cause means that the run passes.
func wantFailure(t *testing.T, r *Report, cause devicefile.Cause, text string) {
	t.Helper()
	if f := r.Failure; (f == nil) != (cause == "") || f != nil && (f.Cause != cause || !strings.Contains(f.String(), text)) {
		t.Errorf("failure %v, want cause %q with %q", f, cause, text)
	}
}

func TestEachDriveFailsForItsOwnReason(t *testing.T) {
	testmark.Slow(t)
	headroom := func(c *Config) { c.Load.Pattern = PatternEngine }
	commit := func(c *Config) { c.Load.CommitToDevice = true }
	type changes []func(*Config)
	for _, c := range []struct {
		name, sync, profile string
		changes             changes
		cause               devicefile.Cause
		text                string
	}{
		{"quick", "100us", "", nil, "", ""},
		{"quick, as a node", "100us", "", changes{headroom}, "", ""},
		{"quick commits", "100us", "", changes{commit}, "", ""},
		{"quick group commits", "100us", "", changes{headroom, commit}, "", ""},
		{"slow writes", "100us", "bandwidth: {write: 50kB/s}", nil, devicefile.FellBehind, "block-writes fell 10."},
		{"writes 6 % too slow", "100us", "bandwidth: {write: 290kB/s}", nil, devicefile.FellBehind, "block-writes fell 2."},
		{"writes just fast enough", "100us", "bandwidth: {write: 315kB/s}", nil, "", ""},
		{"slow writes, as a node", "100us", "bandwidth: {write: 200kB/s}", changes{headroom}, devicefile.FellBehind, "behind"},
		{"slow flushes", "1s", "", nil, devicefile.FellBehind, "100 % of their time in flushes"},
		{"slow flushes, as a node", "3s", "", changes{headroom}, devicefile.FellBehind, "syncs fell"},
		{"slow commits", "2ms", "", changes{commit}, devicefile.TooSlow, "100 % of the record-writes took longer than 1ms"},
		{"slow group commits", "2ms", "", changes{headroom, commit}, devicefile.TooSlow, "record-writes took longer than"},
		{"late collapse", "100us", "burst: {bytes: 8MB, then: 50kB/s}", nil, devicefile.FellBehind, "behind the load by second 30"},
		{"slow defragmentation", "100us", "bandwidth: {read: 450kB/s}", nil, devicefile.FellBehind, "reads fell"},
		{"stalls", "100us", "stalls: {every: 2MB, for: 100ms}", nil, devicefile.TooSlow, "reads took longer than 64ms"},
		{"dies", "100us", "die-after: 12s", nil, devicefile.RequestFailed, "input/output error"},
		{"hangs", "100us", "hang-after: 12s", nil, devicefile.FellBehind, "by second 23"},
		{"hangs at the very end", "100us", "hang-after: 29900ms", nil, devicefile.FellBehind, "fell 10."},
		{"hangs in the warm-up", "100us", "hang-after: 1s", changes{func(c *Config) { c.Warmup = time.Minute }}, devicefile.FellBehind, "fell 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				cfg := newConfig(emulated(t, c.sync, c.profile))
				for _, change := range c.changes {
					change(&cfg)
				}
				r := mustRun(t, cfg)
				wantFailure(t, r, c.cause, c.text)
				if r.Failure != nil && len(r.Slices) > 0 && r.Slices[r.WorstSlice].Passed {
					t.Errorf("the worst slice, %d, passed", r.WorstSlice)
				}
				if strings.HasPrefix(c.name, "hangs") && !r.Hung {
					t.Error("the device does not count as hung")
				}
			})
		})
	}
}

func TestEveryRequestThatWasDueIsCounted(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		// 11,000 writes a second are 258.8 blocks, more in 20 s than a queue holds. The drive writes 10 blocks a second.
		cfg := newConfig(emulated(t, "0s", "bandwidth: {write: 1280KiB/s}"))
		cfg.Load.Rate, cfg.Load.ReadShare, cfg.MaxLag = 11_000, 0, 20*time.Second
		var offered int64
		cfg.OnSecond = func(s SecondStats) { offered += s.Streams[BlockWrites].Offered }
		r := mustRun(t, cfg)
		writes := r.Operations["block-write"]
		if due := 21 * 11_000.0 / 85 * 2; r.Seconds != 21 || math.Abs(float64(writes.Count)-due) > 1 || writes.OK < 209 || writes.OK > 210 {
			t.Errorf("%d of %d writes in %d s, want 210 of %.0f in 21 s", writes.OK, writes.Count, r.Seconds, due)
		}
		expect.DeepEqual(t, "unfinished, failed, in the seconds", []int64{r.Unfinished[BlockWrites], writes.Failed, offered},
			[]int64{writes.Count - writes.OK, writes.Count - writes.OK, writes.Count})
	})
}

func TestAQuickDevicePassesAndEveryReadIsCounted(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		cfg := newConfig(newStub(nil))
		cfg.Warmup, cfg.Duration = 5*time.Second, 25*time.Second
		r := mustRun(t, cfg)
		wantFailure(t, r, "", "")
		reads, inSlices := r.Operations["read"], int64(0)
		for _, s := range r.Slices {
			inSlices += s.Streams[Reads].Count
		}
		expect.Equal(t, "ended early", r.EndedEarly, false)
		expect.Equal(t, "seconds", r.Seconds, 25)
		expect.Equal(t, "slices", len(r.Slices), 3)
		expect.Equal(t, "successful reads", reads.OK, reads.Count)
		expect.Equal(t, "reads in the slices", inSlices, reads.Count)
		if math.Abs(float64(reads.Count)-5000) > 4*math.Sqrt(5000) {
			t.Errorf("%d reads, want about 5,000", reads.Count)
		}
	})
}

func TestFailedReadsAreBeyondEveryLimit(t *testing.T) {
	f := func(err error, want devicefile.Cause) {
		virtualtime.Test(t, func(t *testing.T) {
			r := mustRun(t, newConfig(newStub(func(profile.Op, []byte) error { return err })))
			wantFailure(t, r, want, err.Error())
			expect.DeepEqual(t, "reads beyond the limits", r.Slices[0].OverLimitShares, []float64{1, 1, 1})
		})
	}
	f(syscall.EIO, devicefile.RequestFailed)
	f(syscall.ENOSPC, devicefile.TestMachineFault)
}

func TestASliceWithoutACompletedReadIsTheWorst(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		start := time.Now()
		cfg := newConfig(newStub(func(profile.Op, []byte) error {
			if time.Since(start) > 1999*time.Millisecond {
				time.Sleep(3100*time.Millisecond - time.Since(start))
			}
			return nil
		}))
		cfg.Duration, cfg.SliceDuration, cfg.Limits = 5*time.Second, time.Second, []Limit{{500 * time.Millisecond, 0.5}}
		r := mustRun(t, cfg)
		wantFailure(t, r, devicefile.TooSlow, "from second 2")
		expect.DeepEqual(t, "the worst slice", r.WorstSlice, 2)
	})
}

func TestAnInterruptedTestDoesNotPass(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		r, err := Run(ctx, newConfig(emulated(t, "100us", "hang-after: 3400ms")))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "ended early", r.EndedEarly, true)
		expect.Equal(t, "seconds", r.Seconds, 3)
		wantFailure(t, r, devicefile.Interrupted, "interrupted")
	})
}

// No request makes progress while the machine is paused. Only the machine's own measure tells that from a stalled device.
func TestAPauseOfTheMachineIsNotBlamedOnTheDevice(t *testing.T) {
	testmark.Slow(t)
	f := func(pause time.Duration, measured bool, readTime time.Duration, want devicefile.Cause) {
		virtualtime.Test(t, func(t *testing.T) {
			from, reported := time.Now().Add(5*time.Second), false
			cfg := newConfig(newStub(func(profile.Op, []byte) error {
				if time.Now().After(from) {
					time.Sleep(time.Until(from.Add(pause)))
				}
				time.Sleep(readTime)
				return nil
			}))
			cfg.MachinePauseTime = func() time.Duration {
				if !measured || reported || !time.Now().After(from) {
					return 0
				}
				reported = true
				time.Sleep(time.Until(from.Add(pause)))
				return pause
			}
			wantFailure(t, mustRun(t, cfg), want, "")
		})
	}
	f(200*time.Millisecond, true, 0, devicefile.TestMachineFault)
	f(200*time.Millisecond, false, 0, devicefile.TooSlow)
	f(3*time.Second, true, 0, devicefile.TestMachineFault)
	f(15*time.Second, true, 0, devicefile.TestMachineFault)
	f(15*time.Second, false, 0, devicefile.FellBehind)
	f(3*time.Second, true, 2*time.Millisecond, devicefile.TooSlow) // the pause does not excuse a device that is slow throughout
}

func TestWritesAreSyncedAndNeverRepeat(t *testing.T) {
	testmark.Slow(t)
	f := func(pattern Pattern, syncedWrites bool, wantSyncs int) {
		virtualtime.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			sectors, syncs, repeated := map[[32]byte]bool{}, 0, 0
			cfg := newConfig(newStub(func(op profile.Op, p []byte) error {
				mu.Lock()
				defer mu.Unlock()
				if op == profile.Sync {
					syncs++
				}
				for i := 0; op == profile.Write && i < len(p); i += 4096 {
					sum := sha256.Sum256(p[i : i+512])
					if sectors[sum] {
						repeated++
					}
					sectors[sum] = true
				}
				return nil
			}))
			cfg.Load.Pattern, cfg.SyncedWrites = pattern, syncedWrites
			mustRun(t, cfg)
			mustRun(t, cfg) // with the same seed
			if syncs != 2*wantSyncs || repeated > 0 || len(sectors) < 4000 {
				t.Errorf("%s: %d syncs, want %d; %d of %d sectors repeat", pattern, syncs, 2*wantSyncs, repeated, len(sectors))
			}
		})
	}
	f(PatternACT, false, 71) // 30 s of 100/85 x 2 blocks
	f(PatternACT, true, 0)
	f(PatternEngine, false, 29)
}

func TestPreparingAHungDeviceEnds(t *testing.T) {
	testmark.Slow(t)
	virtualtime.Test(t, func(t *testing.T) {
		d := emulated(t, "100us", "hang-after: 10ms")
		errFill := Fill(t.Context(), d, 1, func(string) {})
		_, errMeasure := MeasureProfile(t.Context(), profileConfig(d, MinProfileTime))
		if !errors.Is(errFill, errHung) || !errors.Is(errMeasure, errHung) {
			t.Errorf("Fill: %v; MeasureProfile: %v", errFill, errMeasure)
		}
	})
}
