// Package profile describes the performance of storage devices: the latency of reads, writes and
// flushes, the number of parallel requests, and throughput limits. `headroom-loadgen device`
// writes the profile of a measured device. The emulator (node/disk/emulate) and the planner read
// profiles.
//
// Invariant: a Profile from Parse or Load is valid, and survives a round trip through YAML and
// Parse. Its values are those of the real device. Only Dilate returns slower ones, and records
// the factor in Dilation.
//
// A profile is a YAML file; the folder shipped has examples. It gives the number of parallel "channels", and the
// quantiles of the "service" time for each kind and size of request. It can limit "bandwidth" and "iops", and inject
// faults with "stalls", "die-after" and "hang-after". The key "burst", as in {bytes: 20GB, then: 100MB/s}, lowers the
// write bandwidth once that much has been written. The planner uses the lower bandwidth.
//
// Start reading at Profile.
package profile

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/workloads/units"
)

// Op is a kind of request to a device.
type Op uint8

// The requests that a device serves.
const (
	Read Op = iota
	Write
	Sync   // flush of the device's volatile cache; has no size
	NumOps // the number of kinds
)

var opNames = [NumOps]string{"read", "write", "sync"}

// String returns the name used in files and output.
func (o Op) String() string {
	if o >= NumOps {
		return fmt.Sprintf("op(%d)", o)
	}
	return opNames[o]
}

// Limits on a profile.
const (
	// MaxChannels bounds the state of the emulator. The largest NVMe drives have
	// some hundred independent dies.
	MaxChannels = 4096
	// MaxServiceRows limits the service time rows of a profile, and MaxPoints the quantiles per row. Imported benchmark
	// results stay below both limits: fio's json+ output has a few hundred histogram bins.
	MaxServiceRows = 64
	MaxPoints      = 1024
	// MaxServiceTime is the longest service time. A slower device counts as dead.
	MaxServiceTime = time.Minute
	// MaxDilation is the largest slowdown factor. It keeps a dilated run of an SSD within a day.
	MaxDilation = 1000
	// MaxText limits the length of About and Source.
	MaxText    = 2000
	maxNameLen = 100
)

// Profile describes one device.
type Profile struct {
	Name     string
	Class    string // nvme, ssd, hdd, network, …: as node/disk/class names them; may be empty
	About    string // a one-sentence description
	Source   string // origin of the numbers
	Channels int    // requests that the device serves at the same time
	// Capacity is the device's size in bytes, zero when unknown.
	Capacity units.Bytes
	// Service holds the service time distributions, one row per request kind and size, sorted by kind and then size.
	Service   []ServiceTimes
	Bandwidth Caps // bytes per second; zero: not limited
	IOPS      Caps // requests per second; zero: not limited
	// LowerBounds holds the caps that the device may exceed, and UpperBounds those that it may not sustain. A cap in both
	// may be wrong in either direction. An emulator treats all caps as limits.
	LowerBounds, UpperBounds Bounds

	Stalls Stalls
	Burst  Burst
	// DieAfter is how long after opening an emulated device fails permanently. Zero means never. It is
	// not dilated.
	DieAfter time.Duration
	// HangAfter is how long after opening an emulated device stops completing requests. Zero means
	// never. It is not dilated.
	HangAfter time.Duration
	// Dilation is the factor by which an emulator slows this device. Zero lets the emulator choose a factor from its
	// calibration of the host, and 1 disables dilation.
	Dilation float64
}

// ServiceTimes is the distribution of the service time for one kind and size of request. It includes the transfer, but no
// queueing.
type ServiceTimes struct {
	Op     Op
	Size   units.Bytes // zero for Sync
	Points []Point     // ascending in both fields
}

// Point is one quantile: a fraction Q of the requests takes at most Time.
type Point struct {
	Q    float64 // 0 to 1
	Time time.Duration
}

// Caps are limits per second on reads, on writes, and on both together.
type Caps struct{ Read, Write, Total float64 }

// Stalls describes a device's pauses for garbage collection. EveryBytes is the number of bytes written between two pauses,
// and Duration is the length of a pause.
type Stalls struct {
	EveryBytes units.Bytes
	Duration   time.Duration
}

