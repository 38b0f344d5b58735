package program

import (
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
)

func TestReplayFlagsAreValidated(t *testing.T) {
	timed := writeTemp(t, "t.csv", "0,a,1,10,1,get,0\n0,a,1,10,1,set,5\n1,a,1,10,1,get,0\n1,b,1,10,1,get,0\n")
	untimed := writeTemp(t, "u.csv", "key,op,size\na,GET,5\n")
	refused := func(want string, args ...string) {
		t.Helper()
		code, _, stderr := runProgram(t.Context(), append([]string{"run", "--target", "null"}, args...)...)
		if code != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%v: exit code %d, %s; want %s", args, code, stderr, want)
		}
	}
	refused("or --replay FILE")
	refused("--speed needs --replay", "ycsb-a", "--speed", "2")
	refused("replaces the workload", "ycsb-a", "--replay", timed)
	refused("--closed cannot be combined with --replay", "--replay", timed, "--closed", "2")
	refused("takes this from the trace", "--replay", timed, "--set", "records=5")
	refused("nothing to measure", "--replay", timed, "--warmup", "2s")
	refused("has no timestamps", "--replay", untimed)
	refused("bad.csv:2: ", "--replay", writeTemp(t, "bad.csv", "key,op,size\na,GET\n"))

	offered := func(want int64, args ...string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "run")
		_, stdout, stderr := runProgram(t.Context(), append([]string{"run", "--target", "null", "--deadline", "1m", "--out", dir}, args...)...)
		run, err := result.Open(dir)
		if err != nil || run.Summary.All.Count != want || !strings.Contains(stdout, "no commands skipped") {
			t.Fatalf("%v: want %d operations: %v\n%s%s", args, want, err, stdout, stderr)
		}
	}
	offered(4, "--replay", timed, "--speed", "100x")
	offered(16, "--replay", timed, "--speed", "8", "--duration", "1s")
	offered(8, "--replay", untimed, "--rate", "8/s", "--duration", "1s")
}
