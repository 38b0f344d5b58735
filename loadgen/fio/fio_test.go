package fio

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func parseFile(t *testing.T, name string) *Run {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	r, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return r
}

// figures writes a row as "read 4096: 11881/s, 1 jobs of depth 1, p99 234 completion".
func figures(r *Row) string {
	p99 := "-"
	for _, q := range r.Latency.Quantiles {
		if q.Q == 0.99 {
			p99 = fmt.Sprint(q.Low.Microseconds())
			if !q.Exact() {
				p99 += fmt.Sprint("-", q.High.Microseconds())
			}
		}
	}
	return strings.TrimSpace(fmt.Sprintf("%s %d: %.0f/s, %d jobs, depth %d, p99 %s %s", r.Op, r.Size, r.Rate, r.Jobs, r.Depth, p99, r.Latency.Kind))
}

// The outputs in testdata are of real runs, without the figures that are not
// read. The right values are those that fio printed for people.
func TestEveryKindOfOutputGivesItsFigures(t *testing.T) {
	for name, want := range map[string][]string{
		"plain.json":            {"read 4096: 11881/s, 1 jobs, depth 1, p99 234 completion"},
		"text-before.txt":       {"read 4096: 11149/s, 1 jobs, depth 1, p99 387 completion"}, // iodepth=8, but psync has one
		"normal-and-json.txt":   {"read 4096: 11435/s, 1 jobs, depth 1, p99 313 completion"},
		"numjobs4-group.json":   {"read 4096: 28368/s, 4 jobs, depth 4, p99 1236 completion"},
		"numjobs4.json":         {"read 4096: 36375/s, 4 jobs, depth 4, p99 659-765 completion"},
		"jsonplus.json":         {"read 4096: 11114/s, 1 jobs, depth 1, p99 440 completion"},
		"lat-percentiles.json":  {"read 4096: 11778/s, 1 jobs, depth 1, p99 317 total"},
		"status-interval.json":  {"read 4096: 9324/s, 1 jobs, depth 1, p99 1548 completion"},
		"bs-4kb.json":           {"read 4096: 8777/s, 1 jobs, depth 1, p99 2506 completion"},
		"bs-two.json":           {"read 4096: 4918/s, 1 jobs, depth 1, p99 2572 completion", "write 65536: 2143/s, 1 jobs, depth 1, p99 3522 completion"},
		"bssplit.json":          {"read 20370: 6735/s, 1 jobs, depth 1, p99 2605 completion"},
		"trim-and-write.json":   {"write 4096: 1913/s, 1 jobs, depth 1, p99 44 completion", "trim 4096: 1914/s, 1 jobs, depth 1, p99 8355 completion"},
		"no-percentiles.json":   {"read 4096: 3507/s, 1 jobs, depth 1, p99 - completion"},
		"no-latencies.json":     {"read 4096: 7397/s, 1 jobs, depth 1, p99 -"},
		"within-ramp-time.json": {"read 4096: 3765/s, 1 jobs, depth 1, p99 -"},
		"one-request.json":      {"read 4096: 1/s, 1 jobs, depth 1, p99 - completion"},
		"wait-for.json":         {"read 4096: 6721/s, 1 jobs, depth 1, p99 2768 completion", "read 4096: 7310/s, 1 jobs, depth 1, p99 2072 completion"},
		"fio-2.2.json":          {"read 4096: 4000/s, 1 jobs, depth 1, p99 740 completion"}, // microseconds and KiB
		// A job, then two processes with libaio at a depth of 8 each whose bins
		// add up, then writes with fsync beside them.
		"groups.json": {"read 4096: 4511/s, 1 jobs, depth 1, p99 3981 completion", "read 4096: 36850/s, 2 jobs, depth 16, p99 10420 completion",
			"write 131072: 1614/s, 1 jobs, depth 1, p99 4751 completion", "sync 0: 0/s, 1 jobs, depth 1, p99 16580 completion", "read 4096: 6623/s, 1 jobs, depth 1, p99 2441 completion"},
		// Two groups that began together, and one after them.
		"new-group.json": {"read 4096: 12781/s, 2 jobs, depth 2, p99 3031 completion", "read 4096: 4696/s, 1 jobs, depth 1, p99 3883 completion"},
	} {
		r := parseFile(t, name)
		var got []string
		for i := range r.Rows {
			got = append(got, figures(&r.Rows[i]))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got\n  %s\nwant\n  %s", name, strings.Join(got, "\n  "), strings.Join(want, "\n  "))
		}
	}
}

