package fio

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads/numeric"
)

// document is the subset of fio's JSON output that this package uses. A field is a pointer if its absence
// matters.
type document struct {
	Version string         `json:"fio version"`
	Global  options        `json:"global options"`
	Jobs    []job          `json:"jobs"`
	Clients []job          `json:"client_stats"` // replaces Jobs when fio runs with --client
	Disks   []diskCounters `json:"disk_util"`    // the devices below the files of all jobs

	isText bool // the document comes from the text output, which shows only a few options
}

// diskCounters holds the requests that the kernel counted for a device.
type diskCounters struct {
	Name        string
	Reads       lenientNumber `json:"read_ios"`
	ReadMerges  lenientNumber `json:"read_merges"`
	Writes      lenientNumber `json:"write_ios"`
	WriteMerges lenientNumber `json:"write_merges"`
}

// options holds the options of a job file. The values are untyped because wrappers of fio write some as
// numbers.
type options map[string]any

// lenientNumber is a JSON number that may also be a quoted string, or null for NaN and infinity. Programs that
// post-process fio's output write these forms.
type lenientNumber float64

func (n *lenientNumber) UnmarshalJSON(text []byte) error {
	s := strings.Trim(strings.Trim(string(text), `"`), " ")
	if s == "null" {
		return nil
	}
	v, err := strconv.ParseFloat(s, 64)
	if err != nil || !numeric.IsFinite(v) {
		return &json.UnmarshalTypeError{Value: fmt.Sprintf("%.40s, not a number", text), Type: reflect.TypeFor[lenientNumber]()}
	}
	*n = lenientNumber(v)
	return nil
}

type job struct {
	Name           string                                  `json:"jobname"`
	Group          *lenientNumber                          `json:"groupid"`
	Start          lenientNumber                           `json:"job_start"` // in milliseconds; since fio 3.37
	Error          lenientNumber                           `json:"error"`
	FailedRequests lenientNumber                           `json:"total_err"`   // number of failed requests, with continue_on_error
	FirstErrno     lenientNumber                           `json:"first_error"` // errno of the first failed request
	Options        options                                 `json:"job options"`
	Read           directionResult                         `json:"read"`
	Write          directionResult                         `json:"write"`
	Trim           directionResult                         `json:"trim"`
	Mixed          directionResult                         `json:"mixed"` // reads, writes and trims combined, with unified_rw_reporting
	Sync           directionResult                         `json:"sync"`
	QueueDepthPct  map[string]lenientNumber                `json:"iodepth_level"` // percentage of requests at each queue depth
	UserCPU        lenientNumber                           `json:"usr_cpu"`       // in percent of a core, for each process
	SystemCPU      lenientNumber                           `json:"sys_cpu"`
	SteadyState    struct{ Data struct{ IOPS []float64 } } `json:"steadystate"` // the rate in each of the last seconds
}

// directionResult holds a job's results for one I/O direction. Latencies are in microseconds up to fio 2.21, and in
// nanoseconds, under different keys, since 2.99.
type directionResult struct {
	Bytes     lenientNumber  `json:"io_bytes"`  // KiB in versions without io_kbytes
	KBytes    *lenientNumber `json:"io_kbytes"` // since fio 2.21
	BW        lenientNumber  `json:"bw"`        // KiB/s
	BWBytes   *lenientNumber `json:"bw_bytes"`  // since fio 3.5
	IOPS      lenientNumber  `json:"iops"`
	Runtime   lenientNumber  `json:"runtime"` // in milliseconds
	Total     lenientNumber  `json:"total_ios"`
	Clat      *latencyStats  `json:"clat_ns"`
	Lat       *latencyStats  `json:"lat_ns"`
	ClatMicro *latencyStats  `json:"clat"`
	LatMicro  *latencyStats  `json:"lat"`
}

type latencyStats struct {
	Min         lenientNumber            `json:"min"`
	Max         lenientNumber            `json:"max"`
	Mean        lenientNumber            `json:"mean"`
	Percentiles map[string]lenientNumber `json:"percentile"`
	Bins        map[string]lenientNumber `json:"bins"`

	rounding lenientNumber // the coarsest unit in which the text output gave these values
}

