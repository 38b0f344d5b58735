package planfile

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/result"
)

// sizingOf returns a sizing of the device types, each given as LABEL=CLASS.
func sizingOf(devices ...string) *Sizing {
	s := &Sizing{}
	for _, d := range devices {
		label, class, _ := strings.Cut(d, "=")
		s.Curves = append(s.Curves, result.Curve{Name: label, Device: &result.Device{Class: class}})
	}
	return s
}

func deviceNames(s *Sizing) (names []string) {
	for _, c := range s.Curves {
		names = append(names, s.DeviceName(c.Name))
	}
	return names
}

func TestDeviceTypesAreNamedByTheirKind(t *testing.T) {
	f := func(want string, devices ...string) {
		t.Helper()
		if got := strings.Join(deviceNames(sizingOf(devices...)), ", "); got != want {
			t.Errorf("%v are named %q, want %q", devices, got, want)
		}
	}
	f("memory, local flash, network disk", "dram=dram", "file=nvme", "emulated:cloud-network=network")
	f("local flash, local flash (emulated sata-ssd)", "file=nvme", "emulated:sata-ssd=ssd")
	f("network disk in /a, network disk in /b, hard disk", "file:/a=network", "file:/b=network", "emulated:hdd@2=hdd")
	f("memory, RAM disk, disk", "dram=dram", "file=tmpfs", "file:/a=unknown")
}

func TestNoTwoDeviceTypesHaveTheSameName(t *testing.T) {
	labels := []string{"dram", "file", "file:", "file:nvme", "file:/a", "file:/a/", "emulated:nvme", "emulated:nvme@2", "emulated:/a"}
	classes := []string{"", "dram", "tmpfs", "nvme", "ssd", "hdd", "network", "loop"}
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var devices []string
		for _, i := range rng.Perm(len(labels))[:6] {
			devices = append(devices, labels[i]+"="+classes[rng.IntN(len(classes))])
		}
		names := deviceNames(sizingOf(devices...))
		slices.Sort(names)
		if len(slices.Compact(slices.Clone(names))) != len(devices) {
			t.Fatalf("seed %d: %v are named %q", seed, devices, names)
		}
	}
}