func TestWhatIsNoMeasurementIsRefusedWithItsCause(t *testing.T) {
	plain, err := os.ReadFile("testdata/plain.json")
	if err != nil {
		t.Fatal(err)
	}
	with := func(old, new string) string {
		t.Helper()
		if !strings.Contains(string(plain), old) {
			t.Fatalf("plain.json has no %s", old)
		}
		return strings.Replace(string(plain), old, new, 1)
	}
	refused := func(text, want string) {
		t.Helper()
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
	failed, err := os.ReadFile("testdata/error.json")
	if err != nil {
		t.Fatal(err)
	}
	both, err := os.ReadFile("testdata/reads-and-writes-as-one.json")
	if err != nil {
		t.Fatal(err)
	}
	refused(string(failed), `job "rand-read" ended with error 22 (invalid argument)`)
	refused(string(both), "unified_rw_reporting")
	refused("", "the file is empty")
	refused("hello", "no output of fio")
	refused(`{"a": {"b": 1}}`, "no output of fio")
	refused("  read: IOPS=11.4k, BW=44.7MiB/s", "only a part of fio's text output")
	refused("3;fio-3.33;rand-read;0;0;95052", "terse output")
	refused("# log\n"+string(plain[:len(plain)/2]), "begins in line 2 and does not end")
	refused(`{"fio version": "fio-3.33", "jobs": []}`, "names no job")
	refused(with(`"iops": 11`, `"iops": -11`), "not a plausible measurement")
	refused(with(`"total_ios": `, `"total_ios": -`), "not a plausible measurement")
	refused(with(`"max": `, `"max": 1, "x": `), "not a plausible measurement")
	refused(with(`"99.000000": `, `"99.000000": 9`), "not a plausible measurement")
	refused(with(`"50.000000": `, `"50.000000": 2`), "not a plausible measurement")
	refused(with(`"iops": `, `"iops": "many", "x": `), "corrupt")
	refused(strings.Repeat(`{"a":`, 9000), "no output of fio")
	refused(strings.Repeat(`{"fio version": "3", "a":`, 9000), "too many pieces")
}

func TestALaterDocumentCounts(t *testing.T) {
	plain, err := os.ReadFile("testdata/plain.json")
	if err != nil {
		t.Fatal(err)
	}
	other, err := os.ReadFile("testdata/bs-4kb.json")
	if err != nil {
		t.Fatal(err)
	}
	check := func(text, rate, note string) {
		t.Helper()
		r, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%.0f", r.Rows[0].Rate); got != rate || !strings.Contains(strings.Join(r.Notes, "; "), note) ||
			(note == "") != (len(r.Notes) == 0) {
			t.Errorf("%s requests a second with notes %q, want %s with %q", got, r.Notes, rate, note)
		}
	}
	check(string(plain)+string(plain), "11881", "")
	check(string(plain)+string(other), "8777", "holds 2 runs and the last counts")
	check(string(plain)+string(other[:300]), "11881", "is cut off; the one before it counts")
	check("["+string(other)+","+string(plain)+"]", "11881", "holds 2 runs")
	check(`{"host": "a", "result": `+string(plain)+"}", "11881", "")
	check("run {1}\n"+`{"disk_util": [{"name": "vda"}], `+string(plain[1:])+"{}", "11881", "")
	check(strings.Replace(string(plain), `"runtime": 2`, `"bw_dev": -nan, "runtime": 2`, 1), "11881", "")
}

// timesOf draws latencies and returns them as bins of fio.
func timesOf(rng *rand.Rand) map[int64]int64 {
	bins := map[int64]int64{}
	for range 1 + rng.IntN(40) {
		bins[20_000+1000*rng.Int64N(5000)] += 100 + rng.Int64N(1000)
	}
	return bins
}

// percentile is the first time that a share q of the requests did not exceed.
func percentile(bins map[int64]int64, q float64) int64 {
	total, sum := int64(0), int64(0)
	for _, n := range bins {
		total += n
	}
	times := slices.Sorted(maps.Keys(bins))
	for _, at := range times {
		if sum += bins[at]; float64(sum) >= q*float64(total) {
			return at
		}
	}
	return times[len(times)-1]
}

// Jobs that ran together add up, in the spelling of any version of fio: rates
// always, percentiles with bins.
func TestJobsAddUpInEveryVersion(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		version := []string{"2.2", "2.21", "3.33"}[rng.IntN(3)]
		withBins := version != "2.2" && rng.IntN(2) == 0
		size := int64(512) << rng.IntN(12)
		all, rate := map[int64]int64{}, 0.0
		lowest, highest := int64(math.MaxInt64), int64(0)
		var jobs []any
		for range 1 + rng.IntN(5) {
			bins, total := timesOf(rng), int64(0)
			for at, n := range bins {
				all[at] += n
				total += n
			}
			p99 := percentile(bins, 0.99)
			lowest, highest = min(lowest, p99), max(highest, p99)
			rate += float64(total) / 2
			jobs = append(jobs, jobOf(version, size, total, bins, withBins))
		}
		text, err := json.Marshal(map[string]any{"fio version": "fio-" + version, "jobs": jobs})
		if err != nil {
			t.Fatal(err)
		}
		r, err := Parse(text)
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, text)
		}
		if withBins {
			lowest = percentile(all, 0.99)
			highest = lowest
		}
		row := r.Rows[0]
		i := slices.IndexFunc(row.Latency.Quantiles, func(q Quantile) bool { return q.Q == 0.99 })
		if len(r.Rows) != 1 || row.Size != size || math.Abs(row.Rate-rate) > 0.01 || i < 0 ||
			math.Abs(row.Bandwidth/rate/float64(size)-1) > 0.01 {
			t.Fatalf("seed %d, fio %s: %+v, want %.1f requests a second of %d", seed, version, r.Rows, rate, size)
		}
		if q := row.Latency.Quantiles[i]; q.Low != time.Duration(lowest) || q.High != time.Duration(highest) {
			t.Errorf("seed %d, fio %s: p99 %v to %v, want %d to %d", seed, version, q.Low, q.High, lowest, highest)
		}
	}
}

