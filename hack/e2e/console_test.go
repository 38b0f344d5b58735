package e2e

import (
	"context"
	"errors"
	"io"
	"net/http"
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
	Health   string            `json:"health"`
	Green    int               `json:"green"` // the number of elements whose text has the color of health
	Text     string            `json:"text"`
	Findings []string          `json:"findings"`
	Nodes    map[string]string `json:"nodes"` // state by name
	Width    int               `json:"width"` // scroll width of the page, in CSS pixels
}

const snapshotScript = `({state: document.getElementById("state").textContent,
	health: document.getElementById("health").textContent,
	green: [...document.querySelectorAll("main *")].map(e => getComputedStyle(e).color.match(/\d+/g).map(Number))
		.filter(([r, g, b]) => g > r + 40 && g > b + 40).length,
	text: document.body.textContent.replace(document.querySelector("script").textContent, ""),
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

// watchedCluster is a cluster whose first node's console is open in a browser.
type watchedCluster struct {
	*testbed.Cluster
	tab *tab
}

// watchCluster starts three nodes, and waits until the console shows them as healthy.
func watchCluster(t *testing.T, replicationFactor string) *watchedCluster {
	t.Helper()
	b := openTab(t, 1000)
	ctx, cancel := context.WithTimeout(t.Context(), browserTimeout)
	t.Cleanup(cancel)

	// With rare heartbeats, a busy machine does not make a node look slow or dead.
	flags := map[string]string{"heartbeat-interval": "1s", "replication-factor": replicationFactor}
	c, err := testbed.Start(ctx, testbed.Config{Nodes: 3, Binary: program("node"), Dir: scratchDir(t), Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })

	b.visit(t, "http://"+c.HTTPAddr("node1")+"/")
	b.await(t, "a healthy cluster", settleLimit, isShownHealthy)
	return &watchedCluster{c, b}
}

func isShownHealthy(s consoleSnapshot) bool {
	return strings.HasPrefix(s.Health, "healthy: ") && len(s.Nodes) == 3 && s.Green > 0
}

func (c *watchedCluster) inject(t *testing.T, action testbed.Action, node string) {
	t.Helper()
	if _, err := c.Inject(t.Context(), testbed.Fault{Action: action, Node: node}, nil); err != nil {
		t.Fatal(err)
	}
}

// get returns the body of a path of the first node, whatever the status code, or the error.
func (c *watchedCluster) get(path string) string {
	r, err := http.Get("http://" + c.HTTPAddr("node1") + path)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body) // a partial body fails the caller's check
	return string(body)
}

func TestTheConsoleShowsTheSameVerdictAsStatusWhenDataIsLost(t *testing.T) {
	c := watchCluster(t, "1")
	c.inject(t, testbed.Kill, "node3")

	c.tab.await(t, "one verdict everywhere", settleLimit, func(s consoleSnapshot) bool {
		if !strings.HasPrefix(s.Health, "unavailable: ") || s.Green > 0 || strings.Contains(s.Text, "replicated") {
			return false
		}
		line := "\nhealth: " + s.Health + "\n"
		out, _ := runCommand(t, time.Minute, program("node"), "status", "--addr", c.Addrs()[0], "--credentials", c.CredentialsDir())
		return strings.Contains(out, line) && strings.Contains(c.get("/readyz"), line) &&
			strings.Contains(c.get("/metrics"), `headroom_health{verdict="unavailable"} 1`)
	})
	c.tab.saveScreenshot(t, "lost")
}

func TestTheConsoleLooksStaleWhileItsNodeDoesNotRespond(t *testing.T) {
	c := watchCluster(t, "2")
	isStale := func(s consoleSnapshot) bool {
		return strings.HasPrefix(s.State, "not updated for ") && strings.HasPrefix(s.Health, "unknown: ") && s.Green == 0
	}

	c.inject(t, testbed.Stop, "node1")
	c.tab.await(t, "stale data of a paused node", settleLimit, isStale)
	c.inject(t, testbed.Cont, "node1")
	c.tab.await(t, "current data", settleLimit, isShownHealthy)

	c.inject(t, testbed.Kill, "node1")
	c.tab.await(t, "stale data of a dead node", settleLimit, isStale)
	c.tab.saveScreenshot(t, "stale")
}

func TestTheConsoleTellsAStopFromACrash(t *testing.T) {
	c := watchCluster(t, "2")

	// The page polls no node during the shutdown, as happens when that is quick.
	eval[bool](t, c.tab, `new Promise(done => { const f = fetch; fetch = () => new Promise(go => {
		window.resume = () => { fetch = f; go(f("cluster")); return true; };
		done(true);
	}); })`)
	c.inject(t, testbed.Term, "node3")
	poll(t, "node1 has seen the shutdown", func() error {
		if body := c.get("/status"); !strings.Contains(body, `"stopped":true`) {
			return errors.New(body)
		}
		return nil
	})
	eval[bool](t, c.tab, "resume()")

	c.tab.await(t, "a stopped node", settleLimit, func(s consoleSnapshot) bool {
		return s.Nodes["node3"] == "stopped" && s.Health == "degraded: node3 was stopped" && !strings.Contains(s.Text, "not respond")
	})
	c.tab.saveScreenshot(t, "stopped")
}

func TestTheConsoleKeepsASelectionAndShowsMarkupAsText(t *testing.T) {
	c := watchCluster(t, "2")

	// Between the redraws, the finding's evidence changes, and another finding comes and goes above it.
	const selectAndRedraw = `fetch("cluster").then(r => r.json()).then(c => {
		const finding = {urgency: "now", cause: "silent-node", node: "node9", text: "<i>text</i>", next: "headroom-node remove <node9>"};
		const other = {urgency: "now", cause: "split", text: "another", next: "another remedy"};
		c.health.reason = "<i>reason</i>";
		show({...c, findings: [finding]});
		getSelection().selectAllChildren(document.querySelector(".finding").lastChild);
		show({...c, findings: [other, {...finding, evidence: "1 s ago"}]});
		show({...c, findings: [{...finding, evidence: "2 s ago"}]});
		return [getSelection().toString(), document.getElementById("findings").textContent, document.querySelector("#health span").textContent];
	})`
	got := eval[[]string](t, c.tab, selectAndRedraw)
	if want := "headroom-node remove <node9>"; strings.TrimSpace(got[0]) != want {
		t.Errorf("the selection is %q, want %q", got[0], want)
	}
	if want := "<i>text</i>2 s agoheadroom-node remove <node9>"; got[1] != want {
		t.Errorf("the findings read %q, want %q", got[1], want)
	}
	if want := ": <i>reason</i>"; !strings.HasSuffix(got[2], want) {
		t.Errorf("the health reads %q, want %q at the end", got[2], want)
	}
}
