package catalog

import (
	"math"
	"slices"
	"testing"
)

func withDisk(t *testing.T, name string) MachineType {
	t.Helper()
	types, err := Load(DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	types = WithDisks(types)
	i := slices.IndexFunc(types, func(t MachineType) bool { return t.Name == name })
	if i < 0 {
		t.Fatalf("no type %s", name)
	}
	return types[i]
}

func TestVolumesArePricedByTier(t *testing.T) {
	f := func(name string, size, iops, bytesPerSec, want float64) {
		t.Helper()
		v := withDisk(t, name).WithVolume(size*gib, iops, bytesPerSec).Volume
		if got := v.USDPerMonth(); math.Abs(got-want) > 0.05 {
			t.Errorf("%s %+v costs $%.2f, want $%.2f", name, v, got, want)
		}
	}
	f("r7g.16xlarge+gp3", 100, 1, 1, 8) // the baseline is free
	f("r7g.16xlarge+gp3", 1000, 10_000, 250*mib, 80+7000*0.005+125*0.04)
	f("r7g.16xlarge+io2", 1000, 70_000, 1e9, 125+32_000*0.065+32_000*0.046+6000*0.032)
	f("E8ps_v6+ultra", 2048, 4000, 20e6, 245.15+198.56+6.99)
	f("c4a-highmem-8+hyperdisk-balanced", 500, 5000, 1, 40+2000*0.005)
}

func TestVolumesStayWithinTheLimitsOfMachineAndDisk(t *testing.T) {
	f := func(got MachineType, size, iops, bytesPerSec float64) {
		t.Helper()
		if got.TotalDeviceBytes() != size*gib || got.ReadIOPS != iops || got.WriteIOPS != iops || got.ReadBytesPerSec != bytesPerSec {
			t.Errorf("%s: %+v, want %g GiB, %g IOPS, %g bytes/s", got.Name, got.Volume, size, iops, bytesPerSec)
		}
	}
	f(withDisk(t, "r6g.large+gp3"), 65536, 3600, 78.75e6)                             // the machine's limits
	f(withDisk(t, "E64ps_v6+premium-ssd-v2"), 65536, 80_000, 1200e6)                  // the disk's
	f(withDisk(t, "r7g.16xlarge+gp3").WithVolume(1, 50_000, 1), 100, 50_000, 125*mib) // IOPS need capacity
	f(withDisk(t, "r7g.16xlarge+io2").WithVolume(100*gib, 1, 1e9), 100, 4000, 1e9)    // throughput needs IOPS
}

func TestEveryDiskHasASourceAndAMachine(t *testing.T) {
	types, err := Load(DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	types = WithDisks(types)
	for _, d := range Disks() {
		used := slices.ContainsFunc(types, func(t MachineType) bool { return t.Volume != nil && t.Volume.Disk.Name == d.Name })
		if !used || d.Source == "" || d.Date == "" {
			t.Errorf("%s: used %v, source %q, date %q", d.Name, used, d.Source, d.Date)
		}
	}
	if ty := withDisk(t, "r6g.large+gp3"); !ty.Match([]string{"r6g.large"}) || !ty.Match([]string{"*+gp3"}) || ty.Match([]string{"*+io2"}) {
		t.Errorf("%s does not match by its machine and by its disk", ty.Name)
	}
}
