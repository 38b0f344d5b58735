package workloads

import (
	"strings"
	"testing"
	"time"

	"headroom/workloads/template"
)

func TestAWorkloadHoldsAWholeTest(t *testing.T) {
	f := func(lines string, want RunDefaults, wantErr string) {
		t.Helper()
		w, err := Parse("w", []byte("version: 1\nname: w\nmix: {get: 100}\n"+lines))
		if err == nil {
			w, err = Parse("again", w.YAML())
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Validate(); w.Test != want || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%q: %+v, %v; want %+v, %q", lines, w.Test, err, want, wantErr)
		}
	}
	f("connections: 200\npipeline: 4\nrate: 2.5k/s\nduration: 1m", RunDefaults{Connections: 200, Pipeline: 4, Rate: 2500, Duration: time.Minute}, "")
	f("total-connections: 1\nrequests: 1M\nstages: [{duration: 1s}]", RunDefaults{TotalConnections: 1, Requests: 1e6}, "")
	f("connections: 1\ntotal-connections: 1", RunDefaults{Connections: 1, TotalConnections: 1}, "mutually exclusive")
	f("requests: 1\nduration: 1s", RunDefaults{Requests: 1, Duration: time.Second}, "mutually exclusive")
	f("requests: 1\nstages: [{duration: 1s, factor: 2}]", RunDefaults{Requests: 1}, "need a duration")
}

func TestBlockingCommandsKnowTheirTimeout(t *testing.T) {
	for command, want := range map[string]time.Duration{
		"RPOP q": 0, "brpop a b 1.5": 1500 * time.Millisecond, "BLMPOP 2 1 q LEFT": 2 * time.Second, "XREAD STREAMS s $": 0,
		"XREAD block 250 STREAMS s $": 250 * time.Millisecond, "BLPOP q 0": template.MaxBlockTimeout, "BLPOP q 1e300": template.MaxBlockTimeout,
	} {
		if got, err := template.Parse(command); err != nil || got.Wait != want {
			t.Errorf("%s: %+v, %v; want %v", command, got, err, want)
		}
	}
}
