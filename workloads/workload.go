// Package workloads defines what a load test does. It provides the Workload type, its strict
// YAML form, the shipped workloads and overrides by key. Package keys implements the key
// distributions.
//
// A valid Workload survives a round trip through YAML and Parse. SHA256 hashes that canonical
// text, so equal hashes mean equal workloads.
//
// Start reading at Workload, then the table in fields.go.
package workloads

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"headroom/workloads/keys"
	"headroom/workloads/text"
)

// Op is a kind of operation of a workload.
type Op uint8

// The operations.
const (
	Get             Op = iota // reads a record
	Put                       // writes a whole record without reading it
	Update                    // YCSB's name for put; in a record with fields, it writes only one field
	ReadModifyWrite           // a get and an update, timed as one
	Insert                    // writes a record that did not exist
	Scan                      // reads up to scan-length records
	Delete                    // deletes a record
	Operate                   // adds one to a counter of the record and reads it, in one request
	Touch                     // renews the TTL
	BatchGet                  // reads batch-size records in one request
	BatchPut                  // writes batch-size records in one request
	GetField                  // reads one field
	// FirstCommand is the operation of Workload.Commands[0]. Those of the other commands follow it.
	FirstCommand
	NumOps = FirstCommand + MaxCommands // the number of operations
)

var opNames = [FirstCommand]string{"get", "put", "update", "read-modify-write", "insert", "scan", "delete", "operate", "touch",
	"batch-get", "batch-put", "get-field"}

// IsSingleRead reports whether the operation only reads one record, or a part of it.
func (o Op) IsSingleRead() bool { return o == Get || o == GetField }

// ReadOnly reports whether the operation changes nothing.
func (o Op) ReadOnly() bool { return o.IsSingleRead() || o == Scan || o == BatchGet }

// String gives the name used in files, flags and run folders. Only Workload.OpName knows the name of a command.
func (o Op) String() string {
	if o >= FirstCommand {
		return fmt.Sprintf("op(%d)", o)
	}
	return opNames[o]
}

// Limits on a workload.
const (
	// MaxRecords bounds the data set of one generator; shards divide a larger one.
	MaxRecords = 4_000_000_000
	// MaxValueSize is the largest value that a node stores with any usual key.
	MaxValueSize = 8 << 20
	// MaxFields bounds the fields of a record, within the node's limit on bins.
	MaxFields = 1000
	// FieldOverhead is the number of bytes that the name and the framing of a field may add to a record.
	FieldOverhead = 16
	// MaxScanLength limits the records that one scan returns.
	MaxScanLength = 10_000
	// MaxBatchSize is the most records that a node accepts in one request.
	MaxBatchSize = 1000
	// MaxCompressionRatio is the highest compression ratio. At that ratio, little remains of a value except the header
	// that the load generator adds for its audit.
	MaxCompressionRatio = 100
	maxFaults           = 100
)

// Workload describes the operations on the target.
type Workload struct {
	Name      string
	Records   int64 // number of records loaded before the measurement
	ValueSize Size  // size of each value, including the audit header
	// ValueFile, unless it is nil, replaces the generated values; see UseValues. The YAML form has only the file's hash,
	// ValuesSHA256, because a workload is shared as data and must not read or reveal a file.
	ValueFile    *ValueFile
	ValuesSHA256 string
	// Fields, unless it is zero, makes each record a hash with that many fields, which share ValueSize evenly.
	Fields int
	// CompressionRatio is a value's size divided by its size after a good general-purpose compressor. 1 means
	// incompressible.
	CompressionRatio float64
	// DictionaryRatio, unless it is zero, replaces CompressionRatio. It is a record's size divided by its size on a
	// Headroom node with compression.
	DictionaryRatio float64
	// Mix holds the share of each operation in percent; they sum to 100.
	Mix  [NumOps]float64
	Keys KeySpec
	// ScanLength is the greatest length of a scan; lengths are uniform from 1.
	ScanLength int
	// BatchSize is the number of records of a batch.
	BatchSize int
	// TTL is given with every write and touch; zero means records never expire.
	TTL time.Duration
	// Stages divide the measured phase. Without any, the load is constant.
	Stages []Stage
	// Faults are injected into local nodes during the run, in the syntax of --fault. A time may be a percentage of
	// the measured phase: "kill node3 @40%".
	Faults []string
	// Commands are the operations from FirstCommand on. KeySpaces supply their placeholders, and LoadSteps their data.
	Commands  []Command
	KeySpaces []KeySpace
	LoadSteps []LoadStep
	// Rotation, unless it is zero, is the length of a round in which each of Test.Connections clients goes through the
	// mix in order.
	Rotation int
	// KeepKeys makes the commands start from the keys that earlier runs wrote.
	KeepKeys bool
	Test     RunDefaults
}

