package catalog

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"sync"

	"headroom/loadgen/fio"
	"headroom/node/disk/profile"
)

// Drives describes the equal drives of one server. Sizes and rates are those of one drive, and zero if they are not stated.
type Drives struct {
	Count, Bytes float64
	Class        string // a key of driveClasses
	Profile      string // the name of the profile that the rates come from, or empty
	IsMeasured   bool   // that profile was measured on a real drive

	ReadIOPS, WriteIOPS               float64
	ReadBytesPerSec, WriteBytesPerSec float64
	ReadSeconds                       [3]float64 // the p50, p99 and p99.9 of a read
	DWPD                              float64
	// Bounds holds the rates that are only bounds, in the order of profile.Rates. The others are zero.
	Bounds [len(profile.Rates)]Bound
}

// Bound is a rate that a benchmark did not settle.
type Bound struct {
	Rate float64
	Sign string // AtLeast, AtMost or Around
}

// The signs of a Bound, as a description spells them.
const (
	AtLeast = ">="
	AtMost  = "<="
	Around  = "~" // the rate may be too low or too high
)

// SignOf returns the sign of a rate with the given bounds, or "" if it is measured.
func SignOf(r profile.Rate, lower, upper profile.Bounds) string {
	switch {
	case lower.Has(r) && upper.Has(r):
		return Around
	case lower.Has(r):
		return AtLeast
	case upper.Has(r):
		return AtMost
	}
	return ""
}

// The classes of drives. Each has a shipped profile of its name.
const (
	nvme    = "nvme"
	sataSSD = "sata-ssd"
	hdd     = "hdd"
)

// driveClass describes the drives of a class by a typical one, and by factors on its rates.
type driveClass struct {
	typical       Drives
	reads, writes Range
}

// driveClasses returns the classes by name. The ranges are default estimates. Writes vary most, because a consumer drive
// sustains only a fraction of its rated writes. The link limits a SATA drive. The profile nvme is that of a throttled
// cloud drive, so most drives in other servers are faster.
var driveClasses = sync.OnceValue(func() map[string]driveClass {
	typical := func(name string) Drives {
		p, _ := profile.Load(name) // a shipped profile is valid
		return drivesOfProfile(p)
	}
	return map[string]driveClass{
		nvme:    {typical(nvme), Range{1, 2, 8}, Range{0.5, 1.5, 6}},
		sataSSD: {typical(sataSSD), Range{0.5, 1, 1.05}, Range{0.4, 1, 1.1}},
		hdd:     {typical(hdd), Range{0.9, 1, 2}, Range{0.9, 1, 2}},
	}
})

func drivesOfProfile(p *profile.Profile) Drives {
	const blockBytes = profile.LargeRequestBytes
	d := Drives{
		ReadIOPS:         p.MaxRate(profile.Read, pageBytes),
		WriteIOPS:        p.MaxRate(profile.Write, pageBytes),
		ReadBytesPerSec:  p.MaxRate(profile.Read, blockBytes) * blockBytes,
		WriteBytesPerSec: p.MaxRate(profile.Write, blockBytes) * blockBytes,
	}
	for i, q := range []float64{0.5, 0.99, 0.999} {
		d.ReadSeconds[i] = p.Quantile(profile.Read, pageBytes, q).Seconds()
	}
	return d
}

// ClassOfRate returns the slowest class in which a drive can serve the given reads per second.
func ClassOfRate(readIOPS float64) string {
	switch {
	case readIOPS < 1000:
		return hdd
	case readIOPS < 130_000: // the limit of a SATA link
		return sataSSD
	}
	return nvme
}

// AcceptsProfile reports whether the profile of a model, with the given read rate, may describe the type's drives. It does
// not if their rates are stated, or if it is too fast for their class.
func (t *MachineType) AcceptsProfile(readIOPS float64) bool {
	class := cmp.Or(t.Drives.Class, nvme)
	return t.Devices > 0 && t.Drives.ReadIOPS == 0 && (class == nvme || class == ClassOfRate(readIOPS))
}

