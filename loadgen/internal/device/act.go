package device

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ACT holds the results of act_storage or act_index, evaluated against latency limits.
type ACT struct {
	Unit time.Duration // unit of the histograms: a microsecond or a millisecond
	// Slices are consecutive. The last one may be Partial.
	Slices []ACTSlice
	// Stopped is the message with which ACT aborted. If it is set, the run failed regardless of the slices.
	// It is empty if ACT sustained the load.
	Stopped string
	Notes   []string // caveats about the results, as sentences for the user

	config map[string]float64 // the values from the log's configuration that Profile needs
	reads  actCounts          // read histogram of the whole run
}

// ACTSlice holds the results for the interval between two of ACT's reports.
type ACTSlice struct {
	FromSec, ToSec int64
	Reads          int64     // zero if imported from a table, which has only percentages
	Over           []float64 // fraction of reads that exceeded each limit
	Partial        bool      // shorter than a full slice, so it neither passes nor fails
	Passed         bool
}

// ACTSliceTime is the slice length that ACT uses to certify a device.
const ACTSliceTime = time.Hour

// actBuckets is the maximum number of buckets in an ACT histogram: one per power of two in 64 bits.
const actBuckets = 64

// actCounts is an ACT histogram. Bucket 0 counts latencies of up to one unit, and bucket n those above
// 2^(n-1) and up to 2^n units.
type actCounts [actBuckets]int64

func (c *actCounts) sum() (n int64) {
	for _, v := range c {
		n += v
	}
	return n
}

var (
	actReport    = regexp.MustCompile(`(?m)^\s*[Aa]fter \d+ sec`)
	actAfter     = regexp.MustCompile(`^[Aa]fter (\d+) sec`)
	actBucket    = regexp.MustCompile(`\((\d+): (\d+)\)`)
	actHistogram = regexp.MustCompile(`^([^()]*(?i:reads|writes))\b[^(]*(?:\((\d+) total\)|$)`)
	actHead      = regexp.MustCompile(`^(ACT version|Aerospike act|.*CONFIGURATION$|report-interval-sec|test-duration-sec)`)
)

// ImportACT parses ACT's log, or the table that act_latency.py produces from it, and checks each slice
// against limits. The limits must lie on bucket boundaries of ACT's histograms: 1, 2, 4 … ms.
func ImportACT(text []byte, slice time.Duration, limits []Limit) (*ACT, error) {
	for _, l := range limits {
		if _, err := l.bucket(time.Microsecond); err != nil {
			return nil, err
		}
	}
	if !actReport.Match(text) && actTableHead.Match(text) {
		return importACTTable(text, slice, limits)
	}
	r := actReader{slice: int64(slice / time.Second)}
	r.config = map[string]float64{}
	line := 0
	for rest := text; len(rest) > 0; {
		var l []byte
		l, rest, _ = bytes.Cut(rest, []byte("\n"))
		line++
		if err := r.line(strings.TrimSpace(string(l)), line); err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
	}
	return r.finish(limits)
}

// actReader parses a log line by line. The log's histograms are cumulative from the start of the run.
type actReader struct {
	ACT
	slice    int64 // slice length in seconds
	head     bool  // the log begins with the configuration
	duration int64 // configured test duration in seconds; zero if unknown
	seconds  []span

	at      int64 // time of the current report, in seconds
	began   int   // line on which the current report starts; zero before the first report
	reading bool  // the following lines belong to the read histogram
	total   int64 // total reads stated in the current report; -1 if it states none
	now     actCounts
	last    actCounts // histogram of the last complete report
	lastAt  int64
	base    actCounts // histogram at the start of the current slice
	baseAt  int64
	whole   int // number of complete reports
}

// span is a slice that has not yet been checked against the limits.
type span struct {
	from, to int64
	reads    actCounts
	partial  bool
}

