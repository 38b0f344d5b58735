package device

import (
	"errors"
	"fmt"
	"math"
	"time"

	"headroom/node/disk/profile"
)

// Profile returns a device profile for a run that passed. ACT offers a fixed load, so the profile's limits are
// that load, as lower bounds. Read times are as measured under that load. Write times are assumed to equal read times.
func (a *ACT) Profile() (*profile.Profile, error) {
	const page = 4096
	config := a.config
	// act_storage prints the internal-* and large-block-* rates, and act_index prints the *-thread-* rates. A rate that
	// the log lacks counts as zero. Each operation of a cache thread is a read and a write, so it counts twice.
	cacheRate := config["cache-thread-reads-and-writes-per-sec"]
	smallRate := config["internal-read-reqs-per-sec"] + config["internal-write-reqs-per-sec"] +
		config["service-thread-reads-per-sec"] + 2*cacheRate
	largeRate := config["large-block-reads-per-sec"] + config["large-block-writes-per-sec"]
	devices := config["num-devices"]

	switch {
	case !a.Passed():
		return nil, errors.New("the run did not pass, so it shows no load that the device sustains")
	case !(smallRate > 0) || !(devices >= 1) || a.readHistogram.sum() == 0:
		return nil, errors.New("a profile needs ACT's whole log, including the configuration at its start")
	}

	// As in the planner, a record can begin anywhere in a page, so a read transfers one extra page on average.
	smallBytes := page + config["record-bytes"]
	iops := (smallRate + largeRate) / devices
	p := &profile.Profile{Name: "act", Channels: 1,
		Source: fmt.Sprintf("ACT passed at %.0f requests/s per device; the limits are that load, so the device may do more; write times are assumed", iops)}
	p.IOPS.Total = math.Ceil(iops)
	p.Bandwidth.Total = math.Ceil((smallRate*smallBytes + largeRate*config["large-block-op-kbytes"]*1024) / devices)

	points := a.quantilesOfReads()
	p.Service = []profile.ServiceTimes{{Op: profile.Read, Size: page, Points: points}, {Op: profile.Write, Size: page, Points: points}}
	// Provide twice as many channels as the mean concurrency (Little's law), so that only the IOPS and
	// bandwidth caps limit throughput.
	p.Channels = int(min(math.Ceil(2*p.IOPS.Total*p.Mean(profile.Read, page).Seconds()), profile.MaxChannels))

	// A day of ACT's load is the usual certification, and overwrites a drive many times.
	const certificationSec = 24 * 3600
	for _, rate := range profile.Rates {
		e := profile.Evidence{Restraint: "ACT offered a fixed load"}
		if rate.Op() == profile.Write && a.Slices[len(a.Slices)-1].ToSec < certificationSec {
			e.Inflation = "ACT ran for less than a day, which may not precondition the drive"
		}
		p.SetBounds(rate, &e)
	}

	if err := p.Validate(); err != nil {
		return nil, fmt.Errorf("cannot create a device profile from ACT's results: %w", err)
	}
	return p, nil
}

// quantilesOfReads converts the read histogram to the quantiles of a profile. The first bucket has no lower
// bound, so it is assumed to start at a tenth of the unit.
func (a *ACT) quantilesOfReads() (points []profile.Point) {
	upperBound := func(bucket int) time.Duration {
		return time.Duration(min(math.Ldexp(float64(a.Unit), bucket), float64(profile.MaxServiceTime)))
	}
	total := float64(a.readHistogram.sum())
	seen := int64(0)
	for i, n := range a.readHistogram {
		if n == 0 {
			continue
		}
		if seen == 0 {
			points = append(points, profile.Point{Time: upperBound(i - 1)})
			if i == 0 {
				points[0].Time = a.Unit / 10
			}
		}

		seen += n
		// Round to the precision of a profile file.
		if q := math.Round(float64(seen)/total*1e6) / 1e6; q > points[len(points)-1].Q {
			points = append(points, profile.Point{Q: q, Time: upperBound(i)})
		}
	}
	return points
}
