package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/internal/dataset"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// assumedOpsAtUnknownRate is the number of operations that the capacity check assumes when the rate is not
// known in advance. If a run issues more, dataset.Set.GuardCapacity stops it before the target is full.
const assumedOpsAtUnknownRate = 50_000

// restoreTimeout limits how long Close waits for an unresponsive target to store the manifest.
const restoreTimeout = time.Second

// isSharedTarget reports whether the target is a running system that may hold other data.
func (sp *Spec) isSharedTarget() bool {
	return sp.Nodes == 0 && !sp.targetIsOwnCluster && (sp.Target.Scheme == "quic" || sp.Target.ThirdParty)
}

// UseKeySpace selects the set or key prefix; an empty name keeps the default. It also checks
// that the other options for existing data apply to the target.
func (sp *Spec) UseKeySpace(name string) error {
	switch {
	case !sp.isSharedTarget() && (name != "" || sp.NoLoad || sp.IgnoreCapacity):
		return errors.New("--key-space, --no-load and --ignore-capacity need the --target of a running database")
	case name == "":
		return nil
	}
	if err := sp.Target.SetKeySpace(name); err != nil {
		return fmt.Errorf("--key-space %w", err)
	}
	return nil
}

// targetWithKeySpace returns the target with the key space of this process. Each shard has its own key space.
func (sp *Spec) targetWithKeySpace() *target.Spec {
	spec := sp.Target
	if sp.Shard != nil {
		spec = spec.Shard(sp.Shard.Index)
	}
	return &spec
}

// expectedOps estimates how many operations a run issues.
func (sp *Spec) expectedOps() float64 {
	switch {
	case sp.Replay != nil:
		return float64(sp.Replay.Trace.Info.Requests)
	case sp.Trace != nil:
		return float64(len(sp.Trace))
	case sp.Requests > 0:
		return float64(sp.Requests)
	case sp.Profile != nil:
		return float64(sp.Profile.Peak()) * (sp.Warmup + sp.Duration).Seconds()
	}
	return assumedOpsAtUnknownRate
}

// cleanCommand returns the command that removes the data of a run. Passwords are not part of it.
func (sp *Spec) cleanCommand() string {
	words := []string{"headroom-loadgen clean --target", sp.Address.String()}

	// A login without a colon is masked, because it may be a password. Here the run had another password, so it is a user.
	if scheme, rest, ok := strings.Cut(words[1], "://"+address.MaskedPlaceholder+"@"); ok && !sp.Target.Password.Empty() {
		words = []string{words[0], scheme + "://" + rest, "--target-user", sp.Target.User}
	}
	if sp.Target.KeySpace != "" {
		words = append(words, "--key-space", sp.Target.KeySpace.String())
	}
	if sp.Shard != nil {
		words = append(words, "--shard", fmt.Sprintf("%d/%d", sp.Shard.Index, sp.Shard.NumShards))
	}

	// The command needs the run's flags for connecting, logging in and recognizing its values.
	line := address.MaskArgs(sp.Command)
	for i, word := range line {
		name, _, hasValue := strings.Cut(word, "=")
		isBoolean := name == "--insecure" || name == "--target-tls"
		isNeeded := isBoolean || name == "--credentials" || name == "--namespace" || name == "--values" || strings.HasPrefix(name, "--target-")
		switch {
		case !isNeeded, name == "--target-cores", slices.Contains(words, name):
		case isBoolean || hasValue:
			words = append(words, word)
		case i+1 < len(line):
			words = append(words, word, line[i+1])
		}
	}

	for i, word := range words[1:] {
		words[i+1] = display.ShellQuote(word)
	}
	return strings.Join(words, " ")
}

// openDataSet opens the data set of a shared target.
func (s *Session) openDataSet(ctx context.Context, spec *target.Spec, t target.Target, operations float64) (*dataset.Set, error) {
	o := s.Spec
	cfg := dataset.Config{Spec: spec, Target: t, Workload: o.Workload, ExpectedOps: operations, Overwrite: o.Overwrite,
		IgnoreCapacity: o.IgnoreCapacity, Logf: s.observer.Logf, Progress: s.observer.BulkProgressFunc}
	if o.Shard != nil {
		cfg.Shards = o.Shard.NumShards
	}
	return dataset.Open(ctx, cfg)
}

