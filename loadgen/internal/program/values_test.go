package program

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/workloads/expect"
)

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
	checkCleanLeaves(t, 1, s.addr(), s)
}
