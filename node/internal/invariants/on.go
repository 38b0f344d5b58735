//go:build invariants || partitions128 || race

package invariants

// Enabled reports whether this build checks invariants.
const Enabled = true
