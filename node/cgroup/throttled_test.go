package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestThrottledTimeOfBothVersions(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	for i, stat := range []string{
		"usage_usec 900\nnr_periods 7\nnr_throttled 3\nthrottled_usec 250000\n",
		"nr_periods 7\nnr_throttled 3\nthrottled_time 2000000000\n",
	} {
		if err := os.WriteFile(filepath.Join(dirs[i], "cpu.stat"), []byte(stat), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := readThrottled(dirs), 2250*time.Millisecond; got != want {
		t.Errorf("readThrottled = %v, want %v", got, want)
	}
}
