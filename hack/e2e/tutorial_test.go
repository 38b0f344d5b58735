package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/pages"
	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/planfile"
)

const tutorialPage = "planner/docs/tutorial.md"

// tutorialKeys is the number of keys in the tutorial's server: its records and the generator's manifest.
const tutorialKeys = 20_001

func TestTheTutorialRunsAsItIsWritten(t *testing.T) {
	testmark.Exhaustive(t)
	checkTutorial(t, true)
}

// TestTheTutorialLeadsFromAServerToAFailoverDrill deploys an estimated plan. Measuring Headroom would double the test's run
// time, and duplicate TestTheDemoSizesACluster.
func TestTheTutorialLeadsFromAServerToAFailoverDrill(t *testing.T) {
	checkTutorial(t, false)
}

// TestAccuracyOfTheTutorial also requires that the drill decides and passes all its proofs.
func TestAccuracyOfTheTutorial(t *testing.T) {
	testmark.Exhaustive(t)
	checkTutorial(t, true)
}

// checkTutorial follows the page, and checks the result of each step.
func checkTutorial(t *testing.T, measuresHeadroom bool) {
	store, dir := installedStores(t)[0], scratchDir(t)
	script, page := tutorialScript(t, store)
	stores := []string{store, "headroom", "aerospike"}
	compared := stores

	if !measuresHeadroom {
		const estimate = `mkdir out/compare/headroom && ` +
			`headroom-planner plan needs.yaml "${settings[@]}" --store headroom -o out/compare/headroom/plan.json`
		script = strings.ReplaceAll(script, ",headroom,aerospike --quick -o out/compare\n", ",aerospike --quick -o out/compare && "+estimate+"\n")
		compared = []string{store, "aerospike"}
	}

	runScript(t, dir, page, script)
	transcript := string(readFile(t, filepath.Join(dir, "transcript")))
	t.Log(transcript)
	if t.Failed() {
		t.FailNow()
	}

	wantTexts(t, string(readFile(t, filepath.Join(dir, "plan.html"))), "1 x r6g.large", "Not sufficient", "Headroom in memory")

	out := filepath.Join(dir, "out", "compare")
	checkComparison(t, out, compared...)
	for _, name := range stores {
		checkTutorialPlan(t, filepath.Join(out, name, planfile.PlanFile))
	}

	// The copy checks all keys on three nodes, and the last step checks them again on two.
	wantTexts(t, transcript, "Copy: 20,001 written, 0 deleted.")
	const allEqual = "Check: 20,001 equal, 0 expired or changed meanwhile, 0 left behind, 0 differing."
	if n := strings.Count(transcript, allEqual); n != 2 {
		t.Errorf("%d checks found all keys, want one before and one after the drill", n)
	}
	checkTutorialDrill(t, dir)
}

// tutorialScript returns the commands of the page as one script, with store in place of Valkey. Its output goes to the file
// transcript. Every command must succeed, except the drill, whose exit code goes to the file drill.code.
func tutorialScript(t *testing.T, store string) (string, *pages.Page) {
	t.Helper()
	text := string(readFile(t, filepath.Join(sourceRoot, tutorialPage)))
	page := pages.Parse(tutorialPage, strings.ReplaceAll(text, "valkey", store))

	// A failed step must not leave a server running, and a frozen node ignores other signals.
	script := scriptPrelude + "trap 'code=$?; kill -KILL $(jobs -p) 2>/dev/null; wait; exit $code' EXIT\nexec >transcript 2>&1\n"
	for _, b := range page.Blocks {
		for _, c := range b.Commands() {
			onExit := "[ $code = 0 ] || exit $code"
			if strings.Contains(c.Text, "--fault") {
				onExit = "echo $code >drill.code; ended $code"
			}
			script += fmt.Sprintf("step %d %s\n%s\ncode=$?; %s\n", c.Line, quote(c.Text), c.Text, onExit)
		}
	}

	// These commands take long, so one run serves their own pages too.
	for _, command := range []string{
		pageCommands(t, "planner/docs/observe.md", " observe "),
		pageCommands(t, "planner/docs/compare.md", " size ", "needs.yaml", `needs.yaml "${settings[@]}"`, "valkey", store),
	} {
		if !strings.Contains(script, "\n"+command+"\n") {
			t.Fatalf("the tutorial does not run %s", command)
		}
	}
	return script, &page
}

// checkTutorialPlan checks that a plan is for the observed server and for the settings that the page adds.
func checkTutorialPlan(t *testing.T, file string) {
	t.Helper()
	p, err := planfile.Read(file)
	if err != nil {
		t.Fatal(err)
	}

	n := p.Requirements.Namespaces[0]
	if n.Records.P50 != tutorialKeys {
		t.Errorf("%s is for %v records, want the %d observed ones", file, n.Records.P50, tutorialKeys)
	}
	if n.PeakFactor.P50 != 2 || !p.Requirements.Grows() {
		t.Errorf("%s lacks the stated peak or growth: %+v", file, n)
	}
	if today := p.Option(planfile.OptionCurrent); today == nil || today.Type != "r6g.large" {
		t.Errorf("%s is not compared with today's servers: %+v", file, today)
	}

	v := p.Verification
	isExtrapolated := v != nil && p.Best().CPUCostsScaled
	if isExtrapolated && (v.Outcome == planfile.Confirmed || len(v.UnconfirmedReasons) == 0) {
		t.Errorf("%s: want an extrapolated capacity on another machine type: %s: %s", file, v.Outcome, v.Text)
	}
}

// checkTutorialDrill checks the three proofs. A slow machine may leave a proof undecided or miss the failover limit, but
// it does not excuse a lost write.
func checkTutorialDrill(t *testing.T, dir string) {
	t.Helper()
	var code int
	readDocument(t, filepath.Join(dir, "drill.code"), &code)
	checkExitCode(t, code, filepath.Join(dir, "drill"), result.RuleSLO, generatorLimited)

	run, err := result.Open(filepath.Join(dir, "drill"))
	if err != nil {
		t.Fatal(err)
	}
	checkAuditClean(t, run.Summary.Audit)

	verdicts := run.Summary.Verdicts
	for _, proof := range []string{"took effect", "service returned", "nothing lost"} {
		i := slices.IndexFunc(verdicts, func(v result.Verdict) bool { return v.Check == proof })
		switch {
		case i < 0:
			t.Errorf("the drill lacks the proof %q: %+v", proof, verdicts)
		case verdicts[i].Level != result.Info:
			missedTarget(t, "%s: %s", proof, verdicts[i].Text)
		}
	}
	if code != 0 {
		missedTarget(t, "the drill exited with code %d", code)
	}
}