var unsafeNamePattern = regexp.MustCompile(`[^\w.-]+`)

// describeProfile returns the rates of a profile or of fio results in the words of a description. It omits rates that
// were not measured, so that they take the range of their class like every missing fact. class may be empty.
func describeProfile(path, class string) (string, error) {
	p, err := fio.LoadProfile(path)
	if err != nil {
		return "", err
	}
	d := drivesOfProfile(p)

	// A rate that is only a bound says little about the class, so the name of the device decides.
	if p.Class == nvme && p.HasBounds() {
		class = cmp.Or(class, nvme)
	}
	origin := "profile"
	if p.Measured() && !p.Emulated() && !p.HasBounds() {
		origin = "measured"
	}
	text := fmt.Sprintf("%s %s=%.24s", cmp.Or(class, ClassOfRate(d.ReadIOPS)), origin, unsafeNamePattern.ReplaceAllString(p.Name, "-"))

	for i, rate := range profile.Rates {
		sign := SignOf(rate, p.LowerBounds, p.UpperBounds)
		switch value := *d.rates()[i]; {
		case p.IsAssumed(rate.Op()) && sign == "":
		case rate.IsBandwidth():
			text += fmt.Sprintf(" %s%.2f MB/s %v", sign, value/1e6, rate.Op())
		default:
			text += fmt.Sprintf(" %s%.0f %v IOPS", sign, value, rate.Op())
		}
	}
	if !p.IsAssumed(profile.Read) {
		text += fmt.Sprintf(" %.0f/%.0f/%.0fus", math.Ceil(d.ReadSeconds[0]*1e6), math.Ceil(d.ReadSeconds[1]*1e6), math.Ceil(d.ReadSeconds[2]*1e6))
	}
	return text, nil
}

// rates returns the rates of one drive, in the order of profile.Rates.
func (d *Drives) rates() [len(profile.Rates)]*float64 {
	return [...]*float64{&d.ReadIOPS, &d.ReadBytesPerSec, &d.WriteIOPS, &d.WriteBytesPerSec}
}

// DeviceRates returns the rates of all devices together, in the order of profile.Rates.
func (t *MachineType) DeviceRates() [len(profile.Rates)]*float64 {
	return [...]*float64{&t.ReadIOPS, &t.ReadBytesPerSec, &t.WriteIOPS, &t.WriteBytesPerSec}
}

// String names the drives, such as "2 x 3.84 TB nvme". It is empty if there are none.
func (d Drives) String() string {
	if d.Count == 0 {
		return ""
	}
	if d.Bytes < 1e12 {
		return fmt.Sprintf("%g x %.0f GB %s", d.Count, d.Bytes/1e9, d.Label())
	}
	return fmt.Sprintf("%g x %.4g TB %s", d.Count, d.Bytes/1e12, d.Label())
}

// AreHardDisks reports whether the drives rotate.
func (d Drives) AreHardDisks() bool { return d.Class == hdd }

// Label returns the name of the profile or the class. It is empty if there are no drives.
func (d Drives) Label() string {
	if d.Count == 0 {
		return ""
	}
	return cmp.Or(d.Profile, d.Class)
}

// setDrives replaces the local devices of the type.
func (t *MachineType) setDrives(d Drives) {
	ofAll := func(rate float64) float64 { return cmp.Or(rate*d.Count, math.NaN()) }
	d.ReadSeconds = cmp.Or(d.ReadSeconds, driveClasses()[d.Class].typical.ReadSeconds)

	t.Drives = d
	t.Devices, t.DeviceBytes = d.Count, d.Bytes
	t.ReadIOPS, t.ReadBytesPerSec = ofAll(d.ReadIOPS), ofAll(d.ReadBytesPerSec)
	t.WriteIOPS, t.WriteBytesPerSec = ofAll(d.WriteIOPS), ofAll(d.WriteBytesPerSec)
	t.DWPD, t.OwnsDevices = cmp.Or(d.DWPD, math.NaN()), d.DWPD > 0
	t.RatedOps = math.NaN()
	t.ReadWriteContention = t.readWriteInterference()
}
