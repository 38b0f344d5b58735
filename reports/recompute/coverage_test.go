package recompute

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
)

// writeCompleteRun writes a run folder in which every number of run.json is set.
func writeCompleteRun(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	if err := sample.WriteComplete(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// numbersOf lists the JSON paths of all numbers that a type can hold. A * stands for any name or index.
func numbersOf(t reflect.Type, path string) (list []string) {
	switch t.Kind() {
	case reflect.Pointer:
		return numbersOf(t.Elem(), path)
	case reflect.Slice, reflect.Array:
		return numbersOf(t.Elem(), path+"[*]")
	case reflect.Map:
		return numbersOf(t.Elem(), path+".*")
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() {
			return nil
		}
		for i := range t.NumField() {
			name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
			if name == "-" { // the field is not in run.json
				continue
			}
			list = append(list, numbersOf(t.Field(i).Type, strings.TrimPrefix(path+"."+name, "."))...)
		}
		return list
	case reflect.String, reflect.Bool:
		return nil
	}
	return []string{path}
}

func TestEveryNumberOfRunJSONHasASource(t *testing.T) {
	list := numbersOf(reflect.TypeFor[result.Summary](), "")
	if len(list) < 100 {
		t.Fatalf("%d numbers in run.json", len(list))
	}
	c := &checker{dir: t.TempDir(), recorded: &result.Summary{Files: []result.File{{Name: "series.csv"}}}}
	for _, pattern := range list {
		if from, _ := c.sourceOf(strings.ReplaceAll(pattern, "*", "0")); from == "" {
			t.Errorf("%s has no source: summarize it, or list it in sources as configuration", pattern)
		}
	}
}

func isConfigField(field string) bool {
	from, _ := (&checker{recorded: &result.Summary{}}).sourceOf(field)
	return from == configuration
}

func TestACompleteFolderIsCleanAndExact(t *testing.T) {
	for _, dir := range []string{writeCompleteRun(t)} {
		r, err := Check(dir)
		if err != nil || len(r.Problems) > 0 {
			t.Fatal(err, r.Problems)
		}
		for _, f := range r.Findings {
			if f.State != StateEqual && f.State != StateConfigured && !strings.HasSuffix(f.Field, "samples") {
				t.Errorf("%+v", f)
			}
		}
	}
}

// inputFields matches the numbers from which others are recomputed. The test changes them one at a time.
var inputFields = regexp.MustCompile(`^(duration_s|offered_ops_per_s|faults\[0\]\.at_s|` +
	`generator\.(cpu_pct|in_flight_peak|in_flight_samples)|steady\.(from|to)_s|.*\.answered)$`)

// The test changes each number of run.json by 0.3 %, or by 1 if it is an integer. Check must report
// each change under the name of that field.
func TestEveryNumberTamperedWithIsFound(t *testing.T) {
	testmark.Slow(t)
	for _, dir := range []string{writeCompleteRun(t)} {
		path := filepath.Join(dir, "run.json")
		original, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		tried := 0
		try := func(which func(string) bool) {
			t.Helper()
			d := json.NewDecoder(bytes.NewReader(original))
			d.UseNumber()
			var v map[string]any
			if err := d.Decode(&v); err != nil {
				t.Fatal(err)
			}
			var fields []string
			visitNumbers(v, "", func(field string, get json.Number, set func(any)) {
				if !which(field) || isConfigField(field) && field != "generator.lanes" {
					return
				}
				f, _ := get.Float64()
				fields = append(fields, field)
				if strings.ContainsAny(get.String(), ".e") {
					set(f*1.003 + 0.002)
				} else {
					set(int64(f) + 1)
				}
			})
			text, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, text, 0o644); err != nil {
				t.Fatal(err)
			}
			got := differingFields(t, dir)
			for _, field := range fields {
				tried++
				if !slices.Contains(got, field) {
					t.Errorf("a changed %s is not found", field)
				}
			}
		}
		try(func(field string) bool { return !inputFields.MatchString(field) })
		for _, field := range []string{"duration_s", "offered_ops_per_s", "faults[0].at_s", "generator.cpu_pct", "generator.in_flight_peak",
			"generator.in_flight_samples", "steady.from_s", "steady.to_s", "stages.operations.get.answered"} {
			try(func(x string) bool { return x == field })
		}
		if tried < 150 {
			t.Errorf("%d numbers tried", tried)
		}
	}
}

// visitNumbers calls f for every number of a JSON document, with its path and a function that replaces it.
func visitNumbers(v any, path string, f func(string, json.Number, func(any))) {
	visit := func(field string, x any, set func(any)) {
		if n, ok := x.(json.Number); ok {
			f(field, n, set)
			return
		}
		visitNumbers(x, field, f)
	}
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			visit(strings.TrimPrefix(path+"."+k, "."), v[k], func(x any) { v[k] = x })
		}
	case []any:
		for i := range v {
			visit(fmt.Sprintf("%s[%d]", path, i), v[i], func(x any) { v[i] = x })
		}
	}
}

