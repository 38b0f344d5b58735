package convert

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads"
	"headroom/workloads/keys"
	"headroom/workloads/strict"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// property is a line of a .properties file.
type property struct {
	line       int
	key, value string
}

// ycsbConverter holds the state of the conversion of one file.
type ycsbConverter struct {
	file           string
	props          map[string]property
	usedProperties map[string]bool
	notes          []Note
	err            error
}

// ErrNoRecordCount rejects a workload of YCSB that lacks only its number of records.
var ErrNoRecordCount = errors.New("no number of records: add recordcount=N, which YCSB may have received on its command line")

// ycsbLinePattern matches a line that sets one of YCSB's properties. Java also accepts a colon, as in YAML, so that
// counts only after names which no other file has.
var ycsbLinePattern = regexp.MustCompile(`(?im)^\s*((` + strings.Join(knownProperties, "|") + `)\s*=|(record|operation)count\s*:)`)

// IsYCSB reports whether a file looks like a workload of YCSB, whose own files have no extension.
func IsYCSB(name string, text []byte) bool {
	return strings.EqualFold(filepath.Ext(name), ".properties") || ycsbLinePattern.Match(text)
}

// YCSBProperties converts a workload of YCSB (CoreWorkload) or go-ycsb. YCSB's defaults apply to missing properties.
// With ErrNoRecordCount, the workload and the notes are otherwise complete.
func YCSBProperties(name string, text []byte) (*workloads.Workload, []Note, error) {
	list, err := parseProperties(name, text)
	if err != nil {
		return nil, nil, err
	}
	if len(list) == 0 {
		return nil, nil, fmt.Errorf("%s: no property: want lines such as recordcount=1000", name)
	}
	w, err := baseWorkload(name)
	if err != nil {
		return nil, nil, err
	}

	y := &ycsbConverter{file: name, props: map[string]property{}, usedProperties: map[string]bool{}}
	y.addProperties(list)
	class := y.value("workload", "site.ycsb.workloads.CoreWorkload")
	if !strings.HasSuffix(class, "CoreWorkload") && class != "core" {
		y.fail("workload", "%q: only CoreWorkload can be converted", class)
		return nil, nil, y.err
	}

	y.convertRecords(w)
	y.convertMix(w)
	y.convertKeys(w)
	y.convertSizes(w)
	y.convertFields(w)
	if w.Mix[workloads.Scan] > 0 {
		y.convertScans(w)
	}
	y.convertRunDefaults(&w.Test)
	if w.Records == 0 && y.err == nil {
		y.err = fmt.Errorf("%s: %w", name, ErrNoRecordCount)
	}

	// Each property that no step has read gets one note, even if the file repeats it.
	for _, p := range list {
		if !y.usedProperties[p.key] {
			y.usedProperties[p.key] = true
			y.addNote(p.key, Dropped, "%s", unsupportedReason(p.key))
		}
	}
	return w, y.notes, y.err
}

// addProperties stores the properties, keeping the last value of a repeated property. It matches known names
// case-insensitively, although YCSB ignores a name in the wrong case.
func (y *ycsbConverter) addProperties(list []property) {
	for i := range list {
		p := &list[i]
		if lower := strings.ToLower(p.key); lower != p.key && slices.Contains(knownProperties, lower) {
			y.props[lower] = *p
			y.addNote(lower, Approximated, "taken as %s; YCSB itself ignores the name %s", lower, p.key)
			p.key = lower
		} else if old, twice := y.props[p.key]; twice {
			y.addNote(old.key, Dropped, "overridden by line %d", p.line)
		}
		y.props[p.key] = *p
	}
}

func (y *ycsbConverter) addNote(key string, kind NoteKind, format string, args ...any) {
	y.notes = append(y.notes, Note{Line: y.props[key].line, Key: key, Kind: kind, Text: fmt.Sprintf(format, args...)})
}

