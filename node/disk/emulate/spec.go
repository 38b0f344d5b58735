package emulate

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	"headroom/node/disk"
	"headroom/node/disk/profile"
	"headroom/workloads/units"
)

// PathPrefix is the prefix of an emulated device's configured path.
const PathPrefix = "emulated:"

// MemoryPrefix is the prefix of a backing device that is in memory.
const MemoryPrefix = "memory:"

// Spec names an emulated device. It is written
// "emulated:PROFILE[@DILATION]:BACKING". PROFILE is a shipped profile or a .yaml
// file, BACKING a path for disk.Open or memory:SIZE.
type Spec struct {
	Profile  string
	Dilation float64 // zero if the spec has no dilation
	Backing  string
}

// String formats the spec in the syntax of ParseSpec.
func (s Spec) String() string {
	at := ""
	if s.Dilation > 0 {
		at = "@" + strconv.FormatFloat(s.Dilation, 'f', -1, 64)
	}
	return PathPrefix + s.Profile + at + ":" + s.Backing
}

// ParseSpec parses a spec. It does not read the profile.
func ParseSpec(text string) (Spec, error) {
	rest, ok := strings.CutPrefix(text, PathPrefix)
	name, backing, both := strings.Cut(rest, ":")
	if !ok || !both || name == "" || backing == "" {
		return Spec{}, fmt.Errorf("device %q: expected emulated:PROFILE:PATH, such as emulated:nvme:/var/lib/headroom/d1, "+
			"where PROFILE is one of %s or a .yaml file; append @N to PROFILE to slow the device N times",
			text, strings.Join(profile.ShippedNames(), ", "))
	}
	s := Spec{Profile: name, Backing: backing}
	if i := strings.LastIndexByte(name, '@'); i >= 0 {
		f, err := units.ParseNumber(strings.TrimSuffix(name[i+1:], "x"))
		if err != nil || !(f >= 1 && f <= profile.MaxDilation) {
			return Spec{}, fmt.Errorf("device %q: dilation %q: must be 1 (real time) to %d", text, name[i+1:], profile.MaxDilation)
		}
		s.Profile, s.Dilation = name[:i], f
	}
	return s, nil
}

// Open opens the emulated device that text names, in the syntax of Spec. The options o apply to the backing device.
func Open(text string, o disk.Options, seed uint64) (*Device, error) {
	s, err := ParseSpec(text)
	if err != nil {
		return nil, err
	}
	p, memory, err := s.LoadProfile(o.Size)
	if err != nil {
		return nil, err
	}
	if memory > 0 {
		return New(syncedMemory{disk.NewMemory(s.Backing, memory, memoryBlockSize)}, Config{Profile: p, Dilation: s.Dilation, Seed: seed})
	}
	backing, err := disk.Open(s.Backing, o)
	if err != nil {
		return nil, err
	}
	return New(backing, Config{Profile: p, Dilation: s.Dilation, Seed: seed})
}

// syncedMemory syncs every write, because disk.Memory keeps a copy of each write until the next sync.
type syncedMemory struct{ *disk.Memory }

func (m syncedMemory) WriteAt(p []byte, off int64) error {
	return cmp.Or(m.Memory.WriteAt(p, off), m.Sync())
}

// LoadProfile loads the profile and checks that size, in bytes, is within the profile's capacity. A size of zero always
// passes. The result memory is the size of an in-memory backing device, and zero for any other backing device.
func (s Spec) LoadProfile(size int64) (p *profile.Profile, memory int64, err error) {
	if p, err = profile.Load(s.Profile); err != nil {
		return nil, 0, fmt.Errorf("device %q: %w", s, err)
	}
	if int64(p.Capacity) > 0 && size > int64(p.Capacity) {
		return nil, 0, fmt.Errorf("device %q: %v exceeds the capacity %v of profile %s", s, units.Bytes(size), p.Capacity, p.Name)
	}
	text, ok := strings.CutPrefix(s.Backing, MemoryPrefix)
	if !ok {
		return p, 0, nil
	}
	b, err := units.ParseBytes(text)
	if err != nil || b < memoryBlockSize {
		return nil, 0, fmt.Errorf("device %q: expected %sSIZE, such as memory:256MiB", s, MemoryPrefix)
	}
	return p, int64(b), nil
}

// OpenPath opens a device by its path in a node's configuration. It opens an emulated device if path begins with
// PathPrefix, and otherwise calls disk.Open. size is used as disk.Options.Size. An emulated device has the same service
// times each time it is opened.
func OpenPath(path string, size int64) (disk.Device, error) {
	if !strings.HasPrefix(path, PathPrefix) {
		return disk.Open(path, disk.Options{Size: size})
	}
	h := fnv.New64a()
	h.Write([]byte(path))
	return Open(path, disk.Options{Size: size}, h.Sum64())
}

// memoryBlockSize is the block size of in-memory devices. Most drives have the same.
const memoryBlockSize = 4096
