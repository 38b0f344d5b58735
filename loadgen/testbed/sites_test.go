package testbed

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLatenciesOfSitesAreRead(t *testing.T) {
	const ms = time.Millisecond
	f := func(n int, text string, want ...time.Duration) {
		t.Helper()
		s, err := ParseSites(n, text)
		if err != nil {
			t.Errorf("%d sites, %q: %v", n, text, err)
			return
		}
		var got []time.Duration
		for _, p := range s.Pairs() {
			got = append(got, s.Latency(p[1], p[0]))
		}
		if !slices.Equal(got, want) || s.Latency(1, 1) != 0 {
			t.Errorf("%d sites, %q: %v, want %v", n, text, got, want)
		}
	}
	f(2, "5ms", 5*ms)
	f(3, "5ms", 5*ms, 5*ms, 5*ms)
	f(3, "5ms,3-1=20ms", 5*ms, 20*ms, 5*ms)
	f(3, "1-2=1ms, 1-3=2ms, 2-3=0s", ms, 2*ms, 0)
	for text, want := range map[string]string{"": "", "5": "", "-5ms": "", "2s": "at most", "1-2=5ms": "nothing is said of sites 1 and 3", "5ms,1-4=5ms": "two of the sites 1 to 3",
		"5ms,1-1=5ms": "two of the sites", "5ms,=5ms": "two of the sites"} {
		if _, err := ParseSites(3, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", text, err, want)
		}
	}
	for _, n := range []int{-1, 0, 1, MaxSites + 1} {
		if _, err := ParseSites(n, "5ms"); err == nil {
			t.Errorf("%d sites were taken", n)
		}
	}
}

func TestNodesStandAroundTheSites(t *testing.T) {
	s, err := ParseSites(3, "5ms")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Nodes(2, 7); !slices.Equal(got, []string{"node2", "node5"}) || s.SiteOfNode(7) != 1 {
		t.Errorf("nodes of site 2: %v; node7 stands at site %d", got, s.SiteOfNode(7))
	}
	if s.siteOf(s.ClientAddr(2)) != 2 || s.siteOf(siteAddr(3, 6)) != 3 || s.siteOf(siteAddr(4, 1)) != 0 || s.siteOf(siteAddr(0, 1)) != 0 {
		t.Error("addresses do not tell the sites")
	}
}

// TestACutIsOfAllWaysOfASite cuts two of three sites off and heals one.
func TestACutIsOfAllWaysOfASite(t *testing.T) {
	s, err := ParseSites(3, "0s")
	if err != nil {
		t.Fatal(err)
	}
	p, err := newSiteNetwork(s)
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	passes := func() (list []string) {
		for a := 1; a <= 3; a++ {
			for b := a; b <= 3; b++ {
				if p.ways[a][b].IsCut() != p.ways[b][a].IsCut() {
					t.Errorf("sites %d and %d are cut one way", a, b)
				}
				if !p.ways[a][b].IsCut() {
					list = append(list, string([]byte{'0' + byte(a), '0' + byte(b)}))
				}
			}
		}
		return list
	}
	p.setCut(1, true)
	p.setCut(2, true)
	if got := passes(); !slices.Equal(got, []string{"11", "22", "33"}) {
		t.Errorf("with sites 1 and 2 cut off %v pass", got)
	}
	p.setCut(1, false)
	if got := passes(); !slices.Equal(got, []string{"11", "13", "22", "33"}) {
		t.Errorf("with site 2 cut off %v pass", got)
	}
}