// TestEveryRawFileTamperedWithIsFound changes the last byte of each raw file,
// removes it, and adds one.
func TestEveryRawFileTamperedWithIsFound(t *testing.T) {
	testmark.Slow(t)
	for _, dir := range []string{writeCompleteRun(t)} {
		f := func(what string) {
			t.Helper()
			if len(differingFields(t, dir)) == 0 {
				t.Errorf("%s is not found", what)
			}
		}
		list, err := result.Files(dir)
		if err != nil || len(list) < 10 {
			t.Fatal(err, list)
		}
		for _, x := range list {
			path := filepath.Join(dir, x.Name)
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			changed := bytes.Clone(text)
			changed[len(changed)-1] ^= 1
			writeFile(t, path, changed)
			f("a changed " + x.Name)
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			f("a missing " + x.Name)
			writeFile(t, path, text)
		}
		writeFile(t, filepath.Join(dir, "nodes", "node9.csv"), []byte("t_s\n"))
		f("an added file")
		r, err := Check(dir)
		if err != nil || !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.From == "nodes/node9.csv" }) {
			t.Errorf("Check finds %d, want the added file: %v", r.Count(StateDiffers), err)
		}
	}
}

func writeFile(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

// If a raw file is changed together with its checksum in run.json, the recomputed numbers must differ.
func TestARawFileChangedWithItsChecksumIsFound(t *testing.T) {
	testmark.Slow(t)
	for file, change := range map[string][2]string{
		"audit.csv":     {"24.000,200,", "24.000,201,"},
		"histories.csv": {",103,undecided", ",103,fits"},
		"waits.csv":     {",41500,", ",31500,"},
		"meters.csv":    {"generator_cpu_ns,11,9", "generator_cpu_ns,11,8"},
		"generator.csv": {",190,", ",191,"},
		"series.csv":    {"3,get,60", "3,get,61"},
		"events.csv":    {"16.250300,fault", "16.250400,fault"},
		"sites.csv":     {"18,2,0,40,", "18,2,0,41,"},
		"sites.json":    {`"ok": 135`, `"ok": 136`},
	} {
		dir := writeCompleteRun(t)
		path := filepath.Join(dir, file)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		changed := strings.Replace(string(text), change[0], change[1], 1)
		if changed == string(text) {
			t.Fatalf("%s has no %q", file, change[0])
		}
		if err := os.WriteFile(path, []byte(changed), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := sample.EditSummary(dir, func(s *result.Summary) { s.Files, err = result.Files(dir) }); err != nil {
			t.Fatal(err)
		}
		if got := differingFields(t, dir); len(got) == 0 {
			t.Errorf("%s changed with its sum is not found", file)
		}
	}
}

func TestAFolderWithoutItsFileListDiffers(t *testing.T) {
	dir := writeCompleteRun(t)
	if err := sample.EditSummary(dir, func(s *result.Summary) { s.Files = nil }); err != nil {
		t.Fatal(err)
	}
	reporttest.Equal(t, "differing fields", slices.Compact(differingFields(t, dir)), []string{"files"})
}
