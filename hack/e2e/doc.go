// Package e2e tests Headroom from outside, with real processes, audited load and faults. All its tests are slow, so -short
// runs none. They run several at a time (make e2e), each in a process and a network namespace of its own.
// They wait for conditions, and must pass on a slow machine. Only the TestAccuracy tests assert a measured time or
// rate, and they skip a check that the machine has kept from deciding.
//
// The TestStored tests read the files that releases wrote, from the archives in testdata. The upgrade tests build the
// newest release from the Git history. See hack/docs/releasing.md.
//
// Invariant: a test ends every process that it started, by its ID. The logs, data and run folder of
// a failed test are kept and named in its output.
//
// Start reading at TestARunSurvivesAKill.
package e2e
