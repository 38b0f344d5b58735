// Package dataset manages the generator's records on a target that may hold other data. It inspects the target, loads,
// reuses and removes the records, and stops a run that is about to fill the target. It does not generate the measured
// load; package drive does.
//
// The generator's keys lie in a key space: a set or a key prefix. A record in it, the manifest, describes the data set.
// "Other data" is any data that the generator did not write.
//
// Invariant: a key is written only after a read has shown that it is free or holds the generator's data, and
// deleted only after its content was recognised. There are three exceptions: inserts beyond the number that the
// run expected; a reused data set, which is only sampled; and the keys of command templates; see commandData.
//
// Start reading at Set.Load.
package dataset

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/keys"
)

const (
	manifestFormat = "headroom-data-set/1"
	// numSampledRecords is how many records are read to check a data set before it is reused.
	numSampledRecords = 10_000
	// maxMissingShare is the largest fraction of the sample that may be missing from a reused data set.
	maxMissingShare = 0.01
)

// Config describes a data set and its use.
type Config struct {
	Spec     *target.Spec  // names the key space
	Target   target.Target // opened from Spec
	Workload *workloads.Workload
	Shards   int // number of shards of the whole load; zero if it is not sharded
	// ExpectedOps is how many operations the runs are expected to issue. Their inserts and
	// counters need space too.
	ExpectedOps    float64
	Overwrite      bool // replace other data under the generator's keys
	IgnoreCapacity bool // load even if other data would be evicted or writes would stop
	Logf           func(format string, args ...any)
	Progress       func(step string) func(drive.BulkProgress)
}

// manifest describes the data set. It is stored in the key space, under a reserved key.
type manifest struct {
	Format string `json:"format"`
	dataSetProperties
	LoadedKeyEnd uint64 `json:"loaded"`             // all records with lower keys have been written
	UsedKeyEnd   uint64 `json:"extent"`             // all lower keys may be in use
	HasCounters  bool   `json:"counters,omitempty"` // a workload with increments has used the data set
	Shards       int    `json:"shards,omitempty"`   // the generators that shared the load; zero if it was not sharded
	// FileValueKeyEnd is the key below which records may hold values from a user's file.
	FileValueKeyEnd uint64 `json:"file_values_extent,omitempty"`
	// LargestValueSize is the value size distribution that had the largest mean among all loads so far. It is used to limit the
	// number of reads in flight.
	LargestValueSize string       `json:"largest_value_size"`
	Commands         *commandData `json:"commands,omitempty"`
}

// dataSetProperties holds the properties in which a data set must match a workload.
type dataSetProperties struct {
	Records          int64   `json:"records"`
	ValueSize        string  `json:"value_size"`        // the distribution of value sizes, as in a workload file
	CompressionRatio float64 `json:"compression_ratio"` // a value's size divided by its compressed size
	// DictionaryRatio is the compression ratio with a dictionary. If it is set, it replaces CompressionRatio.
	DictionaryRatio float64 `json:"dictionary_ratio,omitempty"`
	TTLSec          float64 `json:"ttl_s"`                   // zero: records never expire
	Fields          int     `json:"fields,omitempty"`        // the fields of each record, if records are hashes
	ValuesSHA256    string  `json:"values_sha256,omitempty"` // the hash of the file that the values came from
}

// Set is the generator's data in one key space. Its methods must not be called concurrently.
type Set struct {
	cfg               Config
	driver            *drive.Driver // for reads and writes outside the measurement
	storedManifest    manifest      // the manifest stored in the target; zero if there is none
	manifestKeyTaken  bool          // other data is stored under the manifest's key
	pipelineDepth     int           // limit on the operations in flight in a pass; zero selects the default
	keySpaceClaimed   bool          // claimKeySpace has found the key space safe to write to
	sizeQuantiles     []int         // quantiles of the value size
	foreignRecords    int64         // records that are not the generator's, at the last inspection
	countsBeforeLoad  keyCounts     // contents of the key space before the load
	writeTime         time.Duration // time that the last load spent writing
	protectsOtherData bool          // the target holds other data, so GuardCapacity must stop a run before it is full
	protectsMachine   bool          // a server has no memory limit, so GuardCapacity must stop a run before its machine is full
	capacityWarning   string        // warning from the capacity check, or empty
}

