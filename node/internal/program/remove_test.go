package program

import (
	"fmt"
	"strings"
	"testing"

	"headroom/node/server"
)

func TestNodesAreRemovedAndAddedAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a drain")
	}
	t.Parallel()
	dir := t.TempDir()
	first := startMember(t, 1, dir, "heartbeat-interval: 500ms\n")
	joining := fmt.Sprintf("heartbeat-interval: 500ms\nseeds: [%s]\ncredentials: %s/certs\n", first.Addr(), dir)
	startMember(t, 2, t.TempDir(), joining)
	third := startMember(t, 3, t.TempDir(), joining)
	awaitMembers(t, first, 3)
	run := func(n *server.Node, line string, code int, says string) string {
		t.Helper()
		return commandCase{line, code, says}.check(t, fmt.Sprintf("--addr %s --credentials %s/certs --timeout 2m", n.Addr(), dir))
	}

	run(first, "remove 2 3", 1, "only 1 would stay")
	run(first, "remove nowhere", 2, "neither a node ID nor an address")
	run(first, "remove "+third.Addr(), 0, "node3 is removed")
	run(first, "status", 0, "removed: node3")
	run(third, "safe-to-stop", 0, "has been removed")
	run(third, "add 3", 1, "the address of a member")
	if out := run(first, "diagnose --for 1s", anyVerdict, ""); strings.Contains(out, "node3") {
		t.Errorf("diagnose names the removed node:\n%s", out)
	}

	run(first, "add node3", 0, "node3 is a member")
	awaitMembers(t, third, 3)

	third.Leave(t.Context())
	awaitMembers(t, first, 2)
	run(first, "status", 0, "2 of 3 members are present\nABSENT: node3")
	run(first, "remove 3", 0, "node3 is removed")
	run(first, "status --json", 0, `"intended_members": 2`)

	run(first, "remove 2", 1, "only 1 would stay")
	run(first, "remove 2 --force", 0, "warning: namespace default needs 2 nodes")
	run(first, "status", 0, "the cluster has only 1")
}
