// Package qualify tests whether storage devices keep up with the load of a log-structured
// store, within latency limits. It prepares the devices, measures their profiles, searches for the
// highest rate and writes a run folder for each. Package device issues the requests.
//
// A device that holds data is not written to unless Spec.Overwrite is set.
//
// Start reading at Run.
package qualify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// Spec configures the qualification test of one or more devices.
type Spec struct {
	Command []string    // the command line to record in the run folder
	Dir     string      // the run folder to create
	Paths   []string    // the devices to test at once: files to create, block devices, or emulated:PROFILE:PATH
	Size    units.Bytes // the bytes to test; zero means 1 GiB for a file, and all of a block device
	Load    device.Load // the load of each device; a zero Rate makes Run search for the highest that passes
	Limits  []device.Limit
	Seed    uint64

	Duration, Warmup time.Duration // the phases of the final run
	SliceDuration    time.Duration // the limits apply to each slice of this length
	StepDuration     time.Duration // the length of each step of the search
	ProfileTime      time.Duration // the time limit for the profile of each device; zero means a quarter of Duration, or a quick profile
	MaxLag           time.Duration // see device.Config

	Overwrite      bool // destroy the data on the device
	SkipFill       bool // skip filling the device, because an earlier test has filled it
	KeepFile       bool // keep a file that Run created
	MeasureProfile bool // measure the device's profile

	// SaveProfile, if not nil, receives the profile of the first device as soon as it has been measured.
	SaveProfile func(*profile.Profile) error
}

// An Observer receives the progress of a qualification. Its methods are called concurrently.
type Observer interface {
	// Logf reports a step that has been completed.
	Logf(format string, args ...any)
	// Statusf reports the current activity; the next call replaces it.
	Statusf(format string, args ...any)
}

// maxDevices is the most devices that a namespace of a node can have, and that ACT tests at once.
const maxDevices = 128

// Result is the outcome of a qualification.
type Result struct {
	Document                // that of the device, or that of the set if there are several
	DeviceResults []*Tested // one for each of Spec.Paths
}

// Tested is the outcome for one device.
type Tested struct {
	Document
	Report *device.Report // the measurements of the final run; nil if there was none
}

// qualification holds the state of one call of Run.
type qualification struct {
	spec     Spec
	observer Observer
	runLoad  loadRunner
	doc      Document // the fields that the documents of all devices share
	devices  []*testedDevice
}

// A loadRunner is device.Run, or a substitute in tests.
type loadRunner func(context.Context, device.Config) (*device.Report, error)

// Run qualifies the devices and writes the run folder. Several devices each get a folder in it. A device that does not
// pass is not an error; see Document.Outcome. The folder can be read at any time, and holds the results so far.
// If the test ran to its end but the folder could not be written, Run returns both the result and the error.
func Run(ctx context.Context, spec Spec, obs Observer) (*Result, error) {
	defer device.RaiseGOMAXPROCS()()
	return runWithLoadRunner(ctx, spec, obs, device.Run)
}

func runWithLoadRunner(ctx context.Context, spec Spec, obs Observer, runLoad loadRunner) (_ *Result, err error) {
	if len(spec.Paths) > maxDevices {
		return nil, exit.Usagef("%d devices: want at most %d", len(spec.Paths), maxDevices)
	}
	q := &qualification{spec: spec, observer: obs, runLoad: runLoad}
	now := time.Now()
	q.doc = Document{
		Format:      devicefile.Format,
		ID:          fmt.Sprintf("device-%s-%d", now.UTC().Format("20060102T150405Z"), os.Getpid()),
		Command:     spec.Command,
		Started:     now,
		Limits:      []string{},
		SearchSteps: []devicefile.SearchStep{},
		Slices:      []devicefile.Slice{},
		Verdicts:    []result.Verdict{},
	}
	for _, l := range spec.Limits {
		q.doc.Limits = append(q.doc.Limits, l.String())
	}

	defer func() {
		for _, m := range q.devices {
			err = errors.Join(err, m.close())
		}
	}()
	if err := q.openDevices(); err != nil {
		return nil, err
	}

	if err = q.prepare(ctx); err == nil {
		err = q.searchAndRunFinal(ctx)
	}
	if err != nil {
		return nil, q.savePartialResult(ctx, err)
	}
	return q.finish(ctx)
}

// openDevices opens and checks every device before the first write to any, and then creates the folders.
func (q *qualification) openDevices() (err error) {
	seen := map[string]bool{}
	for i, path := range q.spec.Paths {
		if abs, err := filepath.Abs(path); err == nil && !strings.HasPrefix(path, emulate.PathPrefix) {
			if seen[abs] {
				return exit.Usagef("%s is listed twice", path)
			}
			seen[abs] = true
		}

		tested := &testedDevice{spec: &q.spec, observer: q.observer, index: i, dir: q.spec.Dir, Tested: Tested{Document: q.doc}}
		if len(q.spec.Paths) > 1 {
			tested.dir = filepath.Join(q.spec.Dir, fmt.Sprintf("device%d", i+1))
			tested.ID += fmt.Sprintf("-%d", i+1)
		}
		q.devices = append(q.devices, tested)
		if err := tested.openDevice(path); err != nil {
			return err
		}
		if err := tested.checkLoadFits(); err != nil {
			return exit.Usage(err)
		}
	}

	for _, tested := range q.devices {
		if tested.writer, err = result.Create(tested.dir); err != nil {
			return err
		}
	}
	return nil
}

// prepare fills all devices at once, and then measures each alone.
func (q *qualification) prepare(ctx context.Context) error {
	if err := q.forEachConcurrently(func(m *testedDevice) error { return m.fill(ctx) }); err != nil {
		return err
	}
	for _, m := range q.devices {
		if err := m.measure(ctx); err != nil {
			return err
		}
		if err := m.openForLoad(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (q *qualification) forEachConcurrently(do func(*testedDevice) error) error {
	errs := make([]error, len(q.devices))
	var wg sync.WaitGroup
	for i, m := range q.devices {
		wg.Go(func() { errs[i] = do(m) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
