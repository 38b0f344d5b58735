package fio

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/node/disk/profile"
	"headroom/workloads/numeric"
)

// Requests of at most maxIOPSBytes show a drive's IOPS, and those of at least minBandwidthBytes its bandwidth.
const (
	maxIOPSBytes      = 8 << 10
	minBandwidthBytes = 64 << 10
)

// evidence returns what the rows of one kind of request show about a rate.
func (r *Run) evidence(rate profile.Rate, rows []Row) *profile.Evidence {
	size, speed := "small", func(row Row) float64 { return row.Rate }
	matching := slices.DeleteFunc(slices.Clone(rows), func(row Row) bool { return row.Size > maxIOPSBytes })
	if rate.IsBandwidth() {
		size, speed = "large", func(row Row) float64 { return row.Bandwidth }
		matching = slices.DeleteFunc(slices.Clone(rows), func(row Row) bool { return row.Size < minBandwidthBytes })
	}
	if len(matching) == 0 {
		// The other size gives this rate only a fraction of its limit, whatever the state of the drive.
		return &profile.Evidence{Restraint: fmt.Sprintf("no job made %s %vs", size, rate.Op()), Inflation: rows[0].inflation}
	}

	// Only the fastest job matters, and the other depths of its request size.
	slices.SortStableFunc(matching, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Depth, b.Depth), cmp.Compare(speed(b), speed(a)))
	})
	fastest := slices.MaxFunc(matching, func(a, b Row) int { return cmp.Compare(speed(a), speed(b)) })
	e := &profile.Evidence{Rounds: fastest.rounds, Restraint: fastest.restraint, Inflation: fastest.inflation}
	for _, row := range matching {
		if row.Size == fastest.Size && row.restraint == fastest.restraint {
			e.Sweep = append(e.Sweep, profile.Step{Depth: int(row.Depth), Rate: row.Rate})
		}
	}
	e.Sweep = slices.CompactFunc(e.Sweep, func(a, b profile.Step) bool { return a.Depth == b.Depth })

	if rate.Op() == profile.Write {
		e.Inflation = cmp.Or(e.Inflation, r.whyFresh(&fastest))
	}
	return e
}

// whyFresh returns why the drive may have been fresh during a row's writes, or "".
func (r *Run) whyFresh(row *Row) string {
	if r.driveBytes == 0 {
		return "no job preconditioned the whole drive"
	}
	return profile.WhyFresh(row.writtenBefore, r.driveBytes)
}

// driveBytes returns the size of the drive if the job wrote all of it, or else zero.
func (d *document) driveBytes(j *job, procs int) float64 {
	isLimited := slices.ContainsFunc([]string{"runtime", "size", "io_size", "filesize", "number_ios", "offset", "ss", "steadystate"},
		func(name string) bool { return d.option(j, name) != "" })
	if isLimited || len(d.blockDevices(j)) == 0 || j.Read.isActive() || !d.isRandom(j) {
		return 0
	}
	return j.Write.bytes() / float64(procs) / float64(d.numberOption(j, "loops", 1))
}

// whyCached compares the requests of all jobs with the kernel's counters, which fio reports only for the whole run.
func (d *document) whyCached(j *job, op string) string {
	// Direct I/O on a block device has no cache.
	usesFile := d.option(j, "filename")+d.option(j, "directory")+d.option(j, "size") != "" && len(d.blockDevices(j)) == 0
	if !usesFile {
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