// fail keeps the first error, with the line of its property.
func (y *ycsbConverter) fail(key, format string, args ...any) {
	if y.err == nil {
		y.err = errors.New(text.ShortenQuotes(fmt.Sprintf("%s:%d: %s: %s", y.file, y.props[key].line, key, fmt.Sprintf(format, args...))))
	}
}

func (y *ycsbConverter) value(key, fallback string) string {
	y.usedProperties[key] = true
	if p, ok := y.props[key]; ok {
		return p.value
	}
	return fallback
}

func (y *ycsbConverter) has(key string) bool {
	_, ok := y.props[key]
	return ok
}

// readNumber reads a property that must be a number of at least 0.
func (y *ycsbConverter) readNumber(key string, fallback float64) float64 {
	text := y.value(key, "")
	if !y.has(key) {
		return fallback
	}
	v, err := units.ParseNumber(text)
	if err != nil {
		y.fail(key, "%v", err)
	} else if v < 0 {
		y.fail(key, "%v, want at least 0", v)
	}
	return v
}

// readCount reads a property that must be a whole number and not below the given minimum.
func (y *ycsbConverter) readCount(key string, fallback, least int64) int64 {
	text := y.value(key, "")
	if !y.has(key) {
		return fallback
	}
	n, err := units.ParseCount(text)
	if err != nil {
		y.fail(key, "%v", err)
	} else if n < least {
		y.fail(key, "%d, want at least %d", n, least)
	}
	return n
}

// readBool parses a boolean as Java does: "true" in any case is true, and everything else is false.
func (y *ycsbConverter) readBool(key string, fallback bool) bool {
	v := y.value(key, strconv.FormatBool(fallback))
	if !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
		y.addNote(key, Approximated, "YCSB takes %.40q for false", v)
	}
	return strings.EqualFold(v, "true")
}

// convertRecords converts the range of records that this file loads and uses.
func (y *ycsbConverter) convertRecords(w *workloads.Workload) {
	all := y.readCount("recordcount", 0, 0)
	start := y.readCount("insertstart", 0, 0)
	part := y.readCount("insertcount", max(all-start, 0), 0)
	if all > 0 && (start+part > all || start >= all) {
		key := ifElse(y.has("insertcount"), "insertcount", "insertstart")
		y.fail(key, "records %d to %d of a recordcount of %d: YCSB also rejects that", start, start+part, all)
	}

	w.Records = part
	if y.has("insertstart") && start > 0 {
		y.addNote("insertstart", Approximated,
			"the %d records from %d on are those from 0 on here; --shard I/N divides records among several generators",
			w.Records, start)
	}
	if y.has("insertcount") && part != all {
		y.addNote("insertcount", Approximated, "%d of the %d records of recordcount, which are loaded and used here", part, all)
	}
}

// convertMix sets the mix from the proportions. As in YCSB, they are weights and need not sum to 1.
func (y *ycsbConverter) convertMix(w *workloads.Workload) {
	weights := []struct {
		key      string
		op       workloads.Op
		fallback float64
	}{
		{"readproportion", workloads.Get, 0.95},
		{"updateproportion", workloads.Update, 0.05},
		{"insertproportion", workloads.Insert, 0},
		{"scanproportion", workloads.Scan, 0},
		{"readmodifywriteproportion", workloads.ReadModifyWrite, 0},
		{"deleteproportion", workloads.Delete, 0},
	}

	sum := 0.0
	for _, p := range weights {
		w.Mix[p.op] = y.readNumber(p.key, p.fallback)
		sum += w.Mix[p.op]
	}
	for op := range w.Mix {
		w.Mix[op] = math.Round(w.Mix[op]/max(sum, 1e-9)*1e10) / 1e8 // percent, rounded to eight decimals
	}

	if w.Mix[workloads.ReadModifyWrite] > 0 {
		y.addNote("readmodifywriteproportion", Approximated, "timed as one operation; YCSB also counts its two parts under READ and UPDATE")
	}
}

