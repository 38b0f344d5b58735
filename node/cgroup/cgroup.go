// Package cgroup reports how many cores and how much memory this process may use. Containers and
// services are limited by control groups (cgroups(7)), but /proc still shows them the whole
// machine. The strictest limit of the group and its ancestors applies.
//
// Start reading at Usable.
package cgroup

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"headroom/node/linux"
)

// Resources is an amount of CPU and memory.
type Resources struct {
	Cores  float64 // number of cores, as CPU seconds per second; may be fractional
	Memory int64   // bytes
}

// Usable returns the resources that this process may use: the cores that it may run on and the machine's memory,
// reduced to its cgroup limits. Memory is zero if the system does not report it. The limits can change while the
// process runs.
func Usable() Resources {
	r := Resources{Cores: float64(runtime.NumCPU()), Memory: linux.TotalMemory()}
	limit := Limits()
	if limit.Cores > 0 {
		r.Cores = min(r.Cores, limit.Cores)
	}
	if limit.Memory > 0 && (r.Memory == 0 || limit.Memory < r.Memory) {
		r.Memory = limit.Memory
	}
	return r
}

// Limits returns the cgroup limits of this process. Zero means no limit, or no cgroups.
func Limits() Resources { return readLimits("/proc", "/") }

// readLimits implements Limits, given the path of /proc and the root directory of the mount points.
func readLimits(proc, root string) (r Resources) {
	for _, dir := range findGroups(proc, root) {
		r.applyLimitsIn(dir)
	}
	return r
}

// ThrottledTime returns a function that reports how long CPU limits have throttled this process's cgroups so far,
// averaged over the cores. The time stays zero without a CPU limit.
func ThrottledTime() func() time.Duration {
	dirs := slices.DeleteFunc(findGroups("/proc", "/"), func(dir string) bool {
		var r Resources
		r.applyLimitsIn(dir)
		return r.Cores == 0
	})
	return func() time.Duration { return readThrottled(dirs) / time.Duration(runtime.NumCPU()) }
}

// readThrottled returns the sum of the throttled times of cgroup directories, over all cores.
func readThrottled(dirs []string) (sum time.Duration) {
	for _, dir := range dirs {
		words := readFields(dir, "cpu.stat")
		for i := 0; i+1 < len(words); i += 2 {
			n, _ := strconv.ParseInt(words[i+1], 10, 64)
			switch words[i] {
			case "throttled_usec": // cgroup v2
				sum += time.Duration(n) * time.Microsecond
			case "throttled_time": // cgroup v1
				sum += time.Duration(n)
			}
		}
	}
	return sum
}

// IOLimits holds the limits of a drive per second. Zero means no limit.
type IOLimits struct{ Reads, ReadBytes, Writes, WriteBytes float64 }

// LimitsOfDrive returns the limits of this process's cgroups on the drive with a device number such as "259:0".
func LimitsOfDrive(number string) IOLimits { return readIOLimits(findGroups("/proc", "/"), number) }

func readIOLimits(dirs []string, number string) IOLimits {
	// A line starts with a device number. Its limits follow as key=value in cgroup v2, and as one value in v1.
	lowest := func(key, v1File string) (limit float64) {
		for _, dir := range dirs {
			drive := ""
			for _, word := range append(readFields(dir, "io.max"), readFields(dir, "blkio.throttle."+v1File)...) {
				if strings.Contains(word, ":") {
					drive = word
				}
				v, err := strconv.ParseFloat(strings.TrimPrefix(word, key+"="), 64)
				if err == nil && drive == number && (limit == 0 || v < limit) {
					limit = v
				}
			}
		}
		return limit
	}
	return IOLimits{
		Reads: lowest("riops", "read_iops_device"), ReadBytes: lowest("rbps", "read_bps_device"),
		Writes: lowest("wiops", "write_iops_device"), WriteBytes: lowest("wbps", "write_bps_device"),
	}
}

// findGroups returns the directories of this process's cgroups and of their ancestors.
func findGroups(proc, root string) (dirs []string) {
	fs, err := procfs.NewFS(proc)
	if err != nil {
		return nil
	}
	self, err := fs.Self()
	if err != nil {
		return nil
	}
	groups, err := self.Cgroups()
	if err != nil {
		return nil
	}
	mounts, err := fs.GetMounts()
	if err != nil {
		return nil
	}

	for _, g := range groups {
		for _, m := range mounts {
			if !isHierarchyMount(m, &g) {
				continue
			}
			for _, dir := range groupDirs(m, g.Path) {
				dirs = append(dirs, filepath.Join(root, dir))
			}
		}
	}
	return dirs
}

// isHierarchyMount reports whether m is the mount of g's hierarchy: the cgroup v2 hierarchy, whose ID is zero, or a v1
// hierarchy with the cpu, memory or blkio controller.
func isHierarchyMount(m *procfs.MountInfo, g *procfs.Cgroup) bool {
	if g.HierarchyID == 0 {
		return m.FSType == "cgroup2"
	}
	return m.FSType == "cgroup" && slices.ContainsFunc(g.Controllers, func(c string) bool {
		_, has := m.SuperOptions[c]
		return has && (c == "cpu" || c == "memory" || c == "blkio")
	})
}

// groupDirs lists the directories of the group and of its parents, as far as they are mounted. A
// container often sees its own group as the root of the mount, while the group's path is relative to
// the machine's root group.
func groupDirs(m *procfs.MountInfo, group string) []string {
	below, ok := strings.CutPrefix(group, strings.TrimSuffix(m.Root, "/"))
	if !ok || strings.Contains(below, "..") {
		below = "/"
	}
	var list []string
	for at := filepath.Clean("/" + below); ; at = filepath.Dir(at) {
		list = append(list, filepath.Join(m.MountPoint, at))
		if at == "/" {
			return list
		}
	}
}

// applyLimitsIn lowers r to the limits in one cgroup directory.
func (r *Resources) applyLimitsIn(dir string) {
	if cores := coreLimitIn(dir); cores > 0 && (r.Cores == 0 || cores < r.Cores) {
		r.Cores = cores
	}

	for _, name := range []string{"memory.max", "memory.limit_in_bytes"} { // cgroup v2 and v1
		if w := readFields(dir, name); len(w) == 1 {
			n, _ := strconv.ParseInt(w[0], 10, 64)
			isLimit := n > 0 && n < unlimitedThreshold
			if isLimit && (r.Memory == 0 || n < r.Memory) {
				r.Memory = n
			}
		}
	}
}

// coreLimitIn returns the CPU quota of one cgroup directory in cores, or zero if it has none.
func coreLimitIn(dir string) float64 {
	fields := readFields(dir, "cpu.max")
	if len(fields) != 2 { // cgroup v1 has separate files for the quota and the period
		fields = append(readFields(dir, "cpu.cfs_quota_us"), readFields(dir, "cpu.cfs_period_us")...)
	}
	if len(fields) != 2 {
		return 0
	}

	quota, _ := strconv.ParseFloat(fields[0], 64) // "max" and -1 both mean no limit
	period, _ := strconv.ParseFloat(fields[1], 64)
	if quota <= 0 || period <= 0 {
		return 0
	}
	return quota / period
}

// unlimitedThreshold is the size in bytes from which a memory limit counts as no limit. For no limit,
// cgroup v1 shows the largest int64, rounded down to a page.
const unlimitedThreshold = 1 << 62

// readFields returns the words of a small file, or nil if the file cannot be read.
func readFields(dir, name string) []string {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return nil
	}
	return strings.Fields(string(b))
}