// jobOf writes 2 s of reads as a version of fio does.
func jobOf(version string, size, total int64, bins map[int64]int64, withBins bool) any {
	unit, name := int64(1), "clat_ns"
	if version != "3.33" {
		unit, name = 1000, "clat"
	}
	least, most, sum := int64(math.MaxInt64), int64(0), int64(0)
	list := map[string]int64{}
	for at, n := range bins {
		least, most, sum = min(least, at), max(most, at), sum+at*n
		list[fmt.Sprint(at/unit)] = n
	}
	times := map[string]any{"min": least / unit, "max": most / unit, "mean": float64(sum) / float64(total) / float64(unit),
		"percentile": map[string]int64{"50.000000": percentile(bins, 0.5) / unit, "99.000000": percentile(bins, 0.99) / unit, "0.00": 0}}
	if withBins {
		times["bins"] = list
	}
	read := map[string]any{"io_bytes": total * size, "io_kbytes": total * size / 1024, "bw": total * size / 2048, "iops": float64(total) / 2,
		"runtime": 2000, "total_ios": total, name: times}
	if version == "2.2" {
		read["io_bytes"] = total * size / 1024
		delete(read, "io_kbytes")
	}
	return map[string]any{"jobname": "j", "groupid": 0, "error": 0, "read": read}
}

func FuzzParse(f *testing.F) {
	files, err := filepath.Glob("testdata/*.*")
	if err != nil || len(files) == 0 {
		f.Fatalf("no files in testdata: %v", err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := Parse(text)
		if err != nil {
			return
		}
		for _, row := range r.Rows {
			if row.Op != Sync && !(row.Rate > 0 && row.Size > 0 && row.Bandwidth >= 0 && row.Depth > 0) || math.IsInf(row.Rate, 0) {
				t.Errorf("%+v is not a plausible measurement", row)
			}
			last := time.Duration(0)
			for _, q := range row.Latency.Quantiles {
				if q.Low > q.High || q.High < last || !(q.Q > 0 && q.Q < 1) {
					t.Errorf("quantiles %+v", row.Latency.Quantiles)
				}
				last = q.High
			}
		}
	})
}