// KeySpec selects the key distribution. See keys.Spec.
type KeySpec struct {
	Distribution  string
	Exponent      float64
	HotFraction   float64
	HotShare      float64
	Percentile    float64
	Fraction      float64
	Zones         []keys.Zone
	HotPartitions int // number of hot partitions (hot-partition)
	HotNode       int // the hot node, counted from 1 in the target's order (hot-node)
}

// ChooserContext holds the state that the choosers of all workers (lanes) of a run share. The zero value is valid.
type ChooserContext struct {
	Seed     uint64         // the same for all lanes of a run, so that they share their hot keys
	Position *atomic.Uint64 // see keys.Spec.Position
	HotKeys  []uint64       // keys of the hot partitions or node; used only if KeySpec.DependsOnPlacement is true
}

// DependsOnPlacement reports whether the distribution depends on the partition or node in which the target stores a record.
func (k *KeySpec) DependsOnPlacement() bool {
	return k.Distribution == keys.HotPartition || k.Distribution == keys.HotNode
}

// Chooser returns a new key chooser for one worker.
func (w *Workload) Chooser(at ChooserContext) (keys.Chooser, error) { return keys.New(w.keySpec(at)) }

// PopularKeys returns the most popular keys of the workload's distribution, or nil if there are none.
func (w *Workload) PopularKeys(at ChooserContext) *keys.PopularKeys {
	return keys.NewPopularKeys(w.keySpec(at))
}

// HasHottestKey reports whether a single key receives far more operations than any other.
func (w *Workload) HasHottestKey() bool {
	switch w.Keys.Distribution {
	case keys.Zipfian, keys.YCSBZipfian, keys.Latest:
		return true
	}
	return w.Keys.Distribution == keys.Hotspot && w.Keys.HotFraction*float64(w.Records) < 1
}

// ModifiesRecords reports whether the workload changes any record after the load. The keys of commands are not records.
func (w *Workload) ModifiesRecords() bool {
	for op := range FirstCommand {
		if !op.ReadOnly() && w.IssuesOp(op) {
			return true
		}
	}
	return false
}

// OnlyReadCommands reports whether the workload issues only read-only command templates, and loads no data.
func (w *Workload) OnlyReadCommands() bool {
	writes := func(c Command) bool { return !c.ReadOnly }
	return !w.UsesRecords() && len(w.LoadSteps) == 0 && !slices.ContainsFunc(w.IssuedCommands(), writes)
}

func (w *Workload) keySpec(at ChooserContext) keys.Spec {
	k := &w.Keys
	return keys.Spec{
		Distribution: k.Distribution,
		Exponent:     k.Exponent,
		HotFraction:  k.HotFraction,
		HotShare:     k.HotShare,
		Percentile:   k.Percentile,
		Fraction:     k.Fraction,
		Zones:        k.Zones,
		HotKeys:      at.HotKeys,
		Records:      uint64(max(w.Records, 0)),
		Seed:         at.Seed,
		Position:     at.Position,
	}
}

// defaultWorkload returns the workload from which every file starts. 95 and 6/7
// are YCSB's defaults of the exponential distribution.
func defaultWorkload() Workload {
	return Workload{
		Records:          100_000,
		ValueSize:        FixedSize(100),
		CompressionRatio: 1,
		ScanLength:       100,
		BatchSize:        10,
		Keys: KeySpec{
			Distribution:  "uniform",
			Exponent:      0.99,
			HotFraction:   0.2,
			HotShare:      0.8,
			Percentile:    95,
			Fraction:      0.8571428571,
			HotPartitions: 1,
			HotNode:       1,
		},
	}
}

