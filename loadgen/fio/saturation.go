package fio

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"headroom/node/disk/class"
	"headroom/node/disk/profile"
	"headroom/workloads/numeric"
)

// Requests of at most maxIOPSBytes show a drive's IOPS, and those of at least minBandwidthBytes its bandwidth.
const (
	maxIOPSBytes      = 8 << 10
	minBandwidthBytes = 64 << 10
)

// minLaterShare is the share of a steady rate that later writes reach. A drive that falls below it was still slowing down.
const minLaterShare = 0.8

// evidence returns what the rows of one kind of request show about a rate.
func (r *Run) evidence(rate profile.Rate, rows []Row) *profile.Evidence {
	size, speed := "small", func(row Row) float64 { return row.Rate }
	matching := slices.DeleteFunc(slices.Clone(rows), func(row Row) bool { return row.Size > maxIOPSBytes })
	if rate.IsBandwidth() {
		size, speed = "large", func(row Row) float64 { return row.Bandwidth }
		matching = slices.DeleteFunc(slices.Clone(rows), func(row Row) bool { return row.Size < minBandwidthBytes })
	}
	whyCached, isNetworkDisk := r.inspectLatency()
	if len(matching) == 0 {
		// The other size gives this rate only a fraction of its limit.
		return &profile.Evidence{Restraint: fmt.Sprintf("no job made %s %vs", size, rate.Op()), Inflation: cmp.Or(rows[0].inflation, whyCached)}
	}

	// Only the fastest job matters, and the other depths of its request size.
	slices.SortStableFunc(matching, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Depth, b.Depth), cmp.Compare(speed(b), speed(a)))
	})
	fastest := slices.MaxFunc(matching, func(a, b Row) int { return cmp.Compare(speed(a), speed(b)) })
	e := &profile.Evidence{Rounds: fastest.rounds, Restraint: fastest.restraint, Inflation: cmp.Or(fastest.inflation, whyCached)}
	for _, row := range matching {
		if row.Size == fastest.Size && row.restraint == fastest.restraint {
			e.Sweep = append(e.Sweep, profile.Step{Depth: int(row.Depth), Rate: row.Rate})
			if row.Op == Write && row.Group > fastest.Group && row.Depth > fastest.Depth && row.Rate < minLaterShare*fastest.Rate {
				e.Inflation = cmp.Or(e.Inflation, "a later job was slower at a deeper queue")
			}
		}
	}
	e.Sweep = slices.CompactFunc(e.Sweep, func(a, b profile.Step) bool { return a.Depth == b.Depth })

	if rate.Op() == profile.Write {
		e.Inflation = cmp.Or(e.Inflation, r.whyFresh(&fastest))
	}
	e.Inflation = cmp.Or(e.Inflation, profile.WhyBursting(rate.Op(), isNetworkDisk, r.loadTimeBefore(&fastest)))
	return e
}

// inspectLatency returns what small random reads show about the drive, which fio does not describe. A queue only adds to
// their latency, so the median can show a cache, and the minimum a network.
func (r *Run) inspectLatency() (whyCached string, isNetworkDisk bool) {
	// Disks with burst credits serve more reads than a hard disk, and fewer than local flash.
	const minBurstIOPS, maxBurstIOPS = 1000, 20_000
	var fastest class.Probe
	highestRate := 0.0
	for _, row := range r.RowsOf(Read) {
		median := slices.IndexFunc(row.Latency.Quantiles, func(q Quantile) bool { return q.Q >= 0.5 })
		if !row.IsSmall() || row.Flaw != "" || median < 0 {
			continue
		}
		if probe := (class.Probe{Direct: true, P50: row.Latency.Quantiles[median].High}); probe.IndicatesCache() {
			whyCached = profile.TooFast
		}
		fastest.P50 = min(cmp.Or(fastest.P50, row.Latency.Min), row.Latency.Min)
		highestRate = max(highestRate, row.Rate)
	}
	return whyCached, fastest.IndicatesNetwork() && highestRate > minBurstIOPS && highestRate < maxBurstIOPS
}

// loadTimeBefore returns how long the groups before that of a row ran.
func (r *Run) loadTimeBefore(row *Row) (sum time.Duration) {
	for i, earlier := range r.Rows {
		if earlier.Group < row.Group && (i == 0 || earlier.Group != r.Rows[i-1].Group) {
			sum += earlier.runtime
		}
	}
	return sum
}

// whyFresh returns why the drive may have been fresh during a row's writes, or "".
func (r *Run) whyFresh(row *Row) string {
	switch {
	case r.driveBytes == 0:
		return "no job preconditioned the whole drive"
	case row.isPartial: // overwriting a small range needs almost no garbage collection
		return "the job wrote to only a part of the drive"
	}
	return profile.WhyFresh(row.writtenBefore, r.driveBytes)
}

// driveBytes returns the size of the drive if the job wrote all of it, or else zero.
func (d *document) driveBytes(j *job, procs int) float64 {
	isLimited := d.isText || d.hasOption(j, "runtime", "timeout", "io_size", "io_limit", "number_ios", "ss", "steadystate")
	if isLimited || d.isPartial(j) || len(d.blockDevices(j)) == 0 || j.Read.isActive() || !d.isRandom(j) {
		return 0
	}
	return j.Write.bytes() / float64(procs) / float64(d.numberOption(j, "loops", 1))
}

// isPartial reports whether a job used only a part of its drive.
func (d *document) isPartial(j *job) bool {
	return d.hasOption(j, "filesize", "offset") || d.hasOption(j, "size") && d.option(j, "size") != "100%"
}

// whyCached compares the requests of all jobs with the kernel's counters, which fio reports only for the whole run.
func (d *document) whyCached(j *job, op string) string {
	// The counters of a block device include every direct request.
	usesFile := d.option(j, "filename")+d.option(j, "directory")+d.option(j, "size") != "" && len(d.blockDevices(j)) == 0
	if !usesFile && !d.isText {
		return ""
	}
	if len(d.Disks) == 0 {
		return profile.NoCounters
	}

	// fio reads the counters four times a second, so they lack the last requests of a job.
	const lagSec = 0.5
	var sent, counted lenientNumber
	for i := range d.Jobs {
		side := map[string]*directionResult{Read: &d.Jobs[i].Read, Write: &d.Jobs[i].Write, Trim: {}}[op]
		sent += max(side.Total-lagSec*side.IOPS, 0)
	}
	kind := profile.Read
	for _, disk := range d.Disks {
		n := disk.Reads + disk.ReadMerges
		if op == Write {
			kind, n = profile.Write, disk.Writes+disk.WriteMerges
		}
		counted += n
	}
	return profile.WhyCached(kind, float64(sent), float64(counted))
}

// rounds divides the last seconds of a job with --steadystate into rounds. It returns nil for any other job.
func (j *job) rounds() (rounds []float64) {
	seconds := j.SteadyState.Data.IOPS
	length := max(len(seconds)/profile.SteadyRounds, 1)
	for round := range slices.Chunk(seconds[len(seconds)%length:], length) {
		rounds = append(rounds, numeric.Mean(round))
	}
	return rounds
}
