package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/store"
)

// Sites are places far from each other, with the round trips between them.
type Sites struct {
	Names   []string              // in order; they hold data
	Witness string                // votes, and holds nothing; empty: none
	RTT     map[[2]string]float64 // seconds, by both names in order
}

// sitesMost bounds the sites, as a site is a rack of the nodes.
const sitesMost = 8

// NewSites makes sites of round trips, each "a-b" with its seconds, or "a/b" for names
// that have hyphens themselves. Every pair must be there.
func NewSites(rtt map[string]float64, witness string) (*Sites, error) {
	s := &Sites{Witness: witness, RTT: map[[2]string]float64{}}
	for pair, seconds := range rtt {
		a, b, err := cutPair(pair)
		if err != nil {
			return nil, err
		}
		if s.RTT[pairOf(a, b)] != 0 {
			return nil, fmt.Errorf("%s and %s: given twice", a, b)
		}
		s.RTT[pairOf(a, b)] = seconds
		s.Names = append(s.Names, a, b)
	}
	slices.Sort(s.Names)
	s.Names = slices.Compact(s.Names)
	if witness != "" && !slices.Contains(s.Names, witness) {
		return nil, fmt.Errorf("no round-trip time is given for the witness %q", witness)
	}
	for i, a := range s.Names {
		for _, b := range s.Names[:i] {
			if s.RTT[pairOf(a, b)] == 0 {
				return nil, fmt.Errorf("the round-trip time between %s and %s is missing", b, a)
			}
		}
	}
	s.Names = slices.DeleteFunc(s.Names, func(n string) bool { return n == witness })
	if len(s.Names) < 2 || len(s.Names) > sitesMost {
		return nil, fmt.Errorf("the number of sites that hold data is %d, want 2 to %d", len(s.Names), sitesMost)
	}
	return s, nil
}

// cutPair returns the two names of a pair.
func cutPair(pair string) (a, b string, err error) {
	separator := "/"
	if !strings.Contains(pair, separator) {
		separator = "-"
	}
	a, b, ok := strings.Cut(pair, separator)
	a, b = strings.TrimSpace(a), strings.TrimSpace(b)
	switch {
	case ok && strings.Contains(b, separator):
		return "", "", fmt.Errorf("%q is ambiguous: separate names that contain hyphens with a slash, such as us-east/eu-west", pair)
	case !ok || a == "" || b == "" || a == b:
		return "", "", fmt.Errorf("%q: want the names of two sites, such as paris-london", pair)
	}
	return a, b, nil
}

// pairText names two sites as they are given.
func pairText(a, b string) string {
	if strings.Contains(a+b, "-") {
		return a + "/" + b
	}
	return a + "-" + b
}

