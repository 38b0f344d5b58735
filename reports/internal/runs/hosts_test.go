package runs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
)

func contains(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("no %q in\n%.1500s", w, text)
		}
	}
}

func omits(t *testing.T, text string, unwanted ...string) {
	t.Helper()
	for _, w := range unwanted {
		if strings.Contains(text, w) {
			t.Errorf("%q in\n%.1500s", w, text)
		}
	}
}

func TestHostsAreListedWithTheirUsageInTheMeasuredPhase(t *testing.T) {
	withHosts := func(doc string) *stats.RunStats {
		return sampleFacts(t, nil, func(dir string) {
			samples := "t_s,role,cpu_pct,mem_used_bytes,net_received_bytes_per_s,net_sent_bytes_per_s,disk_read_bytes_per_s,disk_write_bytes_per_s\n" +
				"-1,node1,99,9000,9000,9000,9000,9000\n1,node1,30,700,100,10,,1\n2,node1,50,500,300,30,,3\n"
			for name, text := range map[string]string{"hosts.json": doc, "hosts.csv": samples} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	f := withHosts(`{"format":"headroom-hosts/1","hosts":[{"name":"db1","role":"node1","rack":"a","cpu_pct":40,"hardware":{"cores":8,"cpu_model":"EPYC"}},{"name":"g1","role":"generator0"}]}`)
	var got []string
	for _, row := range hostTable(f).Rows {
		for _, c := range row[4:] {
			got = append(got, c.Raw)
		}
	}
	if want := "40,700,200,20,,2,,,,,,"; strings.Join(got, ",") != want {
		t.Errorf("usage %q, want %s", got, want)
	}
	contains(t, html(t, f), "db1", "generator0", "8 cores", "EPYC")
}

func TestNodeChartsNameTheMeasuredResource(t *testing.T) {
	f := sampleFacts(t, nil, nil)
	samples := map[string][]stats.Sample{"node1": {{T: 1, Value: 3}, {T: 2, Value: 4}}}
	f.ExtraColumns = []stats.ExtraColumn{{Column: "cpu_busy_pct", Nodes: samples}, {Column: "net_busy_pct", Nodes: samples}}
	contains(t, html(t, f), "highest process CPU utilization", "highest network utilization")
	f.Run.Summary.Servers = []result.Server{{Product: result.ProductHeadroom, NotMeasured: []string{"network utilization: the link speed is unknown"}}}
	text := html(t, f)
	contains(t, text, "highest receive buffer utilization")
	omits(t, text, "highest network utilization")
}

func TestTitleNamesTheStoreOnHosts(t *testing.T) {
	f := sampleFacts(t, nil, nil)
	f.Run.Summary.Target, f.Run.Summary.Servers = "hosts:3", []result.Server{{Product: "redis"}, {Product: "redis"}, {Product: "redis"}}
	contains(t, Title(f), "3 Redis nodes sustained")
}

func TestMeasurementsOfARunThatLostAHostAreDiscarded(t *testing.T) {
	f := stats.Derive(&result.Run{Dir: t.TempDir(), Events: []result.Event{{Kind: "phase", Code: result.PhaseMeasured}},
		Summary: result.Summary{Interrupted: true, Verdicts: []result.Verdict{{Rule: "INTERRUPTED", Level: result.Fail, Text: "nothing was measured"},
			{Rule: "HOST", Level: result.Fail, Text: "INVALID: lost the connection to db3 (EOF)"}}}})
	text := html(t, f)
	contains(t, text, "were discarded, because a host failed: lost the connection to db3")
	omits(t, text, "completed no operation", "nothing was measured", "injected no fault")
}
