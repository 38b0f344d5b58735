package e2e

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/loadgen/relay"
	"headroom/node/status"
)

// All nodes ask for TCP, but node 2 advertises a relay that passes only UDP. Node 1 dials it and
// falls back to QUIC, whereas node 2 dials node 3 over TCP.
func TestStatusShowsTheReplicationProtocol(t *testing.T) {
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	advertised, dir := []string{addrs[0], udpRelay(t, addrs[1]), addrs[2]}, t.TempDir()
	start := func(i int) (stop func()) {
		id := strconv.Itoa(i + 1)
		node := exec.Command(program("node"), "run", "--node-id", id, "--listen", addrs[i], "--advertise", advertised[i], "--seed", addrs[0],
			"--node-transport", "tcp", "--insecure", "--http", "off", "--data-dir", filepath.Join(dir, id))
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		stop = sync.OnceFunc(func() { _ = node.Process.Kill(); _ = node.Wait() })
		t.Cleanup(stop)
		return stop
	}
	start(0)
	start(1)
	stopNode3 := start(2)
	printStatus := func(i int, more ...string) string {
		out, _ := runCommand(t, time.Minute, program("node"), append([]string{"status", "--addr", addrs[i], "--insecure"}, more...)...)
		return out
	}
	want := []string{"map[node1: node2:quic node3:tcp]", "map[node1:quic node2: node3:tcp]", "map[node1:tcp node2:tcp node3:]"}
	poll(t, "the nodes report the protocols in use", func() error {
		for _, i := range []int{2, 0, 1} {
			var s status.Status
			if out := printStatus(i, "--json"); json.Unmarshal([]byte(out), &s) != nil {
				return fmt.Errorf("status: %s", out)
			}
			protocols := map[string]string{}
			for _, m := range s.Members {
				protocols[m.Node] = m.Replication
			}
			got := fmt.Sprint(protocols)
			// QUIC wins if a pause delays the TCP handshake, and stays until the nodes connect again.
			if i == 2 && strings.Contains(got, "quic") {
				stopNode3()
				stopNode3 = start(2)
			}
			if got != want[i] {
				return fmt.Errorf("node%d has %v, want %s", i+1, got, want[i])
			}
			if out := printStatus(i); strings.Count(out, "replication over TCP") != strings.Count(got, "tcp") {
				return fmt.Errorf("the text does not match %s:\n%s", got, out)
			}
		}
		return nil
	})
}

// udpRelay returns an address that forwards UDP, but not TCP, to addr.
func udpRelay(t *testing.T, addr string) string {
	way, err := relay.NewWay(0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { way.Close() })
	r, err := relay.New(freeAddr(t), addr, func(netip.Addr) relay.Ways { return relay.Ways{Outbound: way, Return: way} })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r.Addr()
}
