package program

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/internal/daemon"
)

// notifySocket plays systemd for the processes that the test starts.
type notifySocket struct {
	t    *testing.T
	conn net.PacketConn
}

func newNotifySocket(t *testing.T) notifySocket {
	name := fmt.Sprint("@headroom-", os.Getpid(), t.Name())
	conn, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	t.Setenv("NOTIFY_SOCKET", name)
	return notifySocket{t, conn}
}

// await returns the next notification that contains want. The node must not report readiness before it.
func (s notifySocket) await(want string) string {
	s.t.Helper()
	s.conn.SetReadDeadline(time.Now().Add(hangLimit))
	for buf := make([]byte, 4096); ; {
		n, _, err := s.conn.ReadFrom(buf)
		message := string(buf[:n])
		if strings.Contains(message, want) {
			return message
		}
		if err != nil || strings.Contains(message, "READY=1") {
			s.t.Fatalf("got %q and %v, want %q", message, err, want)
		}
	}
}

func freeAddrs(t *testing.T, count int) []string {
	addrs, free, err := testbed.FreeAddrs(count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	return addrs
}

func TestTheFirstServerOfAClusterIsReadyWithoutItsPeers(t *testing.T) {
	testmark.Slow(t)
	s := newNotifySocket(t)
	addrs := freeAddrs(t, 2)
	_, port, _ := net.SplitHostPort(addrs[1])

	// The node must recognize itself under another name.
	cmd := startProcess(t, t.Output(), "run --insecure --drain-timeout 2h --listen "+addrs[1]+" --seed "+addrs[0]+",localhost:"+port)
	s.await("READY=1")

	cmd.Process.Signal(syscall.SIGTERM)
	if got := s.await("STOPPING=1"); !strings.Contains(got, "EXTEND_TIMEOUT_USEC=7800000000") {
		t.Errorf("%q, want 2 h for the handover and 10 min more", got)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestANodeThatCannotJoinItsRunningPeerIsNotReady(t *testing.T) {
	testmark.Slow(t)
	s := newNotifySocket(t)
	peer, _ := running(t) // it requires certificates
	startProcess(t, t.Output(), "run --insecure --listen 127.0.0.1:0 --seed "+peer)

	if got := s.await("cannot join the node that runs at " + peer); strings.Contains(got, "EXTEND_TIMEOUT") {
		t.Errorf("%q keeps the start from failing", got)
	}
}

func TestSystemdRetriesAStartOnlyIfTheCauseMayPass(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	f := func(flags string, want int) {
		t.Helper()
		err := startProcess(t, io.Discard, "run "+flags).Wait()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != want {
			t.Errorf("%s: %v, want exit code %d", flags, err, want)
		}
	}
	t.Setenv("NOTIFY_SOCKET", "")
	f("--device "+missing+"/dev", 2)

	newNotifySocket(t)
	f("--device "+missing+"/dev", 1)
	f("--device "+missing+" --device-size 4KiB", 2)
}

func TestOnlyProgressExtendsTheTimeout(t *testing.T) {
	s := newNotifySocket(t)
	for _, advancing := range []bool{true, false} {
		systemd{}.progress(daemon.Progress{Step: "scanning\nSTOPPING=1", Advancing: advancing})
		if got := s.await("STATUS=scanning STOPPING=1\n"); strings.Contains(got, "EXTEND_TIMEOUT_USEC=600000000") != advancing {
			t.Errorf("advancing %v: %q", advancing, got)
		}
	}
}

func TestTheUnitWaitsForTheNodeAndNeverGivesUp(t *testing.T) {
	unit := deployed(t, "headroom-node.service")
	for _, want := range []string{"Type=notify", "StartLimitIntervalSec=0", "ExecReload=/usr/bin/headroom-node reload", "ProtectSystem=full"} {
		if !strings.Contains(unit, "\n"+want+"\n") {
			t.Errorf("the unit lacks %s", want)
		}
	}
}

func TestUnlessSafeQuiescesOnlyANodeThatIsNeeded(t *testing.T) {
	testmark.Slow(t)
	for replicas, want := range map[int]string{1: "safe to stop: ", 2: "not quiesced: every partition has"} {
		addrs := freeAddrs(t, 2)
		var nodes []*daemon.Node
		for _, addr := range addrs {
			nodes = append(nodes, startNode(t, write(t, fmt.Sprintf(
				"{insecure: true, listen: '%s', seeds: ['%s'], data-dir: %s, heartbeat-interval: 1s, namespaces: [{name: default, replication-factor: %d}]}",
				addr, addrs[0], t.TempDir(), replicas))))
		}
		for s := nodes[1].Status(); !s.Redundant || len(s.Members) < 2; s = nodes[1].Status() {
			time.Sleep(waitPollInterval)
		}
		commandCase{"quiesce --unless-safe --wait 2m", 0, want}.check(t, "--insecure --timeout 1m --addr "+addrs[1])
	}
}
