package runs

import (
	"bytes"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/reports/page"
)

func TestThePageTellsWhereTheTimeGoes(t *testing.T) {
	f := sampleFacts(t, nil, nil)
	d := Document(f)
	for _, name := range []string{"stages-get-p50", "stages-get-p99", "stages-put-p50"} {
		if _, err := d.Figure(name); err != nil {
			t.Error(err)
		}
	}
	table, err := d.Table("stages-put")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := table.CSV(&b); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(b.String(), "\n"); n != 1+len(result.StageNames)-3+3 { // all but wait, durable and forward
		t.Errorf("%d lines, want a head, a line for each stage, their sum, the rest and the whole:\n%s", n, b.String())
	}
	fig, _ := d.Figure("stages-put-p50")
	if !strings.Contains(fig.Caption, "replication (writing to the replicas)") || !strings.Contains(fig.Caption, "no stage accounts for 0.9") {
		t.Errorf("caption %q", fig.Caption)
	}
	if _, err := d.Figure("stages-put-p99"); err == nil {
		t.Error("60 samples give a row of p99")
	}
}

func TestAWaterfallThatCannotBeDrawnSaysWhy(t *testing.T) {
	testmark.Slow(t)
	says := func(want string, change func(*result.Summary)) {
		t.Helper()
		f := sampleFacts(t, nil, nil)
		change(&f.Run.Summary) // opening the run would undo a change to run.json
		var b bytes.Buffer
		if err := page.WriteMarkdown(&b, Document(f)); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(b.String(), want) {
			t.Errorf("the page does not say %q", want)
		}
	}
	says("No operation was traced", func(s *result.Summary) { s.Stages = nil })
	says("Too few samples for a breakdown of p99", func(*result.Summary) {})
	says("Too few samples for a breakdown of the median or of p99", func(s *result.Summary) {
		s.Stages.Operations = map[string]result.StageSummary{"get": {SamplingInterval: 1000, SampledOps: 9, OpsWithStages: 0}}
	})
	says("does not support tracing", func(s *result.Summary) {
		x := s.Stages.Operations["get"]
		x.SampledOps += 5
		s.Stages.Operations["get"] = x
	})
}

func TestThePageTellsHowDevicesWereUsed(t *testing.T) {
	f := sampleFacts(t, func(s *result.Summary) { s.Device = &result.Device{Profile: "nvme", Dilation: 20} }, nil)
	var b bytes.Buffer
	d := Document(f)
	if err := page.WriteMarkdown(&b, d); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"4 devices held records", "latencies here are 20 times those of the real device", "| node1 (/var/lib/headroom/node1.dev) | 6% | 0.07 | 700/s |"} {
		if !strings.Contains(b.String(), want) {
			i := max(0, strings.Index(b.String(), "| node1"))
			t.Errorf("the page does not say %q but %.80q", want, b.String()[i:])
		}
	}
	if _, err := d.Figure("device-read-latency"); err != nil {
		t.Error(err)
	}
	f.Run.Devices = nil
	if _, err := Document(f).Figure("device-busy"); err == nil {
		t.Error("a figure of devices without any")
	}
}
