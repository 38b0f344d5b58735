package experiment

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/disk/profile"
)

// Storage describes where the nodes keep their records, as chosen by --device.
type Storage struct {
	result.Device
	Prefix *string // prepended to the path of each node's device file; nil means memory
	Dir    string  // the directory of the device files; "" means each node's own directory

	hostDir string // replaces Dir on hosts; "" for the devices of the hosts file
}

// ParseStorage parses --device: dram, file[:DIR] or emulated:PROFILE[@DILATION]. It detects the
// class of a real device. For an emulated device, it calibrates this host's timers once, so that
// all nodes use the same dilation. It may block for two seconds.
func ParseStorage(text, binary string) (Storage, error) {
	s := Storage{Device: result.Device{Spec: text, Class: string(class.DRAM), ClassEvidence: "memory of the nodes", Dilation: 1}}
	if text == "dram" {
		return s, nil
	}

	store, _ := testbed.StoreNamed("") // the default store always exists
	keys, err := store.SettingKeys(binary)
	if err != nil {
		return s, err
	}
	if !slices.Contains(keys, "device") {
		return s, fmt.Errorf("--device %s: %s keeps records in memory only (it has no --device)", text, binary)
	}

	if rest, ok := strings.CutPrefix(text, emulate.PathPrefix); ok {
		return s, s.setEmulated(rest)
	}
	kind, dir, _ := strings.Cut(text, ":")
	if kind != "file" {
		return s, fmt.Errorf("--device %q: want dram, file, file:DIR or emulated:PROFILE with one of %s or a .yaml file", text,
			strings.Join(profile.ShippedNames(), ", "))
	}

	s.Prefix = new(string)
	s.Dir = dir
	at := dir
	if at == "" {
		at = os.TempDir()
	}
	if info, err := os.Stat(at); err != nil || !info.IsDir() {
		return s, fmt.Errorf("--device %s: %s is not a directory: make it, or give another", text, at)
	}
	facts, c, why, err := class.Detect(context.Background(), at)
	s.setDrive(&facts, string(c), why)
	return s, err
}

// setDrive records the real device of s, with its class and the evidence for that.
func (s *Storage) setDrive(f *class.Facts, deviceClass, evidence string) {
	s.Class, s.ClassEvidence = deviceClass, evidence
	s.Drive = cmp.Or(strings.TrimSpace(f.Model), f.Device)
	s.IsVirtual = f.IsVirtual()
	if f.Probe != nil {
		s.ReadP50US = float64(f.Probe.P50.Microseconds())
	}
}

// setDevice records the storage that --set device=PATH selects, so that the report names it.
func (sp *Spec) setDevice(path string) error {
	if path == "" {
		return nil // the records are in memory
	}
	spec, err := emulate.ParseSpec(path)
	emulated := err == nil
	// Several nodes may share a path only if the device is emulated in memory, which is private to each process.
	if sp.Nodes*max(sp.Clusters, 1) > 1 && !(emulated && strings.HasPrefix(spec.Backing, emulate.MemoryPrefix)) {
		return fmt.Errorf("each node needs a device of its own: give --device file:DIR or emulated:PROFILE")
	}

	if emulated {
		s, err := ParseStorage(strings.TrimSuffix(path, ":"+spec.Backing), sp.Binary)
		if err == nil {
			sp.Storage.Device, sp.NodeFlags["device"] = s.Device, *s.Prefix+spec.Backing
		}
		return err
	}

	// The first device of the list determines the class. A file may not exist yet, so its directory is examined.
	at, _, _ := strings.Cut(path, ",")
	if info, err := os.Stat(at); err != nil || info.Mode()&os.ModeDevice == 0 {
		at = filepath.Dir(at)
	}
	facts, c, why, err := class.Detect(context.Background(), at)
	sp.Storage.Device = result.Device{Spec: "file:" + at, Dilation: 1}
	sp.Storage.setDrive(&facts, string(c), why)
	return err
}

// setEmulated sets s to the emulated device that text names as PROFILE[@DILATION].
func (s *Storage) setEmulated(text string) error {
	// ParseSpec needs a backing file, so it gets a placeholder, which is removed below.
	spec, err := emulate.ParseSpec(emulate.PathPrefix + text + ":file")
	if err != nil {
		return err
	}
	if strings.Contains(spec.Backing, ":") {
		return fmt.Errorf("--device emulated:%s: want emulated:PROFILE[@DILATION] without a path; each node has its own file", text)
	}
	p, err := profile.Load(spec.Profile)
	if err != nil {
		return fmt.Errorf("--device: %w", err)
	}

	if spec.Dilation == 0 {
		spec.Dilation = p.Dilation
	}
	if spec.Dilation == 0 {
		late, err := emulate.MeasureTimerLag()
		if err != nil {
			return err
		}
		spec.Dilation = emulate.ChooseDilation(p, late)
	}

	spec.Backing = ""
	prefix := spec.String()
	s.Prefix = &prefix
	s.Profile = p.Name
	s.Class = p.Class
	s.Dilation = spec.Dilation
	s.ClassEvidence = "as the profile says; emulated"
	s.Spec = strings.TrimSuffix(prefix, ":")
	return nil
}

// emulationWarnings returns a warning for each emulated device whose timing the host could not keep,
// according to the nodes' last status.
func emulationWarnings(statuses []*testbed.Status) []result.Verdict {
	var list []result.Verdict
	for _, s := range statuses {
		for _, d := range s.Devices {
			if e := d.Emulation; e != nil && !e.Faithful() {
				list = append(list, result.Verdict{Rule: result.RuleEmulated, Level: result.Warn, Text: s.Node + ": " + e.String()})
			}
		}
	}
	return list
}

// verdict states that the devices are emulated, and warns if they are time-dilated. It returns nil
// for real devices.
func (s *Storage) verdict() []result.Verdict {
	if s.Profile == "" {
		return nil
	}
	if s.Dilation == 1 {
		return []result.Verdict{{Rule: result.RuleEmulated, Level: result.Info,
			Text: "the nodes' devices are emulated (" + s.Spec + "), in real time"}}
	}
	return []result.Verdict{result.RuleDilated.Verdictf(result.Warn,
		"the nodes' devices (%s) are time-dilated %g times: of "+
			"their share of each latency the real one is 1/%g, their rates are %g times higher; network, CPU and failover are in real time; "+
			"compare only with runs of the same dilation", s.Spec, s.Dilation, s.Dilation, s.Dilation)}
}

// StorageNames lists the values of ParseStorage that need no path, for shell completion.
func StorageNames() []string {
	names := []string{"dram", "file"}
	for _, p := range profile.ShippedNames() {
		names = append(names, emulate.PathPrefix+p)
	}
	return names
}