// Burst describes a write cache or burst credits that run out. Once Bytes have been written, the device writes at most
// SustainedRate bytes per second. The zero value means that the device never slows down.
type Burst struct {
	Bytes         units.Bytes
	SustainedRate float64
}

// Validate returns an error for the first invalid field.
func (p *Profile) Validate() error {
	stallsAreValid := p.Stalls.EveryBytes > 0 && p.Stalls.Duration > 0 && p.Stalls.Duration <= MaxServiceTime
	burstIsValid := p.Burst.Bytes > 0 && p.Burst.SustainedRate >= 1 && p.Burst.SustainedRate < math.Inf(1)
	dilationIsValid := p.Dilation >= 1 && p.Dilation <= MaxDilation

	switch {
	case p.Name == "" || len(p.Name) > maxNameLen:
		return fmt.Errorf("name: want 1 to %d characters", maxNameLen)
	case len(p.Class) > maxNameLen || len(p.About) > MaxText || len(p.Source) > MaxText:
		return fmt.Errorf("about or source: want at most %d characters", MaxText)
	case p.Channels < 1 || p.Channels > MaxChannels:
		return fmt.Errorf("channels %d: want 1 to %d", p.Channels, MaxChannels)
	case p.Capacity < 0:
		return errors.New("capacity: cannot be negative")
	case len(p.Service) > MaxServiceRows:
		return fmt.Errorf("service: %d rows, want at most %d", len(p.Service), MaxServiceRows)
	case (p.Stalls.EveryBytes != 0 || p.Stalls.Duration != 0) && !stallsAreValid:
		return fmt.Errorf("stalls: every (bytes written) and for (at most %v) must both be above zero", MaxServiceTime)
	case p.Burst != Burst{} && !burstIsValid:
		return errors.New("burst: bytes (written at full speed) and then (the write bandwidth afterwards) must both be above zero")
	case p.DieAfter < 0 || p.HangAfter < 0:
		return errors.New("die-after, hang-after: cannot be negative")
	case p.Dilation != 0 && !dilationIsValid:
		return fmt.Errorf("dilation %g: want 1 (real time) to %d", p.Dilation, MaxDilation)
	}

	err := errors.Join(p.Bandwidth.validate("bandwidth"), p.IOPS.validate("iops"), p.LowerBounds.Validate(), p.UpperBounds.Validate())
	if err != nil {
		return err
	}
	return p.validateService()
}

func (c Caps) validate(what string) error {
	for _, v := range []float64{c.Read, c.Write, c.Total} {
		if v < 0 || math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Errorf("%s: values must be above zero", what)
		}
	}
	return nil
}

func (p *Profile) validateService() error {
	var rows [NumOps]int
	for i := range p.Service {
		s := &p.Service[i]
		if s.Op >= NumOps {
			return fmt.Errorf("service: unknown kind %v", s.Op)
		}
		rows[s.Op]++
		if err := s.validate(); err != nil {
			return fmt.Errorf("service: %v of %v: %w", s.Op, s.Size, err)
		}
		if i > 0 && compareRows(p.Service[i-1], *s) >= 0 {
			return fmt.Errorf("service: %v of %v is given twice or out of order", s.Op, s.Size)
		}
	}
	if rows[Read] == 0 || rows[Write] == 0 || rows[Sync] > 1 {
		return errors.New("service: want at least one row for read, one for write, and at most one for sync")
	}
	return nil
}

func (s *ServiceTimes) validate() error {
	switch {
	case s.Op == Sync && s.Size != 0:
		return errors.New("a sync has no size")
	case s.Op != Sync && s.Size <= 0:
		return errors.New("want a size above zero")
	case len(s.Points) == 0 || len(s.Points) > MaxPoints:
		return fmt.Errorf("want 1 to %d quantiles, such as p50: 90us", MaxPoints)
	}

	for i, pt := range s.Points {
		isQuantile := pt.Q >= 0 && pt.Q <= 1 // false for NaN
		if !isQuantile || pt.Time < 0 || pt.Time > MaxServiceTime {
			return fmt.Errorf("quantile %g of %v: want p0 to p100 and 0 to %v", 100*pt.Q, pt.Time, MaxServiceTime)
		}
		if i > 0 && (pt.Q <= s.Points[i-1].Q || pt.Time < s.Points[i-1].Time) {
			return fmt.Errorf("p%g (%v) must be a higher quantile than p%g (%v), with at least the same time",
				100*pt.Q, pt.Time, 100*s.Points[i-1].Q, s.Points[i-1].Time)
		}
	}
	return nil
}

