// Package class determines the type of device behind a path, such as memory, a local drive or a
// network disk. CollectFacts gathers what the system reports. RunProbe measures read latency, because
// virtual machines often misreport their drives. Classify combines both. The probe creates a
// temporary file next to the path.
//
// Memory, network storage, loop devices and known cloud drives are recognized from the kernel's information. For any
// other device, the median latency of a two-second probe with small reads decides: nvme below 200 µs, hdd from 3 ms,
// and network in between. The kernel's class stands if the latency is below 20 µs, which indicates a cache, or if the
// kernel reports a solid-state drive and the latency is below 400 µs.
//
// Start reading at Classify.
package class

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Class is a kind of device.
type Class string

// The classes, as status and reports print them.
const (
	DRAM    Class = "dram"    // memory of the process, or a block device made of memory
	Tmpfs   Class = "tmpfs"   // a file system in memory
	NVMe    Class = "nvme"    // a local solid state drive, 40 to 200 us a random read
	SSD     Class = "ssd"     // a local solid state drive on SATA or SAS
	HDD     Class = "hdd"     // a rotating disk
	Network Class = "network" // any device behind a network
	Loop    Class = "loop"    // a file that is used as a block device
	Unknown Class = "unknown"
)

// Facts are the system's information about a path. Empty fields are unknown.
type Facts struct {
	Path              string `json:"path"`
	Filesystem        string `json:"filesystem,omitempty"` // "ext4", "tmpfs"; empty for a block device
	Device            string `json:"device,omitempty"`     // the whole drive, such as "vda", even for a partition
	SysPath           string `json:"sys_path,omitempty"`   // the drive's path under /sys/devices
	Model             string `json:"model,omitempty"`
	Vendor            string `json:"vendor,omitempty"`
	Firmware          string `json:"firmware,omitempty"`
	Transport         string `json:"transport,omitempty"`      // NVMe transport: pcie, tcp, rdma or fc
	Rotational        string `json:"rotational,omitempty"`     // "0" or "1", as the kernel says
	Scheduler         string `json:"scheduler,omitempty"`      // the kernel's I/O scheduler
	WriteCache        string `json:"write_cache,omitempty"`    // the cache mode; "write back" can lose unflushed data
	LogicalBlockSize  int    `json:"logical_block,omitempty"`  // in bytes
	PhysicalBlockSize int    `json:"physical_block,omitempty"` // in bytes
	SizeBytes         int64  `json:"size_bytes,omitempty"`
	// Backing is a loop device's file, or the drives below a volume.
	Backing []string `json:"backing,omitempty"`
	Probe   *Probe   `json:"probe,omitempty"`
}

// Probe is the latency of random reads of 4 KiB, one at a time.
type Probe struct {
	Reads  int64         `json:"reads"`
	P50    time.Duration `json:"p50_ns"`
	P99    time.Duration `json:"p99_ns"`
	Direct bool          `json:"direct"` // the reads bypassed the page cache
}

// IndicatesCache reports whether the reads used the page cache, or were faster than those of any drive.
func (p *Probe) IndicatesCache() bool { return !p.Direct || p.P50 < maxCachedReadLatency }

// IndicatesNetwork reports whether the reads were slower than those of local flash.
func (p *Probe) IndicatesNetwork() bool { return p.P50 >= maxLocalReadLatency }

// Thresholds for the median latency of a random 4 KiB read. No drive is faster than maxCachedReadLatency.
// Local NVMe takes 40 to 200 us; a virtual disk on such a drive measured 52 us. Network disks take 200 to
// 1500 us. A rotating disk takes more than 3 ms: half a turn at 7,200 rpm is 4.2 ms.
const (
	maxCachedReadLatency   = 20 * time.Microsecond
	maxLocalReadLatency    = 200 * time.Microsecond
	minRotatingReadLatency = 3 * time.Millisecond
)

// cloudDriveModels lists the model and vendor strings by which cloud providers' drives can be classified.
var cloudDriveModels = []struct {
	words string
	class Class
}{
	{"amazon elastic block store", Network},
	{"amazon ec2 nvme instance storage", NVMe},
	{"nvme_card-pd", Network}, // Google Persistent Disk; must precede nvme_card, which also matches it
	{"nvme_card", NVMe},
	{"ephemeraldisk", NVMe},
	{"persistentdisk", Network},
	{"microsoft nvme direct disk", NVMe},
	{"msft nvme accelerator", Network},
	{"msft virtual disk", Network},
}

// networkFilesystems lists the types of file system that store their files on other machines.
var networkFilesystems = []string{"nfs", "cifs", "smb", "ceph", "9p", "afs", "gfs2", "lustre", "glusterfs", "virtiofs", "fuse"}