// groupID returns an identifier that is shared by the jobs that fio started together. If the output has no
// group ID, the processes of one job form a group.
func (j *job) groupID() string {
	if j.Group == nil {
		return j.Name
	}
	return fmt.Sprint(*j.Group)
}

// runtime returns how long the job ran. fio's job_runtime does not, because it is the sum over the processes of a group.
func (j *job) runtime() time.Duration {
	return nanoseconds(1e6 * float64(max(j.Read.Runtime, j.Write.Runtime, j.Trim.Runtime, j.Mixed.Runtime)))
}

// option returns the value of a job's option, falling back to the global options.
func (d *document) option(j *job, name string) string {
	for _, o := range []options{j.Options, d.Global} {
		if v, ok := o[name]; ok && v != nil {
			return fmt.Sprint(v)
		}
	}
	return ""
}

// hasOption reports whether a job sets any of the options.
func (d *document) hasOption(j *job, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains([]string{"", "0", "none"}, d.option(j, name)) })
}

// blockDevices returns the paths below /dev that a job used. Colons separate the paths, unless they are escaped.
func (d *document) blockDevices(j *job) []string {
	paths := strings.Split(strings.ReplaceAll(d.option(j, "filename"), `\:`, "-"), ":")
	return slices.DeleteFunc(paths, func(path string) bool {
		return !strings.HasPrefix(path, "/dev/") || strings.HasPrefix(path, "/dev/shm/")
	})
}

// usesOnlyNVMe reports whether the output names the drives of a job, and all of them are NVMe drives.
func (d *document) usesOnlyNVMe(j *job) bool {
	names := d.blockDevices(j)
	for _, disk := range d.Disks {
		names = append(names, disk.Name)
	}
	names = slices.DeleteFunc(names, liesAboveDrives)
	return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(name, "nvme") })
}

func liesAboveDrives(device string) bool { return containsAny([]byte(device), "dm-", "md", "mapper") }

// flaw returns the Row.Flaw of a job's reads or writes. Output without options gives no evidence of a flaw.
func (d *document) flaw(j *job, k rowKey) string {
	engine := d.option(j, "ioengine")
	bypassesKernel := strings.Contains(engine, "spdk") || engine == "io_uring_cmd"
	isDirect := d.hasOption(j, "direct") || d.option(j, "buffered") == "0" || bypassesKernel
	if d.isText { // only the kernel's counters can show the page cache; without them, the rates are upper bounds
		isDirect = bypassesKernel || len(d.Disks) == 0 || d.whyCached(j, k.op) == ""
	}
	isSynced := d.hasOption(j, "sync", "fsync", "fdatasync", "end_fsync")

	// A log-structured database writes sequentially, and reads large blocks, so only small reads must be random.
	switch {
	case len(j.Options)+len(d.Global) == 0:
		return ""
	case engine == "null":
		return "the " + k.op + "s accessed no device (ioengine=null)"
	case k.op == Write && !isDirect && !isSynced:
		return "the writes may have stayed in the page cache: add --direct=1"
	case k.op == Read && !isDirect:
		return "the reads may have come from the page cache: add --direct=1"
	case k.op == Read && !d.isRandom(j) && k.size <= maxSmallRequestBytes:
		return "the reads were sequential, which is faster than a database's: use --rw=randread"
	}
	return ""
}

func (d *document) isRandom(j *job) bool {
	return strings.HasPrefix(cmp.Or(d.option(j, "rw"), d.option(j, "readwrite")), "rand")
}

func (d *document) numberOption(j *job, name string, byDefault int64) int64 {
	n, err := strconv.ParseInt(d.option(j, name), 10, 32)
	if err != nil || n < 1 {
		return byDefault
	}
	return n
}

// queueDepth returns the number of requests that one process kept in flight. A synchronous I/O engine has a depth
// of 1, regardless of iodepth.
func (d *document) queueDepth(j *job) int64 {
	if j.QueueDepthPct["1"] >= 99 {
		return 1
	}
	return d.numberOption(j, "iodepth", 1)
}

