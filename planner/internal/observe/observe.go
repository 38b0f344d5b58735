// Package observe turns the readings of a running system into the requirements for sizing it or its replacement: its
// records, operations and servers, their growth, and the features and guarantees that the application depends on.
// Each source is a subpackage that returns the same readings: a Sample of records, and a Process for each server.
//
// Invariants: nothing is written to the system, and every number states its source. Every
// sample is compared with the server's own total. What could not be measured is reported.
//
// The "watch" is the period during which rates are measured (Config.WatchDuration).
//
// Start reading at Observation, then sample.go, watch.go and process.go.
package observe

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/headroom"
	"headroom/planner/internal/promql"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// Config names the system to observe.
type Config struct {
	// Target is a Redis, Valkey, memcached, Aerospike or Headroom system.
	Target target.Spec
	// Headroom has the credentials of a Headroom cluster.
	Headroom headroom.Config
	// Prometheus is used instead of Target if its URL is set.
	Prometheus promql.Server
	// WatchDuration is how long rates are measured.
	WatchDuration time.Duration
	// SkipSample leaves the keys of Redis and Valkey unread. Their sizes and types are then unknown.
	SkipSample bool
	// SavePatterns adds key patterns without identifiers to the requirements.
	SavePatterns bool
}

// Observation is the result of an observation.
type Observation struct {
	Name                 string       // the name of the resulting requirements
	Servers              SourcedValue // machines that the system runs on
	Copies               SourcedValue // replication factor; zero: unknown
	Mode                 string       // "sc" if a namespace has strong consistency, or "ap"; empty if the store has no such setting
	Witness              string       // as in requirements.Redundancy
	SinglePointOfFailure string       // why the loss of one server causes an outage; empty if it does not
	Clients              Clients

	// These sections are written to the requirements unchanged, except that Servers, Copies and SinglePointOfFailure above replace
	// the fields of CurrentCluster with the same names.
	CurrentCluster requirements.CurrentCluster
	Application    requirements.Application
	Settings       requirements.Store

	// Patterns divides the keys of Redis and Valkey, and LargestKeys lists a few. They contain identifiers and whole keys,
	// so they are for the terminal only.
	Patterns, LargestKeys []requirements.KeyPattern

	hasEvicted      bool // a server has evicted keys since it started
	CannotReplicate bool // the system supports only a replication factor of 1

	Namespaces []Namespace
	Remarks

	// MissingData says why a part of the data could not be read. The checks can still run, but a plan would be too small.
	MissingData error
}

// ReportMissingData records that a part of the data could not be read.
func (o *Observation) ReportMissingData(err error) {
	o.MissingData = cmp.Or(o.MissingData, err)
	o.MarkUnknown(requirements.UnknownTopology)
	o.Warn("A part of the data is not counted: %v.", err)
}

// Remarks holds the notes and warnings that are written to the requirements file.
type Remarks struct {
	Notes    []string // explanations of the numbers
	Warnings []string // reports of unknown, unexplained or unsupported aspects
}

// Note adds a note.
func (r *Remarks) Note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Warn adds a warning.
func (r *Remarks) Warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Warnings, text) {
		r.Warnings = append(r.Warnings, text)
	}
}

// AllWarnings returns the warnings about the system and about each namespace.
func (o *Observation) AllWarnings() (list []string) {
	for _, w := range o.Warnings {
		list = append(list, display.Printable(w))
	}
	for i := range o.Namespaces {
		for _, w := range o.Namespaces[i].Warnings {
			list = append(list, display.Printable(o.Namespaces[i].Name+": "+w))
		}
	}
	return list
}

// SourcedValue is a value with its source.
type SourcedValue struct {
	Value  float64
	Source string
}

// Namespace is a part of the data that is planned as a namespace.
type Namespace struct {
	Name      string
	Flash     bool // the records are on devices
	SyncWrite bool // a write waits for the device or the log
	// Buffered and MemoryOnly report that a store which is safe by default runs in these weaker modes.
	Buffered, MemoryOnly bool
	Storage              requirements.StorageOptions
	Records              SourcedValue
	Sizes                []requirements.SizeShare // the distribution of value sizes; empty if unknown
	SizesSource          string                   // the source of Sizes
	// These are means per record, or zero if unknown.
	Bins, BinNameBytes, SetBytes, KeyBytes SourcedValue
	TTL                                    SourcedValue // seconds; zero: unknown, or not all records expire
	ExpiringShare                          float64      // the share of records that have a TTL
	DefaultTTL                             float64      // seconds, as configured
	Load                                   Load
	Costs                                  Costs
	DataPeakFactor                         SourcedValue // the size of the data at its peak, as a multiple of today's
	CompressionRatio                       SourcedValue // the original size of the records divided by their size on a compressing node
	Remarks

	longestTTL, typicalTTL float64 // in seconds, among the records that have a TTL
	MemoryBytes            float64 // the memory of the records in bytes; if zero, the servers' memory use applies
	ChunkBytes             float64 // the size of the chunks in which the server keeps a large value; zero if it has none
	HasLargeValues         bool    // some values exceed the size limit of a Headroom record
}

// BoundTTL estimates the longest TTL without a sample. On average, a key has at least half of its TTL left, so the
// estimate is twice the mean time left.
func (ns *Namespace) BoundTTL(meanSecondsLeft float64) {
	ns.longestTTL = max(ns.longestTTL, 2*meanSecondsLeft)
}

// Load is the operations per second on the records of a namespace.
type Load struct {
	Reads, Writes, Updates, Deletes float64
	PeakFactor                      float64 // the peak rate as a multiple of the average
	Source                          string  // the source of the rates
	PeakSource                      string  // the source of PeakFactor; empty: not measured
}

const (
	// ConnectTimeout bounds connecting and logging in.
	ConnectTimeout = 15 * time.Second
	// RequestTimeout bounds one request for statistics or records.
	RequestTimeout = 5 * time.Second
	// MaxSamplingTime bounds the sampling of one namespace.
	MaxSamplingTime = 20 * time.Second
	// SamplePause follows each request for records, to limit the impact on the server's other clients.
	SamplePause = 2 * time.Millisecond
)

// Connect opens a connection to each server.
func Connect[C any](ctx context.Context, cfg *Config, consoles func(context.Context, *target.Spec) (C, error)) (C, error) {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	return consoles(ctx, &cfg.Target)
}

// ParseNumber parses a statistic. It returns zero unless the text is a non-negative number.
func ParseNumber(text string) float64 { return serverinfo.Table{"": text}.Sum("") }
