package fio

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/workloads/expect"
)

// withoutJSON returns the text output in a file of fio --output-format=normal,json.
func withoutJSON(t *testing.T, name string) string {
	both, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?ms)^\{.*^\}`).ReplaceAllString(string(both), "")
}

func mustParse(t *testing.T, text string) *Run {
	t.Helper()
	r, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestTheTextOutputAgreesWithTheJSONOfTheSameRun(t *testing.T) {
	for _, name := range []string{"normal-and-json.txt", "normal-and-json-jobs.txt", "normal-and-json-groups.txt"} {
		got, want := mustParse(t, withoutJSON(t, name)), parseFile(t, name)
		if len(got.Rows) != len(want.Rows) {
			t.Fatalf("%s: %d rows, want %d", name, len(got.Rows), len(want.Rows))
		}
		for i, g := range got.Rows {
			w := want.Rows[i]
			near := func(what string, got, want, tolerance float64) {
				if math.Abs(got-want) > tolerance {
					t.Errorf("%s, row %d: %s = %v, want %v", name, i, what, got, want)
				}
			}
			describe := func(r Row) string {
				return fmt.Sprint(r.Group, r.Op, r.MixedSizes, r.Jobs, r.Depth, r.Flaw, r.Latency.Kind, len(r.Latency.Quantiles), r.restraint != "")
			}
			expect.Equal(t, fmt.Sprint(name, ", row ", i), describe(g), describe(w))
			near("rate", g.Rate, w.Rate, 1e-6*w.Rate)

			// The text has three digits of the bytes, which only a fixed size makes exact.
			tolerance := map[bool]float64{false: 1e-5, true: 0.005}[w.MixedSizes]
			near("size", float64(g.Size), float64(w.Size), tolerance*float64(w.Size))
			near("bandwidth", g.Bandwidth, w.Bandwidth, tolerance*w.Bandwidth)
			for k, q := range w.Latency.Quantiles[:min(len(w.Latency.Quantiles), len(g.Latency.Quantiles))] {
				near(fmt.Sprint("quantile ", q.Q), float64(g.Latency.Quantiles[k].High), float64(q.High), float64(time.Microsecond))
			}
		}
	}
}

// oldText has the layout of fio 2, whose prefixes are binary for bytes and decimal for other numbers.
const oldText = `a: (g=0): rw=randread, bs=4K-4K/4K-4K/4K-4K, ioengine=libaio, iodepth=32
fio-2.2.10
a: (groupid=0, jobs=2): err= 0: pid=1: Mon Jan  4 10:00:00 2016
  read : io=4000.0MB, bw=409600KB/s, iops=102400, runt= 10000msec
    clat (usec): min=300, max=120K, avg=620.00, stdev=9.10
     lat (usec): min=305, max=120K, avg=625.00, stdev=9.10
    clat percentiles (usec):
     | 50.00th=[  600], 99.00th=[ 1200],
     | 99.99th=[119296]
     issued    : total=r=1024000/w=0/d=0, short=r=0/w=0/d=0, drop=r=0/w=0/d=0
Run status group 0 (all jobs):
Disk stats (read/write):
  sda: ios=1023000/0, merge=0/0, ticks=1/0, in_queue=1, util=99.00%
`

func TestTheTextOutputShowsOnlyWhatItProves(t *testing.T) {
	rowWith := func(replacements ...string) Row {
		return mustParse(t, strings.NewReplacer(replacements...).Replace(oldText)).Rows[0]
	}
	row := rowWith()
	expect.Equal(t, "figures", figures(&row), "read 4096: 102400/s, 2 jobs, depth 64, p99 1200 completion")
	expect.Equal(t, "bandwidth", row.Bandwidth, 400<<20)
	expect.Equal(t, "doubts", row.Flaw+row.inflation+row.restraint, "")

	contains := func(what, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	contains("few requests on the disk", rowWith("ios=1023000", "ios=5").Flaw, "page cache")
	contains("the same without totals", rowWith("ios=1023000", "ios=5", "issued", "").Flaw, "page cache")
	contains("no disk statistics", rowWith("sda: ios", "").inflation, "no counters")
	contains("sequential reads", rowWith("randread", "read").Flaw, "sequential")
	contains("a limited rate", rowWith("iodepth=32", "iodepth=128").restraint, "queue")
	expect.Equal(t, "drives", rowWith("  sda:", "  sdb: ios=9/0, merge=0/0, ticks=1/0\n  sda:").drives, 2)

	hasNote := func(text, want string) {
		t.Helper()
		r := mustParse(t, text)
		expect.Equal(t, "rate", r.Rows[0].Rate, 102400)
		expect.Equal(t, "a note with "+want, slices.ContainsFunc(r.Notes, func(n string) bool { return strings.Contains(n, want) }), true)
	}
	results := oldText[strings.Index(oldText, "a: (groupid"):]
	hasNote(strings.ReplaceAll("\n"+oldText, "\n", "\n> "), "is rounded")
	hasNote(oldText+oldText, "holds 2 runs")
	hasNote(oldText+results, "is rounded") // --status-interval
	hasNote(oldText[:strings.Index(oldText, "Run status")], "jobs may be missing")

	for text, want := range map[string]string{
		results: "lack the line that says what it did",
		strings.Replace(oldText, "err= 0", "err= 5", 1):         "fio failed",
		strings.Replace(oldText, "iops=102400", "iops=lots", 1): "line 4: ",
	} {
		_, err := Parse([]byte(text))
		contains("error", fmt.Sprint(err), want)
	}
}
