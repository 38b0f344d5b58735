//go:build planted

package sim

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/node/internal/planted"
)

var (
	plantFlag = flag.Int("plant", 0, "inject the bug with this number; see package planted")
	bugSeeds  = flag.Int("bug-seeds", 1000, "the maximum number of seeds per scenario in the search for an injected bug")
	bugLimit  = flag.Duration("bug-limit", time.Minute, "the time limit of the search for one injected bug")
)

// plant injects the bug that -plant selects.
func plant() {
	planted.Plant(planted.Bug(*plantFlag))
	goldenCounts = goldenCounts && *plantFlag == 0
}

// TestPlantedBugsAreFound runs directed faults, scripts and seeds with each injected bug, in a separate
// process because a bug may cause a crash or a hang. One of them must fail with the bug and pass without
// it. The test that last detected the bug runs first; -rewrite records it in testdata/planted/found.txt.
// The search continues if a change in timing makes that test pass.
func TestPlantedBugsAreFound(t *testing.T) {
	if *plantFlag != 0 {
		t.Skip("does not apply: a bug is injected")
	}
	last := readFinds(t)
	var mu sync.Mutex
	finds := maps.Clone(last) // -test.run may skip some bugs
	t.Run("each", func(t *testing.T) {
		for b := planted.Bug(1); b < planted.BugLimit; b++ {
			rule := planted.ViolatedRules[b]
			t.Run(strings.ReplaceAll(rule, " ", "-"), func(t *testing.T) {
				t.Parallel()
				began := time.Now()
				how, again := find(t, b, last[rule])
				if how == "" {
					t.Fatalf("no test and none of %d seeds detects the violation of this rule: %s", *bugSeeds, rule)
				}
				if out, err := run(t.Context(), 0, again); err != nil {
					t.Fatalf("%s also fails without an injected bug: %s", again, symptom(string(out), err))
				}
				t.Logf("found in %v by %s: %s", time.Since(began).Round(10*time.Millisecond), again, how)
				mu.Lock()
				defer mu.Unlock()
				finds[rule] = again
			})
		}
	})
	if *rewrite {
		writeFinds(t, finds)
	}
}

const findsFile = "testdata/planted/found.txt"

// readFinds returns, for each rule, the test arguments that last detected its bug.
func readFinds(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile(findsFile)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	finds := map[string]string{}
	for line := range strings.Lines(string(b)) {
		rule, args, _ := strings.Cut(strings.TrimSpace(line), ": ")
		finds[rule] = args
	}
	return finds
}

