package experiment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/host"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/internal/qualify"
	"headroom/loadgen/result"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
)

// ParseStorage is like the function ParseStorage, but for nodes on the hosts, or on this machine if h
// is nil. On hosts, file:DIR names a directory of every node host, and its class is detected later.
func (h *Hosts) ParseStorage(text, binary string) (Storage, error) {
	if h == nil {
		return ParseStorage(text, binary)
	}
	if kind, dir, _ := strings.Cut(text, ":"); kind == "file" {
		if dir != "" && h.Inventory.Kubernetes != nil {
			return Storage{}, fmt.Errorf("--device %s: with --kubernetes, give --device file and choose the volumes with --pods storage-class=NAME", text)
		}
		return Storage{Device: result.Device{Spec: text, Dilation: 1}, Prefix: new(string), hostDir: dir}, nil
	}

	if name, ok := strings.CutPrefix(text, emulate.PathPrefix); ok {
		name, _, _ = strings.Cut(name, "@")
		if !slices.Contains(profile.ShippedNames(), name) {
			return Storage{}, fmt.Errorf("--device %s: on other machines, the profile must be one of %s",
				text, strings.Join(profile.ShippedNames(), ", "))
		}
	}
	return ParseStorage(text, binary)
}

// inventoryFor returns a copy of the inventory for the storage s. If s names a directory on the hosts, that directory
// becomes the only device of each node host.
func (h *Hosts) inventoryFor(s *Storage) *host.Inventory {
	inv := *h.Inventory
	inv.Nodes = slices.Clone(inv.Nodes)
	for i := 0; s.hostDir != "" && i < len(inv.Nodes); i++ {
		inv.Nodes[i].Devices = []string{s.hostDir}
	}
	return &inv
}

// CheckStorage checks that every node host has space for a device file of the given size on s.
// It sets the class of a real device, and returns the size of the smallest file system in bytes.
func (h *Hosts) CheckStorage(ctx context.Context, s *Storage, fileBytes int64) (capacity int64, err error) {
	if k := h.Inventory.Kubernetes; k != nil && k.VolumeBytes == 0 && s.Profile == "" {
		return 0, errors.New("the plan needs the size of a node's volume: give --pods volume-size=SIZE")
	}
	needs := host.Needs{Devices: true, DeviceBytes: fileBytes}
	f := host.Connect(ctx, h.inventoryFor(s).WithVolumes(needs), h.Programs)
	defer f.Close()
	if _, err := f.Preflight(ctx, needs); err != nil {
		return 0, err
	}
	first := &f.Nodes[0].CheckResult
	if s.Profile == "" {
		s.setDrive(&first.Drive, first.Class, first.ClassReason)
	}
	capacity = first.Capacity
	for _, a := range f.Nodes {
		capacity = min(capacity, a.CheckResult.Capacity)
	}
	return capacity, nil
}

// ProfileRequest describes the measurement of a device's raw service times and limits.
type ProfileRequest struct {
	Dir                 string // on the device; set by ProfileStorage
	FileBytes           int64  // the size of the scratch file
	ReadBytes           int
	Duration            time.Duration // the time limit of the measurement, after the file is filled
	Name, Class, Source string        // fields of the profile
}

// ProfileStorage measures the real device of s on the first node host, or on this machine if h
// is nil. It returns the profile as YAML.
func (h *Hosts) ProfileStorage(ctx context.Context, s *Storage, r ProfileRequest) (yaml []byte, err error) {
	if h == nil {
		r.Dir = s.Dir
		return measureProfile(ctx, r)
	}
	inv := h.inventoryFor(s)
	inv.Nodes = inv.Nodes[:1]
	needs := host.Needs{Devices: true, DeviceBytes: r.FileBytes}
	f := host.Connect(ctx, inv.WithVolumes(needs), h.Programs)
	defer f.Close()
	if _, err := f.Preflight(ctx, needs); err != nil {
		return nil, err
	}
	r.Dir = f.Nodes[0].CheckResult.DeviceDirs[0]
	out := new([]byte) // a canceled call may still write to it
	if err := f.Nodes[0].Call(ctx, "Device.Profile", r, out); err != nil {
		return nil, err
	}
	return *out, nil
}

// deviceService is the RPC service through which ProfileStorage measures a device on a host.
type deviceService struct{}

// Profile is the remote procedure. The measurement ends with the agent's process.
func (deviceService) Profile(r ProfileRequest, yaml *[]byte) (err error) {
	*yaml, err = measureProfile(context.Background(), r)
	return err
}

func measureProfile(ctx context.Context, r ProfileRequest) ([]byte, error) {
	scratch, err := os.MkdirTemp(r.Dir, "headroom-size-")
	if err != nil {
		return nil, err
	}
	facts, errFacts := class.CollectFacts(scratch)
	d, err := disk.Open(filepath.Join(scratch, "device"), disk.Options{Size: r.FileBytes})
	os.RemoveAll(scratch) // the open file stays usable, and nothing is left if this process is killed
	if err != nil {
		return nil, err
	}
	defer d.Close()
	if errFacts != nil {
		return nil, errFacts
	}

	defer device.RaiseGOMAXPROCS()()
	if err := device.Fill(ctx, d, 1, func(string) {}); err != nil {
		return nil, err
	}
	p, err := qualify.MeasureProfile(ctx, device.ProfileConfig{Device: d, Drive: device.InspectDrive(&facts, class.Class(r.Class)),
		Load:      device.Load{RecordBytes: r.ReadBytes, BlockBytes: 128 << 10, AlignBytes: d.BlockSize()},
		TimeLimit: r.Duration, Progress: func(string) {}})
	if err != nil {
		return nil, err
	}

	p.Name = r.Name
	p.Class = r.Class
	p.PrependSource(r.Source)
	return p.YAML(), nil
}
