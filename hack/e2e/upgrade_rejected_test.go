package e2e

import (
	"testing"

	"headroom/hack/release"
	"headroom/hack/testmark"
)

// rejectedRelease is 0.9, the newest release whose nodes cannot share a cluster with current ones.
const rejectedRelease release.Commit = "62668693b2804584a0864d7f3af1552652b2b1e5"

// bothWaysOn is the part of a rejection that tells the operator how to upgrade.
const bothWaysOn = "release 0.9 or earlier is too old: upgrade a cluster through 0.10, or with a stop and start of all its nodes"

func TestAReleaseThatIsTooOldIsRejectedAndLosesNothing(t *testing.T) {
	testmark.Exhaustive(t)
	old, current := releasedProgram(t, rejectedRelease, "node"), program("node")
	r := newPlainRegion(t, old, scratchDir(t), "127.0.0.1", "{name: default, device: default#.dev, device-size: 16MiB, write-block-size: 128KiB}")
	r.tool = old // the current commands reject the status of an old node
	r.startAll(t, old)
	c := r.dial(t, "default")
	for _, stored := range storedRecords() {
		if err := stored.write(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}

	t.Log("a current node starts among old ones")
	r.stop(t, 0)
	r.checkJoinRejected(t, 0, bothWaysOn)
	checkStored(t, r.dial(t, "default"))
	r.start(t, 0, old)
	r.awaitSettled(t)
	checkStored(t, r.dial(t, "default"))

	t.Log("the whole cluster stops, and starts with the current release")
	for n := range r.addrs {
		r.stop(t, n)
	}
	r.tool = current
	r.startAll(t, current)
	checkStored(t, r.dial(t, "default"))

	t.Log("an old node starts among current ones")
	r.await(t, 2, nil, "safe-to-stop")
	r.stop(t, 2)
	r.start(t, 2, old)
	upgraded := &region{dir: r.dir, number: r.number, addrs: r.addrs[:2]}
	for n := range upgraded.addrs {
		upgraded.await(t, n, outputContains(bothWaysOn), "status")
	}
	upgraded.awaitSettled(t)
	checkStored(t, upgraded.dial(t, "default"))

	r.stop(t, 2)
	r.start(t, 2, current)
	r.awaitSettled(t)
	checkStored(t, r.dial(t, "default"))
}
