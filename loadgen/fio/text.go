package fio

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These patterns match the lines of fio's text output, after runs of white space have become one space:
//
//	a: (g=0): rw=randread, bs=(R) 4096B-4096B, (W) 4096B-4096B, (T) 4096B-4096B, ioengine=libaio, iodepth=32
//	a: (groupid=0, jobs=4): err= 0: pid=812: Mon Jan 4 10:00:00 2027
//	read: IOPS=12.3k, BW=48.0MiB/s (50.3MB/s)(480MiB/10001msec)
//	read : io=480.00MB, bw=49147KB/s, iops=12286, runt= 10001msec          (fio 2)
//	clat (usec): min=45, max=12345, avg=77.70, stdev=9.10
//	clat percentiles (usec):
//	| 1.00th=[ 55], 5.00th=[ 58],
//	nvme0n1: ios=122880/4, merge=0/0, ticks=9000/1, in_queue=9001, util=99.00%
var (
	headerLine      = regexp.MustCompile(`^(?:<.*> )?(.*): \(g=(\d+)\): rw=(\w+), bs=(.*), ioengine=([^,]+), iodepth=(\d+)`)
	jobLine         = regexp.MustCompile(`^(.*): \(groupid=(\d+), jobs=(\d+)\): err= ?(\d+)`)
	directionLine   = regexp.MustCompile(`^(read|write|trim|mixed) ?: (?:IOPS|io)=`)
	ratesLine       = regexp.MustCompile(`IOPS=(?P<iops>[^,]+), BW=.*\((?P<bytes>\S+)/(?P<ms>\d+)msec\)`)
	oldRatesLine    = regexp.MustCompile(`io=(?P<bytes>[^,]+), bw=[^,]+, iops=(?P<iops>[^,]+), runt= ?(?P<ms>\d+)msec`)
	latencyLine     = regexp.MustCompile(`^(clat|lat|sync) \(([num]sec)\): min=([^,]+), max=([^,]+), avg=([^,]+),`)
	percentilesLine = regexp.MustCompile(`^(.*) percentiles \(([num]sec)\):`)
	percentileCell  = regexp.MustCompile(`([\d.]+)th=\[ ?(\d+)\]`)
	cpuLine         = regexp.MustCompile(`^cpu : usr=([\d.]+)%, sys=([\d.]+)%`)
	depthsLine      = regexp.MustCompile(`^IO depths : 1=([\d.]+)%`)
	issuedLine      = regexp.MustCompile(`^issued(?: rwts?| r/w/d)? ?: total=(?:r=)?(\d+)[,/](?:w=)?(\d+)[,/](?:d=)?(\d+)(?:,(\d+))?,? short`)
	errorsLine      = regexp.MustCompile(`^errors : total=(\d+), first_error=(\d+)`)
	diskLine        = regexp.MustCompile(`^(\S+): ios=(\d+)/(\d+),.* merge=(\d+)/(\d+), ticks`)
	versionLine     = regexp.MustCompile(`^fio-\d\S*$`)

	blockSizeRange = regexp.MustCompile(`([\d.]+\w*)-([\d.]+\w*)`)
	quantityText   = regexp.MustCompile(`^ ?(\d+(?:\.\d+)?) ?([kKMGTP]?)(i?)B? ?$`)

	nanosecondsPer = map[string]lenientNumber{"nsec": 1, "usec": 1e3, "msec": 1e6}
)

// textMarker occurs in the results of each job in fio's text output.
const textMarker = ": (groupid="

// textParser turns fio's text output into the document that its JSON output would have been.
type textParser struct {
	doc         *document
	headers     map[string]options // the options that the text shows, by the group and the name of a job
	hasSummary  bool               // the lines about the jobs have ended
	earlierRuns int
	err         error // the first error of the current line

	job            *job
	direction      *directionResult
	percentiles    *latencyStats // receives the lines of percentiles; nil for those that are not needed
	percentileUnit lenientNumber // in nanoseconds
}