func compareRows(a, b ServiceTimes) int {
	return cmp.Or(cmp.Compare(a.Op, b.Op), cmp.Compare(a.Size, b.Size))
}

// Quantile returns the service time that a share q of the requests of this kind and size does not exceed. Between two
// listed sizes it interpolates. Outside the listed sizes it uses the nearest row, because the bandwidth limits larger
// requests. A kind without rows takes no time.
func (p *Profile) Quantile(op Op, size int64, q float64) time.Duration {
	return time.Duration(math.Round(p.interpolate(op, size, func(s *ServiceTimes) float64 { return s.quantile(q) })))
}

// Mean is the mean service time of a request, exact for the distribution that
// Quantile describes.
func (p *Profile) Mean(op Op, size int64) time.Duration {
	return time.Duration(math.Round(p.interpolate(op, size, (*ServiceTimes).mean)))
}

// interpolate evaluates f on the rows just below and above size, and interpolates linearly.
func (p *Profile) interpolate(op Op, size int64, f func(*ServiceTimes) float64) float64 {
	var below, above *ServiceTimes
	for i := range p.Service {
		s := &p.Service[i]
		if s.Op != op {
			continue
		}
		if int64(s.Size) <= size {
			below = s
		} else if above == nil {
			above = s
		}
	}
	switch {
	case below == nil && above == nil:
		return 0
	case below == nil:
		return f(above)
	case above == nil:
		return f(below)
	}
	share := float64(size-int64(below.Size)) / float64(above.Size-below.Size)
	return f(below)*(1-share) + f(above)*share
}

// quantile interpolates linearly. Outside the given quantiles it uses the nearest one.
func (s *ServiceTimes) quantile(q float64) float64 {
	i, found := slices.BinarySearchFunc(s.Points, q, func(pt Point, q float64) int { return cmp.Compare(pt.Q, q) })
	switch {
	case found || i == 0:
		return float64(s.Points[i].Time)
	case i == len(s.Points):
		return float64(s.Points[i-1].Time)
	}
	a, b := s.Points[i-1], s.Points[i]
	return float64(a.Time) + (q-a.Q)/(b.Q-a.Q)*float64(b.Time-a.Time)
}

// mean integrates quantile over 0 to 1.
func (s *ServiceTimes) mean() float64 {
	first, last := s.Points[0], s.Points[len(s.Points)-1]
	sum := first.Q*float64(first.Time) + (1-last.Q)*float64(last.Time)
	for i := 1; i < len(s.Points); i++ {
		a, b := s.Points[i-1], s.Points[i]
		sum += (b.Q - a.Q) * float64(a.Time+b.Time) / 2
	}
	return sum
}

// MaxRate returns the highest rate per second at which a device serves requests of one kind and size, with no other
// load. It is the lowest of the rates that the channels, the IOPS cap and the bandwidth allow. It is +Inf for a kind
// that takes no time and has no cap.
func (p *Profile) MaxRate(op Op, size int64) float64 {
	rate := p.cappedRate(op, size)
	if mean := p.Mean(op, size).Seconds(); mean > 0 {
		rate = min(rate, float64(p.Channels)/mean)
	}
	return rate
}

// LargeRequestBytes is the size of a request that reaches a device's full bandwidth.
const LargeRequestBytes = 128 << 10

