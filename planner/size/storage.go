package size

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/study"
	"headroom/node/disk/profile"
	"headroom/planner/fit"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/workloads/units"
)

// maxDevices bounds the device types of a job; a chart has that many colors.
const maxDevices = 6

// deviceType is one device type of the job.
type deviceType struct {
	label string // the --device value as the user gave it
	experiment.Storage
	capacityBytes float64       // bytes of one such device
	curve         *result.Curve // the measured latency against throughput
	// inputs are those for the measured machine and for the catalog, with each replication factor.
	inputs []plan.Input
}

func (t *deviceType) onDevice() bool     { return t.Prefix != nil }
func (t *deviceType) isEmulated() bool   { return t.Profile != "" }
func (t *deviceType) onRealDevice() bool { return t.onDevice() && !t.isEmulated() }

// dir returns the directory of the nodes' device files.
func (t *deviceType) dir() string { return cmp.Or(t.Dir, os.TempDir()) }

// isSameAs reports whether two values of --device name the same device type, such as two paths of one directory.
func (t *deviceType) isSameAs(other *deviceType) bool {
	a, _ := os.Stat(t.Dir) // nil without a directory
	b, _ := os.Stat(other.Dir)
	return t.modelName() == other.modelName() || t.onRealDevice() && other.onRealDevice() && os.SameFile(a, b)
}

// modelName returns the device's name in the model, or "" for memory.
func (t *deviceType) modelName() string {
	if !t.onDevice() {
		return ""
	}
	return fit.DeviceName(&t.Device)
}

var unsafeNamePattern = regexp.MustCompile(`[^A-Za-z0-9]+`)

// slug returns the label in a form that is safe in file names. A label with a slash gets a hash as a suffix, so that
// paths that differ only in punctuation have different slugs.
func (t *deviceType) slug() string {
	name := strings.Trim(unsafeNamePattern.ReplaceAllString(t.label, "-"), "-")
	if !strings.Contains(t.label, "/") {
		return name
	}
	return fmt.Sprintf("%s-%.3x", name[:min(len(name), 40)], sha256.Sum256([]byte(t.label)))
}

// checkDevices parses the device types and reports every one that cannot be measured.
func (j *job) checkDevices(ctx context.Context) error {
	if len(j.Devices) == 0 {
		j.Devices, j.choseDevices = []string{"dram"}, true
		if j.Requirements.OnFlash() && j.store.Traits().Storage.Flash {
			j.Devices = []string{"file"}
		} else if j.prefersFlash {
			j.Devices = []string{"dram", "file"} // set first, because checkDevice counts them
			if _, err := j.checkDevice(ctx, "file"); err != nil {
				j.Devices = j.Devices[:1]
				j.notes.Add("sizing:memory_only", err.Error())
			}
		}
	}
	if len(j.Devices) > maxDevices {
		return fmt.Errorf("--device: %d device types, want at most %d", len(j.Devices), maxDevices)
	}

	var errs []error
	for _, label := range j.Devices {
		s, err := j.checkDevice(ctx, strings.TrimSpace(label))
		if err == nil && slices.ContainsFunc(j.devices, s.isSameAs) {
			err = fmt.Errorf("--device: %s is given twice, or its profile has the name of another", label)
		}
		errs = append(errs, err)
		if err == nil {
			j.devices = append(j.devices, s)
		}
	}
	return errors.Join(errs...)
}

// checkDevice parses a device type, and checks that it has space for the measurements.
func (j *job) checkDevice(ctx context.Context, label string) (device *deviceType, err error) {
	if path, ok := strings.CutPrefix(label, "file:"); ok && path != "" && j.Hosts == nil {
		if err := checkDeviceDir(path); err != nil {
			return nil, fmt.Errorf("--device %s: %w", label, err)
		}
	}

	device = &deviceType{label: label}
	if device.Storage, err = j.Hosts.ParseStorage(label, j.rig.Binary); err != nil || !device.onDevice() {
		return device, err
	}

	fileBytes := study.DeviceSize(j.dataPerNode())
	if j.Hosts == nil {
		files := max(fit.ReplicationTestNodes, j.replicationFactor()*len(j.Devices)) // the nodes of all device types run at once
		device.capacityBytes, err = rig.CheckSpace(device.dir(), units.Bytes(files)*fileBytes)
	} else {
		var capacity int64
		capacity, err = j.Hosts.CheckStorage(ctx, &device.Storage, int64(fileBytes))
		device.capacityBytes = float64(capacity)
	}
	if err != nil {
		return nil, fmt.Errorf("--device %s: %w", label, err)
	}

	// The capacity in a profile overrides that of the file system below the emulation.
	if device.isEmulated() {
		p, err := profile.Load(device.ProfileRef())
		if err != nil {
			return nil, err
		}
		device.capacityBytes = cmp.Or(float64(p.Capacity), device.capacityBytes)
	}
	return device, nil
}

// checkDeviceDir rejects a path that is not a directory in which nodes can create their files.
func checkDeviceDir(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s does not exist: give a directory on the device's file system", path)
	case err != nil:
		return err
	case info.Mode().IsRegular() && info.Size() > 0:
		return fmt.Errorf("%s is a file that holds data (%s): give a directory on the device's file system",
			path, units.Bytes(info.Size()).Human())
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory, and size never writes to a raw device because it may hold data: "+
			"mount it and give a directory on it", path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if taken, _ := filepath.Match("node*.device*", e.Name()); taken {
			return fmt.Errorf("%s holds data of a node (%s): remove it, or give another directory", path, e.Name())
		}
	}
	return nil
}

// measureProfile measures the raw service times and limits of a real device and writes its
// profile to dir.
func (j *job) measureProfile(ctx context.Context, s *deviceType, dir string) error {
	text, err := j.Hosts.ProfileStorage(ctx, &s.Storage, experiment.ProfileRequest{
		FileBytes: int64(study.DeviceSize(j.dataPerNode())),
		ReadBytes: model.PageBytes,
		Duration:  j.effort.profileDuration,
		Name:      s.modelName(),
		Class:     s.Class,
		Source:    "measured by headroom-planner size on " + s.modelName(),
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, result.ProfileFile), text, 0o644)
}

// isProfileDisturbed reports whether other work on the machine disturbed the last attempt to benchmark a real device.
func (j *job) isProfileDisturbed(s *deviceType) bool {
	return s.onRealDevice() && j.disturbanceOf(&step{name: profilePrefix + s.slug()}) != ""
}

// describeDrives records in m which server type has each real device, and whether its benchmark was disturbed.
func (j *job) describeDrives(m *model.Model) {
	for _, s := range j.devices {
		if d, ok := m.Devices[s.modelName()]; ok && s.onRealDevice() {
			d.ServerType = j.driveType
			d.LowerBound = j.isProfileDisturbed(s)
			d.IsNetworkDisk = d.IsNetworkDisk && !j.choseDevices // the temporary directory must not choose the planned drives
			m.Devices[s.modelName()] = d
		}
	}
}
