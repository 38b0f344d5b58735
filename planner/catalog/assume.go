package catalog

import (
	"cmp"
	"math"
	"slices"

	"headroom/node/disk/profile"
)

// Fact names a specification that the description of a server may omit. The planner then assumes the range that is
// typical for that class of hardware. Memory and the size of drives have no such range, so the user is asked for
// them.
type Fact string

// The facts that can be assumed.
const (
	FactCores       Fact = "cores"
	FactLink        Fact = "link"
	FactDriveReads  Fact = "drive_reads"
	FactDriveWrites Fact = "drive_writes"
)

// Facts lists all facts that can be assumed.
var Facts = []Fact{FactCores, FactLink, FactDriveReads, FactDriveWrites}

// AssumedGbps is the peak bandwidth of a link whose speed is unknown; see BaselineBandwidthRange.
const AssumedGbps = 10

// Extreme puts the missing facts at the ends of their ranges, as if those were stated. The zero Extreme does not.
type Extreme struct {
	IsSet bool
	// Low is the fact at its low end, if any. The others are at their high ends, so that none of them hides its effect.
	Low Fact
}

// Assumes reports whether the type lacked a fact, so that AssumeMissingFacts filled in the typical value of its
// class.
func (t *MachineType) Assumes(f Fact) bool { return slices.Contains(t.assumed, f) }

// OmitsDrives reports whether the user described the type without drives, although it may have some.
func (t *MachineType) OmitsDrives() bool { return t.Confidence == Stated && t.Devices == 0 }

// ClassRange returns the range of a fact in the class of the type: in vCPUs, in bytes per second, or as factors on the
// rates of a typical drive.
func (t *MachineType) ClassRange(f Fact) Range {
	switch f {
	case FactCores:
		// Servers have 2 to 16 GiB for each vCPU, except those with very much memory.
		vcpus := func(gibPerVCPU, most float64) float64 { return min(math.Ceil(t.RAMBytes/gib/gibPerVCPU), most) }
		return Range{vcpus(16, 16), vcpus(8, 32), vcpus(2, 128)}
	case FactLink:
		return Range{1e9 / 8, AssumedGbps * 1e9 / 8, 25e9 / 8}
	case FactDriveReads:
		return t.driveClass().reads
	}
	return t.driveClass().writes
}

func (t *MachineType) driveClass() driveClass { return driveClasses()[cmp.Or(t.Drives.Class, nvme)] }

// AssumeMissingFacts gives each fact that the type lacks the typical value of its class, or the end that extreme selects.
func (t *MachineType) AssumeMissingFacts(extreme Extreme) {
	lacksReads := math.IsNaN(t.ReadIOPS)
	assume := func(f Fact) float64 {
		isOfSlowDrive := f == FactDriveWrites && extreme.Low == FactDriveReads && lacksReads
		switch r := t.ClassRange(f); {
		case !extreme.IsSet:
			t.assumed = append(slices.Clip(t.assumed), f)
			return r.P50
		case f != extreme.Low && !isOfSlowDrive:
			return r.P90
		case extreme.Low == FactDriveWrites: // a consumer drive can be far below the 10th percentile
			return math.Pow(r.P10, 3)
		default:
			return r.P10
		}
	}

	if math.IsNaN(t.VCPU) {
		t.VCPU = assume(FactCores)
	}
	if math.IsNaN(t.BaselineBandwidth) && math.IsNaN(t.BurstBandwidth) {
		t.BurstBandwidth = assume(FactLink)
		if extreme.IsSet {
			t.BaselineBandwidth = t.BurstBandwidth
		}
	}

	// A service does not expose the rates of its devices.
	hasAllRates := !math.IsNaN(t.ReadIOPS+t.WriteIOPS) && t.Drives.Bounds == Drives{}.Bounds
	if t.Devices == 0 || t.Managed() || hasAllRates {
		return
	}
	// typicalDrives is the number of typical drives that are as fast as all devices together.
	typical := t.driveClass().typical
	if lacksReads {
		typicalDrives := t.Devices * assume(FactDriveReads)
		t.ReadIOPS = typicalDrives * typical.ReadIOPS
		t.ReadBytesPerSec = knownOr(t.ReadBytesPerSec, typicalDrives*typical.ReadBytesPerSec)
	}
	for _, f := range driveFacts {
		if len(t.BoundedRates(f)) > 0 {
			t.combineBounds(f, assume(f), extreme)
		}
	}
	if math.IsNaN(t.WriteIOPS) {
		// A drive that reads slower than its class is unlikely to write as fast.
		typicalDrives := min(t.Devices, t.ReadIOPS/typical.ReadIOPS) * assume(FactDriveWrites)
		t.WriteIOPS = typicalDrives * typical.WriteIOPS
		t.WriteBytesPerSec = knownOr(t.WriteBytesPerSec, typicalDrives*typical.WriteBytesPerSec)
	}
	t.ReadWriteContention = t.readWriteInterference()
}

