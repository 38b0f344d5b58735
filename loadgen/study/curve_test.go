package study

import (
	"testing"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads"
)

func TestASampleHasTheWorstLatencyOfReadsAndOfWrites(t *testing.T) {
	op := func(p99 *float64) result.Operation {
		return result.Operation{Count: 1, Response: result.Percentiles{P99: p99}}
	}
	s := &result.Summary{Operations: map[string]result.Operation{"get": op(new(900.0)), "put": op(new(4000.0)), "update": op(new(5000.0)), "insert": {}}}
	if got := sampleOf(s); *got.ReadP99US != 900 || *got.WriteP99US != 5000 {
		t.Errorf("p99 of reads %v and of writes %v, want 900 and 5000", *got.ReadP99US, *got.WriteP99US)
	}
	s.Operations["put"] = op(nil) // operations failed
	if got := sampleOf(s); got.WriteP99US != nil {
		t.Errorf("p99 of writes %v, want infinite", *got.WriteP99US)
	}
}

func TestOnlyStarvedNodesMayServeStaleReads(t *testing.T) {
	f := func(a result.Audit, starved, wantError bool) {
		t.Helper()
		if err := checkStep(&result.Summary{Audit: a}, starved); (err != nil) != wantError {
			t.Errorf("%+v, starved %v: error %v", a, starved, err)
		}
	}
	f(result.Audit{}, false, false)
	f(result.Audit{StaleReads: 1}, false, true)
	f(result.Audit{StaleReads: 1}, true, false)
	f(result.Audit{Corrupt: 1}, true, true)
}

func TestADeviceRunHoldsMoreDataThanTheNodeCaches(t *testing.T) {
	o := experiment.NewSpec(&workloads.Workload{Records: 10_000, ValueSize: workloads.FixedSize(976)})
	o.Nodes, o.Storage.Prefix = 4, new("")
	SizeForDevice(o, 128<<20)
	if o.Workload.Records != 256<<10 || o.NodeFlags["device-size"] != "512MiB" {
		t.Errorf("%d records on devices of %s, want 262144 on 512MiB", o.Workload.Records, o.NodeFlags["device-size"])
	}
}
