// Package fio parses the output of the storage benchmark fio: the requests of its jobs, their
// rates and their latencies. It combines the results of one drive, and fits a device profile to them.
//
// Parse returns only measured values. Anything that fio did not record is absent from the Run or
// listed in its Notes. A percentile that cannot be derived exactly from several jobs is a
// range.
//
// Start reading at Run. The supported format is that of fio 2.1 to 3.41 with
// --output-format=json, json+ or normal.
package fio

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

// Run holds the results of fio on one drive.
type Run struct {
	Name    string // of the drive; only Load sets it
	Version string
	// Rows are sorted by Group, Op and Size.
	Rows []Row
	// Notes are caveats about the results, as sentences for the user.
	Notes []string

	blockDevice string  // the paths below /dev that the first job used, if any
	isNVMe      bool    // all devices that fio names are NVMe drives
	driveBytes  float64 // the size of the drive, if a job wrote all of it
	written     float64 // the bytes of all random writes
}

// Row holds the combined results of concurrent jobs for one request type and size.
type Row struct {
	Group      int     // rows of the same group ran concurrently; different groups ran in sequence
	Op         string  // Read, Write, Trim or Sync
	Size       int64   // request size in bytes; zero for Sync
	MixedSizes bool    // the requests had several sizes, and Size is their mean
	Jobs       int     // number of processes that issued the requests
	Depth      int64   // requests in flight, summed over the jobs
	Rate       float64 // requests per second
	Bandwidth  float64 // bytes per second
	Latency    Latency
	// Flaw is a clause that says why the row misrepresents the device's speed under a database, for example because of
	// the page cache. It is empty for a sound row.
	Flaw string

	drives  int    // the number of block devices that shared the requests; at least 1
	options string // the options, besides Size and Depth, that decide the rate
	conditions
}

// conditions holds what a job contributes to the profile.Evidence of its rate.
type conditions struct {
	restraint     string // a clause that says what kept the rate below the drive's limit, apart from the depth
	inflation     string // a clause that says why the requests may not have reached the drive
	rounds        []float64
	runtime       time.Duration
	isPartial     bool    // see document.isPartial
	writtenBefore float64 // the bytes of random writes of the earlier groups
}

// Request types, the values of Row.Op.
const (
	Read  = "read"
	Write = "write"
	Trim  = "trim"
	Sync  = "sync"
)

// MinRequests is the minimum number of requests for useful percentiles: with 100 requests, one lies above p99.
const MinRequests = 100

// maxJobs bounds the processes of one run; fio itself starts at most 4096.
const maxJobs = 4096

// runBuilder accumulates a Run while its jobs are parsed.
type runBuilder struct {
	Run
	results        map[rowKey][]jobResult
	queueDepths    map[rowKey]int64
	writtenByGroup [maxJobs]float64 // the bytes of random writes
}

// rowKey identifies the row that a jobResult belongs to.
type rowKey struct {
	group      int
	op         string
	size       int64
	mixedSizes bool
}

// Parse parses fio's output, which may be surrounded by other text. If text contains several documents, as
// with --status-interval, Parse uses the last one. It prefers JSON to the text output.
func Parse(text []byte) (*Run, error) {
	read := findDocument
	if containsAny(text, textMarker) && !containsAny(text, string(versionMarker)) {
		read = parseText
	}
	d, notes, err := read(text)
	if err != nil {
		return nil, err
	}
	jobs, err := d.jobs()
	if err != nil {
		return nil, err
	}
	r := &runBuilder{Run: Run{Version: d.Version, Notes: notes}, results: map[rowKey][]jobResult{}, queueDepths: map[rowKey]int64{}}
	r.blockDevice = strings.Join(d.blockDevices(&jobs[0]), ":")
	r.isNVMe = d.usesOnlyNVMe(&jobs[0])

	groups := phasesByStartTime(d, jobs)
	for i := range jobs {
		if err := r.addJob(d, &jobs[i], groups[i], processCount(d, jobs, i)); err != nil {
			return nil, fmt.Errorf("job %q: %w", jobs[i].Name, err)
		}
	}
	if containsAny(text, "terminating on signal") { // the job did not reach the end of the drive
		r.driveBytes = 0
	}
	r.buildRows()
	if len(r.Rows) == 0 {
		return nil, errors.New("fio made no request, or none after its ramp time: run it for longer (--runtime, --time_based)")
	}
	return &r.Run, nil
}

// allClients is the name of the job that sums up the others in client mode.
const allClients = "All clients"

