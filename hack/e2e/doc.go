// Package e2e tests Headroom from outside, with real processes, audited load and faults. A plain
// go test runs the short tests. With -e2e (make e2e) it runs all of them, several at a time, each in
// a process and a network namespace of its own. The tests wait for conditions and must pass on a
// slow machine. Only the tests of make accuracy assert a measured time or rate.
//
// Invariant: a test ends every process that it started, by its ID. The logs, data and run folder of
// a failed test are kept and named in its output.
//
// # Comparing scripts
//
// testdata/scripts holds command lines as users' scripts have them. Each script runs with the programs of a release and
// with those of this tree. The test compares exit codes, files, and each value in JSON, YAML and CSV. It ignores new
// fields and the wording of sentences. The folder .stored holds a run, a model and a plan of the release, and .verified
// a sizing folder of 0.5. Scripts can call these functions:
//
//	check CODE NAME 'COMMAND'  runs a command line, which must exit with CODE in this tree
//	only FILE FIELD…           compares only these fields, for a document with measurements
//	varies FILE/FIELD…         compares only the type of these values
//	serve COMMAND…             starts a server
//	await COMMAND…             waits until a command succeeds
//	needs PROGRAM…             skips the script without a program
//
// A difference fails the test unless corrections.yaml lists it. List an entry under the last release with the wrong
// result; it also applies to earlier ones. The test rejects an entry that matches no difference or removes a name.
// Each part of a name is a shell pattern. Prefer the first form that fits:
//
//	redis:exit/drift = 0                                 only this value; also null, or empty for a file
//	planner:plan.json/candidates/*/states/*/p99_ms ±30%  numbers within this share of the release's
//	planner:plan.json/shadow_prices                      any values, if they keep their types and no field disappears
//
// Start reading at TestARunSurvivesAKill.
package e2e