func (r *actReader) line(line string, number int) error {
	if m := actAfter.FindStringSubmatch(line); m != nil {
		if err := r.report(); err != nil {
			return err
		}
		at, err := strconv.ParseInt(m[1], 10, 32)
		if err != nil || at <= r.at && r.began > 0 {
			return fmt.Errorf("%q follows the report after %d s: the file holds two runs; save each as a separate file", clip(line), r.at)
		}
		r.at, r.began, r.reading, r.total, r.now = at, number, false, -1, actCounts{}
		return nil
	}
	switch {
	case strings.HasPrefix(line, "ERROR") && r.Stopped == "", strings.Contains(line, "test stopped") && !strings.Contains(r.Stopped, "test stopped"):
		r.Stopped = strings.TrimPrefix(r.Stopped+"; "+clip(line), "; ")
		return nil
	case strings.HasPrefix(line, "("):
		return r.buckets(line)
	case r.began == 0:
		return r.configuration(line)
	}
	if m := actHistogram.FindStringSubmatch(line); m != nil {
		if r.reading = strings.EqualFold(m[1], "reads"); r.reading {
			r.total = -1
			if m[2] != "" {
				r.total, _ = strconv.ParseInt(m[2], 10, 64) // on overflow, the total will not match the buckets
			}
			r.named(line)
		}
	}
	return nil
}

// configuration parses a line that precedes the first report.
func (r *actReader) configuration(line string) error {
	r.head = r.head || actHead.MatchString(line)
	key, value, _ := strings.Cut(line, ":")
	value = strings.TrimSpace(value)
	switch key {
	case "microsecond-histograms":
		r.Unit = time.Millisecond
		if strings.HasPrefix(value, "y") {
			r.Unit = time.Microsecond
		}
	case "num-devices", "record-bytes", "large-block-op-kbytes", "internal-read-reqs-per-sec", "internal-write-reqs-per-sec",
		"large-block-reads-per-sec", "large-block-writes-per-sec", "service-thread-reads-per-sec", "cache-thread-reads-and-writes-per-sec":
		if v, err := strconv.ParseFloat(value, 64); err == nil && v >= 0 && v < 1e12 {
			r.config[key] = v
		}
	case "test-duration-sec":
		r.duration, _ = strconv.ParseInt(value, 10, 64) // zero means unknown
	}
	return nil
}

// named sets r.Unit from a histogram's heading, where old versions print the unit.
func (r *actReader) named(line string) {
	switch {
	case strings.HasSuffix(line, "usec") || strings.HasSuffix(line, "us"):
		r.Unit = time.Microsecond
	case strings.HasSuffix(line, "msec") || strings.HasSuffix(line, "ms"):
		r.Unit = time.Millisecond
	}
}

func (r *actReader) buckets(line string) error {
	if !r.reading || r.began == 0 {
		return nil
	}
	for _, m := range actBucket.FindAllStringSubmatch(line, -1) {
		i, err := strconv.Atoi(m[1])
		n, err2 := strconv.ParseInt(m[2], 10, 64)
		if errors.Join(err, err2) != nil || i >= actBuckets || n > 1<<56 {
			return fmt.Errorf("%q is not a histogram bucket", m[0])
		}
		r.now[i] = n
	}
	return nil
}

// report validates and records the report that has just ended.
func (r *actReader) report() error {
	if r.began == 0 || r.total < 0 && r.now.sum() == 0 {
		return nil // no report yet, or a report without reads
	}
	if r.total >= 0 && r.now.sum() != r.total {
		return fmt.Errorf("the report after %d s in line %d announces %d reads and lists %d: lines are missing; give the whole log", r.at, r.began, r.total, r.now.sum())
	}
	if r.whole++; r.whole == 1 && r.at > r.slice {
		// The start of the log is missing, so the reads that the first report counts happened at unknown
		// times.
		r.Notes = append(r.Notes, fmt.Sprintf("the log begins after %d s of the run: slices are counted from there", r.at))
		r.base, r.baseAt = r.now, r.at
	}
	for i := range r.now {
		if r.now[i] < r.last[i] {
			return fmt.Errorf("the counts after %d s are lower than those before: the file holds two runs; save each as a separate file", r.at)
		}
	}
	r.last, r.lastAt = r.now, r.at
	if r.at >= r.baseAt+r.slice {
		r.cut(false)
	}
	return nil
}

// cut ends the current slice at the last complete report.
func (r *actReader) cut(partial bool) {
	s := span{from: r.baseAt, to: r.lastAt, partial: partial, reads: r.last}
	for i := range s.reads {
		s.reads[i] -= r.base[i]
	}
	r.seconds = append(r.seconds, s)
	r.base, r.baseAt = r.last, r.lastAt
}

