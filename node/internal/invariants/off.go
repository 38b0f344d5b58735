//go:build !invariants && !partitions128 && !race

// Package invariants switches on the assertions that are too expensive for the shipped programs. The build tag
// "invariants" enables them. So do the two builds that only tests use: the tag "partitions128" and the race detector.
//
// An assertion may panic, but must not change what the code does. Start reading at Enabled.
package invariants

// Enabled reports whether this build checks invariants.
const Enabled = false
