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
	dilation    float64     // 1 for a real device; rates are divided by it, and limits are multiplied

	failure *device.Failure // why the latest run did not pass, or nil
	broken  bool            // a request has failed or hung, so no rate can pass
	health  result.Health   // the generator's health in the measured phase of the final run
}

func (m *testedDevice) seed() uint64 { return m.spec.Seed + uint64(m.index) }

func (m *testedDevice) load() device.Load {
	load := m.spec.Load
	load.AlignBytes = m.loadDev.BlockSize()
	return load
}

// reportStatus reports the current activity. Only the first device reports, on behalf of all.
func (m *testedDevice) reportStatus(text string) {
	if m.index == 0 {
		m.observer.Statusf("%s", text)
	}
}

// checkLoadFits returns an error if the load does not fit the device. It precedes the first write.
func (m *testedDevice) checkLoadFits() error {
	load := m.load()
	if load.Rate == 0 {
		load.Rate = 1 // a placeholder, because the search chooses the rate
	}
	if err := load.Validate(); err != nil {
		return err
	}
	if least := 4 * int64(load.BlockBytes); m.dev.Size() < least {
		return fmt.Errorf("device size %v must be at least 4 times the write block size %v; increase --size or reduce --write-block",
			units.Bytes(m.dev.Size()), units.Bytes(load.BlockBytes))
	}
	return nil
}

// openDevice opens the device and collects the facts about it.
func (m *testedDevice) openDevice(path string) (err error) {
	o := m.spec
	backing, opts := path, disk.Options{Size: int64(o.Size)}
	spec, isEmulated := emulate.Spec{}, strings.HasPrefix(path, emulate.PathPrefix)
	if isEmulated {
		if spec, err = emulate.ParseSpec(path); err != nil {
			return exit.Usage(err)
		}
		backing = spec.Backing
	}
	inMemory := isEmulated && strings.HasPrefix(backing, "memory:")
	if inMemory {
		opts.Size = 0
		m.Facts.Path = backing
	} else {
		create, err := device.CheckSafeToWrite(backing, o.Overwrite)
		if err != nil {
			return err
		}
		if info, err := os.Stat(backing); opts.Size == 0 && (err != nil || info.Mode().IsRegular()) {
			opts.Size = defaultFileSize
		}
		if create && !o.KeepFile {
			m.createdFile = backing
		}
		if m.Facts, err = class.CollectFacts(backing); err != nil {
			return err
		}
	}
	var dev disk.Device
	if isEmulated {
		dev, err = emulate.Open(path, opts, m.seed())
	} else {
		dev, err = disk.Open(path, opts)
	}
	if err != nil {
		return err
	}
	m.dev, m.loadDev = dev, dev
	m.Path, m.SizeBytes = m.dev.Info().Path, m.dev.Size()
	m.dilation = 1
	if e, ok := m.dev.(*emulate.Device); ok {
		rep := e.Report()
		m.dilation = rep.Dilation
		m.Class, m.ClassEvidence = class.Class(rep.Class), "as profile "+rep.Profile+" says; emulated"
	}
	return nil
}

func (m *testedDevice) isEmulated() bool {
	_, emulated := m.dev.(*emulate.Device)
	return emulated
}

func (m *testedDevice) fill(ctx context.Context) error {
	if m.spec.SkipFill || m.isEmulated() {
		return nil
	}
	if err := device.Fill(ctx, m.dev, m.seed(), m.reportStatus); err != nil {
		return fmt.Errorf("fill %s: %w", m.Path, err)
	}
	return nil
}

// openForLoad opens a real device as ACT does, if the load has ACT's pattern.
func (m *testedDevice) openForLoad(ctx context.Context) error {
	if m.spec.Load.Pattern == device.PatternEngine || m.isEmulated() {
		return nil
	}
	dev, err := device.OpenLikeACT(ctx, m.dev)
	if err == nil {
		m.loadDev = dev
	}
	return err
}

// close closes the run folder and the device, and removes a file that the test created.
func (m *testedDevice) close() (err error) {
	if m.writer != nil {
		err = m.writer.Close()
	}
	if m.loadDev != m.dev {
		err = errors.Join(err, m.loadDev.Close())
	}
	if m.dev != nil {
		err = errors.Join(err, m.dev.Close())
	}
	if m.createdFile != "" {
		_ = os.Remove(m.createdFile) // a failed removal does not affect the results
	}
	return err
}

// measure detects the device's class and measures its profile.
func (m *testedDevice) measure(ctx context.Context) error {
	if m.ClassEvidence == "" {
		m.classifyDevice(ctx)
	}
	m.observer.Logf("%s is %s (%s), %v", m.Path, m.Class, m.ClassEvidence, units.Bytes(m.dev.Size()).Human())
	if !m.spec.MeasureProfile || m.dilation != 1 { // a dilated device already has a profile
		return nil
	}
	p, err := device.MeasureProfile(ctx, m.dev, m.load(), device.ProfileDuration, m.reportStatus)
	if err != nil {
		return fmt.Errorf("measure %s: %w", m.Path, err)
	}
	p.Name, p.Class = m.profileName(), string(m.Class)
	p.About = fmt.Sprintf("%s of %v, measured by headroom-loadgen device", m.Path, units.Bytes(m.dev.Size()).Human())
	p.Source = profile.SourceMeasured + " " + m.Started.UTC().Format(time.RFC3339) + ", service times at queue depth 1"
	switch m.dev.Info().Kind {
	case "emulated":
		p.Source += "; " + profile.SourceEmulated
	case "block":
		p.Capacity = units.Bytes(m.dev.Size())
	}
	if err := p.Validate(); err != nil {
		return fmt.Errorf("the measured profile: %w", err)
	}
	m.Profile = result.ProfileFile
	err = os.WriteFile(filepath.Join(m.dir, result.ProfileFile), p.YAML(), 0o644)
	if err != nil || m.spec.SaveProfile == nil || m.index > 0 {
		return err
	}
	return m.spec.SaveProfile(p)
}

// profileName returns the name of the device's profile. It is unique in a set, because the planner tells devices apart by it.
func (m *testedDevice) profileName() string {
	name := strings.ReplaceAll(strings.ToLower(cmp.Or(m.Facts.Model, "measured")), " ", "-")
	if len(m.spec.Paths) > 1 {
		name += "-" + filepath.Base(m.dir)
	}
	return name
}

// classifyDevice detects the class of the device. It may time reads, so the device must be filled.
func (m *testedDevice) classifyDevice(ctx context.Context) {
	f := &m.Facts
	if !class.IsKnownWithoutProbe(f) {
		if p, err := class.RunProbe(ctx, f.Path, class.ProbeTime); err == nil {
			f.Probe = &p
		}
	}
	m.Class, m.ClassEvidence = class.Classify(f)
}