// Validate returns the first error that makes the workload unusable. It converts a mix whose shares sum to 1 to
// percentages.
func (w *Workload) Validate() error {
	switch {
	case w.Name == "":
		return fmt.Errorf("name: missing")
	case w.Records < 1 || w.Records > MaxRecords:
		return fmt.Errorf("records: %d, want 1 to %d", w.Records, int64(MaxRecords))
	case w.ScanLength < 1 || w.ScanLength > MaxScanLength:
		return fmt.Errorf("scan-length: %d, want 1 to %d", w.ScanLength, MaxScanLength)
	case w.BatchSize < 1 || w.BatchSize > MaxBatchSize:
		return fmt.Errorf("batch-size: %d, want 1 to %d", w.BatchSize, MaxBatchSize)
	case !(w.CompressionRatio >= 1 && w.CompressionRatio <= MaxCompressionRatio):
		return fmt.Errorf("compression-ratio: %v, want 1 (not compressible) to %d (size over compressed size)", w.CompressionRatio,
			MaxCompressionRatio)
	case w.DictionaryRatio != 0 && !(w.DictionaryRatio >= 1 && w.DictionaryRatio <= MaxCompressionRatio):
		return fmt.Errorf("dictionary-ratio: %v, want 1 (not compressible) to %d (size over compressed size)", w.DictionaryRatio,
			MaxCompressionRatio)
	case slices.ContainsFunc(w.Faults, IsExecFault):
		return errExecFault
	case len(w.Faults) > maxFaults:
		return fmt.Errorf("faults: %d, want at most %d", len(w.Faults), maxFaults)
	}
	if err := w.ValueSize.Validate(); err != nil {
		return fmt.Errorf("value-size: %w", err)
	}

	normalizeToPercent(&w.Mix)
	if err := w.checkMix(w.Mix); err != nil {
		return err
	}
	if err := w.validateCommands(); err != nil {
		return err
	}
	if err := cmp.Or(w.validateStages(), w.validateFields(), w.validateRunDefaults(), w.validateRotation()); err != nil {
		return err
	}

	if w.Keys.Distribution == keys.HotPartition && w.Keys.HotPartitions < 1 {
		return errors.New("keys.hot-partitions: want 1 or more")
	}
	if w.Keys.Distribution == keys.HotNode && w.Keys.HotNode < 1 {
		return errors.New("keys.hot-node: want 1 or more")
	}
	spec := w.keySpec(ChooserContext{})
	if err := spec.Validate(); err != nil {
		return fmt.Errorf("keys: %w", err)
	}
	return nil
}

func (w *Workload) validateFields() error {
	switch largest := int(w.ValueSize.Max); {
	case w.Fields < 0 || w.Fields > MaxFields:
		return fmt.Errorf("fields: %d, want 1 to %d, or 0 for plain values", w.Fields, MaxFields)
	case w.Fields == 0 && w.IssuesOp(GetField):
		return errors.New("mix: get-field needs records with fields; add a line such as 'fields: 10'")
	case w.Fields == 0:
	case w.ValuesSHA256 != "":
		return errors.New("fields: the values from a file cannot be divided into fields")
	case w.IssuesOp(BatchGet) || w.IssuesOp(BatchPut):
		return errors.New("mix: batch-get and batch-put cannot be combined with fields")
	case largest < w.Fields || largest > MaxValueSize-FieldOverhead*w.Fields:
		return fmt.Errorf("value-size: %v is the total of the %d fields, want %d to %d bytes",
			w.ValueSize, w.Fields, w.Fields, MaxValueSize-FieldOverhead*w.Fields)
	}
	return nil
}

