package requirements

// This file converts the requirements of earlier releases as they are read.

// oldSeedKey is in the plans and the examples of releases up to 0.10. No plan depends on it, so a file's value is skipped.
const oldSeedKey = "seed"

// convertOldPlan converts the requirements in a plan file. Old plans may combine strong consistency with commit: master,
// although such a write waits for all replicas.
func (r *Requirements) convertOldPlan() {
	r.ApplyDefaultModes(false) // a plan that lacks a mode is AP, buffered or memory-only
	for i := range r.Namespaces {
		if r.Redundancy.StrongConsistency {
			r.Namespaces[i].CommitAll = true
		}
	}
	r.keepModes(true)
}
