package e2e

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/release"
	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/node/status"
)

func TestARollbackOfACompleteUpgradeFailsNoOperation(t *testing.T) {
	testmark.Exhaustive(t)
	forEachRelease(t, rollingReleases(), func(t *testing.T, to release.Commit) {
		u := startUpgradeTest(t, to, rig.Config{Device: new(string)})
		for _, program := range []string{u.new, u.old} {
			for _, node := range u.Cluster.Names() {
				u.replace(t, node, program)
			}
			u.awaitOneView(t, 4)
		}
		u.checkNothingFailed(t)
	})
}

func TestOldReleasesOpenSwappedDrivesInTheOrderOfStatus(t *testing.T) {
	testmark.Slow(t)
	forEachRelease(t, rollingReleases(), func(t *testing.T, to release.Commit) {
		dir := t.TempDir()
		node := []string{"--insecure", "--addr", freeAddr(t)}

		// run starts a node, runs a command against it, and returns its devices.
		run := func(program string, devices []string, says string, args ...string) (listed []string) {
			defer startMemoryNode(t, program, dir, "--listen", node[2], "--device-size=32MiB", "--commit-to-device=true",
				"--device", strings.Join(devices, ","))()
			awaitStatusWith(t, `"redundant": true`, program, node...)
			wantSuccessWith(t, says, program, slices.Concat(args, node, []string{"--timeout=30s"})...)

			var s status.Status
			out, _ := runCommand(t, time.Minute, program, slices.Concat([]string{"status", "--json"}, node)...)
			json.Unmarshal([]byte(out), &s)
			for _, d := range s.Devices {
				listed = append(listed, d.Path)
			}
			return listed
		}
		a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
		run(program("node"), []string{a, b}, "", "put", "7", "item=lamp")

		if err := cmp.Or(os.Rename(a, a+"2"), os.Rename(b, a), os.Rename(a+"2", b)); err != nil {
			t.Fatal(err)
		}
		listed := run(program("node"), []string{a, b}, "lamp", "get", "7")
		run(releasedProgram(t, to, "node"), listed, "lamp", "get", "7")
	})
}

func TestARollbackKeepsRemovalsAndAbsences(t *testing.T) {
	testmark.Slow(t)
	forEachRelease(t, releasesSince(release.Ninth), func(t *testing.T, to release.Commit) {
		old, dir, addr := releasedProgram(t, to, "node"), t.TempDir(), freeAddr(t)
		writeMembers(t, program("node"), dir)

		startMemoryNode(t, old, filepath.Join(dir, "node1"), "--node-id", "1", "--listen", addr)
		awaitMemberStates(t, old, addr, map[string]string{"node2": status.MemberAbsent, "node3": status.MemberRemoved})
	})
}