// driveFacts holds the fact of each kind of request.
var driveFacts = [...]Fact{profile.Read: FactDriveReads, profile.Write: FactDriveWrites}

// BoundedRates returns the rates of a fact of which only a bound is known.
func (t *MachineType) BoundedRates(f Fact) (list []profile.Rate) {
	for i, rate := range profile.Rates {
		if t.Drives.Bounds[i].Rate > 0 && driveFacts[rate.Op()] == f {
			list = append(list, rate)
		}
	}
	return list
}

// IsLowerBound reports whether a fact has bounds, and all of them are lower bounds.
func (t *MachineType) IsLowerBound(f Fact) bool {
	isOther := func(r profile.Rate) bool { return t.Drives.Bounds[slices.Index(profile.Rates[:], r)].Sign != AtLeast }
	return len(t.BoundedRates(f)) > 0 && !slices.ContainsFunc(t.BoundedRates(f), isOther)
}

// combineBounds combines the bounds of the reads or the writes with the class of the drives. A rate becomes that of the
// typical drive times classFactor, unless its bound rules that out, or what was measured shows a slower drive.
func (t *MachineType) combineBounds(f Fact, classFactor float64, extreme Extreme) {
	const (
		maxSlowdown     = 3 // reads that take this much longer than typical ones rule out the class, as those of a network disk do
		maxLargeGain    = 8 // few drives move more than this multiple of the bytes in large requests than in small ones
		minHighEndRatio = 2 // a drive beyond the range of its class may still be faster than its bound
		maxFreshGain    = 5 // a fresh drive, or one with burst credits, is commonly this much faster than later
	)
	typical, bounds := t.driveClass().typical, &t.Drives.Bounds
	if hasReadLimit := bounds[0].Rate == 0 && t.ReadIOPS > 0; hasReadLimit {
		classFactor *= min(t.ReadIOPS/t.Devices/typical.ReadIOPS, 1)
	}

	for _, rate := range t.BoundedRates(f) {
		i := slices.Index(profile.Rates[:], rate)
		b, assumed := bounds[i], *typical.rates()[i]*classFactor
		if iops := i - 1; rate.IsBandwidth() && bounds[iops].Sign != AtLeast && *t.DeviceRates()[iops] > 0 {
			assumed = min(assumed, *t.DeviceRates()[iops]/t.Devices*pageBytes*maxLargeGain)
		}

		// The small requests of a fresh drive can move more bytes than its large ones sustain.
		if rate.IsBandwidth() && b.Sign == AtLeast && b.Rate > assumed && bounds[i-1].Rate > 0 && bounds[i-1].Sign != AtLeast {
			b.Sign = Around
		}
		raised := max(b.Rate, assumed)
		if t.Drives.ReadSeconds[0] > maxSlowdown*typical.ReadSeconds[0] {
			raised = b.Rate
		}

		// The low end of a lower bound is the bound itself, so that a plan shows if the guess decides its result.
		switch isLowEnd := extreme.IsSet && extreme.Low == f; {
		case isLowEnd && b.Sign == AtLeast:
			assumed = b.Rate
		case isLowEnd:
			assumed = min(assumed, b.Rate/maxFreshGain)
		case extreme.IsSet && b.Sign != AtMost:
			assumed = max(raised, minHighEndRatio*b.Rate)
		case b.Sign == AtLeast:
			assumed = raised
		default:
			assumed = min(assumed, b.Rate)
		}
		*t.DeviceRates()[i] = t.Devices * assumed
	}
}

func knownOr(v, fallback float64) float64 {
	if math.IsNaN(v) {
		return fallback
	}
	return v
}

// confidenceSpread is the ratio of p90 to p50 for the device rates that a type states.
var confidenceSpread = map[Confidence]float64{Measured: 1.02, Published: 1.03, Stated: 1.03, Derived: 1.1, Uncertain: 1.3}

// RateFactors returns the uncertainty of the devices' reads and writes, as factors on their rates. Rates that
// come from a bound do not vary with their class: a plan names them as a missing fact instead.
func (t *MachineType) RateFactors() (reads, writes Range) {
	spread := confidenceSpread[t.Confidence]
	factors := func(f Fact) Range {
		if t.Assumes(f) && len(t.BoundedRates(f)) == 0 {
			r := t.ClassRange(f)
			return Range{r.P10 / r.P50, 1, r.P90 / r.P50}
		}
		return Range{1 / spread, 1, spread}
	}
	return factors(FactDriveReads), factors(FactDriveWrites)
}