func (y *ycsbConverter) convertKeys(w *workloads.Workload) {
	w.Keys.Exponent = 0.99
	switch d := strings.ToLower(y.value("requestdistribution", "uniform")); d {
	case "zipfian":
		w.Keys.Distribution = keys.YCSBZipfian
	case "uniform", "latest", "sequential":
		w.Keys.Distribution = d
	case "hotspot":
		w.Keys.Distribution = d
		w.Keys.HotFraction = y.readNumber("hotspotdatafraction", 0.2)
		w.Keys.HotShare = y.readNumber("hotspotopnfraction", 0.8)
		y.addNote("requestdistribution", Approximated, "the hot keys are spread over the key space instead of being the first keys")
	case "exponential":
		w.Keys.Distribution = d
		w.Keys.Percentile = y.readNumber("exponential.percentile", 95)
		w.Keys.Fraction = y.readNumber("exponential.frac", 0.8571428571)
	default:
		y.fail("requestdistribution", "%q is none of uniform, zipfian, latest, hotspot, sequential, exponential", d)
	}

	if w.Keys.Distribution == "latest" {
		y.addNote("requestdistribution", Approximated,
			"YCSB approximates the zipfian of latest (its third rank is 17 %% too hot); here it is exact")
	}
}

func (y *ycsbConverter) convertSizes(w *workloads.Workload) {
	fields := y.readCount("fieldcount", 10, 1)
	length := y.readCount("fieldlength", 100, 1)
	least := y.readCount("minfieldlength", 1, 0)

	// The factors are checked too, because their product may overflow.
	if fields > workloads.MaxValueSize || length > workloads.MaxValueSize || fields*length > workloads.MaxValueSize {
		y.fail("fieldlength", "%d fields of %d bytes, a value has at most %v", fields, length, units.Bytes(workloads.MaxValueSize))
		return
	}

	w.ValueSize = workloads.FixedSize(units.Bytes(fields * length))
	d := strings.ToLower(y.value("fieldlengthdistribution", "constant"))
	switch {
	case d == "constant":
	case d != "uniform" && d != "zipfian":
		y.fail("fieldlengthdistribution",
			"%.40q cannot be converted: use constant, uniform or zipfian, and then set value-size to histogram(SIZE:WEIGHT,…)", d)
	case least > length:
		y.fail("minfieldlength", "%d is above the fieldlength of %d", least, length)
	case y.err != nil: // the counts may be invalid, so they must not reach the simulation
	case d == "uniform" && fields == 1:
		w.ValueSize = workloads.Size{Kind: d, Min: units.Bytes(max(least, 1)), Max: units.Bytes(length)}
	default:
		w.ValueSize = recordSizeDistribution(int(fields), least, length, d == "zipfian")
		y.addNote("fieldlengthdistribution", Approximated,
			"the %d fields of a record have equal lengths; the distribution of their total is a histogram with a mean of %.0f bytes",
			fields, w.ValueSize.Mean())
	}
}

// convertFields makes the records hashes, and selects the operations on one field or on all of them.
func (y *ycsbConverter) convertFields(w *workloads.Workload) {
	n := y.readCount("fieldcount", 10, 1)
	readAll := y.readBool("readallfields", true)
	writeAll := y.readBool("writeallfields", false)

	largest := int64(w.ValueSize.Max)
	if n > workloads.MaxFields || largest < n || largest+n*workloads.FieldOverhead > workloads.MaxValueSize {
		y.addNote("fieldcount", Approximated, "a hash cannot hold these %d fields, so they are one value of %v that is read and written whole",
			n, w.ValueSize)
		return
	}
	w.Fields = int(n)
	y.addNote("fieldcount", UseFlag,
		"--set fields=0 for plain values, which memcached needs; the %d fields are a hash in Redis and bins in Headroom and Aerospike", n)

	if !readAll {
		w.Mix[workloads.GetField] = w.Mix[workloads.Get]
		w.Mix[workloads.Get] = 0
	}
	if writeAll {
		w.Mix[workloads.Put] = w.Mix[workloads.Update]
		w.Mix[workloads.Update] = 0
	}

	if !readAll && w.Mix[workloads.ReadModifyWrite]+w.Mix[workloads.Scan] > 0 {
		y.addNote("readallfields", Approximated, "scans and read-modify-writes read all fields")
	}
	if writeAll && n > 1 && w.Mix[workloads.ReadModifyWrite] > 0 {
		y.addNote("writeallfields", Approximated, "a read-modify-write writes one field")
	}
}

