package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/node/status"
)

// The archives of kind "members" hold the data directories of two of three nodes with records in memory. node3 was
// removed, and then node2 crashed. The last view has only node1, so only node.members tells the other two apart.
func TestStoredMemberRecordsKeepRemovalsAndAbsences(t *testing.T) {
	forEachArchive(t, "members", writeMembers, func(t *testing.T, dir string) {
		// Each node runs alone, so it can learn nothing from the other.
		for id, want := range map[string]map[string]string{
			"1": {"node1": status.MemberPresent, "node2": status.MemberAbsent, "node3": status.MemberRemoved},
			"3": {"node3": status.MemberRemoved},
		} {
			addr := freeAddr(t)
			kill := startMemoryNode(t, program("node"), filepath.Join(dir, "node"+id), "--node-id", id, "--listen", addr)
			awaitMemberStates(t, program("node"), addr, want)
			kill()
		}
	})
}

// awaitMemberStates waits until a node reports these states of members, and has stored them.
func awaitMemberStates(t *testing.T, program, addr string, want map[string]string) {
	t.Helper()
	poll(t, fmt.Sprint("the members are ", want), func() error {
		out, _ := runCommand(t, time.Minute, program, "status", "--json", "--insecure", "--addr", addr)
		var s status.Status
		matches := json.Unmarshal([]byte(out), &s) == nil && !s.MemberRecordsUnstored
		for node, state := range want {
			matches = matches && s.MemberState(node) == state
		}

		// A removed node must also stay out of service.
		if !matches || (s.State == status.MemberRemoved) != (want[s.Node] == status.MemberRemoved) {
			return fmt.Errorf("the status is %s", out)
		}
		return nil
	})
}

// writeMembers makes a released node write an archive of kind "members" to dir.
func writeMembers(t *testing.T, dir string) { writeMembersWith(t, previousProgram(t, "node"), dir) }

func writeMembersWith(t *testing.T, node, dir string) {
	var addrs []string
	for _, host := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} { // no later run gives a node one of these addresses
		addrs = append(addrs, strings.Replace(freeAddr(t), "127.0.0.1", host, 1))
	}
	var kills []func()
	for i, home := range []string{filepath.Join(dir, "node1"), t.TempDir(), filepath.Join(dir, "node3")} {
		if err := os.MkdirAll(home, 0o700); err != nil {
			t.Fatal(err)
		}
		kills = append(kills, startMemoryNode(t, node, home, "--node-id", fmt.Sprint(i+1), "--listen", addrs[i],
			"--seed", strings.Join(addrs, ","), "--heartbeat-interval", slowHeartbeats))
	}
	awaitMemberStates(t, node, addrs[0], map[string]string{"node2": status.MemberPresent, "node3": status.MemberPresent})
	awaitStatusWith(t, `"redundant": true`, node, "--insecure", "--addr", addrs[0])

	wantSuccessWith(t, "", node, "remove", "node3", "--insecure", "--addr", addrs[0])
	awaitMemberStates(t, node, addrs[2], map[string]string{"node3": status.MemberRemoved})
	kills[2]()
	kills[1]()
	awaitMemberStates(t, node, addrs[0], map[string]string{"node2": status.MemberAbsent, "node3": status.MemberRemoved})
	kills[0]()
}
