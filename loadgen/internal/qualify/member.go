package qualify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// defaultFileSize is the default size of a file under test.
const defaultFileSize = 1 << 30

// testedDevice holds the state of one of the devices under test.
type testedDevice struct {
	Tested
	spec     *Spec
	observer Observer
	index    int    // the position in Spec.Paths
	dir      string // the device's run folder
	writer   *result.Writer
	// folderFailed is set once a write to the run folder has failed during the final run.
	folderFailed bool

	dev         disk.Device
	loadDev     disk.Device // dev as the load's pattern opens it
	createdFile string      // a file to remove after the test, or empty
	drive       device.Drive
	boundNotes  []string // the bounds of the profile
	dilation    float64  // 1 for a real device; rates are divided by it, and limits are multiplied

	failure *device.Failure // why the latest run did not pass, or nil
	broken  bool            // a request has failed or hung, so no rate can pass
	// whyCached says why the requests of the final run may not have reached the drive, and isCached that they did not.
	whyCached string
	isCached  bool
	health    result.Health // the generator's health in the measured phase of the final run
}

func (t *testedDevice) seed() uint64 { return t.spec.Seed + uint64(t.index) }

func (t *testedDevice) load() device.Load {
	load := t.spec.Load
	load.AlignBytes = t.loadDev.BlockSize()
	return load
}

// reportStatus reports the current activity. Only the first device reports, on behalf of all.
func (t *testedDevice) reportStatus(text string) {
	if t.index == 0 {
		t.observer.Statusf("%s", text)
	}
}

// checkLoadFits returns an error if the load does not fit the device. It precedes the first write.
func (t *testedDevice) checkLoadFits() error {
	load := t.load()
	if load.Rate == 0 {
		load.Rate = 1 // a placeholder, because the search chooses the rate
	}
	if err := load.Validate(); err != nil {
		return err
	}
	if least := 4 * int64(load.BlockBytes); t.dev.Size() < least {
		return fmt.Errorf("device size %v must be at least 4 times the write block size %v; increase --size or reduce --write-block",
			units.Bytes(t.dev.Size()), units.Bytes(load.BlockBytes))
	}
	return nil
}

// openDevice opens the device and collects the facts about it.
func (t *testedDevice) openDevice(path string) (err error) {
	// An emulated device writes to its backing store, so the guard against data loss applies to that store.
	backing := path
	isEmulated := strings.HasPrefix(path, emulate.PathPrefix)
	if isEmulated {
		spec, err := emulate.ParseSpec(path)
		if err != nil {
			return exit.Usage(err)
		}
		backing = spec.Backing
	}

	var opts disk.Options
	if isEmulated && strings.HasPrefix(backing, "memory:") {
		t.Facts.Path = backing
	} else if opts.Size, err = t.inspectStorage(backing); err != nil {
		return err
	}

	var dev disk.Device
	if isEmulated {
		dev, err = emulate.Open(path, opts, t.seed())
	} else {
		dev, err = disk.Open(path, opts)
	}
	if err != nil {
		return err
	}

	t.dev, t.loadDev = dev, dev
	t.Path = t.dev.Info().Path
	t.SizeBytes = t.dev.Size()
	t.dilation = 1
	if e, ok := t.dev.(*emulate.Device); ok {
		rep := e.Report()
		t.dilation = rep.Dilation
		t.Class, t.ClassEvidence = class.Class(rep.Class), "as profile "+rep.Profile+" says; emulated"
	}
	return nil
}

// inspectStorage checks that a file or block device may be overwritten, and collects the facts about it. It returns the
// size to test, which is zero for a whole block device.
func (t *testedDevice) inspectStorage(path string) (size int64, err error) {
	create, err := device.CheckSafeToWrite(path, t.spec.Overwrite)
	if err != nil {
		return 0, err
	}
	if create && !t.spec.KeepFile {
		t.createdFile = path
	}

	size = int64(t.spec.Size)
	info, err := os.Stat(path)
	isFile := err != nil || info.Mode().IsRegular()
	if isFile && size == 0 {
		size = defaultFileSize
	}

	t.Facts, err = class.CollectFacts(path)
	return size, err
}