const (
	// numSizeBuckets and numFieldSamples set the resolution and the cost of recordSizeDistribution.
	numSizeBuckets  = 32
	numFieldSamples = 1 << 20
)

// recordSizeDistribution returns the size distribution of records with the given number of fields, each from least to
// most bytes long. It simulates records with a fixed seed, sorts them by size and splits them into equally large
// groups. The mean size of each group becomes a bucket of the histogram.
func recordSizeDistribution(fields int, least, most int64, zipfian bool) workloads.Size {
	r := rand.New(rand.NewPCG(1, 1))
	span := uint64(most - least + 1)
	zipf := keys.NewZipf(span, 0.99)
	perBar := max(1, numFieldSamples/fields/numSizeBuckets)
	totals := make([]int64, numSizeBuckets*perBar)
	for i := range totals {
		for range fields {
			if zipfian {
				totals[i] += least + int64(zipf.Rank(r)) - 1
			} else {
				totals[i] += least + int64(r.Uint64N(span))
			}
		}
	}

	slices.Sort(totals)
	size := workloads.Size{Kind: "histogram"}
	for quantile := range slices.Chunk(totals, perBar) {
		sum := 0.0
		for _, total := range quantile {
			sum += float64(total)
		}
		size.Max = units.Bytes(max(1, math.Round(sum/float64(perBar))))
		if len(size.Bars) == 0 || size.Bars[len(size.Bars)-1].Size != size.Max {
			size.Bars = append(size.Bars, workloads.SizeBucket{Size: size.Max})
		}
		size.Bars[len(size.Bars)-1].Weight++
	}
	size.Min = size.Bars[0].Size
	return size
}

func (y *ycsbConverter) convertScans(w *workloads.Workload) {
	least := y.readCount("minscanlength", 1, 1)
	most := y.readCount("maxscanlength", 1000, 1)
	switch d := y.value("scanlengthdistribution", "uniform"); {
	case least != 1:
		y.fail("minscanlength", "%d cannot be converted: scan lengths are uniform from 1", least)
	case most > workloads.MaxScanLength:
		y.fail("maxscanlength", "%d, want at most %d", most, workloads.MaxScanLength)
	case !strings.EqualFold(d, "uniform"):
		y.fail("scanlengthdistribution", "%.40q cannot be converted: scan lengths are uniform from 1", d)
	}

	w.ScanLength = int(most)
	y.addNote("scanproportion", Approximated, "a scan reads records in the target's own order, not by key")
}

// convertRunDefaults converts the threads, the rate and the length of the test.
func (y *ycsbConverter) convertRunDefaults(t *workloads.RunDefaults) {
	const maxSeconds = 365 * 24 * 3600
	t.TotalConnections = int(min(y.readCount("threadcount", 0, 1), maxOptionValue))
	t.Rate = units.Rate(y.readNumber("target", 0))
	t.Requests = y.readCount("operationcount", 0, 0)
	t.Duration = time.Duration(min(y.readCount("maxexecutiontime", 0, 0), maxSeconds)) * time.Second
	if t.Rate > 0 {
		y.addNote("target", Approximated, "unlike in YCSB, requests stay on schedule while earlier responses are late")
	}
	if s := y.readCount("warmuptime", 0, 0); s > 0 {
		y.addNote("warmuptime", UseFlag, "--warmup %ds", s)
	}

	// YCSB stops at the first of the two limits, but a workload has only one.
	switch {
	case t.Requests == 0 || t.Duration == 0:
	case float64(t.Requests) <= float64(t.Rate)*t.Duration.Seconds():
		t.Duration = 0
		y.addNote("maxexecutiontime", Dropped, "operationcount is reached earlier at that rate")
	default:
		t.Requests = 0
		y.addNote("operationcount", Dropped, "the run lasts for maxexecutiontime; a workload has only one of the two")
	}
}

