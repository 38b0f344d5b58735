// Package devicefile defines device.json, the result of a device test. The load generator writes it, and the reports read it.
package devicefile

import (
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/result"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
)

// FileName is the name of the Document in the run folder, and Format is its format.
const (
	FileName = "device.json"
	Format   = "headroom-device/1"
)

// Outcome is the verdict on a device or on a set of devices.
type Outcome string

// The outcomes.
const (
	Passed       Outcome = "passed"
	Failed       Outcome = "failed"
	Inconclusive Outcome = "inconclusive" // the test machine or a cache was at fault, or the test has not run to its end
)

// Document is the content of the file. The document of a set of devices has Devices, and no measurements of its own.
type Document struct {
	Format        string             `json:"format"` // always "headroom-device/1"
	ID            string             `json:"id"`
	Command       address.MaskedArgs `json:"command"` // the command line
	Started       time.Time          `json:"started"`
	Path          string             `json:"path"`
	Class         class.Class        `json:"class"`
	ClassEvidence string             `json:"class_why"` // the evidence for Class
	Facts         class.Facts        `json:"facts"`
	SizeBytes     int64              `json:"size_bytes"`
	Rate          float64            `json:"rate_ops_per_s"` // the rate of each device
	// ACTMultiple is the rate as a multiple of ACT's 1x load, 3,000 operations a second. It is null if the load is not ACT's.
	ACTMultiple *float64         `json:"act_x"`
	Load        Load             `json:"load"`
	Limits      []string         `json:"limits"` // the latency limits; "5%>1ms" lets 5 % of the requests exceed 1 ms
	Outcome     Outcome          `json:"outcome"`
	Cause       Cause            `json:"cause,omitempty"`
	Stream      string           `json:"stream,omitempty"`     // the kind of request that Cause concerns
	Reason      string           `json:"why,omitempty"`        // the reason for the outcome, in words
	Incomplete  bool             `json:"incomplete,omitempty"` // the test is in progress, or its process was killed
	MeasuredSec int              `json:"measured_s"`
	Devices     []string         `json:"devices,omitempty"` // the folders of a set's devices
	Ranking     []Rating         `json:"ranking,omitempty"` // the devices of a set, the best first
	Slices      []Slice          `json:"slices"`
	WorstSlice  int              `json:"worst_slice"`         // an index into Slices; -1 if there are none
	SearchSteps []SearchStep     `json:"searched"`            // the rates that the search tried, in order
	Profile     string           `json:"profile,omitempty"`   // the name of a file in the run folder
	Emulation   *emulate.Report  `json:"emulation,omitempty"` // set for an emulated device
	Verdicts    []result.Verdict `json:"verdicts"`
}

// Study returns the part of the document that all studies share. Its verdicts give the document's Outcome.
func (d *Document) Study() result.Study {
	s := result.Study{ID: d.ID, Command: d.Command, Started: d.Started, Interrupted: d.Cause == Interrupted, Incomplete: d.Incomplete}
	for _, v := range d.Verdicts {
		v.Undecided = v.Level == result.Fail && d.Outcome == Inconclusive
		s.Verdicts = append(s.Verdicts, v)
	}
	if d.Outcome != Passed { // a test in progress has no verdicts yet
		s.AtBest(result.Verdict{Rule: result.RuleLimits, Level: result.Fail, Undecided: d.Outcome == Inconclusive, Text: d.Reason})
	}
	return s
}

// Load describes the requests of the final run.
type Load struct {
	Pattern        string  `json:"pattern"`          // act or engine; empty if the load had no syncs
	CommitToDevice bool    `json:"commit_to_device"` // each write waits until its record is durable
	ReadShare      float64 `json:"read_share"`       // the share of reads in the rate, from 0 to 1
	RecordBytes    int     `json:"record_bytes"`
	ReadBytes      int     `json:"read_bytes"`  // the record size, rounded up to the device's blocks
	BlockBytes     int     `json:"block_bytes"` // the size of a write block
	DefragLowWater float64 `json:"low_water"`   // the share of live bytes below which a block is defragmented
	ReadsPerS      float64 `json:"reads_per_s"`
	BlocksPerS     float64 `json:"blocks_per_s"` // blocks filled per second; as many are read
}

// SearchStep is the outcome of one rate that the search tried.
type SearchStep struct {
	Rate    float64 `json:"rate_ops_per_s"`
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"why,omitempty"`
}

// Cause is the reason why a run did not pass. Its values are stored in device.json.
type Cause string

// The causes. TestMachineFault, Interrupted and Cached say nothing about the device.
const (
	RequestFailed    Cause = "request-failed"
	FellBehind       Cause = "fell-behind"
	TooSlow          Cause = "latency"
	TestMachineFault Cause = "machine"
	Interrupted      Cause = "interrupted"
	Cached           Cause = "cache" // the requests did not reach the drive
)

// Slice holds the results of one interval of the measured phase. A run passes only if every slice does.
type Slice struct {
	TSec    int           `json:"t_s"`     // the start, in seconds since the start of the measured phase
	Seconds int           `json:"seconds"` // the length
	Streams []StreamSlice `json:"kinds"`   // reads, block writes and block reads, then any further streams of the load
	// OverLimitShares is the fraction of small reads that exceeded each of the document's limits, or that of record writes if it
	// is higher.
	OverLimitShares []float64 `json:"over"`
	Passed          bool      `json:"passed"`
}

// StreamSlice holds one slice's results for one stream.
type StreamSlice struct {
	Kind            string             `json:"kind"` // read, block-write, block-read, record-write or sync
	Count           int64              `json:"count"`
	Failed          int64              `json:"failed"` // includes the requests that never completed
	Response        result.Percentiles `json:"response_us"`
	MaxRequestAgeUS *float64           `json:"behind_us"` // the greatest age of a request, completed or not; nil if unknown
}
