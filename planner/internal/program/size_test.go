package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/planner/requirements"
	"headroom/planner/size"
	"headroom/workloads/command"
)

func TestSizeMeasuresTodaysStoreIfItCan(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	if err := os.WriteFile(filepath.Join(bin, "redis-server"), []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	zones := 0
	f := func(today, want, warning string, devices ...string) {
		t.Helper()
		var stderr strings.Builder
		o := &options{}
		o.bindCall(&command.Call{Err: &stderr})
		o.outline.Zones, o.overrides = zones, []string{"today.servers=3", "today.type=r6g.large", today, "draws=100"}
		r, err := requirements.Load("local")
		if err == nil {
			err = o.applySettings(t.Context(), r)
		}
		if err != nil {
			t.Fatal(err)
		}
		got := o.storeToMeasure(t.Context(), size.Config{Requirements: r, Dir: t.TempDir(), Devices: devices})
		if got != want || !strings.Contains(stderr.String(), warning) || warning == "" && stderr.Len() > 0 {
			t.Errorf("today %s: store %q with %q, want %q with %q", today, got, &stderr, want, warning)
		}
	}
	f("today.store=redis@7.0", "redis", "")
	f("today.store=headroom", "", "")
	f("today.store=valkey", "", "apt install valkey-server")
	f("today.store=aerospike", "", "--store aerospike,headroom")
	f("today.store=redis", "", "--store redis,headroom", "dram", "file")
	f("today.system=memcached 1.6.21", "", "--store memcached,headroom")
	zones = 2 // Redis cannot survive the loss of one, so the plan will not require that
	f("today.store=redis", "redis", "")
}
