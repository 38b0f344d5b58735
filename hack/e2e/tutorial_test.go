package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/pages"
	"headroom/planner/planfile"
)

const tutorialPage = "planner/docs/observe.md"

// TestTheTutorialLeadsFromAServerToAReport compares Valkey with a store that is estimated, not measured.
// Measuring Headroom would double the test's run time, and duplicate TestTheDemoSizesACluster.
func TestTheTutorialLeadsFromAServerToAReport(t *testing.T) {
	needsLong(t)
	followTutorial(t, "aerospike")
}

// TestAccuracyOfTheTutorial follows the tutorial exactly as it is written.
func TestAccuracyOfTheTutorial(t *testing.T) {
	needsAccuracy(t)
	followTutorial(t, "headroom")
}

// followTutorial runs the blocks that the page assigns to this file, in one shell.
// The store named second takes the place of Headroom in the comparison.
func followTutorial(t *testing.T, second string) {
	name := installedStores(t)[0]
	text, err := os.ReadFile(filepath.Join("..", "..", tutorialPage))
	if err != nil {
		t.Fatal(err)
	}
	stores := strings.NewReplacer("valkey,headroom", name+","+second, "valkey", name)
	page, dir := pages.Parse(tutorialPage, stores.Replace(string(text))), scratchDir(t)
	// A failed step must not leave the practice server running.
	script := scriptPrelude + "trap 'code=$?; kill $(jobs -p) 2>/dev/null; wait; exit $code' EXIT\n"
	for _, b := range page.Blocks {
		if b.TagValue("by") != "hack/e2e/tutorial_test.go" {
			continue
		}
		for _, c := range b.Commands() {
			script += fmt.Sprintf("step %d %s\n%s\ncode=$?; [ $code = 0 ] || exit $code\n", c.Line, quote(c.Text), c.Text)
		}
	}
	// The comparison takes minutes, so one run serves both pages.
	compare := pageCommands(t, "planner/docs/compare.md", " size ", "needs.yaml", `needs.yaml "${settings[@]}"`)
	if !strings.Contains(script, "\n"+stores.Replace(compare)+"\n") {
		t.Fatalf("the tutorial does not run %s", compare)
	}
	runScript(t, dir, &page, script)
	if t.Failed() {
		t.FailNow()
	}

	out := filepath.Join(dir, "out", "compare")
	checkComparison(t, out, name, second)
	for _, store := range []string{name, second} {
		p, err := planfile.Read(filepath.Join(out, store, "plan.json"))
		if err != nil {
			t.Fatal(err)
		}
		n := p.Requirements.Namespaces[0]
		if n.Records.P50 < 200_000 || n.PeakFactor.P50 != 2 || !p.Requirements.Grows() {
			t.Errorf("%s: the plan is not for the observed and edited requirements: %+v", store, n)
		}
		if p.CurrentComparison == nil || p.CurrentComparison.Type != "r6g.large" {
			t.Errorf("%s: the plan is not compared with today's servers: %+v", store, p.CurrentComparison)
		}
		if v := p.Verification; v != nil && p.Best().CPUCostsScaled && (v.Outcome == planfile.Confirmed || len(v.UnconfirmedReasons) == 0) {
			t.Errorf("%s: want an extrapolated capacity on another machine type: %s: %s", store, v.Outcome, v.Text)
		}
	}
}
