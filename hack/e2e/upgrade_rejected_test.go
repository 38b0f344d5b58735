package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"headroom/hack/release"
	"headroom/hack/testmark"
)

// bothWaysOn is the part of a rejection that tells the operator how to upgrade.
const bothWaysOn = "do a rolling upgrade to 0.9 first, or stop the whole cluster and start all nodes with this release"

// TestOlderReleasesAreRejectedAndUpgradeBothWays begins a rolling upgrade from a release that is too old for one,
// and then follows each advice of the rejection.
func TestOlderReleasesAreRejectedAndUpgradeBothWays(t *testing.T) {
	testmark.Slow(t)
	tooOld := release.All()[:slices.Index(release.All(), release.OldestRolling)]
	forEachRelease(t, tooOld, func(t *testing.T, c release.Commit) {
		old, current := releasedProgram(t, c, "node"), program("node")

		t.Run("through 0.9", func(t *testing.T) {
			r := startRejectedUpgrade(t, old)
			ninth := releasedProgram(t, release.Ninth, "node")
			r.start(t, 0, ninth)
			r.awaitSettled(t)

			// The nodes of 0.9 keep the last old node in their cluster, so they do not outvote it.
			r.replace(t, 1, ninth)
			r.await(t, 0, nil, "safe-to-stop")
			r.stop(t, 0)
			r.checkJoinRejected(t, 0, bothWaysOn)
			r.start(t, 0, ninth)
			r.awaitSettled(t)

			r.replace(t, 2, ninth)
			for n := range r.addrs {
				r.replace(t, n, current)
			}
			checkStored(t, r.dial(t, "default"))
		})

		t.Run("stop and start", func(t *testing.T) {
			r := startRejectedUpgrade(t, old)
			r.stop(t, 1)
			r.stop(t, 2)
			for n := range r.addrs {
				r.start(t, n, current)
			}
			r.awaitSettled(t)
			checkStored(t, r.dial(t, "default"))

			checkOldNodeIsExcluded(t, r, old)
		})
	})
}

// A new node that cannot reach the old ones at its start serves alone, like one side of a network partition.
func TestOlderReleasesTakeANewNodeOutOfService(t *testing.T) {
	testmark.Slow(t)
	r, current := startOldCluster(t, releasedProgram(t, release.Seventh, "node")), program("node")
	signalOldNodes := func(s syscall.Signal) {
		if err := errors.Join(r.procs[1].Process.Signal(s), r.procs[2].Process.Signal(s)); err != nil {
			t.Fatal(err)
		}
	}

	r.stop(t, 0)
	signalOldNodes(syscall.SIGSTOP)
	r.start(t, 0, current)
	(&region{dir: r.dir, addrs: r.addrs[:1]}).awaitSettled(t)

	signalOldNodes(syscall.SIGCONT)
	r.await(t, 0, func(out string) bool {
		s, err := parseStatus(out)
		return err == nil && s.State == "rejected" && strings.Contains(out, bothWaysOn)
	}, "status", "--json")
	checkStored(t, (&region{dir: r.dir, addrs: r.addrs[1:]}).dial(t, "default"))

	// The node returns by itself once the others are upgraded.
	r.stop(t, 1)
	r.stop(t, 2)
	r.start(t, 1, current)
	r.start(t, 2, current)
	r.awaitSettled(t)
	checkStored(t, r.dial(t, "default"))
}

// startRejectedUpgrade stops the first node of an old cluster, and checks that the current program exits in its place.
func startRejectedUpgrade(t *testing.T, old string) *region {
	r := startOldCluster(t, old)
	r.stop(t, 0)
	r.checkJoinRejected(t, 0, bothWaysOn)
	checkStored(t, r.dial(t, "default"))
	return r
}

// startOldCluster starts three nodes of an old release with storedRecords.
func startOldCluster(t *testing.T, old string) *region {
	r := newPlainRegion(t, old)
	for n := range r.addrs {
		r.start(t, n, old)
	}
	r.awaitSettled(t)
	c := r.dial(t, "default")
	for _, stored := range storedRecords() {
		if err := stored.write(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// checkOldNodeIsExcluded replaces the last node of an upgraded cluster by an empty one of an old release.
func checkOldNodeIsExcluded(t *testing.T, r *region, old string) {
	r.await(t, 2, nil, "safe-to-stop")
	r.stop(t, 2)
	r.edit(t, 2, "data3", "empty#", "default3.dev", "empty#.dev")
	r.start(t, 2, old)

	upgraded := &region{dir: r.dir, number: r.number, addrs: r.addrs[:2]}
	for n := range upgraded.addrs {
		upgraded.await(t, n, outputContains(bothWaysOn), "status")
	}
	upgraded.awaitSettled(t)
	checkStored(t, upgraded.dial(t, "default"))
}

// newPlainRegion configures three nodes without XDR, with the keys that every release knows.
func newPlainRegion(t *testing.T, tool string) *region {
	r := &region{dir: scratchDir(t), number: 1, addrs: []string{freeAddr(t), freeAddr(t), freeAddr(t)}, procs: make([]*exec.Cmd, 3)}
	t.Cleanup(r.kill)
	r.runCerts(t, tool, "init")
	r.runCerts(t, tool, "client", "--name", "e2e", "--out", "client")

	for n, addr := range r.addrs {
		r.runCerts(t, tool, "node", "--node-id", fmt.Sprint(n+1), "--out", fmt.Sprint("certs", n+1))
		text := fmt.Sprintf(`listen: %[2]s
http: "off"
seeds: ["%[3]s"]
credentials: certs%[1]d
data-dir: data%[1]d
heartbeat-interval: %[4]s
namespaces:
  - {name: default, device: default%[1]d.dev, device-size: 16MiB, write-block-size: 128KiB}
`, n+1, addr, strings.Join(r.addrs, `", "`), slowHeartbeats)
		if err := os.WriteFile(filepath.Join(r.dir, fmt.Sprintf("node%d.yaml", n+1)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r
}
