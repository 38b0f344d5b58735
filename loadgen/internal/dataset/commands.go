package dataset

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/node/wire"
	"headroom/workloads"
	"headroom/workloads/template"
)

// maxKeyPatterns bounds the patterns that runs with Workload.KeepKeys accumulate in the manifest.
const maxKeyPatterns = 1000

// commandData is the part of a manifest that describes the keys of command templates. Their content does not identify
// its writer, so the generator owns a key if the key was free when its pattern was stored here.
type commandData struct {
	Keys []workloads.KeyPattern `json:"keys"`
	// LoadedFingerprint is a fingerprint of the workload whose load steps have completed, or empty.
	LoadedFingerprint string `json:"loaded,omitempty"`
	// OtherRecords is the number of other records before the load.
	OtherRecords int64 `json:"other_records,omitempty"`
}

// commandFingerprint identifies the keys of a workload's templates and the data that its load steps write.
func commandFingerprint(w *workloads.Workload) string {
	data := workloads.Workload{
		Records: w.Records, ValueSize: w.ValueSize, LoadSteps: w.LoadSteps, ValuesSHA256: w.ValuesSHA256,
		CompressionRatio: w.CompressionRatio, DictionaryRatio: w.DictionaryRatio,
	}
	for _, k := range w.KeySpaces {
		data.KeySpaces = append(data.KeySpaces, workloads.KeySpace{Name: k.Name, Count: k.Count, First: k.First, Digits: k.Digits})
	}
	patterns, _ := json.Marshal(w.KeyPatterns()) // cannot fail for this type
	sum := sha256.Sum256(append(data.YAML(), patterns...))
	return hex.EncodeToString(sum[:])
}

// rejectRiskyCommands returns an error if a template could reach data outside its keys, unless the user has agreed.
func (s *Set) rejectRiskyCommands() error {
	var templates []*template.Template
	for _, c := range s.cfg.Workload.IssuedCommands() {
		templates = append(templates, c.Template)
	}
	for _, step := range s.cfg.Workload.LoadSteps {
		templates = append(templates, step.Template)
	}
	for _, t := range templates {
		if t.Risk != "" && !s.cfg.Overwrite {
			return fmt.Errorf("refusing to send a command that may reach data outside %s: %s; use --overwrite to send it anyway",
				s.cfg.Spec.DescribeKeySpace(), t.Risk)
		}
	}
	return nil
}

// loadCommands claims the keys of the workload's templates and executes its load steps. It returns the number of their
// operations. It first deletes the keys of earlier templates, unless the workload keeps them.
func (s *Set) loadCommands(ctx context.Context, d *drive.Driver) (int64, error) {
	w := s.cfg.Workload
	var kept []workloads.KeyPattern
	if old := s.storedManifest.Commands; old != nil && w.KeepKeys {
		kept = old.Keys
	} else if old != nil {
		// The fingerprint is cleared first, so that an interrupted deletion does not look like a complete load.
		if err := s.saveCommandData(ctx, &commandData{Keys: old.Keys}); err != nil {
			return 0, err
		}
		if _, err := s.deleteCommandKeys(ctx, old.Keys, "clear"); err != nil {
			return 0, err
		}
	}

	if err := s.claimCommandKeys(ctx, kept); err != nil {
		return 0, err
	}

	watched, stop := s.guardCommandUsage(ctx, d, true)
	defer func(began time.Time) { s.writeTime += time.Since(began) }(time.Now())
	n, err := d.LoadCommands(watched, s.cfg.Progress("load"))
	if err = cmp.Or(stop(), err); err != nil {
		return 0, err
	}
	return n, s.saveCommandData(ctx, &commandData{Keys: s.storedManifest.Commands.Keys, LoadedFingerprint: commandFingerprint(w),
		OtherRecords: s.foreignRecords})
}

// ReadExisting prepares d for commands that only read. It writes and deletes nothing. The commands read the key space if
// the user has named it, or if an earlier run has written such keys there. Otherwise their keys get no prefix.
func (s *Set) ReadExisting(ctx context.Context, d *drive.Driver, isNamed bool) error {
	if err := s.rejectRiskyCommands(); err != nil {
		return err
	}

	stored := s.storedManifest.Commands
	isOwn := func(k workloads.KeyPattern) bool {
		return slices.ContainsFunc(stored.Keys, func(own workloads.KeyPattern) bool {
			isValid := own.Count() <= workloads.MaxRecords
			return isValid && (slices.Equal(own.Parts, k.Parts) || own.Matches(string(k.AppendName(nil, 0))))
		})
	}
	readsKeySpace := isNamed || (stored != nil && slices.ContainsFunc(s.cfg.Workload.KeyPatterns(), isOwn))

	if readsKeySpace {
		s.cfg.Logf("the workload only reads, in %s", s.cfg.Spec.DescribeKeySpace())
	} else {
		s.cfg.Logf("the workload only reads, so it uses the existing keys, without a key prefix")
		d.DropKeyPrefix()
	}
	return s.findOtherData(ctx, 0, 0)
}

