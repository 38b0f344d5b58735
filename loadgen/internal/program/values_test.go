package program

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"headroom/workloads/expect"
)

func checkCleanWithValuesLeaves(t *testing.T, want int, s *server, file string) {
	t.Helper()
	if code, _, stderr := runProgram(t.Context(), "clean", "redis://"+s.addr(), "--values", file); code != 0 || s.keys() != want {
		t.Errorf("clean ended with code %d and left %d keys, want %d: %s", code, s.keys(), want, stderr)
	}
}

func TestValuesFromAFileAreWrittenReusedAndRemoved(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost)
	s.cli("set", "app", "other data")
	values := []string{"42", "short", `{"user":"` + strings.Repeat("x", 100) + `"}`}
	file := tempFile(t, strings.Join(values, "\n"))
	const workload = "records: 30\ncommands:\n  push: RPUSH list:{key} {value}\nmix: {get: 20, put: 20, batch-put: 20, insert: 20, push: 20}\n"

	run, output := runCommands(t, s.addr(), workload, "--values", file)
	checkCalls(t, run, output, map[string]string{"push": "rpush"}, s)
	recomputed(t, run.Dir)
	const distinctValues = `local seen, list = {}, {}
		for _, key in ipairs(redis.call('KEYS', 'headroom:*[0-9]')) do
			local isList = redis.call('TYPE', key).ok == 'list'
			local v = isList and redis.call('LINDEX', key, 0) or redis.call('GET', key)
			if not seen[v] then seen[v] = true; table.insert(list, v) end
		end
		return table.concat(list, ' ')`
	expect.DeepEqual(t, "values on the server", slices.Sorted(strings.FieldsSeq(s.cli("eval", distinctValues, "0"))), values)

	saved := filepath.Join(run.Dir, "workload.yaml")
	checkRefused(t, "give it with --values", s.addr(), saved)
	checkRefused(t, "the file of values is", s.addr(), saved, "--no-load", "--values", tempFile(t, "other"))
	checkRefused(t, "--values determines the value-size", s.addr(), workload, "--values", file, "--set", "value-size=1KiB")
	checkRefused(t, "cannot be divided into fields", s.addr(), "ycsb-a", "--values", file, "--set", "fields=2")
	for _, flags := range [][]string{{"--no-load"}, nil} {
		again, output := runCommands(t, s.addr(), saved, append(flags, "--values", file)...)
		if again == nil {
			t.Fatalf("the run was not repeated with %v:\n%s", flags, output)
		}
		expect.Equal(t, "the repeated workload", again.Summary.Workload, run.Summary.Workload)
	}
	checkCleanWithValuesLeaves(t, 1, s, file)
}

func TestOtherDataIsNotTakenForValuesFromAFile(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost)
	file := tempFile(t, "a\nbb\n")
	const workload = "records: 30\nmix: {get: 100}\n"
	_, output := runCommands(t, s.addr(), workload, "--values", file)
	if !strings.Contains(strings.Join(strings.Fields(output), " "), "--values "+file) {
		t.Errorf("the command that removes the data lacks --values:\n%s", output)
	}

	// The first key was claimed but has another value. The second has a value from the file, but was never claimed.
	s.cli("mset", "headroom:5", "other data", "headroom:31", "a")
	checkRefused(t, "other data under 1 of", s.addr(), workload, "--values", file)
	checkRefused(t, "clean --values", s.addr(), workload)

	// Without the right file, the manifest stays, so that the command can be repeated.
	for _, flags := range [][]string{nil, {"--values", tempFile(t, "another file")}} {
		code, _, stderr := runProgram(t.Context(), append([]string{"clean", "redis://" + s.addr()}, flags...)...)
		if code != 1 || !strings.Contains(stderr, "--values") || s.keys() != 32 {
			t.Errorf("clean %v ended with code %d and left %d keys: %s", flags, code, s.keys(), stderr)
		}
	}
	checkCleanWithValuesLeaves(t, 2, s, file)
}

func TestARunWithValuesFromAFileFindsLostWrites(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost)

	// The workload's only command deletes the witnesses.
	const workload = `records: 1
commands:
  lose: >-
    EVAL "for _, k in ipairs(redis.call('KEYS', '*')) do if redis.call('GET', k) == ARGV[1] then redis.call('DEL', k) end end" 0 headroom-witness
mix: {lose: 50, put: 50}
`
	run, output := runCommands(t, s.addr(), workload, "--values", tempFile(t, "a"), "--overwrite")
	if run == nil || run.Summary.Audit.Lost == 0 {
		t.Errorf("no lost write was found:\n%s", output)
	}
}

func TestFilesOfValuesAreDecodedOrRejected(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost)
	load := func(content string) (stderr string) {
		s.cli("flushall")
		_, _, stderr = runProgram(t.Context(), "load", "redis://"+s.addr(), "--set", "records=1", "--values", tempFile(t, content))
		return stderr
	}
	for _, content := range []string{"\ufeffab\r\n", "\xff\xfea\x00b\x00\r\x00\n\x00", "\ufeffdumpflags,time,exptime,nbytes,nsuffix,it_flags,clsid,nkey,key,data\n0,0,0,4,0,0,1,1,k,ab\n"} {
		load(content)
		expect.Equal(t, strconv.Quote(content), s.cli("get", "headroom:0"), "ab")
	}
	if stderr := load("\x1f\x8b\x08"); !strings.Contains(stderr, "gzip") {
		t.Errorf("a compressed file was not rejected: %s", stderr)
	}
}
