// Package fio parses the output of the storage benchmark fio: the requests of its jobs, their
// rates and their latencies. Package device turns the result into a device profile.
//
// Read returns only measured values. Anything that fio did not record is absent from the Run or
// listed in its Notes. A percentile that cannot be derived exactly from several jobs is a
// range.
//
// Start reading at Run. The supported format is that of fio 2.1 to 3.41 with
// --output-format=json or json+.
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

	"headroom/workloads/units"
)

// Run is what one run of fio measured.
type Run struct {
	Version string
	// Rows are sorted by Group, Op and Size.
	Rows []Row
	// Notes are sentences about what a reader of the figures must know.
	Notes []string
}

// Row is what jobs that ran at the same time measured of one kind of request
// at one size.
type Row struct {
	Group     int    // rows of one group ran at the same time, those of others before or after
	Op        string // Read, Write, Trim or Sync
	Size      int64  // bytes of a request, zero for Sync
	Mixed     bool   // the requests had several sizes, and Size is their mean
	Jobs      int    // processes that made them
	Depth     int64  // requests in flight, of all jobs together
	Rate      float64
	Bandwidth float64 // bytes per second
	Latency   Latency
}

// Names of the kinds of requests.
const (
	Read  = "read"
	Write = "write"
	Trim  = "trim"
	Sync  = "sync"
)

// Few requests support no percentile of interest: one of 100 is beyond p99.
const Few = 100

// maxJobs bounds the processes of one run; fio itself starts at most 4096.
const maxJobs = 4096

// run collects the parts of a Run while its jobs are read.
type run struct {
	Run
	parts map[key][]part
	depth map[key]int64
}

// key names the row that a part belongs to.
type key struct {
	group int
	op    string
	size  int64
	mixed bool
}

// Parse reads fio's output, which may stand among other text. If the text
// holds several documents, such as those of --status-interval, the last
// counts.
func Parse(text []byte) (*Run, error) {
	d, notes, err := find(text)
	if err != nil {
		return nil, err
	}
	jobs, err := d.jobs()
	if err != nil {
		return nil, err
	}
	r := &run{Run: Run{Version: d.Version, Notes: notes}, parts: map[key][]part{}, depth: map[key]int64{}}
	groups := phases(d, jobs)
	for i := range jobs {
		if err := r.job(d, &jobs[i], groups[i], processes(d, jobs, i)); err != nil {
			return nil, fmt.Errorf("job %q: %w", jobs[i].Name, err)
		}
	}
	r.rows()
	if len(r.Rows) == 0 {
		return nil, errors.New("fio made no request, or none after its ramp time: run it for longer (--runtime, --time_based)")
	}
	return &r.Run, nil
}

// jobs returns the jobs whose figures count: in client mode fio repeats the
// sum of all clients as one more job.
func (d *document) jobs() ([]job, error) {
	jobs := d.Jobs
	if len(jobs) == 0 {
		jobs = slices.DeleteFunc(slices.Clone(d.Clients), func(j job) bool { return len(d.Clients) > 1 && j.Name == "All clients" })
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

// phases numbers what ran at the same time: jobs whose starts lie in the first
// half of the run of the first of them.
func phases(d *document, jobs []job) []int {
	if slices.ContainsFunc(jobs, func(j job) bool { return j.Start == 0 }) {
		return groups(d, jobs)
	}
	var first []*job
	out := make([]int, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		together := func(f *job) bool { return max(j.Start, f.Start) <= min(j.Start+j.Runtime/2, f.Start+f.Runtime/2) }
		if out[i] = slices.IndexFunc(first, together); out[i] < 0 {
			out[i] = len(first)
			first = append(first, j)
		}
	}
	return out
}

// groups stands in for phases when fio does not tell the starts. fio counts a
// new group for each job that waits for the ones before it (stonewall);
// wait_for and startdelay make a job wait inside its group.
func groups(d *document, jobs []job) []int {
	var seen []string
	out := make([]int, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		name := fmt.Sprint(j.group(), " ", d.option(j, "wait_for"), " ", strings.Trim(d.option(j, "startdelay"), "0"))
		if out[i] = slices.Index(seen, name); out[i] < 0 {
			out[i] = len(seen)
			seen = append(seen, name)
		}
	}
	return out
}

// processes is how many processes an entry stands for: all of numjobs when it
// is the only one of its group, as with group_reporting, else one.
func processes(d *document, jobs []job, i int) int {
	entries := 0
	for k := range jobs {
		if jobs[k].group() == jobs[i].group() {
			entries++
		}
	}
	if entries > 1 {
		return 1
	}
	return int(d.number(&jobs[i], "numjobs", 1))
}

// job takes in one entry of the document.
func (r *run) job(d *document, j *job, group, procs int) error {
	if j.Failed > 0 {
		r.note("%v requests of job %q failed (%v) and are not included in the results", j.Failed, j.Name, syscall.Errno(j.First))
	}
	sides, err := j.sides(d)
	if err != nil {
		return err
	}
	depth, idle := d.depth(j)*int64(procs), true
	for _, op := range []string{Read, Write, Trim} {
		s := sides[op]
		if !s.active() {
			continue
		}
		idle = false
		p, err := s.part()
		if err != nil {
			return fmt.Errorf("%ss: %w", op, err)
		}
		k := key{group: group, op: op}
		k.size, k.mixed = s.size(d.blockSize(j, op))
		if k.size <= 0 {
			return fmt.Errorf("%ss: fio gives %v requests a second, but no bytes", op, p.rate)
		}
		p.jobs = procs
		r.parts[k] = append(r.parts[k], p)
		r.depth[k] += depth
	}
	if p, ok := j.Sync.flushes(); ok {
		k := key{group: group, op: Sync}
		p.jobs = procs
		r.parts[k] = append(r.parts[k], p)
		r.depth[k] += int64(procs)
	}
	if idle {
		r.note("job %q made no request", j.Name)
	}
	return nil
}

func (r *run) note(format string, args ...any) {
	if n := fmt.Sprintf(format, args...); len(r.Notes) < 20 && !slices.Contains(r.Notes, n) {
		r.Notes = append(r.Notes, n)
	}
}

// rows sums the parts of jobs that did the same at the same time.
func (r *run) rows() {
	keys := slices.SortedFunc(maps.Keys(r.parts), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(order(a.op), order(b.op)), cmp.Compare(a.size, b.size))
	})
	for _, k := range keys {
		row := Row{Group: k.group, Op: k.op, Size: k.size, Mixed: k.mixed, Depth: r.depth[k], Latency: merge(r.parts[k])}
		for _, p := range r.parts[k] {
			row.Jobs += p.jobs
			row.Rate += p.rate
			row.Bandwidth += p.bandwidth
		}
		r.Rows = append(r.Rows, row)
		what := k.op + "s"
		if k.size > 0 {
			what += " of " + units.Bytes(k.size).String()
		}
		switch {
		case row.Latency.Of == "":
			r.note("fio recorded no latencies of %s (gtod_reduce, disable_clat, or all within the ramp time)", what)
		case row.Latency.Count < Few:
			r.note("fio measured only %.0f %s: too few for percentiles", row.Latency.Count, what)
		case len(row.Latency.Quantiles) == 0:
			r.note("fio recorded no percentiles of %s (clat_percentiles=0)", what)
		}
	}
}

func order(op string) int { return slices.Index([]string{Read, Write, Trim, Sync}, op) }

// nanoseconds converts a latency of fio, which may be any number, to a
// duration.
func nanoseconds(ns float64) time.Duration {
	return time.Duration(min(max(ns, 0), math.MaxInt64/2))
}
