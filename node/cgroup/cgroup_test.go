package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// write makes the files of a system below a new directory, and a /proc with
// this process in it.
func write(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("7", filepath.Join(root, "proc/self")); err != nil {
		t.Fatal(err)
	}
	return root
}

const (
	mount2 = "30 20 0:26 / /sys/fs/cgroup rw,relatime shared:4 - cgroup2 cgroup2 rw,nsdelegate"
	cpu1   = "32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct"
	mem1   = "35 31 0:32 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory"
)

func TestLimitsOfControlGroups(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
		want  Resources
	}{
		{"a container with a root of its own", map[string]string{
			"proc/7/cgroup": "0::/", "proc/7/mountinfo": mount2,
			"sys/fs/cgroup/cpu.max": "150000 100000", "sys/fs/cgroup/memory.max": "2147483648",
		}, Resources{1.5, 2 << 30}},
		{"a service whose slice is stricter", map[string]string{
			"proc/7/cgroup": "0::/system.slice/headroom.service", "proc/7/mountinfo": mount2,
			"sys/fs/cgroup/system.slice/cpu.max":                     "200000 100000",
			"sys/fs/cgroup/system.slice/memory.max":                  "max",
			"sys/fs/cgroup/system.slice/headroom.service/cpu.max":    "max 100000",
			"sys/fs/cgroup/system.slice/headroom.service/memory.max": "1073741824",
		}, Resources{2, 1 << 30}},
		{"no limit", map[string]string{
			"proc/7/cgroup": "0::/user.slice", "proc/7/mountinfo": mount2,
			"sys/fs/cgroup/user.slice/cpu.max": "max 100000", "sys/fs/cgroup/user.slice/memory.max": "max",
		}, Resources{}},
		{"version 1 in a container that sees the machine's paths", map[string]string{
			"proc/7/cgroup": "4:memory:/docker/ab\n2:cpu,cpuacct:/docker/ab\n1:name=systemd:/docker/ab\n0::/system.slice",
			"proc/7/mountinfo": "32 31 0:29 /docker/ab /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n" +
				"35 31 0:32 /docker/ab /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory",
			"sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "50000", "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "536870912",
		}, Resources{0.5, 512 << 20}},
		{"version 1 without limits, and with a parent's", map[string]string{
			"proc/7/cgroup": "4:memory:/a/b\n2:cpu,cpuacct:/a", "proc/7/mountinfo": cpu1 + "\n" + mem1,
			"sys/fs/cgroup/cpu,cpuacct/a/cpu.cfs_quota_us": "-1", "sys/fs/cgroup/cpu,cpuacct/a/cpu.cfs_period_us": "100000",
			"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": "9223372036854771712",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   "4294967296",
		}, Resources{0, 4 << 30}},
		{"a group outside of what is mounted", map[string]string{
			"proc/7/cgroup": "0::/../other", "proc/7/mountinfo": mount2,
			"sys/fs/cgroup/cpu.max": "300000 100000", "sys/fs/cgroup/memory.max": "max",
		}, Resources{3, 0}},
		{"no control groups", map[string]string{"proc/7/mountinfo": mount2}, Resources{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := write(t, c.files)
			if got := readLimits(filepath.Join(root, "proc"), root); got != c.want {
				t.Errorf("limits %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestThisProcessMayUseSomething(t *testing.T) {
	if r := Usable(); r.Cores <= 0 || r.Memory <= 0 {
		t.Errorf("usable here: %+v", r)
	}
}

func TestIOLimitsOfBothVersions(t *testing.T) {
	root := write(t, map[string]string{
		"proc/7/cgroup":                      "",
		"v2/io.max":                          "8:0 rbps=1 wbps=1 riops=1 wiops=1\n259:0 rbps=max wbps=5000000 riops=900 wiops=max\n",
		"v1/blkio.throttle.read_iops_device": "8:0 2\n259:0 700\n",
	})
	got := readIOLimits([]string{filepath.Join(root, "v2"), filepath.Join(root, "v1")}, "259:0")
	if want := (IOLimits{Reads: 700, WriteBytes: 5e6}); got != want {
		t.Errorf("readIOLimits() = %+v, want %+v", got, want)
	}
}
