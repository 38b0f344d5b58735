package recompute

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/sample"
)

func differingFields(t *testing.T, dir string) (out []string) {
	t.Helper()
	r, err := Check(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Findings {
		if f.State == StateDiffers {
			out = append(out, f.Field)
		}
	}
	return out
}

// changeOp returns a function that applies change to one operation of a summary.
func changeOp(name string, change func(*result.Operation)) func(*result.Summary) {
	return func(s *result.Summary) {
		o := s.Operations[name]
		change(&o)
		s.Operations[name] = o
	}
}

// TestEveryNumberTamperedWithIsFound covers the numbers that a run has. These changes add, remove or replace other values.
func TestAChangedTextOrListIsFound(t *testing.T) {
	for want, change := range map[string]func(*result.Summary){
		"workload.sha256":                 func(s *result.Summary) { s.Workload.SHA256 = "00" },
		"operations.get.service_us.p50":   changeOp("get", func(o *result.Operation) { o.Service.P50 = nil }),
		"operations.get.response_us.wide": changeOp("get", func(o *result.Operation) { o.Response.Wide = []string{"max"} }),
		"faults[0].at_s":                  func(s *result.Summary) { s.Faults[0].Node = "another" },
	} {
		dir := writeCompleteRun(t)
		if err := sample.EditSummary(dir, change); err != nil {
			t.Fatal(err)
		}
		if got := differingFields(t, dir); !slices.Contains(got, want) {
			t.Errorf("a changed %s is not found; found %q", want, got)
		}
	}
}

func TestDamagedLogsAreFound(t *testing.T) {
	dir := writeCompleteRun(t)
	path := filepath.Join(dir, "get-response.hlog")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b[:len(b)*2/3], 0o644); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(differingFields(t, dir), " "); !strings.Contains(got, "operations.get.response_us") {
		t.Errorf("a cut log is not found: %q", got)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	r, err := Check(dir)
	if err != nil {
		t.Fatal(err)
	}
	isNamed := func(f Finding) bool { return f.From == "get-response.hlog" && f.Recomputed == "the file is missing" }
	if !slices.ContainsFunc(r.Findings, isNamed) {
		t.Error("a missing log is not named")
	}
}

// A limit of 600 µs lies inside a bucket. The generator counts that whole bucket as beyond the limit.
func TestALimitWithinABucketCountsItAsSlower(t *testing.T) {
	const limit = 600_000
	i := hlog.BucketIndex(limit)
	low, high := hlog.BucketRange(i)
	if low > limit || high <= limit {
		t.Fatalf("bucket %d to %d does not reach beyond %d: nothing is tested", low, high, limit)
	}
	c := hlog.NewCounts()
	c.Add([]hlog.Bin{{Index: i - 1, Count: 5}, {Index: i, Count: 7}, {Index: i + 1, Count: 11}})
	if n := countAbove(c, limit); n != 18 {
		t.Errorf("%d operations above, want 7 and 11", n)
	}
	h := c.Histogram()
	sum := int64(0)
	for _, x := range h.Distribution() { // how loadgen/runstats counts
		if x.Count > 0 && float64(x.To) > limit {
			sum += x.Count
		}
	}
	if sum != 18 {
		t.Errorf("the library has %d above", sum)
	}
}
