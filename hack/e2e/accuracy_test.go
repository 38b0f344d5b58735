package e2e

import (
	"strings"
	"testing"

	"headroom/hack/testmark"
)

// accuracyPrefix begins the name of every test that make accuracy runs.
const accuracyPrefix = "TestAccuracy"

// missedTarget reports a measured time or rate that is out of range. It fails the test only in
// make accuracy, so a scenario that calls it must also run under a name with accuracyPrefix. It never
// replaces a check of behaviour: the scenario must assert that separately, by counting or by waiting.
func missedTarget(t *testing.T, format string, args ...any) {
	t.Helper()
	if strings.HasPrefix(t.Name(), accuracyPrefix) {
		t.Errorf(format, args...)
	} else {
		t.Logf("not asserted: "+format, args...)
	}
}

// undecided reports that a check could not decide. That is a skipped subtest, so the calling test goes on.
func undecided(t *testing.T, check, format string, args ...any) {
	t.Helper()
	t.Run(check, func(t *testing.T) { t.Skipf(format, args...) })
}

// TestAccuracyOfScenarios repeats scenarios of make e2e and also asserts their times and rates.
func TestAccuracyOfScenarios(t *testing.T) {
	testmark.Exhaustive(t)
	t.Run("observe", TestObserveFindsWhatIsThere)
	t.Run("paused server", TestAPausedServerIsAnOutage)
	t.Run("killed node", TestAKilledNodeOfARemoteClusterIsAnOutage)
	t.Run("site cut off", TestASiteIsCutOff)
	t.Run("zone reads", TestClientsReadAtTheirOwnSite)
	t.Run("migration", TestTheMigrationPageMovesACache)
	t.Run("linked clusters", TestTwoClustersEndUpEqual)
}
