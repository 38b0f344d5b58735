package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/node/status"
)

func TestARemovalOutlastsARollingUpgrade(t *testing.T) {
	u := startUpgradeTest(t, rig.Config{})
	dir, addr := t.TempDir(), freeAddr(t)
	start := func(program string) (kill func()) {
		return startNodeIn(t, program, dir, "--node-id", "5", "--cluster-name", "local", "--listen", addr, "--http", "off",
			"--seed", strings.Join(u.Cluster.Addrs(), ","), "--data-dir", "data", "--credentials", u.Cluster.CredentialsDir(),
			"--replication-factor", "2", "--heartbeat-interval", slowHeartbeats)
	}
	change := func(program, command string) {
		wantSuccessWith(t, "node5 is", program, command, "node5", "--addr", u.Cluster.Addrs()[0], "--credentials", u.Cluster.CredentialsDir())
	}

	kill := start(u.old)
	u.awaitOneView(t, 5)
	change(u.old, "remove")
	u.upgrade(t)

	// The upgrade must not make the removed data directory look like a successor.
	kill()
	start(u.new)
	awaitStatusWith(t, `"state": "removed"`, u.new, "--addr", addr, "--credentials", u.Cluster.CredentialsDir())
	wait(t, 3*time.Second)
	u.awaitOneView(t, 4)

	change(u.new, "add")
	u.awaitOneView(t, 5)
	change(u.new, "remove")
	u.awaitOneView(t, 4)
	u.checkNothingFailed(t)
}

func TestServersThatAreGoneAreRemovedByForceAndReplaced(t *testing.T) {
	node := program("node")
	var addrs, dirs []string
	for range 4 { // the last server replaces the third
		addrs, dirs = append(addrs, freeAddr(t)), append(dirs, t.TempDir())
	}
	flags := func(server int) []string {
		return []string{"--node-id", fmt.Sprint(min(server+1, 3)), "--listen", addrs[server], "--seed", addrs[0],
			"--replication-factor", "3", "--heartbeat-interval", slowHeartbeats}
	}
	start := func(server int) (kill func()) { return startMemoryNode(t, node, dirs[server], flags(server)...) }
	wantFailure := func(says string, args ...string) {
		t.Helper()
		if out, code := runCommand(t, time.Minute, node, append(args, "--insecure")...); code == 0 || !strings.Contains(out, says) {
			t.Fatalf("%v: exit code %d, want a failure with %q:\n%s", args, code, says, out)
		}
	}
	all := func(state string) map[string]string { return map[string]string{"node2": state, "node3": state} }

	start(0)
	kill2, kill3 := start(1), start(2)
	for _, addr := range addrs[:3] {
		awaitMemberStates(t, node, addr, all(status.MemberPresent))
	}
	wantFailure("node4 has never been a member", "remove", "node4", "--addr", addrs[0])

	kill2()
	kill3()
	awaitMemberStates(t, node, addrs[0], all(status.MemberAbsent))
	wantFailure("only 1 of the 3", "remove", "node2", "node3", "--addr", addrs[0])
	wantFailure("roster set", "remove", "--force", "node2", "node3", "--addr", addrs[0])
	wantSuccessWith(t, "1 of 1 votes", node, "roster", "set", "--nodes", "1", "--force", "--insecure", "--addr", addrs[0])
	wantSuccessWith(t, "node3 is removed", node, "remove", "--force", "node2", "node3", "--insecure", "--addr", addrs[0])
	wantSuccessWith(t, "1 of 1 votes", node, "roster", "set", "--nodes", "all", "--insecure", "--addr", addrs[0])

	start(1)
	awaitMemberStates(t, node, addrs[1], map[string]string{"node2": status.MemberRemoved})
	wantFailure("node1 at "+addrs[0], "get", "1", "--addr", addrs[1], "--timeout", "5s")

	killSuccessor := start(3)
	awaitMemberStates(t, node, addrs[0], map[string]string{"node3": status.MemberPresent})
	killSuccessor()
	wantFailure("another server has replaced this one", append(append([]string{"run"}, flags(2)...), "--http", "off", "--data-dir", dirs[2]+"/data")...)
}

func TestSuccessorsOfMostServersVoteOnlyByForce(t *testing.T) {
	node, first := program("node"), freeAddr(t)
	start := func(id int, addr string) (kill func()) {
		return startMemoryNode(t, node, t.TempDir(), "--node-id", fmt.Sprint(id), "--listen", addr, "--seed", first,
			"--replication-factor", "3", "--heartbeat-interval", slowHeartbeats)
	}
	await := func(state string) {
		awaitMemberStates(t, node, first, map[string]string{"node2": state, "node3": state})
	}

	start(1, first)
	kill2, kill3 := start(2, freeAddr(t)), start(3, freeAddr(t))
	awaitStatusWith(t, `"redundant": true`, node, "--insecure", "--addr", first)
	await(status.MemberPresent)
	kill2()
	kill3()
	await(status.MemberAbsent)

	start(2, freeAddr(t))
	start(3, freeAddr(t))
	await(status.MemberPresent)
	if out, code := runCommand(t, time.Minute, node, "add", "node2", "--insecure", "--addr", first); code == 0 || !strings.Contains(out, "add --force") {
		t.Fatalf("add exits with %d, want a failure that names add --force:\n%s", code, out)
	}
	wantSuccessWith(t, "node3 is a member", node, "add", "--force", "node2", "node3", "--insecure", "--addr", first)
	wantSuccessWith(t, "node2 is a member", node, "add", "node2", "--insecure", "--addr", first)
}
