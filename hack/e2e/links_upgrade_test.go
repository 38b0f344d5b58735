package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"headroom/hack/release"
)

// TestLinksDuringARollingUpgrade runs a release without XDR on one node of each cluster. A record is not
// shipped while such a node is its master in either cluster, and must be shipped after the upgrade.
func TestLinksDuringARollingUpgrade(t *testing.T) {
	needsLong(t)
	m, clusters := startXDRClusters(t, releasedProgram(t, release.First, "node"))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs in %s", m.dir)
		}
	})
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, x := range clusters {
		x.write(ctx, &wg)
	}
	wait(t, 5*time.Second)
	for i, x := range clusters {
		says := x.runCommand(t, x.nodes[0], "links")
		t.Logf("cluster%d:\n%s", i+1, says)
		for _, want := range []string{"has no XDR link", "1 nodes of the remote cluster are unreachable", "behind"} {
			if !strings.Contains(says, want) {
				t.Errorf("cluster%d, of which a node has no XDR links, does not say %q", i+1, want)
			}
		}
	}
	for i, x := range clusters {
		old := m.procs[2*i+1]
		if err := syscall.Kill(-old.Process.Pid, syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if err := old.Wait(); err != nil {
			t.Errorf("the node of the earlier version did not leave in order: %v", err)
		}
		delete(x.oldBinaries, x.nodes[1])
		x.start(t, x.nodes[1])
	}
	wait(t, 5*time.Second)
	stop()
	wg.Wait()
	t.Logf("all nodes upgraded: current after %v", awaitCurrent(t, clusters))
	checkConverged(t, clusters)
}

// runCommand runs a headroom-node subcommand against a node and returns its output.
func (c *linkCluster) runCommand(t *testing.T, node int, command string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", c.m.name(node), program("node"), command,
		"--addr", fmt.Sprintf("%s:%d", addrOf(node), port), "--credentials", c.dir("client"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}