// parseText returns the last run in fio's text output, and notes about the rest. It skips all other lines.
func parseText(text []byte) (_ *document, notes []string, _ error) {
	p := &textParser{doc: &document{isText: true}, headers: map[string]options{}}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimLeft(line, "> ") // a mail or a forum quotes its lines
		p.readLine(strings.Join(strings.Fields(line), " "))
		if p.err != nil {
			return nil, nil, fmt.Errorf("line %d: %w", i+1, p.err)
		}
	}

	notes = []string{"fio's text output is rounded and omits most options; --output-format=json+ gives a better profile"}
	if !p.hasSummary {
		notes = append(notes, "the output ends before its summary, so jobs may be missing")
	}
	p.doc.nameDrives()
	return p.doc, append(notes, earlierRunsNotes(p.earlierRuns)...), nil
}

func (p *textParser) readLine(line string) {
	var m []string
	matches := func(pattern *regexp.Regexp) bool {
		m = pattern.FindStringSubmatch(line)
		return m != nil
	}

	switch {
	case matches(headerLine):
		p.readHeader(m)
	case matches(versionLine):
		p.doc.Version = line
	case matches(jobLine):
		p.beginJob(m)
	case strings.HasPrefix(line, "Run status group"):
		p.hasSummary, p.job = true, nil
	case matches(diskLine):
		p.doc.Disks = append(p.doc.Disks, diskCounters{Name: m[1],
			Reads: p.number(m[2]), Writes: p.number(m[3]), ReadMerges: p.number(m[4]), WriteMerges: p.number(m[5])})
	case p.job == nil:
	case matches(directionLine):
		p.readRates(m[1], line)
	case strings.HasPrefix(line, "fsync/fdatasync"):
		p.direction = &p.job.Sync
		p.job.Options["fsync"] = "1"
	case matches(latencyLine) && p.direction != nil:
		unit := nanosecondsPer[m[2]]
		mean := unit * p.number(m[5]) // it has more digits than the extremes
		*p.latencyOf(m[1]) = &latencyStats{Min: min(unit*p.number(m[3]), mean), Max: max(unit*p.number(m[4]), mean), Mean: mean,
			Percentiles: map[string]lenientNumber{}, rounding: unit}
	case matches(percentilesLine) && p.direction != nil:
		p.percentiles, p.percentileUnit = *p.latencyOf(m[1]), nanosecondsPer[m[2]]
	case matches(percentileCell) && p.percentiles != nil:
		p.percentiles.rounding = max(p.percentiles.rounding, p.percentileUnit)
		for _, cell := range percentileCell.FindAllStringSubmatch(line, -1) {
			p.percentiles.Percentiles[cell[1]] = p.percentileUnit * p.number(cell[2])
		}
	case matches(cpuLine):
		p.job.UserCPU, p.job.SystemCPU = p.number(m[1]), p.number(m[2])
	case matches(depthsLine):
		p.job.QueueDepthPct = map[string]lenientNumber{"1": p.number(m[1])}
	case matches(issuedLine):
		p.readTotals(m[1:])
	case matches(errorsLine):
		p.job.FailedRequests, p.job.FirstErrno = p.number(m[1]), p.number(m[2])
	}
}

// readHeader reads the line with which fio announces a job. After results, it begins another run.
func (p *textParser) readHeader(m []string) {
	if len(p.doc.Jobs) > 0 {
		*p = textParser{doc: &document{isText: true}, headers: map[string]options{}, earlierRuns: p.earlierRuns + 1}
	}

	// The line has a range of sizes for each direction.
	o := options{"rw": m[3], "ioengine": m[5], "iodepth": m[6]}
	var sizes []string
	for _, r := range blockSizeRange.FindAllStringSubmatch(m[4], -1) {
		sizes = append(sizes, fmt.Sprint(int64(p.quantity(r[1], !strings.Contains(m[4], "(R)")))))
		if r[1] != r[2] {
			o["bsrange"] = r[0]
		}
	}
	o["bs"] = strings.Join(sizes, ",")
	p.headers[m[2]+" "+m[1]] = o
}

// beginJob reads the first line of a job's results.
func (p *textParser) beginJob(m []string) {
	if p.hasSummary { // with --status-interval, later results replace the earlier ones
		p.hasSummary, p.doc.Jobs, p.doc.Disks = false, nil, nil
	}
	p.job, p.direction, p.percentiles = nil, nil, nil
	if m[1] == allClients {
		return
	}

	header := p.headers[m[2]+" "+m[1]]
	if header == nil {
		p.err = fmt.Errorf("the results of job %.40q lack the line that says what it did (rw=…, bs=…); import the whole output", m[1])
		return
	}
	j := job{Name: m[1], Group: new(p.number(m[2])), Error: p.number(m[4]), Options: maps.Clone(header)}
	j.Options["numjobs"] = m[3]
	p.doc.Jobs = append(p.doc.Jobs, j)
	p.job = &p.doc.Jobs[len(p.doc.Jobs)-1]
}

