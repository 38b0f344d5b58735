package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"headroom/node/disk/profile"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

func TestTheDeviceCommandImportsFioAndACTResults(t *testing.T) {
	run := func(want int, text string, args ...string) string {
		t.Helper()
		code, stdout, stderr := runProgram(context.Background(), append([]string{"device"}, args...)...)
		if code != want || !strings.Contains(stdout+stderr, text) {
			t.Errorf("%v: exit %d, want %d and %q\n%s%s", args, code, want, text, stdout, stderr)
		}
		return stdout
	}
	fio := func(name string) string { return filepath.Join("..", "..", "fio", "testdata", name) }
	act := func(name string) string { return filepath.Join("..", "device", "testdata", name) }
	file := filepath.Join(t.TempDir(), "p.yaml")

	printed := run(command.ExitOK, "11881/s", "--import-fio", fio("plain.json"))
	if p, err := profile.Parse("stdout", []byte(printed)); err != nil || p.IOPS.Read != 11881 {
		t.Errorf("stdout is no profile: %v\n%s", err, printed)
	}
	run(command.ExitOK, "profile: "+file, "--import-fio", fio("jsonplus.json"), "--profile", file)
	if p, err := profile.Load(file); err != nil || p.Quantile(profile.Read, 4096, 0.99).Microseconds() != 440 {
		t.Errorf("the profile that was written: %+v, %v", p, err)
	}
	run(command.ExitOK, "659µs to 766µs", "--import-fio", fio("numjobs4.json"))
	run(command.ExitFailed, fio("error.json")+": fio failed: job \"rand-read\" ended with error 22", "--import-fio", fio("error.json"))
	run(command.ExitFailed, "recorded no percentiles", "--import-fio", fio("no-percentiles.json"))
	run(command.ExitFailed, "measured 1 reads, too few", "--import-fio", fio("one-request.json"))
	run(command.ExitFailed, "neither reads nor writes", "--import-fio", fio("trim.json"))
	run(command.ExitUsage, "there is no file nowhere.json", "--import-fio", "nowhere.json")

	run(command.ExitTargetMissed, "seconds 1 to 2 of", "--import-act", act("act-storage.log"), "--slice", "1s")
	run(command.ExitOK, "0 to 4", "--import-act", act("act-storage.log"), "--slice", "4s", "--limit", "50%>1ms")
	run(command.ExitFailed, "less than one slice of 1h0m0s", "--import-act", act("act-storage.log"))
	run(command.ExitTargetMissed, "ACT could not keep up", "--import-act", act("act-drive-too-slow.log"))
	run(command.ExitTargetMissed, "raise service-threads", "--import-act", act("act-too-few-threads.log"))

	var doc struct {
		Format string `json:"format"`
		Rows   []struct {
			Rate float64 `json:"rate_per_s"`
		} `json:"rows"`
	}
	if err := json.Unmarshal([]byte(run(command.ExitOK, "", "--import-fio", fio("plain.json"), "--json")), &doc); err != nil || doc.Format != "headroom-fio/1" || len(doc.Rows) != 1 {
		t.Errorf("--json: %v, %+v", err, doc)
	}
}

// PowerShell's > writes UTF-16 with a byte-order mark.
func TestImportsReadWhatPowerShellSaved(t *testing.T) {
	for from, flag := range map[string]string{"../../fio/testdata/plain.json": "--import-fio", "testdata/act-index.log": "--import-act"} {
		text, err := os.ReadFile(filepath.Join("..", "device", from))
		if err != nil {
			t.Fatal(err)
		}
		wide := []byte{0xff, 0xfe}
		for _, u := range utf16.Encode([]rune(strings.ReplaceAll(string(text), "\n", "\r\n"))) {
			wide = append(wide, byte(u), byte(u>>8))
		}
		file := filepath.Join(t.TempDir(), "saved.txt")
		if err := os.WriteFile(file, wide, 0o600); err != nil {
			t.Fatal(err)
		}
		args := []string{"device", flag, file}
		if flag == "--import-act" {
			args = append(args, "--slice", "1s", "--limit", "60%>1ms")
		}
		if code, _, stderr := runProgram(context.Background(), args...); code != command.ExitOK {
			t.Errorf("%s: exit %d\n%s", from, code, stderr)
		}
	}
}

func TestSeveralImportsAreRanked(t *testing.T) {
	dir := t.TempDir()
	f := func(wantCode int, args string, want ...string) (stdout string) {
		t.Helper()
		line := strings.Fields(strings.NewReplacer("fio:", "--import-fio ../../fio/testdata/", "act:", "--import-act ../device/testdata/").
			Replace("device -o " + dir + " " + args))
		code, stdout, stderr := runProgram(t.Context(), append(line, "--json")...)
		var doc rankingDocument
		if err := json.Unmarshal([]byte(stdout), &doc); err != nil || code != wantCode {
			t.Fatalf("%s: exit %d, want %d: %v\n%s", args, code, wantCode, err, stderr)
		}
		var got []string
		for _, r := range doc.Ranking {
			got = append(got, fmt.Sprintf("%s %s %.0f", filepath.Base(r.Device), r.Bound, r.Rate))
		}
		expect.DeepEqual(t, args, got, want)
		_, stdout, _ = runProgram(t.Context(), line...)
		return stdout
	}
	f(command.ExitTargetMissed, "act:act-storage.log fio:plain.json --slice 1s", "plain.json at-least 11881", "act-storage.log below 300")
	f(command.ExitFailed, "act:act-storage.log fio:plain.json", "plain.json at-least 11881", "act-storage.log unknown 0")
	f(command.ExitTargetMissed, "fio:plain.json fio:plain.json --limit 5%>1us", "plain.json below 11881", "plain.json below 11881")
	out := f(command.ExitOK, "act:act-storage.log fio:plain.json --slice 4s --limit 50%>1ms", "act-storage.log at-least 300", "plain.json at-least 11881")

	names := map[string]bool{}
	for _, drive := range regexp.MustCompile(`--drive '\S+ (\S+),`).FindAllStringSubmatch(out, -1) {
		if p, err := profile.Load(drive[1]); err == nil {
			names[p.Name] = true
		}
	}
	if !names["plain"] || !names["act-storage"] || !strings.Contains(out, "at least 11.9k/s") {
		t.Errorf("want a bound, and a command with two profiles that are named after the files:\n%s", out)
	}
}