// jobs returns the jobs to include in the results. It omits the extra job in which fio, in client mode,
// reports the sum of all clients.
func (d *document) jobs() ([]job, error) {
	jobs := d.Jobs
	if len(jobs) == 0 {
		jobs = slices.DeleteFunc(slices.Clone(d.Clients), func(j job) bool { return len(d.Clients) > 1 && j.Name == allClients })
	}
	switch {
	case len(jobs) == 0:
		return nil, errors.New("fio's output names no job: it ended before the first one began; see what it printed on stderr")
	case len(jobs) > maxJobs:
		return nil, fmt.Errorf("fio's output has %d jobs, want at most %d: add --group_reporting", len(jobs), maxJobs)
	}
	for _, j := range jobs {
		if j.Error != 0 {
			return nil, fmt.Errorf("fio failed: job %q ended with error %v (%v); fix the job and run it again", j.Name, j.Error, syscall.Errno(j.Error))
		}
	}
	return jobs, nil
}

// phasesByStartTime returns a phase number for each job; jobs that ran concurrently have the same number. A job
// joins a phase if the job and the phase's first job overlap in the first halves of their runtimes.
func phasesByStartTime(d *document, jobs []job) []int {
	if slices.ContainsFunc(jobs, func(j job) bool { return j.Start == 0 }) {
		return phasesByGroup(d, jobs)
	}
	middle := func(j *job) lenientNumber { return j.Start + lenientNumber(j.runtime().Milliseconds())/2 }
	var first []*job // the first job of each phase
	out := make([]int, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		together := func(f *job) bool { return max(j.Start, f.Start) <= min(middle(j), middle(f)) }
		out[i] = slices.IndexFunc(first, together)
		if out[i] < 0 {
			out[i] = len(first)
			first = append(first, j)
		}
	}
	return out
}

// phasesByGroup is the fallback for phasesByStartTime when fio reports no start times. fio starts a new group at each
// job that waits for the previous ones (stonewall). A job with wait_for or startdelay waits within its group, so
// those options also separate phases.
func phasesByGroup(d *document, jobs []job) []int {
	var seen []string
	out := make([]int, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		name := fmt.Sprint(j.groupID(), " ", d.option(j, "wait_for"), " ", strings.Trim(d.option(j, "startdelay"), "0"))
		out[i] = slices.Index(seen, name)
		if out[i] < 0 {
			out[i] = len(seen)
			seen = append(seen, name)
		}
	}
	return out
}

// processCount returns the number of processes that jobs[i] represents. That is numjobs if the entry is the only
// one in its group, as with group_reporting, and otherwise 1.
func processCount(d *document, jobs []job, i int) int {
	entries := 0
	for k := range jobs {
		if jobs[k].groupID() == jobs[i].groupID() {
			entries++
		}
	}
	if entries > 1 {
		return 1
	}
	return int(d.numberOption(&jobs[i], "numjobs", 1))
}

// addJob adds the results of one job entry to r.
func (r *runBuilder) addJob(d *document, j *job, group, procs int) error {
	if j.FailedRequests > 0 {
		r.addNote("%v requests of job %q failed (%v) and are not included in the results", j.FailedRequests, j.Name, syscall.Errno(j.FirstErrno))
	}

	sides, err := j.resultsByDirection(d)
	if err != nil {
		return err
	}
	restraint := r.restraintOf(d, j, sides, procs)
	r.driveBytes = max(r.driveBytes, d.driveBytes(j, procs))
	if d.isRandom(j) {
		r.writtenByGroup[group] += sides[Write].bytes()
		r.written += sides[Write].bytes()
	}

	depth := d.queueDepth(j) * int64(procs)
	idle := true
	for _, op := range []string{Read, Write, Trim} {
		side := sides[op]
		if !side.isActive() {
			continue
		}
		idle = false
		measured, err := side.result()
		if err != nil {
			return fmt.Errorf("%ss: %w", op, err)
		}

		key := rowKey{group: group, op: op}
		key.size, key.mixedSizes = side.requestSize(d.blockSize(j, op))
		if key.size <= 0 {
			return fmt.Errorf("%ss: fio gives %v requests a second, but no bytes", op, measured.rate)
		}

		measured.jobs = procs
		measured.conditions = conditions{restraint: restraint, inflation: d.whyCached(j, op), rounds: j.rounds(),
			runtime: j.runtime(), isPartial: d.isPartial(j)}

		// fio's mean includes the time before the steady state, in which a drive is often faster. fio pads the
		// seconds of a short job with zeros.
		seconds := j.SteadyState.Data.IOPS
		if steady := numeric.Mean(seconds); steady > 0 && steady < measured.rate && j.runtime().Seconds() > float64(len(seconds)) {
			measured.bandwidth *= steady / measured.rate
			measured.rate = steady
		}
		measured.blockDevices = d.blockDevices(j)
		for _, name := range strings.Fields("rw readwrite rwmixread rwmixwrite rate rate_iops ioengine sync fsync fdatasync") {
			measured.options += d.option(j, name) + " "
		}
		if op != Trim {
			measured.flaw = d.flaw(j, key)
		}
		r.results[key] = append(r.results[key], measured)
		r.queueDepths[key] += depth
	}

	if measured, ok := j.Sync.syncResult(); ok {
		key := rowKey{group: group, op: Sync}
		measured.jobs = procs
		r.results[key] = append(r.results[key], measured)
		r.queueDepths[key] += int64(procs)
	}

	if idle {
		r.addNote("job %q made no request", j.Name)
	}
	return nil
}

