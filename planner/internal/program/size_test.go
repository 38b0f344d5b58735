package program

import (
	"strings"
	"testing"

	"headroom/planner/size"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

func TestSizeMeasuresNoOtherStoreThanTodays(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	f := func(code int, says, today string, flags ...string) {
		t.Helper()
		exits(t)(code, says, append([]string{"size", "local", "--out", t.TempDir(), "--set", "today.servers=3",
			"--set", "today.type=r6g.large", "--set", today, "--set", "draws=100"}, flags...)...)
	}
	f(command.ExitFailed, "apt install valkey-server", "today.store=valkey")
	f(command.ExitUsage, "--store aerospike,headroom", "today.store=aerospike")
	f(command.ExitUsage, "--store redis,headroom", "today.store=redis", "--device", "dram,file")
	f(command.ExitUsage, "--store memcached,headroom", "today.system=memcached 1.6.21")
}

func TestProgressHasOneLineForEachStep(t *testing.T) {
	f := func(isTerminal bool, want string) {
		t.Helper()
		var out strings.Builder
		show := progressPrinter(&out, isTerminal)
		show(size.Progress{Step: 1, Steps: 2, Text: "measuring"})
		show(size.Progress{Step: 1, Steps: 2, Text: "round 1"})
		show(size.Progress{Store: "valkey", Step: 1, Steps: 2, Text: "measuring"})
		expect.Equal(t, "output", strings.ReplaceAll(out.String(), " (about 0s left)", ""), want)
	}
	f(false, "[1/2] measuring\nvalkey [1/2] measuring\n")
	f(true, "[1/2] measuring\n\033[A\033[K[1/2] round 1\nvalkey [1/2] measuring\n")
}
