package stats

import (
	"headroom/node/contention"
	"headroom/node/record"
)

// hotKeySamples is the number of sampled requests that a namespace remembers. A key that gets 10% of
// the requests nearly always appears 38 to 64 times.
const hotKeySamples = 512

// HotKeys holds the digests of the latest sampled client requests, to detect hot keys.
type HotKeys struct {
	mu            contention.Mutex // guards all below; taken for one request in requestsPerSample
	recentDigests [hotKeySamples]record.Digest
	sampleCount   int // total number of samples
}

// Add records a sampled request for the record d.
func (h *HotKeys) Add(d *record.Digest) {
	h.mu.Lock()
	h.addLocked(d)
	h.mu.Unlock()
}

// AddBatch samples the records of a batch at the same ratio as single requests.
func (h *HotKeys) AddBatch(s *Sampler, digests []record.Digest) {
	first := s.nextOffset()
	if first >= len(digests) {
		return
	}

	h.mu.Lock()
	for i := first; i < len(digests); i += requestsPerSample {
		h.addLocked(&digests[i])
	}
	h.mu.Unlock()
}

func (h *HotKeys) addLocked(d *record.Digest) {
	h.recentDigests[h.sampleCount%hotKeySamples] = *d
	h.sampleCount++
}

// Hottest returns the most frequent record among the latest sampled requests, its count, and the
// number of samples.
func (h *HotKeys) Hottest() (d record.Digest, count, samples int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	samples = min(h.sampleCount, hotKeySamples)
	counts := make(map[record.Digest]int, samples)
	for i := range samples {
		x := h.recentDigests[i]
		counts[x]++
		if counts[x] > count {
			d, count = x, counts[x]
		}
	}
	return d, count, samples
}