// knownProperties are the properties that are converted or belong to the command line.
var knownProperties = []string{
	"workload", "recordcount", "insertstart", "insertcount", "operationcount", "readproportion", "updateproportion",
	"insertproportion", "scanproportion", "readmodifywriteproportion", "deleteproportion", "readallfields",
	"writeallfields", "requestdistribution", "hotspotdatafraction", "hotspotopnfraction", "exponential.percentile",
	"exponential.frac", "fieldcount", "fieldlength", "minfieldlength", "fieldlengthdistribution", "minscanlength",
	"maxscanlength", "scanlengthdistribution", "threadcount", "target", "maxexecutiontime", "warmuptime",
}

// unsupportedReason says why a property has no counterpart.
func unsupportedReason(key string) string {
	startsWith := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
	}

	switch {
	case startsWith("measurement", "hdrhistogram", "histogram", "status.", "timeseries") || key == "exporter" || key == "exportfile":
		return "a run always records HdrHistograms of response, service and lateness, and writes a run folder"
	case key == "dataintegrity":
		return "values always carry key, sequence and checksum, and are always checked (--audit=false switches it off)"
	case key == "insertorder" || key == "zeropadding" || key == "keyprefix":
		return "keys are numbers; the cluster spreads them by digest"
	case key == "table" || key == "fieldnameprefix":
		return "fields are named field0, field1 and so on; --key-space names the set or key prefix"
	case startsWith("insert", "core_workload_insertion"):
		return "all records are loaded, with retries until they succeed"
	case key == "dotransactions":
		return "a run loads, then measures"
	}

	if n := strict.NearestName(key, knownProperties); n != "" {
		return fmt.Sprintf("not a YCSB property: did you mean %q?", n)
	}
	return "unknown property of YCSB's CoreWorkload"
}

// maxProperties bounds the properties of a file. Real workloads have far fewer.
const maxProperties = 2000

// parseProperties reads Java's format: key=value, key: value or key value,
// comments with # or !, continuation with a backslash.
func parseProperties(file string, b []byte) (list []property, err error) {
	lines := strings.Split(string(b), "\n")
	for i := 0; i < len(lines); i++ {
		lineNumber := i + 1
		line := strings.TrimLeft(lines[i], " \t\f")
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}

		var whole strings.Builder
		for hasContinuation(line) && i+1 < len(lines) {
			i++
			whole.WriteString(line[:len(line)-1])
			line = strings.TrimLeft(lines[i], " \t\f")
		}
		whole.WriteString(line)
		line = whole.String()

		keyEnd := strings.IndexAny(line, "=: \t")
		if keyEnd <= 0 {
			return nil, fmt.Errorf("%s:%d: %s is not key=value", file, lineNumber, text.Quote(line))
		}
		value := strings.TrimLeft(line[keyEnd:], " \t")
		if value != "" && (value[0] == '=' || value[0] == ':') {
			value = value[1:]
		}

		list = append(list, property{lineNumber, line[:keyEnd], strings.TrimSpace(value)})
		if len(list) > maxProperties {
			return nil, fmt.Errorf("%s:%d: more than %d properties; is this a YCSB workload?", file, lineNumber, maxProperties)
		}
	}
	return list, nil
}

// hasContinuation reports whether line ends in an odd number of backslashes. A pair is an escaped backslash.
func hasContinuation(line string) bool {
	return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
}
