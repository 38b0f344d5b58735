package member

import (
	"headroom/node/contention"
	"headroom/node/record"
)

// hotSamples is the number of sampled requests that a namespace remembers. A key that gets 10% of
// the requests nearly always appears 38 to 64 times.
const hotSamples = 512

// hot holds the digests of the latest sampled client requests, to detect hot keys.
type hot struct {
	mu   contention.Mutex // guards all below; taken for one request in latencyEvery
	last [hotSamples]record.Digest
	n    int // total number of samples
}

func (h *hot) note(d *record.Digest) {
	h.mu.Lock()
	h.last[h.n%hotSamples] = *d
	h.n++
	h.mu.Unlock()
}

// Hottest returns the most frequent record among the latest sampled requests, its count, and the
// number of samples.
func (s *Space) Hottest() (d record.Digest, of, samples int) {
	s.hot.mu.Lock()
	defer s.hot.mu.Unlock()
	samples = min(s.hot.n, hotSamples)
	counts := make(map[record.Digest]int, samples)
	for i := range samples {
		x := s.hot.last[i]
		counts[x]++
		if counts[x] > of {
			d, of = x, counts[x]
		}
	}
	return d, of, samples
}