func writeFinds(t *testing.T, finds map[string]string) {
	t.Helper()
	var b strings.Builder
	for bug := planted.Bug(1); bug < planted.BugLimit; bug++ {
		if args := finds[planted.ViolatedRules[bug]]; args != "" {
			fmt.Fprintf(&b, "%s: %s\n", planted.ViolatedRules[bug], args)
		}
	}
	if err := os.WriteFile(findsFile, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// find searches for a test that detects bug b. It returns the failure message and the arguments that
// reproduce it, or empty strings.
func find(t *testing.T, b planted.Bug, last string) (how, again string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *bugLimit)
	defer cancel()
	seeds := fmt.Sprintf("-test.run ^TestSeeds$ -first-failure -seeds %d", *bugSeeds)
	tries := []string{ // the cheapest first
		last,
		"-test.run ^" + testFor(b) + "$ -first-failure -seeds 60",
		"-test.run ^TestDirectedFaultsBreakNoRule$ -test.failfast",
		"-test.run ^(TestScripts|TestDataScripts)$",
		seeds + " -scenario " + scenarioFor(b),
		seeds,
	}
	for _, args := range tries {
		if args == "" {
			continue
		}
		out, err := run(ctx, b, args)
		switch {
		case ctx.Err() != nil:
			return "", "" // too slow, or a hang that the livelock check of World.RunUntil has missed
		case err != nil:
			return symptom(string(out), err), repeat(string(out), args)
		}
	}
	return "", ""
}

// run runs tests with bug b on one processor, because one search runs on each processor.
func run(ctx context.Context, b planted.Bug, args string) (out []byte, err error) {
	cmd := exec.CommandContext(ctx, os.Args[0], append(strings.Fields(args), "-plant", fmt.Sprint(int(b)))...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	return cmd.CombinedOutput()
}

var (
	failedSeed = regexp.MustCompile(`seed (\d+) \(([a-z-]+)\): `)
	failedTest = regexp.MustCompile(`--- FAIL: (Test\S+)`)
)

// repeat returns the arguments for the smallest part of args that reproduces the failure in out.
func repeat(out, args string) string {
	if m := failedSeed.FindStringSubmatch(out); m != nil {
		return fmt.Sprintf("-test.run ^TestSeeds$ -scenario %s -first %s -seeds 1", m[2], m[1])
	}
	all := failedTest.FindAllStringSubmatch(out, -1) // a test, followed by its failed subtests
	if len(all) == 0 || strings.Contains(args, "-seeds") {
		return args
	}
	return "-test.run ^" + strings.ReplaceAll(all[min(1, len(all)-1)][1], "/", "$/^") + "$"
}

// testFor returns the dedicated test for a bug that random seeds take too long to detect.
func testFor(b planted.Bug) string {
	switch b {
	case planted.LinkTieByRegime, planted.LinkRestampsVersion, planted.LinkEchoes, planted.LinkExpiryForgotten,
		planted.LinkLagIgnored, planted.LinkShipsUnreplicated, planted.LinkMasterNotCompared,
		planted.LinkRemoteViewIgnored, planted.LinkOverflowForgotten, planted.LinkChangeForgotten,
		planted.LinkLostFramesNotResent, planted.LinkDeletesNotCompared:
		return "TestLinked.*"
	case planted.ZoneReadUnconfirmed:
		return "TestAReadInTheZoneNeverReturnsAnOlderValue"
	case planted.RepeatedInTransit:
		return "TestGoodputSurvivesABurst"
	case planted.ServesBeforeClusterFound:
		return "TestNodesWithoutRecordsServeOnlyOnceTheyHaveFoundTheirCluster"
	case planted.DemotedBeforeStored:
		return "TestADemotedReplicaOutlastsAMasterThatHasNotStoredTheView"
	case planted.MergeAckedBeforeStored:
		return "TestMergedRecordsOutlastACrashOfAllTheirNewReplicas"
	case planted.OwnLeaseAssumed:
		return "TestAViewChangeWaitsForTheLeaseOfANodeWithSlowerHeartbeats"
	case planted.ClockNotCompared, planted.AbsenceNotStored:
		return "TestInvariantsHoldThroughWeeksOfFaults"
	case planted.MajorityProvesTime:
		return "TestAColdStartWithWrongClocksRemovesNothing"
	case planted.RollbackUnnoticed:
		return "TestDeletedRecordsStayDeletedAfterARollback"
	case planted.PurgeForgotten:
		return "TestPurgedRecordsDoNotReturnFromASnapshot"
	case planted.PurgeNotAwaited:
		return "TestANodeThatHasLostWritesPurgesNothingAlone"
	case planted.OnlyCopyDropped:
		return "TestTheOnlyCopyIsSetAsideAfterARevive"
	case planted.TombstoneReapedEarly:
		return "TestDeletedRecordsStayDeletedAcrossPauses"
	case planted.ExpiredForgotten, planted.TTLShorteningNotInherited:
		return "TestExpiredRecordsDoNotReturn"
	case planted.EvictionLeavesTombstones:
		return "TestAFullCacheKeepsItsSize"
	case planted.RenewalOutlivesView:
		return "TestARenewalInFlightLosesAgainstTheOtherSide"
	case planted.CutoffsNotReported:
		return "TestEvictedRecordsDoNotReturnWithAnAbsentNode"
	case planted.ForeignNodeAdmitted:
		return "TestSeparateClustersJoinOnlyIfNoRecordIsAtRisk"
	case planted.ReplicaStopWritesIgnored:
		return "TestMastersRejectWritesWhileAReplicaIsFull"
	case planted.DeclinedBeforeMerged:
		return "TestAFullNodeKeepsWritesThatOnlyItHas"
	case planted.LoadedRecordNotRechecked:
		return "TestADelayedDeviceReadIsRevalidated"
	}
	return "TestANodeAbsentForTooLongRestoresNoDeletedRecord"
}

// scenarioFor returns the scenario that detects a bug soonest. For control plane bugs, that is the one
// without data.
func scenarioFor(b planted.Bug) string {
	switch {
	case b == planted.MinorityRemovesMembers, b == planted.AbsentDrainNeverEnds, b == planted.RemovedWhileUnavailable:
		return "members-operator"
	case b == planted.RepeatedInTransit:
		return "overload"
	case b == planted.ChangeAppliedToOtherBase:
		return "changes"
	case b == planted.FailedGroupAcknowledged:
		return "hot-strong"
	case b == planted.ForcedRemovalStands:
		return "members-forced"
	case b == planted.LastReplicaExcluded:
		return "liveness-last-copy-ap"
	case b >= planted.SlowMemberKept && b <= planted.ExtraLeaseNotReported:
		return "liveness-minority-ap"
	case b == planted.EstablishedBeforeStored, b == planted.MergeAckedBeforeStored:
		return "power-cuts"
	case b == planted.TruncationNotPassedOn, b == planted.TruncationMissesInFlight:
		return "truncation"
	case b == planted.LinkExpiryForgotten, b == planted.LinkLagIgnored:
		return "linked-expiry"
	case b >= planted.StrongReplicaMerged && b <= planted.TornCopyServes, b == planted.OldVotesCount:
		return "strong"
	case b == planted.ForeignNodeAdmitted:
		return "other-cluster"
	case b == planted.LastCopySafeToStop:
		return "safe-to-stop"
	case b >= planted.PurgedRecordMerged && b <= planted.UnseenWriteDeleted:
		return "absent-purges"
	case b == planted.FailedDeviceIgnored:
		return "no-device"
	case b == planted.RedisForwardRepeated, b == planted.RedisExpiryNotStored:
		return "redis"
	case b == planted.DifferingRangeSkipped:
		return "dense"
	case b == planted.FillIgnoresSpace:
		return "crowded"
	case b == planted.NamespaceByPosition:
		return "rolling-changes"
	case b == planted.SuccessorsForgotten:
		return "restart-order"
	case b == planted.CorruptVersionSkipped:
		return "broken-disks"
	case b >= planted.LinkTieByRegime:
		return "linked"
	case b == planted.TornWriteIsCorruption:
		return "disks"
	case b == planted.RestartUnnoticed, b == planted.WritesNotRunAgain, b == planted.TombstoneForgotten:
		return "single"
	case b < planted.AckBeforeReplica:
		return "views"
	case b == planted.ConflictNotCounted, b == planted.LineageIgnored:
		return "one-split"
	case b == planted.RefusedWriteForgotten:
		return "full"
	case b == planted.ExpiredForgotten, b == planted.TTLShorteningNotInherited:
		return "operations"
	}
	return "splits"
}

// symptom returns the most informative line of a failed test's output.
func symptom(out string, err error) string {
	for _, mark := range []string{" seed ", "panic:", "--- FAIL: Test"} {
		for line := range strings.Lines(out) {
			if strings.Contains(line, mark) {
				return strings.TrimSpace(line)
			}
		}
	}
	return err.Error()
}
