package sim

// sweepTruncated removes some of the records that a truncation has deleted. It stops after a random number of
// steps, so that faults can hit an unfinished sweep.
func (ns *namespace) sweepTruncated() {
	if !ns.Truncation.IsSweepPending() {
		ns.Truncation.Sweep() // persists the completion of the sweep
		return
	}
	for range 1 + ns.p.d.rand.IntN(64) {
		if !ns.Truncation.Sweep() {
			break
		}
	}
	ns.p.scheduleSweep(true)
}
