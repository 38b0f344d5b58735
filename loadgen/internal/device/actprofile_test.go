package device

import (
	"os"
	"testing"
	"time"

	"headroom/node/disk/profile"
)

func TestAPassedACTRunMakesAProfileOfItsLoad(t *testing.T) {
	load := func(name string, over time.Duration) (*profile.Profile, error) {
		text, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		a, err := ImportACT(text, time.Second, []Limit{{Threshold: over, MaxShare: 0.01}})
		if err != nil {
			t.Fatal(err)
		}
		return a.Profile()
	}
	const generous = 1024 * time.Millisecond
	// 200 reads and twice 2.35 blocks per second; 300 reads and 200 of each from the cache threads.
	for name, want := range map[string]float64{"act-storage.log": 205, "act-index.log": 700} {
		p, err := load(name, generous)
		if err == nil {
			p, err = profile.Parse(name, p.YAML())
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := p.MaxRate(profile.Read, 4096); got != want {
			t.Errorf("%s: %g reads/s, want %g", name, got, want)
		}
		if len(p.LowerBounds) != 4 || p.UpperBounds.Has(profile.ReadIOPS) || !p.UpperBounds.Has(profile.WriteBandwidth) {
			t.Errorf("%s: %q, want lower bounds, and writes that may also be those of a fresh drive", name, p.BoundNotes())
		}
	}
	for name, over := range map[string]time.Duration{"act-storage.log": time.Millisecond, "act-drive-too-slow.log": generous} {
		if _, err := load(name, over); err == nil {
			t.Errorf("%s did not pass, but made a profile", name)
		}
	}
}
