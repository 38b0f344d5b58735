package sim

// sweepTruncated removes some of the records that a truncation has deleted. It stops after a random number of
// steps, so that faults can hit an unfinished sweep.
func (s *namespace) sweepTruncated() {
	if !s.Truncation.IsSweepPending() {
		s.Truncation.Sweep() // persists the completion of the sweep
		return
	}
	for range 1 + s.p.d.rand.IntN(64) {
		if !s.Truncation.Sweep() {
			break
		}
	}
	s.p.scheduleSweep(true)
}