// finish checks the slices against limits and returns the result.
func (r *actReader) finish(limits []Limit) (*ACT, error) {
	if err := r.report(); err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("the report after %d s is cut off and does not count", r.at))
	}
	switch {
	case r.began == 0 && r.Stopped != "":
		return nil, fmt.Errorf("ACT ended before its first report: %s", r.Stopped)
	case r.began == 0:
		return nil, errors.New("no line \"after N sec:\": give the output of act_storage or act_index, or the table that act_latency.py makes of it")
	case r.whole == 0 && r.Stopped == "":
		return nil, errors.New("no report has a histogram \"reads\", which is needed to evaluate a device: run ACT with read-reqs-per-sec above zero")
	}
	if r.lastAt > r.baseAt {
		r.cut(true)
	}
	if len(r.seconds) == 0 && r.Stopped == "" {
		return nil, fmt.Errorf("the only report is that after %d s, and its counts start before the log does: give a log that includes a later report", r.at)
	}
	if r.Stopped == "" && r.lastAt < r.duration {
		r.Notes = append(r.Notes, fmt.Sprintf("the log ends after %d of %d s: the run was not finished", r.lastAt, r.duration))
	}
	if err := r.unit(); err != nil {
		return nil, err
	}
	for _, s := range r.seconds {
		judged, err := s.judge(r.Unit, limits)
		if err != nil && r.Stopped == "" {
			return nil, err
		} else if err == nil {
			r.Slices = append(r.Slices, judged)
		}
	}
	r.reads = r.last
	return &r.ACT, nil
}

// unit determines the histograms' unit if the log did not state it. A log with its header defaults to
// milliseconds. Without the header, any read in bucket 0 implies milliseconds, because no device responds
// within a microsecond.
func (r *actReader) unit() error {
	if r.Unit == 0 && (r.head || r.last[0] > 0 || r.whole == 0) {
		r.Unit = time.Millisecond
	}
	if r.Unit == 0 {
		return errors.New("the log's header is missing, so its histograms may be in milliseconds or microseconds: " +
			"write the line \"microsecond-histograms: yes\" (or no) at the top, as in the run's configuration")
	}
	return nil
}

// judge computes the fraction of reads that exceeded each limit, and whether the slice passed.
func (s *span) judge(unit time.Duration, limits []Limit) (ACTSlice, error) {
	out := ACTSlice{FromSec: s.from, ToSec: s.to, Reads: s.reads.sum(), Partial: s.partial}
	if out.Reads == 0 {
		return out, fmt.Errorf("no read ended from second %d to %d: either the load had no reads, or the device stalled", s.from, s.to)
	}
	for _, l := range limits {
		first, err := l.bucket(unit)
		if err != nil {
			return out, err
		}
		over := int64(0)
		for _, n := range s.reads[first:] {
			over += n
		}
		out.Over = append(out.Over, float64(over)/float64(out.Reads))
	}
	out.judge(limits)
	return out, nil
}

func (s *ACTSlice) judge(limits []Limit) {
	s.Passed = !s.Partial
	for i, l := range limits {
		s.Passed = s.Passed && s.Over[i] < l.Share
	}
}

// bucket returns the first bucket above the limit. It allows 5 % of slack, because in microsecond histograms
// the boundary for 1 ms is 1,024 us, and that for 1 s is 1,048,576 us.
func (l Limit) bucket(unit time.Duration) (int, error) {
	for i := range actBuckets - 1 {
		if end := unit << i; end >= l.Over {
			if float64(end) > 1.05*float64(l.Over) {
				break
			}
			return i + 1, nil
		}
	}
	return 0, fmt.Errorf("--limit %v: ACT's buckets are powers of two (1ms, 2ms, 4ms, 8ms …); give one of them", l)
}

// Worst returns the index of the complete slice with the highest ratio of slow reads to those that a limit
// allows, or -1 if there is no complete slice.
func (a *ACT) Worst(limits []Limit) int {
	worst, most := -1, -1.0
	for i := range a.Slices {
		for k, l := range limits {
			if b := a.Slices[i].Over[k] / l.Share; b > most && !a.Slices[i].Partial {
				worst, most = i, b
			}
		}
	}
	return worst
}

// Passed reports whether ACT sustained the load, at least one slice is complete, and every complete slice met
// the limits.
func (a *ACT) Passed() bool {
	return a.Stopped == "" && slices.ContainsFunc(a.Slices, func(s ACTSlice) bool { return !s.Partial }) &&
		!slices.ContainsFunc(a.Slices, func(s ACTSlice) bool { return !s.Partial && !s.Passed })
}

// TooFewThreads reports whether ACT stopped because its own threads could not send the load.
func (a *ACT) TooFewThreads() bool { return strings.Contains(a.Stopped, "requested load") }

// clip truncates a line for use in a message.
func clip(s string) string { return cut(s, 100) }