func TestFioJobsThatDoNotMeasureADeviceAreNotRated(t *testing.T) {
	const plain = "../../fio/testdata/plain.json"
	text, err := os.ReadFile(plain)
	if err != nil {
		t.Fatal(err)
	}
	f := func(from, to, wantNote string, wantCode int) {
		t.Helper()
		file := tempFile(t, strings.Replace(string(text), from, to, 1))
		if _, out, _ := runProgram(t.Context(), "device", "--import-fio", file); !strings.Contains(out, wantNote) {
			t.Errorf("%s: no note %q in\n%s", to, wantNote, out)
		}
		code, _, _ := runProgram(t.Context(), "device", "--import-fio", file, "--import-fio", plain, "-o", t.TempDir())
		expect.Equal(t, to+": exit code of the ranking", code, wantCode)
	}
	f(`"direct": "1"`, `"direct": "0"`, "page cache", command.ExitFailed)
	f(`"psync"`, `"null"`, "no device", command.ExitFailed)
	f(`"rw": "randread"`, `"rw": "read"`, "sequential", command.ExitFailed)
	f(`"bs": "4k"`, `"bs": "4k", "rate_iops": "200"`, "limited its own rate", command.ExitOK)
}

// fioResult saves fio's output for random 4 KiB requests of one kind at a queue depth of 32, and returns its path.
func fioResult(t *testing.T, dir, op string, rate int) string {
	t.Helper()
	output := fmt.Sprintf(`{"fio version":"fio-3.33","jobs":[{"jobname":"j","job options":{"rw":"rand%[1]s","bs":"4k","direct":"1"},
		%[1]q:{"iops":%[2]d,"bw_bytes":%[3]d,"total_ios":%[2]d,"clat_ns":{"min":%[4]d,"mean":%[4]d,"max":%[4]d,"percentile":{"99.9":%[4]d}}}}]}`,
		op, rate, rate*4096, 32e9/rate)
	path := filepath.Join(dir, op+".json")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(path, []byte(output), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestDrivesAreRankedByTheMixedLoad(t *testing.T) {
	dir := t.TempDir()
	line := []string{"device", "--json", "-o", dir}
	for name, rates := range map[string]map[string]int{
		"unwritten": {"read": 90_000}, "consumer": {"read": 47_300, "write": 6900}, "server": {"read": 45_400, "write": 63_000},
	} {
		for op, rate := range rates {
			fioResult(t, filepath.Join(dir, name), op, rate)
		}
		line = append(line, "--import-fio", filepath.Join(dir, name))
	}

	f := func(flag string, want ...string) {
		t.Helper()
		_, stdout, stderr := runProgram(t.Context(), append(line, flag)...)
		var doc rankingDocument
		if err := json.Unmarshal([]byte(stdout), &doc); err != nil {
			t.Fatal(err, stderr)
		}
		var got []string
		for _, r := range doc.Ranking {
			got = append(got, fmt.Sprintf("%s %.0fk", filepath.Base(r.Device), r.MixedRate/1000))
		}
		expect.DeepEqual(t, flag, got, want)
	}

	// ACT's operation reads 0.918 pages and writes 0.251. On the server drive they take 20.2 and 4.0 us, and 17.1 us for
	// their interference. On the consumer drive the times are 19.4, 36.4 and 50.5 us.
	f("--pattern=act", "server 24k", "consumer 9k", "unwritten 0k")
	f("--read-share=100%", "consumer 47k", "server 45k", "unwritten 0k")
}

func TestSeveralResultsCombineIntoOneProfile(t *testing.T) {
	dir := t.TempDir()
	line := []string{"device", "--profile", "-", "--import-fio", fioResult(t, dir, "read", 47_300)}
	if _, _, stderr := runProgram(t.Context(), line...); !strings.Contains(stderr, "writes were not measured") {
		t.Errorf("the import of reads does not name its assumption:\n%s", stderr)
	}

	_, stdout, stderr := runProgram(t.Context(), append(line, "--import-fio", fioResult(t, dir, "write", 6900))...)
	p, err := profile.Parse("stdout", []byte(stdout))
	if err != nil {
		t.Fatal(err, stderr)
	}
	expect.Equal(t, "IOPS", p.IOPS, profile.Caps{Read: 47_300, Write: 6900})
}