// restraintOf returns what kept a job below the drive's limit, or "".
func (r *runBuilder) restraintOf(d *document, j *job, sides map[string]*directionResult, procs int) (restraint string) {
	const saturatedCPUPercent = 90
	if d.isText && !j.keptQueueFull(d.queueDepth(j)*int64(procs)) { // the text does not show a limit on the rate
		restraint = "the job did not keep its queue full"
	}
	if j.UserCPU+j.SystemCPU > saturatedCPUPercent {
		restraint = "the job was out of CPU"
	}
	if sides[Read].isActive() && sides[Write].isActive() {
		restraint = "the job mixed reads and writes"
		r.addNote("job %q mixed reads and writes, so each alone may be faster", j.Name)
	}
	if sides[Write].isActive() && d.hasOption(j, "sync", "fsync", "fdatasync") {
		restraint = "the job waited for syncs"
	}
	if d.hasOption(j, "rate_iops", "rate", "thinktime", "latency_target") {
		restraint = "the job limited its own rate"
		r.addNote("job %q limited its own rate, so the device may sustain more", j.Name)
	}
	return restraint
}

func (r *Run) addNote(format string, args ...any) {
	if n := fmt.Sprintf(format, args...); len(r.Notes) < 20 && !slices.Contains(r.Notes, n) {
		r.Notes = append(r.Notes, n)
	}
}

// buildRows builds r.Rows by summing the results of concurrent jobs with the same request type and size.
func (r *runBuilder) buildRows() {
	keys := slices.SortedFunc(maps.Keys(r.results), func(a, b rowKey) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(opOrder(a.op), opOrder(b.op)), cmp.Compare(a.size, b.size))
	})
	for _, key := range keys {
		row := Row{Group: key.group, Op: key.op, Size: key.size, MixedSizes: key.mixedSizes, Depth: r.queueDepths[key],
			Latency: mergeLatencies(r.results[key])}
		var devices []string
		for _, measured := range r.results[key] {
			devices = append(devices, measured.blockDevices...)
			row.options = measured.options
			row.Jobs += measured.jobs
			row.Rate += measured.rate
			row.Bandwidth += measured.bandwidth
			row.Flaw = cmp.Or(row.Flaw, measured.flaw)
			row.restraint = cmp.Or(row.restraint, measured.restraint)
			row.inflation = cmp.Or(row.inflation, measured.inflation)
			row.runtime, row.isPartial = measured.runtime, measured.isPartial
			if measured.rounds != nil {
				row.rounds = measured.rounds
			}
		}
		for _, written := range r.writtenByGroup[:key.group] {
			row.writtenBefore += written
		}

		slices.Sort(devices)
		row.drives = max(len(slices.Compact(devices)), 1)
		if row.drives > 1 {
			r.addNote("fio used %d devices at once; the profile has the share of one", row.drives)
		}
		if row.Flaw != "" {
			r.addNote("%s", row.Flaw)
		}
		r.Rows = append(r.Rows, row)

		what := key.op + "s"
		if key.size > 0 {
			what += " of " + units.Bytes(key.size).String()
		}
		switch {
		case row.Latency.Kind == "":
			r.addNote("fio recorded no latencies of %s (gtod_reduce, disable_clat, or all within the ramp time)", what)
		case row.Latency.Count < MinRequests:
			r.addNote("fio measured only %.0f %s: too few for percentiles", row.Latency.Count, what)
		case len(row.Latency.Quantiles) == 0:
			r.addNote("fio recorded no percentiles of %s (clat_percentiles=0)", what)
		}
	}
}

func opOrder(op string) int { return slices.Index([]string{Read, Write, Trim, Sync}, op) }

// nanoseconds converts a latency from fio's output to a duration, clamping values that are out of range.
func nanoseconds(ns float64) time.Duration {
	return time.Duration(min(max(ns, 0), math.MaxInt64/2))
}
