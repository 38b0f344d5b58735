package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"headroom/hack/isolate"
	"headroom/hack/programs"
	"headroom/hack/release"
	"headroom/hack/testmark"
)

var (
	parallel = flag.Int("at-once", runtime.NumCPU()+1, "the number of tests that run at once")

	// TestMain sets the directories of the repository and of the programs.
	sourceRoot, bin string
)

// longestTests are the tests that take minutes, longest first. make e2e prints the time of each test.
var longestTests = []string{
	"TestTheDemoSizesACluster",
	"TestTheChartSurvivesUpdatesDrainsAndBrokenPods",
	"TestTheMembersFollowTheSizeOfTheStatefulSet",
	"TestAScaleDownThatCannotFinishKeepsItsPodsUntilItIsCanceled",
	"TestTheChartScalesDownToOnePodAndUpAgain",
	"TestTheChartRollsBackANamespaceThatStaysAP",
	"TestTheChartUpgradesFromThePreviousReleaseAndBecomesStrong",
	"TestUpdatesAndDrainsKeepRecordsThatAreOnlyInMemory",
	"TestTheDeploymentPageLeadsToAMonitoredCluster",
	"TestTheTutorialRunsAsItIsWritten",
	"TestTheTutorialLeadsFromAServerToAFailoverDrill",
	"TestCommandsOfPagesRun",
	"TestRandomKillsLoseNothing",
	"TestKilledNodesKeepWhatTheyAcknowledged",
	"TestHostsOverSSH",
	"TestMachinesInNetworkNamespaces",
	"TestVerifyKillsAWholeRack",
	"TestNamespacesChangeByRollingRestart",
	"TestARollingUpgradeAndRollbackOfTwoRegionsLoseNoWrite",
	"TestARollingUpgradeAndRollbackOfAFullLRUCacheReturnNoOldValue",
}

// faultlessTests send a fixed rate during migrations, and allow no operation to fail. Each needs more than a core, so beside
// other tests a small machine would be overloaded, and the nodes would rightly reject the excess.
var faultlessTests = []string{
	"TestARollingUpgradeWithDefaultSettingsEndsStrongAndDurable",
	"TestARollingUpgradeAndRollbackInMemoryFailNoOperation",
	"TestARollingUpgradeAndRollbackOnDevicesFailNoOperation",
	"TestARollingUpgradeAndRollbackOfAStrongNamespaceAreLinearizable",
	"TestARemovalOutlastsARollingUpgrade",
	"TestANewNodeJoinsAnOldClusterAndLeavesAgain",
	"TestARollingRestartFailsNoOperation",
	"TestANodeOnDevicesRestartsWithoutCopyingItsData",
	"TestAChangeOfTheRosterUnderLoadFailsNothing",
}

func TestMain(m *testing.M) {
	if addrs := os.Getenv(delayProxy); addrs != "" {
		fmt.Fprintln(os.Stderr, serveDelayProxy(addrs))
		os.Exit(1)
	}
	if script := os.Getenv(networkShell); script != "" {
		fmt.Fprintln(os.Stderr, "e2e:", runAsNetworkShell(script)) // runAsNetworkShell returns only on error
		os.Exit(1)
	}
	os.Setenv("SOURCE_DATE_EPOCH", "1798243200") // 2026-12-26: fixed, because the planner warns about old prices
	flag.Parse()
	if testing.Short() {
		fmt.Println("slow: run the end-to-end tests without -short")
		return
	}

	code, err := runTests(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		code = 1
	}
	os.Exit(code)
}

// runTests runs the selected tests and returns the exit code.
func runTests(m *testing.M) (int, error) {
	if flag.Lookup("test.list").Value.String() != "" {
		return m.Run(), nil
	}
	child, err := isolate.InitChild()
	if err != nil {
		return 1, err
	}
	if sourceRoot, err = filepath.Abs("../.."); err != nil {
		return 1, err
	}
	dir, remove, err := programs.Dir(sourceRoot)
	if err != nil {
		return 1, err
	}
	defer remove()
	bin = dir
	os.Setenv(programs.BinDirEnv, bin) // for the isolated tests and the scripts of hack/netns

	// Isolated tests use the same addresses, so each needs a ledger of its own for its copies.
	state, err := os.MkdirTemp("", "headroom-state")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(state)
	os.Setenv("XDG_STATE_HOME", state)

	// The Kubernetes tests need the machine's network.
	if child || *kubernetesImage != "" {
		return m.Run(), nil
	}
	if err := downloadReleaseModules(); err != nil {
		return 1, err
	}
	totals, err := isolate.Run(os.Stdout,
		isolate.Config{Parallel: *parallel, StartFirst: longestTests, Alone: faultlessTests, Verbose: testing.Verbose()})
	if err == nil && totals == (isolate.Totals{}) {
		err = errors.New("no test matches the selection")
	}
	return min(totals.Failed, 1), err
}

// downloadReleaseModules fetches the dependencies of the releases. The isolated tests that build a
// release have no network.
func downloadReleaseModules() error {
	built := []release.Commit{release.Newest()}
	if testmark.IsExhaustive {
		built = append(built, rejectedRelease)
	}

	for _, r := range built {
		source, err := r.SourceDir()
		if errors.Is(err, release.ErrNoHistory) {
			continue // its tests skip themselves
		}
		if err != nil {
			return err
		}
		if out, err := exec.Command("go", "-C", source, "mod", "download").CombinedOutput(); err != nil {
			return fmt.Errorf("download the modules of release %v: %w\n%s", r, err, out)
		}
	}
	return nil
}

// dependOnSources keeps go test from reusing a result after the programs have changed.
var dependOnSources = sync.OnceFunc(func() {
	if err := programs.DependOnSources(sourceRoot); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
	}
})

// program returns the path of node, loadgen, planner or reports.
func program(name string) string {
	dependOnSources()
	return filepath.Join(bin, "headroom-"+name)
}

// releasedProgram returns the path of a program of a release. It skips the test if the clone lacks the commit.
func releasedProgram(t *testing.T, c release.Commit, name string) string {
	t.Helper()
	path, err := c.ProgramPath(name)
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return path
}

// previousProgram is like program, but for the newest release.
func previousProgram(t *testing.T, name string) string {
	t.Helper()
	return releasedProgram(t, release.Newest(), name)
}
