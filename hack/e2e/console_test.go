package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"headroom/loadgen/testbed"
)

// consoleSnapshot is a snapshot of the console's page.
type consoleSnapshot struct {
	State    string            `json:"state"`
	Findings []string          `json:"findings"`
	Nodes    map[string]string `json:"nodes"` // state by name
	Width    int               `json:"width"` // scroll width of the page, in CSS pixels
}

const snapshotScript = `({state: document.getElementById("state").textContent,
	findings: [...document.querySelectorAll(".finding b")].map(e => e.textContent),
	nodes: Object.fromEntries([...document.querySelectorAll("article")].map(e => [e.dataset.node, e.dataset.state])),
	width: document.documentElement.scrollWidth})`

// await polls the page until ok returns true, and returns how long that took.
func (tb *tab) await(t *testing.T, what string, limit time.Duration, ok func(consoleSnapshot) bool) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		s := eval[consoleSnapshot](t, tb, snapshotScript)
		took := time.Since(began)
		switch {
		case ok(s):
			return took
		case took > limit:
			t.Fatalf("%s: not after %v: %+v", what, took, s)
		}
		wait(t, 20*time.Millisecond)
	}
}

// saveScreenshot saves a screenshot in the directory $SHOTS, if set, for manual inspection.
func (tb *tab) saveScreenshot(t *testing.T, name string) {
	t.Helper()
	dir := os.Getenv("SHOTS")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(tb.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestTheConsoleSaysThatANodeDied watches the console of a four-node cluster in a phone-sized browser window.
func TestTheConsoleSaysThatANodeDied(t *testing.T) {
	const phone = 390
	b := openTab(t, phone)
	ctx, cancel := context.WithTimeout(t.Context(), 3*settleLimit)
	defer cancel()
	c, err := testbed.Start(ctx, testbed.Config{Nodes: 4, Binary: program("node"), Dir: scratchDir(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	url := "http://" + c.HTTPAddr("node1") + "/"
	b.do(t, chromedp.EmulateViewport(phone, 900, chromedp.EmulateMobile))
	b.visit(t, url)
	b.await(t, "four nodes serve", time.Minute, func(s consoleSnapshot) bool {
		return strings.HasPrefix(s.State, "4 of 4 nodes serving") && len(s.Nodes) == 4
	})
	b.saveScreenshot(t, "healthy")

	if _, err := c.Inject(ctx, testbed.Fault{Action: testbed.Kill, Node: "node3"}, nil); err != nil {
		t.Fatal(err)
	}
	took := b.await(t, "the page says that node3 died", settleLimit, func(s consoleSnapshot) bool {
		return s.Nodes["node3"] == "silent" && strings.HasPrefix(s.State, "3 of 4 nodes serving") && len(s.Findings) > 0 && s.Findings[0] == "node3 does not respond" && s.Width <= phone
	})
	t.Logf("the page says so after %v", took.Round(time.Millisecond))
	b.saveScreenshot(t, "killed")
	if out, code := runCommand(t, time.Minute, program("node"), "diagnose", "--for", "1s",
		"--addr", c.Addrs()[3], "--credentials", c.CredentialsDir()); code != 3 || !strings.HasPrefix(out, "now   node3 does not respond") {
		t.Errorf("diagnose: exit code %d: %s", code, out)
	}
	if _, err := c.Inject(ctx, testbed.Fault{Action: testbed.Restart, Node: "node3"}, nil); err != nil {
		t.Fatal(err)
	}
	b.await(t, "four nodes serve again", time.Minute, func(s consoleSnapshot) bool { return strings.HasPrefix(s.State, "4 of 4 nodes serving") })

	// A poll that no node answers says nothing about the replicas.
	const showEmptyPoll = `fetch("cluster").then(r => r.json()).then(c => {
		show({...c, members: 0, nodes: [], partitions_left: 0});
		return document.getElementById("totals").textContent;
	})`
	if totals := eval[string](t, b, showEmptyPoll); !strings.Contains(totals, "no node has reported") {
		t.Errorf("without a node's status, the page shows %q", totals)
	}
	b.checkNoErrors(t, url)
}
