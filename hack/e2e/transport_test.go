package e2e

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/relay"
	"headroom/node/server"
)

// All nodes ask for TCP, but node 2 advertises a relay that passes only UDP. Node 1 dials it and
// falls back to QUIC, whereas node 2 dials node 3 over TCP.
func TestStatusShowsTheReplicationProtocol(t *testing.T) {
	needsLong(t)
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	for i, addr := range addrs {
		advertise := addr
		if i == 1 {
			advertise = udpRelay(t, addr)
		}
		node := exec.Command(program("node"), "run", "--node-id", strconv.Itoa(i+1), "--listen", addr, "--advertise", advertise, "--seed", addrs[0],
			"--node-transport", "tcp", "--insecure", "--http", "off", "--data-dir", t.TempDir())
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Process.Kill(); _ = node.Wait() })
	}
	status := func(i int, more ...string) string {
		out, _ := command(t, time.Minute, program("node"), append([]string{"status", "--addr", addrs[i], "--insecure"}, more...)...)
		return out
	}
	for i, want := range []string{"map[node1: node2:quic node3:tcp]", "map[node1:quic node2: node3:tcp]", "map[node1:tcp node2:tcp node3:]"} {
		var got string
		poll(t, "the node reports the protocols in use", func() error {
			var s server.Status
			if out := status(i, "--json"); json.Unmarshal([]byte(out), &s) != nil {
				return fmt.Errorf("status: %s", out)
			}
			protocols := map[string]string{}
			for _, m := range s.Members {
				protocols[m.Node] = m.Replication
			}
			// QUIC also wins if the TCP handshake is slow.
			if got = fmt.Sprint(protocols); !regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(want), "tcp", "(tcp|quic)")).MatchString(got) {
				return fmt.Errorf("node%d has %v, want %s", i+1, got, want)
			}
			if out := status(i); strings.Count(out, "replication over TCP") != strings.Count(got, "tcp") {
				return fmt.Errorf("the text does not match %s:\n%s", got, out)
			}
			return nil
		})
		if got != want {
			missedTarget(t, "node%d has %v, want %s", i+1, got, want)
		}
	}
}

// udpRelay returns an address that forwards UDP, but not TCP, to addr.
func udpRelay(t *testing.T, addr string) string {
	way, err := relay.NewWay(0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { way.Close() })
	r, err := relay.New(freeAddr(t), addr, func(netip.Addr) relay.Ways { return relay.Ways{There: way, Back: way} })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r.Addr()
}
