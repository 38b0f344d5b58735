package fio

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// document is the part of fio's JSON output that is used. A figure that may be
// missing is a pointer.
type document struct {
	Version string  `json:"fio version"`
	Global  options `json:"global options"`
	Jobs    []job   `json:"jobs"`
	Clients []job   `json:"client_stats"` // in place of jobs with --client
}

// options are those of a job file; wrappers of fio write some as numbers.
type options map[string]any

// number reads what other programs make of fio's numbers, too: text, and null
// for one that is none.
type number float64

func (n *number) UnmarshalJSON(text []byte) error {
	s := strings.Trim(strings.Trim(string(text), `"`), " ")
	if s == "null" {
		return nil
	}
	v, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return &json.UnmarshalTypeError{Value: fmt.Sprintf("%.40s, not a number", text), Type: reflect.TypeFor[number]()}
	}
	*n = number(v)
	return nil
}

type job struct {
	Name    string            `json:"jobname"`
	Group   *number           `json:"groupid"`
	Start   number            `json:"job_start"`   // ms; from 3.37 on
	Runtime number            `json:"job_runtime"` // ms
	Error   number            `json:"error"`
	Failed  number            `json:"total_err"`   // with continue_on_error
	First   number            `json:"first_error"` // of them
	Options options           `json:"job options"`
	Read    side              `json:"read"`
	Write   side              `json:"write"`
	Trim    side              `json:"trim"`
	Mixed   side              `json:"mixed"` // all three as one, with unified_rw_reporting
	Sync    side              `json:"sync"`
	Levels  map[string]number `json:"iodepth_level"` // percent of requests by how many were in flight
}

// side is one direction of a job. Times are in microseconds up to fio 2.21 and
// in nanoseconds from 2.99 on, under names of their own.
type side struct {
	Bytes     number  `json:"io_bytes"`  // KiB in versions without io_kbytes
	KBytes    *number `json:"io_kbytes"` // from 2.21 on
	BW        number  `json:"bw"`        // KiB/s
	BWBytes   *number `json:"bw_bytes"`  // from 3.5 on
	IOPS      number  `json:"iops"`
	Runtime   number  `json:"runtime"` // ms
	Total     number  `json:"total_ios"`
	Clat      *times  `json:"clat_ns"`
	Lat       *times  `json:"lat_ns"`
	ClatMicro *times  `json:"clat"`
	LatMicro  *times  `json:"lat"`
}

type times struct {
	Min         number            `json:"min"`
	Max         number            `json:"max"`
	Mean        number            `json:"mean"`
	Percentiles map[string]number `json:"percentile"`
	Bins        map[string]number `json:"bins"`
}

// group names the jobs that fio started together. Without a number, those are
// the processes of one job.
func (j *job) group() string {
	if j.Group == nil {
		return j.Name
	}
	return fmt.Sprint(*j.Group)
}

// option returns a job's option, or the one of all jobs.
func (d *document) option(j *job, name string) string {
	for _, o := range []options{j.Options, d.Global} {
		if v, ok := o[name]; ok && v != nil {
			return fmt.Sprint(v)
		}
	}
	return ""
}

func (d *document) number(j *job, name string, byDefault int64) int64 {
	n, err := strconv.ParseInt(d.option(j, name), 10, 32)
	if err != nil || n < 1 {
		return byDefault
	}
	return n
}

// depth is how many requests a process kept in flight. An engine without
// asynchronous requests has one, whatever iodepth says.
func (d *document) depth(j *job) int64 {
	if j.Levels["1"] >= 99 {
		return 1
	}
	return d.number(j, "iodepth", 1)
}

// sides returns the directions of a job. Reads and writes that fio reported as
// one are told apart only if the job had no more than one of them.
func (j *job) sides(d *document) (map[string]*side, error) {
	out := map[string]*side{Read: &j.Read, Write: &j.Write, Trim: &j.Trim}
	if !j.Mixed.active() || j.Read.active() || j.Write.active() || j.Trim.active() {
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

// bytes is what was moved.
func (s *side) bytes() float64 {
	if s.KBytes == nil {
		return float64(s.Bytes) * 1024
	}
	return float64(s.Bytes)
}

func (s *side) active() bool { return s.Total > 0 || s.IOPS > 0 || s.Bytes > 0 }

// rates returns requests and bytes per second.
func (s *side) rates() (iops, bandwidth float64, err error) {
	iops, bandwidth = float64(s.IOPS), float64(s.BW)*1024
	switch {
	case s.BWBytes != nil:
		bandwidth = float64(*s.BWBytes)
	case s.Runtime > 0 && s.Bytes > 0:
		bandwidth = s.bytes() / float64(s.Runtime) * 1000
	}
	if iops == 0 && s.Runtime > 0 {
		iops = float64(s.Total / s.Runtime * 1000)
	}
	if !(iops > 0) || math.IsInf(iops, 0) || !(bandwidth >= 0) || s.Total < 0 || s.Bytes < 0 {
		return 0, 0, fmt.Errorf("%v requests in %v ms at %v a second and %v bytes a second is not a plausible measurement", s.Total, s.Runtime, s.IOPS, bandwidth)
	}
	return iops, bandwidth, nil
}

// size is what a request moved. The option says it when the figures agree,
// else it is their mean over several sizes.
func (s *side) size(option int64) (size int64, mixed bool) {
	mean := 0.0
	if iops, bw, err := s.rates(); s.Total > 0 && s.Bytes > 0 {
		mean = s.bytes() / float64(s.Total)
	} else if err == nil {
		mean = bw / iops
	}
	near := func(v int64) bool { return math.Abs(mean-float64(v)) <= 0.02*float64(v) }
	if option > 0 && (near(option) || mean == 0) {
		return option, false
	}
	if sectors := int64(math.Round(mean/512)) * 512; option == 0 && sectors > 0 && near(sectors) {
		return sectors, false
	}
	return int64(min(mean, 1<<40)), option != 0
}

// blockSize reads the option bs for a direction: "4k", or "4k,64k" for reads
// and the others. It returns zero when no option says, and -1 for several
// sizes.
func (d *document) blockSize(j *job, op string) int64 {
	if d.option(j, "bssplit")+d.option(j, "bsrange")+d.option(j, "blocksize_range") != "" {
		return -1
	}
	list := strings.Split(d.option(j, "bs")+d.option(j, "blocksize"), ",")
	text := strings.ToLower(list[min(order(op), len(list)-1)])
	digits := strings.TrimRight(text, "kmgib")
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil || n < 1 {
		return 0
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
