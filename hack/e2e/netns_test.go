package e2e

import (
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

func TestMachinesInNetworkNamespaces(t *testing.T) {
	testmark.Exhaustive(t)
	for _, name := range []string{"three-machines", "multicast", "pods", "change"} {
		t.Run(name, func(t *testing.T) { runNetnsScript(t, name) })
	}
}

// TestTheDeploymentPageLeadsToAMonitoredCluster also does the page's routine work under load, such as replacing servers.
func TestTheDeploymentPageLeadsToAMonitoredCluster(t *testing.T) {
	runNetnsScript(t, "deploy")
}

func TestAccuracyOfAKneeOnASlowLink(t *testing.T) {
	testmark.Exhaustive(t)
	runNetnsScript(t, "slow-link")
}

// runNetnsScript runs a script of hack/netns, which prints the reason if it skips itself.
func runNetnsScript(t *testing.T, name string) {
	out, code := runCommand(t, 20*time.Minute, "../netns/"+name+".sh")
	switch {
	case code != 0:
		t.Errorf("exit code %d:\n%s", code, out)
	case strings.Contains(out, "skipped: "):
		t.Skip(strings.TrimSpace(out))
	}
}