// readRates reads the first line of a direction's results.
func (p *textParser) readRates(direction, line string) {
	pattern := ratesLine
	if !strings.Contains(line, "IOPS=") {
		pattern = oldRatesLine
	}
	m := pattern.FindStringSubmatch(line)
	if m == nil {
		p.err = fmt.Errorf("the rates of the %ss are incomplete", direction)
		return
	}

	bytes := p.quantity(m[pattern.SubexpIndex("bytes")], pattern == oldRatesLine)
	p.direction = map[string]*directionResult{Read: &p.job.Read, Write: &p.job.Write, Trim: &p.job.Trim, "mixed": &p.job.Mixed}[direction]
	*p.direction = directionResult{Bytes: bytes, KBytes: new(bytes / 1024),
		IOPS: p.number(m[pattern.SubexpIndex("iops")]), Runtime: p.number(m[pattern.SubexpIndex("ms")])}
	p.direction.Total = p.direction.IOPS * p.direction.Runtime / 1000 // readTotals has the exact number
}

// readTotals reads the exact numbers of reads, writes, trims and syncs, which replace the rounded rates.
func (p *textParser) readTotals(totals []string) {
	j := p.job
	j.Sync.Total = p.number(cmp.Or(totals[3], "0"))
	for i, side := range []*directionResult{&j.Read, &j.Write, &j.Trim} {
		// The total of an old release includes the ramp time, and then contradicts the rate.
		total := p.number(totals[i])
		exact := 1000 * total / side.Runtime
		if side.Runtime == 0 || math.Abs(float64(exact-side.IOPS)) > 1+0.01*float64(side.IOPS) {
			continue
		}

		side.Total, side.IOPS = total, exact
		if size, isMixed := side.requestSize(p.doc.blockSize(j, []string{Read, Write, Trim}[i])); !isMixed {
			side.Bytes = side.Total * lenientNumber(size)
		}
	}
}

// latencyOf returns the field of the current direction for a kind of latency. Kinds that are not needed get a new one.
func (p *textParser) latencyOf(kind string) **latencyStats {
	switch kind {
	case "clat":
		return &p.direction.Clat
	case "lat", "sync":
		return &p.direction.Lat
	}
	return new(*latencyStats)
}

// number parses a number such as 12.3k.
func (p *textParser) number(text string) lenientNumber { return p.quantity(text, false) }

// quantity parses a number or a size, such as 48.0MiB. fio 2 writes binary prefixes without the i.
func (p *textParser) quantity(text string, isBinary bool) lenientNumber {
	m := quantityText.FindStringSubmatch(text)
	if m == nil {
		p.err = cmp.Or(p.err, fmt.Errorf("%.40q is not a number as fio writes it", text))
		return 0
	}

	v, err := strconv.ParseFloat(m[1], 64)
	p.err = cmp.Or(p.err, err)
	base := 1000.0
	if isBinary || m[3] != "" {
		base = 1024
	}
	return lenientNumber(v * math.Pow(base, float64(slices.Index([]string{"", "K", "M", "G", "T", "P"}, strings.ToUpper(m[2])))))
}

// nameDrives stands in for the option filename, if the counters show that the jobs used several separate drives.
func (d *document) nameDrives() {
	var paths []string
	for _, disk := range d.Disks {
		if liesAboveDrives(disk.Name) {
			return
		}
		paths = append(paths, "/dev/"+disk.Name)
	}
	if len(paths) > 1 {
		d.Global = options{"filename": strings.Join(paths, ":")}
	}
}

// keptQueueFull reports whether a job had about depth requests in flight, by Little's law. It is true without latencies.
func (j *job) keptQueueFull(depth int64) bool {
	const minShare = 0.8
	inFlight := 0.0
	for _, side := range []*directionResult{&j.Read, &j.Write, &j.Trim, &j.Mixed} {
		if side.Lat != nil {
			inFlight += float64(side.IOPS*side.Lat.Mean) / 1e9
		}
	}
	return inFlight == 0 || inFlight >= minShare*float64(depth)
}