// resultsByDirection returns a job's results by I/O direction. It returns an error if the job mixed directions
// and fio reported only their combined results.
func (j *job) resultsByDirection(d *document) (map[string]*directionResult, error) {
	out := map[string]*directionResult{Read: &j.Read, Write: &j.Write, Trim: &j.Trim}
	if !j.Mixed.isActive() || j.Read.isActive() || j.Write.isActive() || j.Trim.isActive() {
		return out, nil
	}
	switch d.option(j, "rw") + d.option(j, "readwrite") {
	case "read", "randread", "":
		out[Read] = &j.Mixed
	case "write", "randwrite":
		out[Write] = &j.Mixed
	default:
		return nil, errors.New("fio reported reads and writes as one: run it without unified_rw_reporting")
	}
	return out, nil
}

// bytes returns the number of bytes transferred.
func (r *directionResult) bytes() float64 {
	if r.KBytes == nil && r.BWBytes == nil { // fio 2 has neither, and counts KiB
		return float64(r.Bytes) * 1024
	}
	return float64(r.Bytes)
}

func (r *directionResult) isActive() bool { return r.Total > 0 || r.IOPS > 0 || r.Bytes > 0 }

// rates returns requests and bytes per second.
func (r *directionResult) rates() (iops, bandwidth float64, err error) {
	iops = float64(r.IOPS)
	bandwidth = float64(r.BW) * 1024

	// bw is rounded to whole KiB/s, so it is the last resort.
	switch {
	case r.BWBytes != nil:
		bandwidth = float64(*r.BWBytes)
	case r.Runtime > 0 && r.Bytes > 0:
		bandwidth = r.bytes() / float64(r.Runtime) * 1000
	}
	if iops == 0 && r.Runtime > 0 {
		iops = float64(r.Total / r.Runtime * 1000)
	}

	if !(iops > 0) || math.IsInf(iops, 0) || !(bandwidth >= 0) || r.Total < 0 || r.Bytes < 0 {
		return 0, 0, fmt.Errorf("%v requests in %v ms at %v a second and %v bytes a second is not a plausible measurement", r.Total, r.Runtime, r.IOPS, bandwidth)
	}
	return iops, bandwidth, nil
}

// requestSize returns the request size in bytes. configuredSize is the result of blockSize, and is returned if
// the measured mean size is within 2 % of it. Otherwise requestSize returns the mean, and mixed reports whether
// the requests had several sizes.
func (r *directionResult) requestSize(configuredSize int64) (size int64, mixed bool) {
	mean := 0.0
	if iops, bw, err := r.rates(); r.Total > 0 && r.Bytes > 0 {
		mean = r.bytes() / float64(r.Total)
	} else if err == nil {
		mean = bw / iops
	}

	near := func(v int64) bool { return math.Abs(mean-float64(v)) <= 0.02*float64(v) }
	if configuredSize > 0 && (near(configuredSize) || mean == 0) {
		return configuredSize, false
	}

	// Without a configured size, a mean near a whole number of 512-byte sectors is taken as the size of all requests.
	if sectors := int64(math.Round(mean/512)) * 512; configuredSize == sizeNotSet && sectors > 0 && near(sectors) {
		return sectors, false
	}
	return int64(min(mean, 1<<40)), configuredSize != sizeNotSet
}

// blockSize returns these in place of a size.
const (
	sizeNotSet   = 0
	severalSizes = -1
)

// blockSize parses the bs option for one I/O direction. The option is either one size, "4k", or separate
// sizes for reads and the other directions, "4k,64k".
func (d *document) blockSize(j *job, op string) int64 {
	if d.option(j, "bssplit")+d.option(j, "bsrange")+d.option(j, "blocksize_range") != "" {
		return severalSizes
	}

	list := strings.Split(d.option(j, "bs")+d.option(j, "blocksize"), ",")
	text := strings.ToLower(list[min(opOrder(op), len(list)-1)])
	digits := strings.TrimRight(text, "kmgib")
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil || n < 1 {
		return sizeNotSet
	}

	switch strings.TrimRight(text[len(digits):], "ib") {
	case "k":
		n <<= 10
	case "m":
		n <<= 20
	case "g":
		n <<= 30
	}
	return n
}
