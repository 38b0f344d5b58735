package sim

// sweepTruncated runs the sweep of truncated records for a moment. It may stop early, so that
// faults meet a sweep that is not finished.
func (s *space) sweepTruncated() {
	if !s.Truncating() {
		s.SweepTruncated() // stores that the sweep is complete
		return
	}
	for range 1 + s.p.d.rand.IntN(64) {
		if !s.SweepTruncated() {
			break
		}
	}
	s.p.beat(true)
}