func pairOf(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// rtt is the round trip between two sites, zero within one.
func (s *Sites) rtt(a, b string) float64 { return s.RTT[pairOf(a, b)] }

// Votes of a site that holds data, and of a witness: of a few nodes each, and one.
const siteVotes, witnessVotes = 2, 1

// votes is how many there are of the named sites.
func (s *Sites) votes(names []string) int {
	n := 0
	for _, name := range names {
		if name == s.Witness {
			n += witnessVotes
		} else {
			n += siteVotes
		}
	}
	return n
}

// voters lists all sites that vote.
func (s *Sites) voters() []string {
	all := slices.Clone(s.Names)
	if s.Witness != "" {
		all = append(all, s.Witness)
	}
	return all
}

// majority is how long a master waits until more than half of the votes have
// confirmed that it still is one.
func (s *Sites) majority(master string) float64 {
	all := s.voters()
	slices.SortFunc(all, func(a, b string) int { return cmp.Compare(s.rtt(master, a), s.rtt(master, b)) })
	for i := range all {
		if 2*s.votes(all[:i+1]) > s.votes(all) {
			return s.rtt(master, all[i])
		}
	}
	return math.Inf(1)
}

// Way is the latency that distance adds to an operation, for one site of the client and one of the
// record's master.
type Way struct {
	Client  string  `json:"client"`
	Master  string  `json:"master"`
	ReadMS  float64 `json:"read_ms"`
	WriteMS float64 `json:"write_ms"` // with the copies at the farthest sites that they may be at
}

// Loss describes the effect of losing a site.
type Loss struct {
	Site string `json:"site"`
	Left string `json:"left"`
}

// Spanning is one multi-site design with its cost.
type Spanning struct {
	Name       string   `json:"name"`
	Nodes      int      `json:"nodes"` // at all sites
	Type       string   `json:"type"`
	Copies     int      `json:"rf"` // of each cluster
	USDPerHour *float64 `json:"usd_per_hour"`
	// USDPerMonth is the whole bill, with traffic between the sites at the XDR price.
	USDPerMonth *float64 `json:"usd_per_month"`
	Ways        []Way    `json:"ways"`
	// Traffic between sites: at the peak, and in a month on average.
	BytesPerSec   float64 `json:"bytes_per_s"`
	BytesPerMonth float64 `json:"bytes_per_month"`
	Losses        []Loss  `json:"losses"`
	// Text describes the design's consistency and latency.
	Text []string `json:"text"`
	Why  string   `json:"why,omitempty"` // without nodes: what is missing
}

// Span plans the two ways to run at several sites: one cluster over all of them
// that is strongly consistent, and a cluster at each with links between them.
func Span(ctx context.Context, input Input, s *Sites) ([]Spanning, error) {
	one, err := spanOne(ctx, input, s)
	if err != nil {
		return nil, err
	}
	linked, err := spanLinked(ctx, input, s)
	return []Spanning{one, linked}, err
}

// answerWith plans with changed requirements.
func answerWith(ctx context.Context, input Input, out *Spanning, sites int, sets ...string) error {
	r := input.Requirements.Clone()
	if err := r.Set(sets...); err != nil {
		return err
	}
	input.Requirements = r
	p, err := Make(ctx, input)
	if err != nil {
		return err
	}
	best := p.Best()
	if best == nil {
		out.Why = p.Summary
		return nil
	}
	out.Nodes, out.Type, out.Copies, out.USDPerHour = best.Nodes*sites, best.Type, best.Copies, best.USDPerHour
	if best.USDPerHour != nil {
		usd := *best.USDPerHour * float64(sites)
		out.USDPerHour, out.USDPerMonth = &usd, &best.Cost.USDPerMonth
	}
	return nil
}

// spanOne is one cluster of which each site is a rack: a site may be lost.
func spanOne(ctx context.Context, input Input, s *Sites) (Spanning, error) {
	out, n := Spanning{Name: "one strong cluster", Text: []string{
		"Every read returns the latest write from any site. Reads and writes wait for round trips between sites.",
		"The plan assumes the same load from every site, with masters spread over all sites."}}, len(s.Names)
	var copies []string
	for _, c := range input.Requirements.Redundancy.Copies {
		if c > 1 {
			copies = append(copies, fmt.Sprint(c))
		}
	}
	if len(copies) == 0 {
		return out, errors.New("redundancy.replication-factor: want at least 2, to tolerate the loss of a site")
	}
	input.Requirements = input.Requirements.Clone()
	input.Requirements.Traffic.RacksAreRegions = true
	for i := range input.Requirements.Namespaces {
		input.Requirements.Namespaces[i].CommitAll = true // strong consistency requires it
	}
	err := answerWith(ctx, input, &out, 1, "redundancy.mode=sc", "redundancy.sites=1", "xdr.targets=0", fmt.Sprintf("redundancy.racks=%d", n), "redundancy.fail-racks=1",
		"redundancy.replication-factor="+strings.Join(copies, ","))
	if err != nil || out.Nodes == 0 {
		return out, err
	}
	far := min(out.Copies, n) - 1 // copies at other sites than the master's
	for _, client := range s.Names {
		for _, master := range s.Names {
			out.Ways = append(out.Ways, s.way(client, master, far))
		}
	}
	for _, site := range s.voters() {
		out.Losses = append(out.Losses, Loss{site, s.without(site, out.Copies)})
	}
	// Each write goes to the other replicas' sites, and most client operations go to a master at
	// another site.
	away := float64(n-1) / float64(n)
	out.traffic(input, func(d *demand, request float64) float64 {
		return (d.writeBytes+d.writes*request)*(float64(far)+away) + (d.readBytes+d.reads*request)*away
	})
	return out, nil
}

// way adds up the round trips of a read and a write.
func (s *Sites) way(client, master string, far int) Way {
	there, votes := s.rtt(client, master), s.majority(master)
	var others []float64
	for _, o := range s.Names {
		if o != master {
			others = append(others, s.rtt(master, o))
		}
	}
	slices.Sort(others)
	copies := 0.0
	if far > 0 {
		copies = others[len(others)-1]
	}
	return Way{client, master, (there + votes) * 1000, (there + max(votes, copies)) * 1000}
}

// without describes the effect of losing a site on a cluster that spans all sites.
func (s *Sites) without(site string, copies int) string {
	rest := slices.DeleteFunc(s.voters(), func(n string) bool { return n == site })
	all := s.votes(s.voters())
	switch have := s.votes(rest); {
	case 2*have < all:
		return "the cluster is unavailable, because it has no quorum"
	case 2*have == all:
		return "the cluster stays available only if the node with the casting vote is at another site; a witness at a third site removes this risk"
	case site == s.Witness:
		return "all data stays available, but a second failure may end the quorum"
	}
	most := (copies + len(s.Names) - 1) / len(s.Names) // copies at one site
	left := "a single replica"
	if copies-most > 1 {
		left = fmt.Sprintf("%d replicas", copies-most)
	}
	return "all data stays available, with " + left + " of some records until the rebuild ends"
}

// spanLinked is a whole cluster at each site, which sends its writes to the others.
func spanLinked(ctx context.Context, input Input, s *Sites) (Spanning, error) {
	out, n := Spanning{Name: "a cluster at each site, linked", Text: []string{
		"Each site reads and writes its own cluster, so the distance adds no latency.",
		"Other sites see a write after at least " + s.halves() + ". Concurrent writes to a record are resolved by last-write-wins."}}, len(s.Names)
	err := answerWith(ctx, input, &out, n, "redundancy.mode=ap", fmt.Sprintf("redundancy.sites=%d", n), fmt.Sprintf("xdr.targets=%d", n-1))
	if err != nil || out.Nodes == 0 {
		return out, err
	}
	for _, site := range s.Names {
		out.Losses = append(out.Losses, Loss{site, "the other clusters stay available, but lack the writes that were not yet shipped until the site returns"})
	}
	out.traffic(input, func(d *demand, _ float64) float64 { return d.linked.Bytes * float64(n-1) })
	return out, nil
}

// halves lists half of each round trip.
func (s *Sites) halves() string {
	var list []string
	for i, a := range s.Names {
		for _, b := range s.Names[i+1:] {
			list = append(list, fmt.Sprintf("%.3g ms (%s)", s.rtt(a, b)*500, pairText(a, b)))
		}
	}
	return strings.Join(list, ", ")
}

// traffic computes the peak and average traffic between sites.
func (out *Spanning) traffic(input Input, sum func(d *demand, request float64) float64) {
	mo := input.Model
	if mo == nil {
		mo = model.Priors()
	}
	r := input.Requirements.Clone()
	at := func(t *model.Triple) float64 { return t.P50 }
	peak := resolve(r, store.Store{}, at, r.Horizon)
	for i := range r.Namespaces {
		r.Namespaces[i].PeakFactor = model.Point(1)
	}
	mean := resolve(r, store.Store{}, at, r.Horizon)
	out.BytesPerSec = sum(&peak, mo.RequestBytes.P50)
	out.BytesPerMonth = sum(&mean, mo.RequestBytes.P50) * HoursPerMonth * 3600
}