// YAML prints the workload in its canonical form: the keys that every workload
// has, then those that differ from their defaults, in a fixed order.
func (w *Workload) YAML() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "version: 1\nname: %s\nrecords: %d\nvalue-size: %v\nmix:\n", strconv.Quote(w.Name), w.Records, w.ValueSize)
	for op, share := range w.Mix {
		if share > 0 {
			fmt.Fprintf(&b, "  %s: %s\n", w.OpName(Op(op)), formatNumber(share))
		}
	}
	w.writeCommandsYAML(&b)
	fmt.Fprintf(&b, "keys:\n  distribution: %s\n  exponent: %s\n  hot-fraction: %s\n  hot-share: %s\n", w.Keys.Distribution,
		formatNumber(w.Keys.Exponent), formatNumber(w.Keys.HotFraction), formatNumber(w.Keys.HotShare))

	d := defaultWorkload()
	writeUnlessDefault := func(key string, value, usual float64) {
		if value != usual {
			fmt.Fprintf(&b, "%s: %s\n", key, formatNumber(value))
		}
	}
	writeUnlessDefault("  percentile", w.Keys.Percentile, d.Keys.Percentile)
	writeUnlessDefault("  fraction", w.Keys.Fraction, d.Keys.Fraction)
	if len(w.Keys.Zones) > 0 {
		fmt.Fprintf(&b, "  zones: %q\n", formatZones(w.Keys.Zones))
	}
	writeUnlessDefault("  hot-partitions", float64(w.Keys.HotPartitions), 1)
	writeUnlessDefault("  hot-node", float64(w.Keys.HotNode), 1)
	fmt.Fprintf(&b, "scan-length: %d\nttl: %v\n", w.ScanLength, w.TTL)
	if w.ValuesSHA256 != "" {
		fmt.Fprintf(&b, "values-sha256: %q\n", w.ValuesSHA256)
	}
	writeUnlessDefault("fields", float64(w.Fields), 0)
	writeUnlessDefault("compression-ratio", w.CompressionRatio, 1)
	writeUnlessDefault("dictionary-ratio", w.DictionaryRatio, 0)
	writeUnlessDefault("batch-size", float64(w.BatchSize), float64(d.BatchSize))
	writeUnlessDefault("rotation", float64(w.Rotation), 0)
	if w.KeepKeys {
		b.WriteString("keep-keys: true\n")
	}
	w.Test.writeYAML(&b)

	if len(w.Stages) > 0 {
		b.WriteString("stages:\n")
	}
	for i := range w.Stages {
		w.Stages[i].writeYAML(&b, w)
	}
	if len(w.Faults) > 0 {
		b.WriteString("faults:\n")
	}
	for _, f := range w.Faults {
		fmt.Fprintf(&b, "  - %s\n", strconv.Quote(f))
	}
	return []byte(b.String())
}

// SHA256 is the hash of YAML in hex. The name is part of it.
func (w *Workload) SHA256() string {
	sum := sha256.Sum256(w.YAML())
	return hex.EncodeToString(sum[:])
}

func formatZones(zones []keys.Zone) string {
	var list []string
	for _, z := range zones {
		list = append(list, formatNumber(z.Share)+":"+formatNumber(z.Keys))
	}
	return strings.Join(list, ",")
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }

//go:embed *.yaml
var shippedFiles embed.FS

// ShippedNames lists the shipped workloads in order.
func ShippedNames() []string {
	return slices.Sorted(slices.Values(text.FileStems(shippedFiles, "*.yaml")))
}

// Load returns the shipped workload with the given name. If there is none, it reads the file at that path, or standard
// input for "-". It does not call Validate, because the caller may still apply overrides.
func Load(name string) (*Workload, error) {
	file, b, err := Read(name)
	if err != nil {
		return nil, err
	}
	return Parse(file, b)
}

// Read returns the text that Load parses, and the file name to use in errors.
func Read(name string) (file string, b []byte, err error) {
	if slices.Contains(ShippedNames(), name) {
		b, err = shippedFiles.ReadFile(name + ".yaml")
		return name + ".yaml", b, err
	}
	b, err = text.Read(name, int64(fileKind.MaxBytes))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("no workload %q: it is neither a file nor one of %s%s", name, strings.Join(ShippedNames(), ", "),
			didYouMean(strings.TrimSuffix(filepath.Base(name), ".yaml"), ShippedNames()))
	}
	return text.DisplayName(name), b, err
}

var errExecFault = errors.New("faults: a workload cannot run commands; give --fault 'exec COMMAND @TIME' on the command line")

// IsExecFault reports whether a fault runs a command. Workloads are shared as data, so they
// may not contain one.
func IsExecFault(fault string) bool {
	words := strings.Fields(fault)
	return len(words) > 0 && words[0] == "exec"
}