// virtualDriveNames lists substrings of the path or model of virtual drives, whose rotational flag is only a default.
var virtualDriveNames = []string{"virtio", "/vbd", "xen", "qemu", "vmware", "virtualbox", "msft", "virtual"}

// Classify returns the class that the facts describe, and the reason.
func Classify(f *Facts) (Class, string) {
	if c, why := classifyNonLocal(f); c != "" {
		return c, why
	}
	name := strings.ToLower(f.Vendor + " " + f.Model)
	for _, m := range cloudDriveModels {
		if strings.Contains(name, m.words) {
			return m.class, fmt.Sprintf("model %q", strings.TrimSpace(f.Model))
		}
	}
	kernel, why := classifyByKernel(f)
	if kernel == HDD && f.IsVirtual() && f.Probe != nil && f.Probe.IndicatesCache() {
		kernel, why = SSD, "a virtual drive"
	}
	if f.Probe != nil && f.Probe.Reads > 0 {
		return classifyByLatency(f.Probe, kernel, why)
	}
	if f.IsVirtual() {
		return Unknown, "a virtual drive, not probed"
	}
	return kernel, why
}

// classifyNonLocal recognizes memory, network storage and loop devices. It returns "" for a local drive.
func classifyNonLocal(f *Facts) (Class, string) {
	switch {
	case f.Filesystem == "tmpfs" || f.Filesystem == "ramfs":
		return Tmpfs, "a file system in memory"
	case startsWithAny(f.Filesystem, networkFilesystems):
		return Network, "file system " + f.Filesystem
	case strings.HasPrefix(f.Device, "loop"):
		return Loop, "file " + strings.Join(f.Backing, ", ")
	case startsWithAny(f.Device, []string{"zram", "ram", "pmem"}):
		return DRAM, "block device " + f.Device + " is backed by memory"
	case startsWithAny(f.Device, []string{"nbd", "rbd", "drbd"}):
		return Network, "block device " + f.Device
	case strings.Contains(f.SysPath, "/session"): // iSCSI
		return Network, "iSCSI"
	case f.Transport != "" && f.Transport != "pcie":
		return Network, "NVMe over " + f.Transport
	}
	return "", ""
}

// classifyByKernel decides by the name and the flags that the kernel gives a drive.
func classifyByKernel(f *Facts) (Class, string) {
	switch {
	case f.Transport == "pcie" || strings.HasPrefix(f.Device, "nvme"):
		return NVMe, "NVMe on PCIe"
	case f.Rotational == "1":
		return HDD, "the kernel reports a rotational drive"
	case f.Rotational == "0":
		return SSD, "the kernel reports a non-rotational drive"
	}
	return Unknown, "the system has no information about it"
}

// classifyByLatency confirms or overrides the kernel's class with the measured latency.
func classifyByLatency(p *Probe, kernel Class, why string) (Class, string) {
	took := fmt.Sprintf("random 4 KiB reads take %v at the median", p.P50.Round(time.Microsecond))
	solid := kernel == NVMe || kernel == SSD
	switch {
	case p.IndicatesCache():
		return kernel, why + "; " + took + ", which indicates a cache"
	case p.P50 >= minRotatingReadLatency:
		return HDD, took
	case solid && p.P50 < 2*maxLocalReadLatency: // a local drive under load may take longer
		return kernel, why + "; " + took
	case !p.IndicatesNetwork():
		return NVMe, took
	}
	return Network, took
}

// IsVirtual reports whether a hypervisor provides the drive.
func (f *Facts) IsVirtual() bool {
	path := strings.Replace(f.SysPath, "/virtual/nvme-subsystem/", "/", 1) // sysfs lists real multipath drives as virtual
	text := strings.ToLower(path + " " + f.Vendor + " " + f.Model)
	return slices.ContainsFunc(virtualDriveNames, func(v string) bool { return strings.Contains(text, v) })
}

// IsKnownWithoutProbe reports whether the facts determine the class without a latency probe. That is the case for memory, network
// storage, loop devices and drives with a known model.
func IsKnownWithoutProbe(f *Facts) bool {
	// If a slow and a quick imaginary probe give the same class, a real one would add nothing.
	g := *f
	g.Probe = &Probe{Reads: 1, P50: 2 * minRotatingReadLatency, Direct: true}
	slow, _ := Classify(&g)
	g.Probe = &Probe{Reads: 1, P50: (maxCachedReadLatency + maxLocalReadLatency) / 2, Direct: true}
	quick, _ := Classify(&g)
	return slow == quick
}

func startsWithAny(s string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s, p) })
}