// Open reads the manifest of the key space. It writes nothing.
func Open(ctx context.Context, cfg Config) (*Set, error) {
	valueSize := cfg.Workload.ValueSize
	driver, err := newPassDriver(cfg, valueSize)
	if err != nil {
		return nil, err
	}
	s := &Set{cfg: cfg, driver: driver, sizeQuantiles: valueSize.Quantiles(numSizeQuantiles)}

	err = driver.RunPass(ctx, drive.Pass{
		Op:            target.Op{Kind: target.Read},
		Count:         1,
		PipelineDepth: 1,
		Key:           consecutiveKeysFrom(target.ManifestKey),
		Visit: func(_ uint64, r *target.Result) {
			if !exists(r) {
				return
			}
			if r.ForeignData || json.Unmarshal(r.Value, &s.storedManifest) != nil || s.storedManifest.Format != manifestFormat {
				s.storedManifest, s.manifestKeyTaken = manifest{}, true
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("read the manifest in %s: %w", cfg.Spec.DescribeKeySpace(), err)
	}

	// An earlier load may have left larger values, for which the driver must keep fewer reads in flight.
	stored, err := workloads.ParseSize(s.storedManifest.LargestValueSize)
	if err == nil && stored.Validate() == nil && stored.Mean() > valueSize.Mean() {
		if s.driver, err = newPassDriver(cfg, stored); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// newPassDriver returns a driver for passes outside the measurement. Only the value size matters to it, so its workload
// is reduced to plain reads, which any target supports.
func newPassDriver(cfg Config, valueSize workloads.Size) (*drive.Driver, error) {
	w := *cfg.Workload
	w.ValueSize = valueSize
	w.Mix = [workloads.NumOps]float64{workloads.Get: 100}
	w.Keys.Distribution = keys.Uniform
	w.Fields = 0
	w.Stages = nil
	w.Commands = nil
	w.KeySpaces = nil
	w.LoadSteps = nil
	return drive.New(drive.Config{Workload: &w, Target: cfg.Target, ClosedLoopClients: drive.MaxLanes, NoAudit: true})
}

// runPass executes a pass outside the measurement.
func (s *Set) runPass(ctx context.Context, p drive.Pass) error {
	p.PipelineDepth = s.pipelineDepth
	return s.driver.RunPass(ctx, p)
}

// readKind returns the kind of read that suits most records of the key space. A pass also finds records of
// the other type.
func (s *Set) readKind() target.Kind {
	if s.storedManifest.Fields > 0 {
		return target.ReadHash
	}
	return target.Read
}

// consecutiveKeysFrom returns a drive.Pass.Key function for consecutive keys that start at first.
func consecutiveKeysFrom(first uint64) func(uint64) uint64 {
	return func(i uint64) uint64 { return first + i }
}

// exists reports whether a read found anything at all.
func exists(r *target.Result) bool { return r.Outcome == target.OK || r.ForeignData || r.Count != 0 }

func (s *Set) properties() dataSetProperties {
	w := s.cfg.Workload
	return dataSetProperties{
		Records:          w.Records,
		ValueSize:        w.ValueSize.String(),
		CompressionRatio: w.CompressionRatio,
		DictionaryRatio:  w.DictionaryRatio,
		TTLSec:           w.TTL.Seconds(),
		Fields:           w.Fields,
		ValuesSHA256:     w.ValuesSHA256,
	}
}

// saveManifest stores m as the manifest unless it is stored already.
func (s *Set) saveManifest(ctx context.Context, m manifest) error {
	if m == s.storedManifest {
		return nil
	}
	return s.writeManifest(ctx, m)
}

func (s *Set) writeManifest(ctx context.Context, m manifest) error {
	text, err := json.Marshal(m)
	if err == nil {
		err = s.runPass(ctx, drive.Pass{
			Op:    target.Op{Kind: target.Write, Value: text, TTL: target.NoExpiry},
			Count: 1,
			Key:   consecutiveKeysFrom(target.ManifestKey),
		})
	}
	if err != nil {
		return fmt.Errorf("write the manifest in %s: %w", s.cfg.Spec.DescribeKeySpace(), err)
	}
	s.storedManifest = m
	return nil
}

// RestoreManifest writes the manifest again if the target has lost it, for example by eviction or
// a restart. Clean needs it to find the records written since, and to recognize the values from a file that d
// has inserted. It does nothing after a read-only use. d may be nil.
func (s *Set) RestoreManifest(ctx context.Context, d *drive.Driver) error {
	if !s.keySpaceClaimed || !s.Exists() {
		return nil
	}
	if m := s.storedManifest; d != nil && s.cfg.Workload.ValueFile != nil && d.NumKeys() > m.FileValueKeyEnd {
		m.FileValueKeyEnd = d.NumKeys()
		m.UsedKeyEnd = max(m.UsedKeyEnd, m.FileValueKeyEnd)
		return s.writeManifest(ctx, m)
	}

	lost := false
	err := s.runPass(ctx, drive.Pass{Op: target.Op{Kind: target.Read}, Count: 1, Key: consecutiveKeysFrom(target.ManifestKey),
		Visit: func(_ uint64, r *target.Result) { lost = !exists(r) }})
	if err != nil || !lost {
		return err
	}
	return s.writeManifest(ctx, s.storedManifest)
}

// Load checks that loading harms no other data, then writes the records with d. With resume
// it keeps the records of an earlier load with the same dataSetProperties. It returns how many it wrote,
// counted as in Workload.LoadTotal. The data of command templates is always loaded again.
func (s *Set) Load(ctx context.Context, d *drive.Driver, resume bool) (written int64, err error) {
	if err := s.rejectRiskyCommands(); err != nil {
		return 0, err
	}
	if s.cfg.Workload.UsesRecords() {
		written, err = s.loadRecords(ctx, d, resume)
	}
	if err != nil || len(s.cfg.Workload.Commands) == 0 {
		return written, err
	}
	n, err := s.loadCommands(ctx, d)
	return written + n, err
}

func (s *Set) loadRecords(ctx context.Context, d *drive.Driver, resume bool) (int64, error) {
	var first uint64 // the first key to write
	loadedEnd := s.storedManifest.LoadedKeyEnd
	if resume && s.storedManifest.dataSetProperties == s.properties() && loadedEnd > 0 {
		missing, n, err := s.checkSample(ctx, loadedEnd)
		switch {
		case err != nil:
			return 0, err
		case missing > 0:
			s.cfg.Logf("%d of %d sampled records of the earlier load are missing; loading all records again", missing, n)
		case loadedEnd == uint64(s.storedManifest.Records):
			return 0, nil
		default:
			first = loadedEnd
			s.cfg.Logf("resuming the earlier load at record %d", first)
		}
	}

	if err := s.claimKeySpace(ctx, first); err != nil {
		return 0, err
	}
	if err := s.clearForHashes(ctx, first); err != nil {
		return 0, err
	}

	// The checkpoints need no lock, because guardCapacity's goroutine does not write the manifest during a load.
	watched, stop := s.guardCapacity(ctx, d, true)
	checkpoint := func(end uint64) error {
		m := s.storedManifest
		m.LoadedKeyEnd = end
		return s.saveManifest(watched, m)
	}
	defer func(began time.Time) { s.writeTime = time.Since(began) }(time.Now())
	err := d.LoadFrom(watched, first, s.cfg.Progress("load"), checkpoint)
	err = cmp.Or(stop(), err)
	return s.cfg.Workload.Records - int64(first), err
}

// clearForHashes deletes the records of an earlier run, starting at key first, if the workload writes hashes
// and the target has typed keys. A write to a Redis hash replaces neither a string nor other fields and their
// TTL.
func (s *Set) clearForHashes(ctx context.Context, first uint64) error {
	w := s.cfg.Workload
	_, typedKeys := s.cfg.Target.(target.CounterKeys) // separate counter keys are taken as the sign of typed keys
	// A resumed load keeps the records below first, so only a higher count leaves any to delete.
	hasLeftovers := s.countsBeforeLoad.records+s.countsBeforeLoad.foreign > int64(first)
	if !typedKeys || w.Fields == 0 || !hasLeftovers {
		return nil
	}

	end := uint64(w.Records)
	if w.IssuesOp(workloads.Insert) {
		end = s.storedManifest.UsedKeyEnd
	}
	return s.deleteRange(ctx, target.Delete, first, end)
}

// deleteRange deletes the records or counters under claimed keys from first up to end.
func (s *Set) deleteRange(ctx context.Context, kind target.Kind, first, end uint64) error {
	err := s.runPass(ctx, drive.Pass{
		Op:       target.Op{Kind: kind},
		Count:    end - first,
		Key:      consecutiveKeysFrom(first),
		Progress: s.cfg.Progress("clear"),
	})
	if err != nil {
		return fmt.Errorf("delete the records of an earlier run: %w", err)
	}
	return nil
}

// Preload is like Load, but for a driver that replays a trace. It claims all keys of the trace and
// writes those that must exist at its start. The result is not a data set that Reuse accepts.
func (s *Set) Preload(ctx context.Context, d *drive.Driver) error {
	if err := s.claimKeySpace(ctx, 0); err != nil {
		return err
	}

	// Records of an earlier run would turn the trace's misses into hits.
	found := &s.countsBeforeLoad
	end := uint64(s.cfg.Workload.Records)
	if found.records+found.counters+found.foreign > 0 {
		if err := s.deleteRange(ctx, target.Delete, 0, end); err != nil {
			return err
		}
	}

	// A counter under a separate key survives the deletion of its record.
	_, separateCounters := s.cfg.Target.(target.CounterKeys)
	if separateCounters && found.counters+found.foreign > 0 && s.cfg.Workload.IssuesOp(workloads.Operate) {
		if err := s.deleteRange(ctx, target.DeleteCounter, 0, end); err != nil {
			return err
		}
	}

	if len(s.cfg.Workload.Commands) > 0 {
		if _, err := s.loadCommands(ctx, d); err != nil {
			return err
		}
	}
	watched, stop := s.guardCapacity(ctx, d, true)
	defer func(began time.Time) { s.writeTime += time.Since(began) }(time.Now())
	err := d.Preload(watched, s.cfg.Progress("preload"))
	return cmp.Or(stop(), err)
}

// LoadTime returns how long the last Load spent writing, without the checks before it.
func (s *Set) LoadTime() time.Duration { return s.writeTime }

// Reuse checks that the target holds the workload's data set, and lets d use it.
func (s *Set) Reuse(ctx context.Context, d *drive.Driver) error {
	err := s.rejectRiskyCommands()
	if err == nil && s.cfg.Workload.UsesRecords() {
		err = s.reuseRecords(ctx, d)
	}
	if err != nil || len(s.cfg.Workload.Commands) == 0 {
		return err
	}
	return s.reuseCommands(ctx)
}

const reloadAdvice = "run 'headroom-loadgen load' with this workload, or omit --no-load"

func (s *Set) reuseRecords(ctx context.Context, d *drive.Driver) error {
	const advice = reloadAdvice
	where := s.cfg.Spec.DescribeKeySpace()
	m := s.storedManifest
	switch {
	case !s.Exists():
		return fmt.Errorf("--no-load: %s holds no data set; %s", where, advice)
	case m.dataSetProperties != s.properties():
		return fmt.Errorf("--no-load: the data set in %s does not match the workload: %s; %s", where, m.differences(s.properties()), advice)
	case m.LoadedKeyEnd < uint64(m.Records):
		return fmt.Errorf("--no-load: the load of %s stopped after %d of %d records; %s", where, m.LoadedKeyEnd, m.Records, advice)
	}

	// The manifest does not show whether the records still exist.
	missing, n, err := s.checkSample(ctx, m.LoadedKeyEnd)
	if err != nil {
		return err
	}
	if float64(missing) > maxMissingShare*float64(n) {
		return fmt.Errorf("--no-load: %d of %d sampled records in %s were deleted, evicted or have expired; %s", missing, n, where, advice)
	}

	if s.cfg.Workload.ModifiesRecords() {
		if err := s.claimKeySpace(ctx, m.LoadedKeyEnd); err != nil {
			return err
		}
	}
	s.cfg.Logf("reusing %d records: the manifest matches, and %d of %d sampled records are present", m.Records, n-missing, n)
	return d.ReuseRecords(ctx)
}

// differences lists the properties in which a data set differs from the workload's.
func (d dataSetProperties) differences(want dataSetProperties) string {
	var list []string
	for _, p := range [][3]any{{"records", d.Records, want.Records}, {"value-size", d.ValueSize, want.ValueSize},
		{"compression-ratio", d.CompressionRatio, want.CompressionRatio}, {"ttl in seconds", d.TTLSec, want.TTLSec},
		{"fields", d.Fields, want.Fields}, {"dictionary-ratio", d.DictionaryRatio, want.DictionaryRatio},
		{"the file of values", cmp.Or(d.ValuesSHA256, "none"), cmp.Or(want.ValuesSHA256, "none")}} {
		if p[1] != p[2] {
			list = append(list, fmt.Sprintf("%v is %v, the workload has %v", p[:]...))
		}
	}
	return strings.Join(list, "; ")
}

// checkSample reads a sample of the records with keys below end. It returns how many are missing or do not match the
// workload, and the sample size n. Finding data that the generator did not write is an error.
func (s *Set) checkSample(ctx context.Context, end uint64) (missing, n uint64, err error) {
	s.limitPipeline(ctx)

	// The size of each field is rounded, so a record may be off by one byte per field.
	w := s.cfg.Workload
	minSize, maxSize := int(w.ValueSize.Min)-w.Fields, int(w.ValueSize.Max)+w.Fields
	var c keyCounts
	visit := func(key uint64, r *target.Result) {
		bytesBefore := c.bytes
		content := s.classify(&c, key, target.Read, r)
		size := int(c.bytes - bytesBefore)
		if content != contentGenerated || len(r.Fields) != w.Fields || size < minSize || size > maxSize {
			missing++
		}
	}

	n = min(end, numSampledRecords)
	shuffled := keys.NewPermutation(end, end)
	err = s.runPass(ctx, drive.Pass{Op: target.Op{Kind: s.readKind()}, Count: n, Key: shuffled.Map, Visit: visit})
	c.counters = 0 // counters left by deleted records are not foreign data
	return missing, n, errors.Join(err, s.rejectForeignData(&c))
}

// Verdicts reports the data that the runs of d leave on the target, and any warning from the capacity check.
// clean is the command that removes the data.
func (s *Set) Verdicts(d *drive.Driver, clean string) (list []result.Verdict) {
	if s.capacityWarning != "" {
		list = append(list, result.Verdict{Rule: result.RuleCapacity, Level: result.Warn, Text: s.capacityWarning})
	}

	if s.storedManifest.Commands != nil && !s.cfg.Workload.UsesRecords() {
		text := "the keys of the commands and a manifest remain in " + s.cfg.Spec.DescribeKeySpace() + "; remove them with: " + clean
		return append(list, result.Verdict{Rule: result.RuleData, Level: result.Info, Text: text})
	}
	if !s.Exists() || d.NumKeys() == 0 {
		return list
	}

	w := s.cfg.Workload
	records := int64(d.NumKeys())
	bytes := float64(records) * w.ValueSize.Mean()
	if more := s.countsBeforeLoad.records - records; more > 0 { // left by a larger data set
		records += more
		bytes += float64(more) * float64(s.countsBeforeLoad.bytes) / float64(s.countsBeforeLoad.records)
	}

	text := fmt.Sprintf("up to %d records (%s of values)", records, formatBytes(int64(bytes)))
	if s.storedManifest.HasCounters {
		text += " with their counters"
	}
	if s.storedManifest.Commands != nil {
		text += ", the keys of commands"
	}
	text += " and a manifest remain in " + s.cfg.Spec.DescribeKeySpace()
	if w.TTL > 0 && d.Config().Replay == nil {
		text += fmt.Sprintf("; the records expire after %v", w.TTL)
	}
	return append(list, result.Verdict{Rule: result.RuleData, Level: result.Info, Text: text + "; remove them with: " + clean})
}
