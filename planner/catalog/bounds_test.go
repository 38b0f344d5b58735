package catalog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/workloads/expect"
)

func ratesAt(t *testing.T, drives string, end Extreme) (rates [4]float64) {
	t.Helper()
	k := describedType(t, "64GB, 1TB "+drives)
	k.AssumeMissingFacts(end)
	k.AssumeMissingFacts(end) // a plan does so for today's type
	for i, rate := range k.DeviceRates() {
		rates[i] = *rate
	}
	return rates
}

// A typical NVMe drive has twice the reads of the shipped profile, and 1.5 times its writes.
func TestALowerBoundIsCombinedWithTheClass(t *testing.T) {
	f := func(drives string, want [4]float64) {
		t.Helper()
		expect.Equal(t, drives, ratesAt(t, drives, Extreme{}), want)
	}
	const writes = " >=9k write IOPS >=40 MB/s write"
	f("nvme >=11k read IOPS >=45 MB/s read"+writes, [4]float64{400e3, 2800e6, 165e3, 1230e6})
	f("nvme >=900k read IOPS >=3700 MB/s read"+writes, [4]float64{900e3, 3700e6, 165e3, 1230e6})

	// A measured rate stays, and shows how fast the drive can be.
	f("nvme 100k read IOPS >=410 MB/s read"+writes, [4]float64{100e3, 1400e6, 82.5e3, 615e6})
	f("nvme 300k read IOPS 3000 MB/s read 5k write IOPS >=20 MB/s write", [4]float64{300e3, 3000e6, 5e3, 8 * 5e3 * 4096})

	// These are the latencies of a network disk, which Linux also names nvme.
	f("nvme >=1500 read IOPS >=6 MB/s read 650/900/2000us"+writes, [4]float64{1500, 6e6, 9e3, 40e6})
}

func TestAnUpperBoundIsCombinedWithTheClass(t *testing.T) {
	f := func(writes string, wantLow, wantPlanned, wantHigh float64) {
		t.Helper()
		at := func(end Extreme) float64 {
			return ratesAt(t, "nvme 400k read IOPS 900k write IOPS "+writes, end)[3] / 1e6
		}
		got := [3]float64{at(Extreme{IsSet: true, Low: FactDriveWrites}), at(Extreme{}), at(Extreme{IsSet: true})}
		expect.Equal(t, writes, got, [3]float64{wantLow, wantPlanned, wantHigh})
	}
	f("<=3000 MB/s write", 102.5, 1230, 3000)
	f("<=100 MB/s write", 20, 100, 100)
	f("~100 MB/s write", 20, 100, 4920)
	f(">=100 MB/s write", 100, 1230, 4920)
}

func TestTheSmallWritesOfAFreshDriveAreNoFloorForItsBandwidth(t *testing.T) {
	const drives = "nvme 400k read IOPS ~400k write IOPS >=1640 MB/s write"
	expect.Equal(t, "planned", ratesAt(t, drives, Extreme{})[3], 1230e6)
	expect.Equal(t, "low end", ratesAt(t, drives, Extreme{IsSet: true, Low: FactDriveWrites})[3], 102.5e6)
}

func TestNoAssumedRateIsBelowItsBound(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 1))
		reads, writes := 100<<rng.IntN(16), 1<<rng.IntN(14)
		drives := fmt.Sprintf("%s >=%d read IOPS >=%d MB/s write", []string{nvme, sataSSD, hdd}[seed%3], reads, writes)

		planned, high := ratesAt(t, drives, Extreme{}), ratesAt(t, drives, Extreme{IsSet: true})
		lowReads := ratesAt(t, drives, Extreme{IsSet: true, Low: FactDriveReads})[0]
		lowWrites := ratesAt(t, drives, Extreme{IsSet: true, Low: FactDriveWrites})[3]
		for _, list := range [][]float64{
			{float64(reads), lowReads, planned[0], high[0]},
			{float64(writes) * 1e6, lowWrites, planned[3], high[3]},
		} {
			if !slices.IsSorted(list) || list[0] == list[3] {
				t.Errorf("%s: the bound, the low end, the plan and the high end are %v, want them to rise", drives, list)
			}
		}
	}
}

func TestAMeasuredMachineHasNoAmbiguousNumber(t *testing.T) {
	s, err := ParseServer("here: 2 vCPUs, 8192 MiB as measured, 270.553 GB nvme, 100.000 Mb/s")
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Warnings) > 0 {
		t.Errorf("warnings = %q, want none", s.Warnings)
	}
}