// loadRecords ensures that the target holds the workload's records. If loadOnly is set, no run follows,
// and the records of an earlier load are kept.
func (l *localGenerator) loadRecords(ctx context.Context, loadOnly bool) (err error) {
	o := l.Spec

	// A shared target may hold other data, which the data set protects.
	if o.isSharedTarget() {
		operations := o.expectedOps()
		if loadOnly {
			operations = 0
		}
		if l.dataSet, err = l.openDataSet(ctx, o.targetWithKeySpace(), l.Target, operations); err != nil {
			return err
		}

		if o.Workload.OnlyReadCommands() && o.Replay == nil {
			return l.dataSet.ReadExisting(ctx, l.Driver, o.Target.KeySpace != "")
		}
		l.observer.Logf("the generator writes only to %s (--key-space)", o.targetWithKeySpace().DescribeKeySpace())
		if o.NoLoad {
			return l.dataSet.Reuse(ctx, l.Driver)
		}
	}

	began := time.Now()
	records := o.Workload.LoadTotal()
	if o.Workload.Records > drive.MaxAuditedRecords && l.Driver.Audit().Enabled {
		l.observer.Logf("to bound the generator's memory, the audit covers a sample of at most %d records", drive.MaxAuditedRecords)
	}

	l.recordPhase("load: %d records", records)
	switch {
	case o.Replay != nil:
		records, err = l.preload(ctx)
	case l.dataSet == nil:
		err = l.Driver.Load(ctx, l.observer.BulkProgressFunc("load"))
	default:
		records, err = l.dataSet.Load(ctx, l.Driver, loadOnly)
	}
	if err != nil || records == 0 {
		return err
	}

	took := time.Since(began)
	if l.dataSet != nil {
		took = l.dataSet.LoadTime()
	}
	l.LoadSec = took.Seconds()
	l.loadedRecords = records
	l.setMeter(result.MeterLoadNS, int64(took))
	l.setMeter(result.MeterLoadedRecords, records)
	l.observer.Logf("loaded %d records in %.1f s (%v)", records, l.LoadSec, units.RoundDownRate(float64(records)/l.LoadSec))
	return nil
}

// DataVerdicts returns verdicts that describe the data that the session leaves on a shared target.
func (s *Session) DataVerdicts() []result.Verdict {
	switch {
	case s.fleet != nil:
		return s.fleet.dataVerdicts
	case s.generator.dataSet == nil:
		return nil
	}
	return s.generator.dataSet.Verdicts(s.Driver, s.Spec.cleanCommand())
}

// LogRemainingData logs which of the generator's data remains on the target. It is for commands that print no verdicts.
func (s *Session) LogRemainingData() {
	for _, v := range s.DataVerdicts() {
		if v.Level == result.Info {
			s.observer.Logf("%s", v.Text)
		}
	}
}

// restoreManifest stores the data set's manifest again if the target lost it, so that the clean command finds
// the session's records.
func (l *localGenerator) restoreManifest() {
	if l.dataSet == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), restoreTimeout)
	defer cancel()
	_ = l.dataSet.RestoreManifest(ctx, l.Driver) // the target may be down; Clean also works without a manifest
}

// guardCapacity calls generateLoad with a context that is canceled before the load would fill a shared target.
func (l *localGenerator) guardCapacity(ctx context.Context, generateLoad func(context.Context) error) error {
	if l.dataSet == nil {
		return generateLoad(ctx)
	}
	ctx, stop := l.dataSet.GuardCapacity(ctx, l.Driver)
	err := generateLoad(ctx)
	return cmp.Or(stop(), err)
}

// Load loads the workload's records into a running database without measuring. It resumes an
// interrupted load, and returns how many records it wrote.
func Load(ctx context.Context, spec *Spec, obs Observer) (records int64, verdicts []result.Verdict, err error) {
	s := NewSession(spec, obs)
	s.fleet = nil // this machine writes the records
	defer s.Close()
	if err := s.Connect(ctx); err != nil {
		return 0, nil, err
	}
	if err = s.generator.loadRecords(ctx, true); err != nil && ctx.Err() != nil {
		err = errors.New("the load was interrupted; repeat the command to resume it")
	}
	if err != nil {
		s.LogRemainingData()
		return 0, nil, err
	}
	s.Driver.AssumeLoaded()
	return s.generator.loadedRecords, s.DataVerdicts(), nil
}

// CleanResult describes the data that Clean removed from one key space.
type CleanResult struct {
	KeySpace string // as target.Spec.DescribeKeySpace names it
	dataset.Removed
}

// Clean removes the generator's data from the spec's key space and, unless the spec names one
// shard, from the key spaces of its shards.
func Clean(ctx context.Context, spec *Spec, obs Observer) (list []CleanResult, err error) {
	s := NewSession(spec, obs)
	shards := 0

	// clean cleans one key space. Unless always is set, it skips a key space without a manifest.
	clean := func(where *target.Spec, always bool) error {
		dial, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		cfg := headroom.Config{Credentials: spec.Credentials, Insecure: spec.Insecure, Namespace: spec.Namespace}
		t, err := drivers.Open(dial, where, cfg)
		if err != nil {
			return fmt.Errorf("connect to %s: %w", spec.Address, err)
		}
		defer t.Close()

		set, err := s.openDataSet(ctx, where, t, 0)
		if err != nil {
			return err
		}
		if !always && !set.Exists() {
			return nil
		}

		shards = max(shards, set.Shards())
		removed, err := set.Clean(ctx)
		list = append(list, CleanResult{where.DescribeKeySpace(), removed})
		return err
	}

	// Each manifest that is found may raise the number of shards.
	err = clean(spec.targetWithKeySpace(), true)
	for i := 0; err == nil && spec.Shard == nil && i < max(shards, numProbedShards); i++ {
		shard := spec.Target.Shard(i)
		err = clean(&shard, i < shards)
	}
	return list, err
}

// numProbedShards is the minimum number of shards that Clean checks for a manifest. Any shard's manifest gives the
// total number of shards. Clean checks several because the first shards may not have run, or may have been cleaned
// already.
const numProbedShards = 4
