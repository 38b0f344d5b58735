package result

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAnEarlierResultIsSetAside(t *testing.T) {
	f := func(name string, files map[string]string, want string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "out")
		for file, text := range files {
			path := filepath.Join(dir, file)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		e, err := MoveEarlierResult(dir+"/", false)
		kept := e.movedTo
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if want != "" {
			want = dir + want
		}
		if kept != want {
			t.Errorf("%s: kept as %q, want %q", name, kept, want)
		}
		for file, text := range files {
			at := dir
			if kept != "" {
				at = kept
			}
			if got, _ := os.ReadFile(filepath.Join(at, file)); string(got) != text {
				t.Errorf("%s: %s has %q", name, file, got)
			}
		}
	}
	f("nothing there", nil, "")
	f("a run", map[string]string{runFile: `{"operations":{"get":{"count":1}}}`}, ".1")
	f("a run that measured nothing", map[string]string{runFile: `{"operations":{}}`, seriesFile: "t_s,op\n"}, "")
	f("a run that ended in its warm-up", map[string]string{runFile: `{"operations":{"get":{"count":0}}}`}, "")
	f("a search", map[string]string{KneeFile: `{"probes":[{}]}`}, ".1")
	f("a search that began nothing", map[string]string{KneeFile: `{"probes":[]}`}, "")
	f("a search that was interrupted in its first probe", map[string]string{KneeFile: `{}`, "runs/001/" + runFile: `{"operations":{"get":{"count":1}}}`}, ".1")
	f("a trial of a device", map[string]string{"device.json": `{"slices":[{}]}`}, ".1")
	f("an overload", map[string]string{OverloadFile: `{}`, "run/" + runFile: `{"operations":{"get":{"count":1}}}`}, ".1")
	f("a run that was killed", map[string]string{seriesFile: "t_s,operation,ok,failed,in_doubt,response_p50_us,response_p90_us,response_p99_us,response_p99_9_us,response_max_us,service_p50_us,service_p99_us,lateness_p99_us,goodput,x\n1,get,5\n2,get,5\n3,get,5\n4,get,5\n"}, ".1")
	f("another folder", map[string]string{"notes.txt": "mine"}, "")
}

func TestEachEarlierResultHasItsNumber(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "out")
	for _, want := range []string{"", ".1", ".2"} {
		e, err := MoveEarlierResult(dir, false)
		kept := e.movedTo
		if want != "" {
			want = dir + want
		}
		if err != nil || kept != want {
			t.Errorf("kept as %q, %v; want %q", kept, err, want)
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, runFile), []byte(`{"operations":{"get":{"count":1}}}`), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
