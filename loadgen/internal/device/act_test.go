package device

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/workloads/expect"
)

const actText = `ACT version 6.4
ACT-STORAGE CONFIGURATION
microsecond-histograms: no

after 10 sec:
large-block-reads
 (00: 0000000400)
reads
 (00: 0000009000) (01: 0000000900) (02: 0000000100)

after 20 sec:
reads
 (00: 0000018000) (01: 0000001100) (02: 0000000900)
`

func readTestdata(t testing.TB, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestACTSlicesAreDifferencesOfCumulativeCounts(t *testing.T) {
	limits := []Limit{{time.Millisecond, 0.20}, {2 * time.Millisecond, 0.05}}
	a, err := ImportACT([]byte(actText), 10*time.Second, limits)
	if err != nil {
		t.Fatal(err)
	}
	if len(a.Slices) != 2 {
		t.Fatalf("%d slices, want 2", len(a.Slices))
	}
	expect.Equal(t, "unit", a.Unit, time.Millisecond)
	first, second := a.Slices[0], a.Slices[1]
	expect.Equal(t, "first slice: reads", first.Reads, 10_000)
	expect.Equal(t, "first slice: shares over the limits", [2]float64(first.OverLimitShares), [2]float64{0.10, 0.01})
	expect.Equal(t, "first slice: passed", first.Passed, true)
	expect.Equal(t, "second slice: seconds", [2]int64{second.FromSec, second.ToSec}, [2]int64{10, 20})
	expect.Equal(t, "second slice: reads", second.Reads, 10_000)
	expect.Equal(t, "second slice: share over the second limit", second.OverLimitShares[1], 0.08)
	expect.Equal(t, "second slice: passed", second.Passed, false)
	expect.Equal(t, "worst slice", a.WorstSlice(limits), 1)
	expect.Equal(t, "run passed", a.Passed(), false)
	us := strings.Replace(strings.ReplaceAll(actText, "(02:", "(11:"), "histograms: no", "histograms: yes", 1)
	if a, err := ImportACT([]byte(us), 10*time.Second, limits[:1]); err != nil || a.Unit != time.Microsecond ||
		a.Slices[0].OverLimitShares[0] != 0.01 {
		t.Errorf("in microseconds bucket 11 is above 1.024 ms: %+v, %v", a, err)
	}
}

// The logs are of real runs of act_storage and act_index, the tables what
// ACT's own act_latency.py made of them.
func TestALogGivesWhatACTsOwnTableGives(t *testing.T) {
	for _, name := range []string{"act-storage", "act-storage-microseconds"} {
		log, err := ImportACT(readTestdata(t, name+".log"), time.Second, ACTLimits())
		if err != nil {
			t.Fatal(err)
		}
		table, err := ImportACT(readTestdata(t, name+"-table.txt"), time.Hour, ACTLimits())
		if err != nil {
			t.Fatal(err)
		}
		if len(log.Slices) != len(table.Slices) || log.Unit != table.Unit || len(log.Slices) < 3 {
			t.Fatalf("%s: %d and %d slices", name, len(log.Slices), len(table.Slices))
		}
		for i, s := range log.Slices {
			of := table.Slices[i]
			for k := range s.OverLimitShares {
				if math.Abs(s.OverLimitShares[k]-of.OverLimitShares[k]) > 0.00005+1e-9 || s.Passed != of.Passed ||
					s.FromSec != of.FromSec || s.ToSec != of.ToSec {
					t.Errorf("%s: %+v, want %+v", name, s, of)
				}
			}
		}
	}
}

func TestARunThatCouldNotKeepUpHasFailed(t *testing.T) {
	for name, want := range map[string]string{"act-too-few-threads.log": "can't do requested load", "act-drive-too-slow.log": "drive(s) can't keep up"} {
		a, err := ImportACT(readTestdata(t, name), time.Hour, []Limit{{time.Second, 1}})
		if err != nil || a.Passed() || !strings.Contains(a.AbortMessage, want) {
			t.Errorf("%s: %+v, %v; want %q", name, a, err, want)
		}
	}
	if a, err := ImportACT(readTestdata(t, "act-index.log"), time.Second, []Limit{{time.Millisecond, 0.5}}); err != nil ||
		!a.Passed() || a.Slices[0].Reads != 1100 {
		t.Errorf("act_index: %+v, %v", a, err)
	}
}

func TestWhatACTDoesNotTellIsNoFigure(t *testing.T) {
	notes := func(text string, slices int, want string) {
		t.Helper()
		a, err := ImportACT([]byte(text), 10*time.Second, ACTLimits())
		if err != nil || len(a.Slices) != slices || !strings.Contains(strings.Join(a.Notes, "; "), want) {
			t.Errorf("%.40q: %+v, %v; want %d slices and %q", text, a, err, slices, want)
		}
	}
	refused := func(text, want string) {
		t.Helper()
		if a, err := ImportACT([]byte(text), 10*time.Second, ACTLimits()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %+v, %v; want %q", text, a, err, want)
		}
	}
	body := actText[strings.Index(actText, "after 10"):]
	late := strings.NewReplacer("after 10", "after 7210", "after 20", "after 7220").Replace(body)
	notes(body, 2, "")
	notes(late, 1, "begins after 7210 s")
	notes("test-duration-sec: 86400\n"+body, 2, "ends after 20 of 86400 s")
	notes(body+"after 30 sec:\nreads (40 total)\n (00: 30)\n", 2, "after 30 s is cut off")
	refused(strings.ReplaceAll(body, "(00:", "(03:"), "microsecond-histograms: yes")
	refused("", "no line \"after N sec:\"")
	refused("hello", "no line \"after N sec:\"")
	refused("ERROR: open device /dev/sdz errno 2", "before its first report: ERROR: open device /dev/sdz")
	refused("after 1 sec:\nreads\n (99: 1)", "not a histogram bucket")
	refused("after 0 sec:\nreads\n (00: 1)", "the only report")
	refused("after 7210 sec:\nreads\n (00: 1)", "the only report is that after 7210 s")
	refused("after 1 sec:\n", "no report has a histogram")
	refused("ACT version 6.6\nafter 10 sec:\nreads (0 total)\n\nafter 20 sec:\nreads (0 total)\n", "no read ended from second 0 to 10")
	refused("after 10 sec:\nreads\n (00: 5)\nafter 20 sec:\nreads\n (00: 4)\nafter 30 sec:", "two runs")
	refused(body+body, "two runs")
	refused("after 10 sec:\nreads (7 total)\n (00: 5)\nafter 20 sec:\nreads\n (00: 9)", "announces 7 reads and lists 5")
	refused("  large-block-reads\n  %>(ms)\nslice 1 8 64\n 1 0.0 0.0 0.0\n", "not of reads")
	refused("  reads\n  %>(ms)\nslice 1 2\n 1 0.0 0.0\n", "no column for 8ms")
	refused("  reads\n  %>(ms)\nslice 1 8 64\n 1 0.0 101 0.0\n", "line 4")
	if _, err := ImportACT([]byte(body), time.Second, []Limit{{3 * time.Millisecond, 0.1}}); err == nil ||
		!strings.Contains(err.Error(), "4ms") {
		t.Errorf("a limit between two buckets: %v", err)
	}
}

// A log of any interval gives the counts between the reports that bound a
// slice, wherever the log begins.
func TestSlicesOfAnyLog(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 2))
		interval, reports := 1+rng.Int64N(20), 30+rng.IntN(50)
		slice := interval * (1 + rng.Int64N(8))
		skip := rng.IntN(10) // reports that the log lacks
		var log strings.Builder
		log.WriteString("ACT version 6.6\n")
		fast, slow := make([]int64, reports+1), make([]int64, reports+1)
		for i := 1; i <= reports; i++ {
			fast[i], slow[i] = fast[i-1]+1+rng.Int64N(1000), slow[i-1]+rng.Int64N(100)
			if i > skip {
				fmt.Fprintf(&log, "after %d sec:\nreads (%d total)\n (00: %010d) (04: %010d)\nwrites (1 total)\n (05: 1)\n\n", int64(i)*interval, fast[i]+slow[i], fast[i], slow[i])
			}
		}
		a, err := ImportACT([]byte(log.String()), time.Duration(slice)*time.Second, []Limit{{8 * time.Millisecond, 0.5}})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		from, step := 0, int(slice/interval)
		if skip+1 > step {
			from = skip + 1
		}
		for _, s := range a.Slices {
			to := min(from+step, reports)
			reads, over := fast[to]+slow[to]-fast[from]-slow[from], slow[to]-slow[from]
			if s.FromSec != int64(from)*interval || s.ToSec != int64(to)*interval || s.Reads != reads ||
				math.Abs(s.OverLimitShares[0]-float64(over)/float64(reads)) > 1e-12 || s.Partial != (to-from < step) {
				t.Fatalf("seed %d: %+v, want reports %d to %d with %d of %d reads beyond", seed, s, from, to, over, reads)
			}
			from = to
		}
		if from != reports {
			t.Errorf("seed %d: slices end at report %d of %d", seed, from, reports)
		}
	}
}

func FuzzImportACT(f *testing.F) {
	f.Add([]byte(actText))
	files, err := filepath.Glob("testdata/act-*")
	if err != nil || len(files) == 0 {
		f.Fatalf("no files in testdata: %v", err)
	}
	for _, name := range files {
		f.Add(readTestdata(f, filepath.Base(name)))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		a, err := ImportACT(text, time.Second, ACTLimits())
		if err != nil {
			return
		}
		if len(a.Slices) == 0 && a.AbortMessage == "" {
			t.Error("no slice and no error")
		}
		for _, s := range a.Slices {
			for _, v := range s.OverLimitShares {
				if !(v >= 0 && v <= 1) || s.ToSec <= s.FromSec {
					t.Errorf("slice %+v", s)
				}
			}
		}
	})
}