// claimCommandKeys checks that the keys of the workload's templates are free or match kept, the patterns of earlier
// runs. It lists the workload's patterns and the kept ones in the manifest.
func (s *Set) claimCommandKeys(ctx context.Context, kept []workloads.KeyPattern) (err error) {
	patterns := slices.Clone(kept)
	for _, p := range s.cfg.Workload.KeyPatterns() {
		patterns = workloads.AddKeyPattern(patterns, p)
	}
	if len(kept) > 0 && len(patterns) > maxKeyPatterns {
		return fmt.Errorf("%s holds too many kinds of keys; run 'headroom-loadgen clean'", s.cfg.Spec.DescribeKeySpace())
	}
	if err := s.rejectForeignData(&keyCounts{}); err != nil { // checks the manifest's key
		return err
	}

	var numOwn int64
	if usage, inspectErr := s.inspectAllNodes(ctx); inspectErr != nil || usage.Records > s.numManifests() {
		if numOwn, err = s.checkCommandKeys(ctx, patterns, kept); err != nil {
			return err
		}
	}
	if numOwn > 0 {
		s.cfg.Logf("keeping %d keys of earlier runs", numOwn)
	}

	if err := s.findOtherData(ctx, numOwn, 0); err != nil {
		return err
	}
	s.keySpaceClaimed = true
	return s.saveCommandData(ctx, &commandData{Keys: patterns})
}

// checkCommandKeys looks for other data under the keys that match patterns but not kept. It returns the number of keys
// that remain on the target for the workload to start with.
func (s *Set) checkCommandKeys(ctx context.Context, patterns, kept []workloads.KeyPattern) (int64, error) {
	var foreignKey string
	prefix := s.cfg.Spec.KeySpace.String() + ":"
	n, err := s.eachCommandKey(ctx, "EXISTS", patterns, "check", func(key string) {
		if foreignKey == "" && !matchesAny(kept, prefix, key) {
			foreignKey = key
		}
	})

	switch {
	case err != nil:
		return 0, fmt.Errorf("check %s for other data: %w", s.cfg.Spec.DescribeKeySpace(), err)
	case foreignKey != "" && !s.cfg.Overwrite:
		return 0, fmt.Errorf("refusing to write: %s holds other data under keys of the workload's commands, such as %q; "+
			"use --overwrite to destroy that data, or choose another --key-space", s.cfg.Spec.DescribeKeySpace(), foreignKey)
	case n > 0 && !s.cfg.Workload.KeepKeys:
		_, err = s.deleteCommandKeys(ctx, patterns, "clear")
		return 0, err
	}
	return n, nil
}

// numManifests returns the number of keys that the manifest takes.
func (s *Set) numManifests() int64 {
	if s.Exists() {
		return 1
	}
	return 0
}

// findOtherData decides whether the target's usage must be watched to protect data that is not the generator's.
// commandKeys is the number of keys of command templates on the target, and minOther is a lower bound on the number of
// other records.
func (s *Set) findOtherData(ctx context.Context, commandKeys, minOther int64) error {
	usage, err := s.inspectAllNodes(ctx)
	if errors.Is(err, wire.ErrTooOld) {
		return err
	}
	if err != nil {
		s.capacityWarning = fmt.Sprintf("it was not checked whether the load evicts other data or stops writes: %v", err)
		s.cfg.Logf("warning: %s", s.capacityWarning)
		return nil
	}

	if !s.cfg.Workload.UsesRecords() { // otherwise claimKeySpace has already counted the other records
		s.foreignRecords = max(minOther, usage.Records-commandKeys-s.numManifests())
		s.protectsOtherData = s.foreignRecords > 0 && !s.cfg.IgnoreCapacity
		s.cfg.Logf("the target holds %d other records", s.foreignRecords)
	}
	if usage.UnknownLimit != "" && s.foreignRecords > 0 {
		s.capacityWarning = "it could not be fully checked whether the load evicts other data or stops writes: " + usage.UnknownLimit
	}

	for _, l := range usage.Limits {
		if l.Effect == target.ExhaustsMemory && !s.cfg.IgnoreCapacity {
			s.protectsMachine = true
		}
		if s.protectsOtherData && l.Used > l.Max && !s.cfg.Workload.OnlyReadCommands() {
			return s.stoppedError(l)
		}
	}
	return nil
}

// reuseCommands checks that the workload's load steps have been executed.
func (s *Set) reuseCommands(ctx context.Context) error {
	stored := s.storedManifest.Commands
	if w := s.cfg.Workload; stored != nil && w.KeepKeys && len(w.LoadSteps) == 0 {
		return s.claimCommandKeys(ctx, stored.Keys)
	}
	if stored == nil || stored.LoadedFingerprint != commandFingerprint(s.cfg.Workload) {
		return fmt.Errorf("--no-load: %s holds no data for the workload's commands; %s", s.cfg.Spec.DescribeKeySpace(), reloadAdvice)
	}

	n, err := s.eachCommandKey(ctx, "EXISTS", stored.Keys, "check", nil)
	if err != nil {
		return fmt.Errorf("check %s: %w", s.cfg.Spec.DescribeKeySpace(), err)
	}
	if n == 0 && len(s.cfg.Workload.LoadSteps) > 0 {
		return fmt.Errorf("--no-load: the keys in %s were deleted, evicted or have expired; %s", s.cfg.Spec.DescribeKeySpace(), reloadAdvice)
	}
	s.cfg.Logf("reusing the keys of the commands as earlier runs left them")
	s.keySpaceClaimed = true
	return s.findOtherData(ctx, n, stored.OtherRecords)
}

func (s *Set) saveCommandData(ctx context.Context, data *commandData) error {
	m := s.storedManifest
	m.Format = manifestFormat
	m.Shards = s.cfg.Shards
	m.Commands = data
	return s.writeManifest(ctx, m)
}

func (s *Set) deleteCommandKeys(ctx context.Context, patterns []workloads.KeyPattern, step string) (int64, error) {
	n, err := s.eachCommandKey(ctx, "DEL", patterns, step, nil)
	if err != nil {
		return n, fmt.Errorf("delete the keys of command templates in %s: %w", s.cfg.Spec.DescribeKeySpace(), err)
	}
	return n, nil
}
