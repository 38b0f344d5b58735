package program

import (
	"testing"

	"headroom/workloads/command"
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
