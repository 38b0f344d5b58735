package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

func awaitRedisReply(t *testing.T, addr, want string, command ...string) {
	t.Helper()
	poll(t, want, func() error {
		out, _ := runCommand(t, time.Minute, "redis-cli", append([]string{"-u", "redis://" + addr}, command...)...)
		if !strings.Contains(out, want) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

// startSentinel starts a primary, its replica and a Sentinel. It returns the Sentinel's address and the primary's process ID.
func startSentinel(t *testing.T) (addr string, pid int) {
	primary, replica, addr := freeAddr(t), freeAddr(t), freeAddr(t)
	host, port, _ := net.SplitHostPort(primary)
	pid = startStore(t, "redis", primary, "--repl-diskless-sync", "no")
	startStore(t, "redis", replica, "--replicaof", host, port)
	awaitRedisReply(t, replica, "master_link_status:up", "info")

	_, ownPort, _ := net.SplitHostPort(addr)
	config := filepath.Join(scratchDir(t), "sentinel.conf")
	text := fmt.Sprintf("bind %s\nport %s\nsentinel monitor main %[1]s %[3]s 1\nsentinel down-after-milliseconds main 2000\n", host, ownPort, port)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	sentinel := exec.CommandContext(t.Context(), "redis-server", config, "--sentinel")
	if err := sentinel.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sentinel.Wait() })
	awaitRedisReply(t, addr, "slaves=1", "info")
	return addr, pid
}

func TestTheFailoverGateOfTheManual(t *testing.T) {
	sentinel, pid := startSentinel(t)
	dir := filepath.Join(scratchDir(t), "failover")
	line := pageCommands(t, "loadgen/docs/failover.md", "headroom-loadgen", "127.0.0.1:26379", sentinel,
		"docker kill primary @5s", fmt.Sprintf("kill -9 %d @1s", pid), "30s", "10s --warmup 0s", "failover.xml", dir+".xml")
	out, code := runCommand(t, 3*time.Minute, program("loadgen"), argsOf(line)...)
	t.Log(out)

	// A slow machine may miss the limits, and asynchronous replication may lose writes.
	checkExitCode(t, code, dir, result.RuleSLO, generatorLimited, auditFailed)
	checkRecomputable(t, dir)
	junit := string(readFile(t, dir+".xml"))
	wantTexts(t, junit, "<testsuite ", result.OutsideFailover)
	if strings.Contains(junit, "<failure ") != (code != 0) {
		t.Errorf("the JUnit file contradicts exit code %d:\n%s", code, junit)
	}
	if !strings.Contains(junit, "failover &lt;= 10s held") {
		missedTarget(t, "want a failover within the limit:\n%s", junit)
	}
}