// FitChannels sets Channels to the number of parallel requests with which the device reaches its caps,
// given its service times. The caps must be measured rates. MaxRate then returns those rates, even if a
// stall during the measurement has raised a mean service time.
func (p *Profile) FitChannels() {
	// Without a tolerance, noise would give a second channel to a disk that serves one request at a time.
	const tolerance = 0.03

	p.Channels = 1
	for _, s := range p.Service {
		size := min(int64(s.Size), LargeRequestBytes)
		if rate := p.cappedRate(s.Op, size); !math.IsInf(rate, 1) {
			inService := rate * p.Mean(s.Op, size).Seconds() // Little's law
			p.Channels = max(p.Channels, int(min(math.Ceil(inService*(1-tolerance)), MaxChannels)))
		}
	}
}

// cappedRate is like MaxRate, but ignores the channels.
func (p *Profile) cappedRate(op Op, size int64) float64 {
	rate := math.Inf(1)
	for _, c := range []float64{p.IOPS.limitFor(op), p.IOPS.Total} {
		if c > 0 && op != Sync {
			rate = min(rate, c)
		}
	}
	sustained := p.SustainedBandwidth()
	for _, c := range []float64{sustained.limitFor(op), sustained.Total} {
		if c > 0 && size > 0 {
			rate = min(rate, c/float64(size))
		}
	}
	return rate
}

// SustainedBandwidth returns the bandwidth caps after the end of the burst.
func (p *Profile) SustainedBandwidth() Caps {
	c := p.Bandwidth
	if then := p.Burst.SustainedRate; then > 0 && (c.Write == 0 || then < c.Write) {
		c.Write = then
	}
	return c
}

func (c Caps) limitFor(op Op) float64 {
	switch op {
	case Read:
		return c.Read
	case Write:
		return c.Write
	}
	return 0
}

// Dilate returns the profile of a device that is f times slower: service times and stalls are f times longer, and caps
// f times lower. At the same utilisation it behaves like the real device with all times multiplied by f. DieAfter and
// HangAfter are unchanged. f must be 1 to MaxDilation.
func (p *Profile) Dilate(f float64) *Profile {
	slow := *p
	slow.Dilation = f
	slow.Service = make([]ServiceTimes, len(p.Service))
	for i, s := range p.Service {
		s.Points = slices.Clone(s.Points)
		for k := range s.Points {
			s.Points[k].Time = time.Duration(float64(s.Points[k].Time) * f)
		}
		slow.Service[i] = s
	}
	slow.Bandwidth = Caps{p.Bandwidth.Read / f, p.Bandwidth.Write / f, p.Bandwidth.Total / f}
	slow.IOPS = Caps{p.IOPS.Read / f, p.IOPS.Write / f, p.IOPS.Total / f}
	slow.Burst.SustainedRate = p.Burst.SustainedRate / f
	slow.Stalls.Duration = time.Duration(float64(p.Stalls.Duration) * f)
	return &slow
}

// These markers in Profile.Source state how a profile was produced, so they are part of the file format.
const (
	SourceMeasured = "measured"     // starts the Source of a benchmark
	SourceEmulated = "AN EMULATION" // marks a benchmark of an emulated device
)

// SourceAssumed returns the marker in Profile.Source for a kind of request that a benchmark did not measure.
func SourceAssumed(op Op) string { return "no " + op.String() + "s measured" }

// PrependSource puts the origin of the profile before the markers that its Source has so far.
func (p *Profile) PrependSource(origin string) {
	p.Source = strings.TrimSuffix(origin+"; "+p.Source, "; ")
}

// IsAssumed reports whether the profile comes from a benchmark that did not measure op, so that its values are a guess.
func (p *Profile) IsAssumed(op Op) bool { return strings.Contains(p.Source, SourceAssumed(op)) }

// Emulated reports whether the profile is a benchmark of an emulated device.
func (p *Profile) Emulated() bool { return strings.Contains(strings.ToUpper(p.Source), SourceEmulated) }

// Measured reports whether the profile comes from a measurement by Headroom's device benchmark, fio or ACT.
func (p *Profile) Measured() bool {
	source := strings.ToLower(p.Source)
	return strings.HasPrefix(source, SourceMeasured) || strings.HasPrefix(source, "fio") || strings.HasPrefix(source, "act")
}