func (t *testedDevice) isEmulated() bool {
	_, emulated := t.dev.(*emulate.Device)
	return emulated
}

func (t *testedDevice) fill(ctx context.Context) error {
	if t.spec.SkipFill || t.isEmulated() {
		return nil
	}
	if err := device.Fill(ctx, t.dev, t.seed(), t.reportStatus); err != nil {
		return fmt.Errorf("fill %s: %w", t.Path, err)
	}
	return nil
}

// openForLoad opens a real device as ACT does, if the load has ACT's pattern.
func (t *testedDevice) openForLoad(ctx context.Context) error {
	if t.spec.Load.Pattern == device.PatternEngine || t.isEmulated() {
		return nil
	}
	dev, err := device.OpenLikeACT(ctx, t.dev)
	if err == nil {
		t.loadDev = dev
	}
	return err
}

// close closes the run folder and the device, and removes a file that the test created.
func (t *testedDevice) close() (err error) {
	if t.writer != nil {
		err = t.writer.Close()
	}
	if t.loadDev != t.dev {
		err = errors.Join(err, t.loadDev.Close())
	}
	if t.dev != nil {
		err = errors.Join(err, t.dev.Close())
	}
	if t.createdFile != "" {
		_ = os.Remove(t.createdFile) // a failed removal does not affect the results
	}
	return err
}

// measure detects the device's class and measures its profile.
func (t *testedDevice) measure(ctx context.Context) error {
	if t.ClassEvidence == "" {
		t.classifyDevice(ctx)
	}
	t.observer.Logf("%s is %s (%s), %v", t.Path, t.Class, t.ClassEvidence, units.Bytes(t.dev.Size()).Human())

	t.drive.Class = t.Class
	if !t.isEmulated() {
		t.drive = device.InspectDrive(&t.Facts, t.Class)
	}

	if !t.spec.MeasureProfile || t.dilation != 1 { // a dilated device already has a profile
		return nil
	}
	p, err := MeasureProfile(ctx, device.ProfileConfig{Device: t.dev, Drive: t.drive, Load: t.load(),
		TimeLimit: cmp.Or(t.spec.ProfileTime, max(t.spec.Duration/4, device.MinProfileTime)),
		Progress:  func(text string) { t.observer.Statusf("%s", text) }})
	if err != nil {
		return fmt.Errorf("measure %s: %w", t.Path, err)
	}

	p.Name = t.profileName()
	p.Class = string(t.Class)
	p.About = fmt.Sprintf("%s of %v, measured by headroom-loadgen device", t.Path, units.Bytes(t.dev.Size()).Human())
	p.PrependSource(profile.SourceMeasured + " " + t.Started.UTC().Format(time.RFC3339) + ", service times at queue depth 1")
	switch t.dev.Info().Kind {
	case "emulated":
		p.Source += "; " + profile.SourceEmulated
	case "block":
		p.Capacity = units.Bytes(t.dev.Size())
	}
	if err := p.Validate(); err != nil {
		return fmt.Errorf("the measured profile: %w", err)
	}

	t.boundNotes = p.BoundNotes()
	t.Profile = result.ProfileFile
	err = os.WriteFile(filepath.Join(t.dir, result.ProfileFile), p.YAML(), 0o644)
	if err != nil || t.spec.SaveProfile == nil || t.index > 0 {
		return err
	}
	return t.spec.SaveProfile(p)
}

// profileName returns the name of the device's profile. It is unique in a set, because the planner tells devices apart by it.
func (t *testedDevice) profileName() string {
	name := strings.ReplaceAll(strings.ToLower(cmp.Or(t.Facts.Model, "measured")), " ", "-")
	if len(t.spec.Paths) > 1 {
		name += "-" + filepath.Base(t.dir)
	}
	return name
}

// classifyDevice detects the class of the device. It may time reads, so the device must be filled.
func (t *testedDevice) classifyDevice(ctx context.Context) {
	f := &t.Facts
	if !class.IsKnownWithoutProbe(f) {
		if p, err := class.RunProbe(ctx, f.Path, class.ProbeTime); err == nil {
			f.Probe = &p
		}
	}
	t.Class, t.ClassEvidence = class.Classify(f)
}
