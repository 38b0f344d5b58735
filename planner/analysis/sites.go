package analysis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// Sites describes geographically distant sites and the round-trip times between them.
type Sites struct {
	Names   []string              // the sites that hold data, sorted
	Witness string                // a site that votes but holds no data, or empty
	RTT     map[[2]string]float64 // seconds, by both names in sorted order
}

// maxSites limits the number of sites, because each is a rack of the cluster.
const maxSites = 8

// NewSites builds sites from the round trips between them, in seconds. A key is "a-b", or "a/b" if
// a name contains a hyphen. Every pair must be present.
func NewSites(rtt map[string]float64, witness string) (*Sites, error) {
	s := &Sites{Witness: witness, RTT: map[[2]string]float64{}}
	for pair, seconds := range rtt {
		a, b, err := splitSitePair(pair)
		if err != nil {
			return nil, err
		}
		if s.RTT[sortedSitePair(a, b)] != 0 {
			return nil, fmt.Errorf("%s and %s: given twice", a, b)
		}
		s.RTT[sortedSitePair(a, b)] = seconds
		s.Names = append(s.Names, a, b)
	}

	slices.Sort(s.Names)
	s.Names = slices.Compact(s.Names)
	if witness != "" && !slices.Contains(s.Names, witness) {
		return nil, fmt.Errorf("no round-trip time is given for the witness %q", witness)
	}
	for i, a := range s.Names {
		for _, b := range s.Names[:i] {
			if s.RTT[sortedSitePair(a, b)] == 0 {
				return nil, fmt.Errorf("the round-trip time between %s and %s is missing", b, a)
			}
		}
	}

	// The witness needs its round trips, but holds no data.
	s.Names = slices.DeleteFunc(s.Names, func(n string) bool { return n == witness })
	if len(s.Names) < 2 || len(s.Names) > maxSites {
		return nil, fmt.Errorf("the number of sites that hold data is %d, want 2 to %d", len(s.Names), maxSites)
	}
	return s, nil
}

// splitSitePair returns the two names of a pair.
func splitSitePair(pair string) (a, b string, err error) {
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

func sortedSitePair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// rtt returns the round trip between two sites, or zero within one site.
func (s *Sites) rtt(a, b string) float64 { return s.RTT[sortedSitePair(a, b)] }

// votes returns the votes of the named sites. A site that holds data has several nodes, and so more votes than a witness.
func (s *Sites) votes(names ...string) int {
	if slices.Contains(names, s.Witness) {
		return 2*len(names) - 1
	}
	return 2 * len(names)
}

// voters lists all sites that vote.
func (s *Sites) voters() []string {
	all := slices.Clone(s.Names)
	if s.Witness != "" {
		all = append(all, s.Witness)
	}
	return all
}

// quorumDelay returns the time that a master waits until a quorum has confirmed its role.
func (s *Sites) quorumDelay(master string) float64 {
	all := s.voters()
	slices.SortFunc(all, func(a, b string) int { return cmp.Compare(s.rtt(master, a), s.rtt(master, b)) })
	for i := range all {
		if 2*s.votes(all[:i+1]...) > s.votes(all...) {
			return s.rtt(master, all[i])
		}
	}
	return math.Inf(1)
}

// PlanMultiSite returns the recommendations for two designs: one strongly consistent cluster that spans all sites, and one
// cluster at each site with XDR between them.
func PlanMultiSite(ctx context.Context, input plan.Input, s *Sites) ([]planfile.MultiSiteDesign, error) {
	input.ShareShapes()
	stretched, err := s.stretchCluster(ctx, input)
	if err != nil {
		return nil, err
	}
	linked, err := s.linkedClusters(ctx, input)
	return []planfile.MultiSiteDesign{stretched, linked}, err
}

// recommendDesign stores the recommendation for the input in d, and returns its planner. That is nil if there is none.
func recommendDesign(ctx context.Context, input plan.Input, d *planfile.MultiSiteDesign) (*plan.Planner, error) {
	rank := rankOptions(ctx, input)
	o := rank.best()
	if rank.err != nil || o.RuledOut {
		d.WhyInfeasible = o.whyRuledOut().String()
		return nil, rank.err
	}

	d.Nodes, d.Type, d.Copies = o.Servers, o.Type, o.Copies
	d.Storage, d.Compressed = o.Storage, o.Compressed
	d.USDPerMonth, d.DerivedPrice = o.USDPerMonth, o.DerivedPrice
	if o.USDPerHour != nil {
		d.USDPerHour = new(*o.USDPerHour * float64(input.Requirements.Redundancy.Sites))
	}
	d.Outcome = o.Obstacle.Outcome
	d.Text = slices.Insert(d.Text, 0, explain.DesignAction(&o.PlanOption))
	return o.planner, nil
}

// stretchCluster plans one cluster in which each site is a rack, and which tolerates the loss of a site.
func (s *Sites) stretchCluster(ctx context.Context, input plan.Input) (planfile.MultiSiteDesign, error) {
	out, n, r := explain.StretchedDesign(s.Witness), len(s.Names), input.CloneRequirements()
	copies := slices.DeleteFunc(slices.Clone(r.Redundancy.Copies), func(c int) bool { return c < 2 })
	if len(copies) == 0 {
		return out, errors.New("redundancy.replication-factor: want at least 2, to tolerate the loss of a site")
	}
	r.Redundancy.Copies, r.Traffic.RacksAreRegions = copies, true
	r.MarkStated(requirements.KeyCopies)
	r.Redundancy.Witness = requirements.NeverWitness // without a site for it
	if s.Witness != "" {
		r.Redundancy.Witness = requirements.AlwaysWitness
	}
	for i := range r.Namespaces {
		r.Namespaces[i].CommitAll = true // strong consistency requires it
	}
	if err := r.Set("redundancy.mode=sc", "redundancy.sites=1", "xdr.targets=0", fmt.Sprint("redundancy.racks=", n), "redundancy.fail-racks=1"); err != nil {
		return out, err
	}
	pl, err := recommendDesign(ctx, input, &out)
	if pl == nil {
		return out, err
	}

	remoteReplicas := min(out.Copies, n) - 1 // replicas outside the master's site
	for _, client := range s.Names {
		for _, master := range s.Names {
			out.PathLatencies = append(out.PathLatencies, s.pathLatency(client, master, remoteReplicas))
		}
	}
	for _, site := range s.voters() {
		out.Losses = append(out.Losses, planfile.SiteLoss{Site: site, RemainingService: s.siteLoss(site, out.Copies).String()})
	}

	layout := plan.Layout{Copies: out.Copies, Racks: n}
	setTraffic(&out, pl, func(d *plan.Demand) float64 { return d.PeakCrossZoneBytes(layout, pl.Model.MessageOverheadBytes.P50) })
	return out, nil
}

// pathLatency adds up the round trips of a read and a write from a client's site to a master's. remoteReplicas is the number of
// replicas outside the master's site. A write waits for the quorum and for the replicas at the same time, and a
// replica may be at the most distant site.
func (s *Sites) pathLatency(client, master string, remoteReplicas int) planfile.PathLatency {
	toMaster, quorumWait := s.rtt(client, master), s.quorumDelay(master)
	replicaWait := 0.0
	if remoteReplicas > 0 {
		for _, other := range s.Names {
			replicaWait = max(replicaWait, s.rtt(master, other))
		}
	}
	return planfile.PathLatency{Client: client, Master: master, ReadMS: (toMaster + quorumWait) * 1000,
		WriteMS: (toMaster + max(quorumWait, replicaWait)) * 1000}
}

// linkedClusters plans one cluster at each site, which ships its writes to the others.
func (s *Sites) linkedClusters(ctx context.Context, input plan.Input) (planfile.MultiSiteDesign, error) {
	out, n := explain.XDRDesign(s.Names, s.RTT), len(s.Names)
	if err := input.CloneRequirements().Set("redundancy.mode=ap", fmt.Sprint("redundancy.sites=", n), fmt.Sprint("xdr.targets=", n-1)); err != nil {
		return out, err
	}
	pl, err := recommendDesign(ctx, input, &out)
	if pl == nil {
		return out, err
	}

	for _, site := range s.Names {
		out.Losses = append(out.Losses, planfile.SiteLoss{Site: site, RemainingService: explain.XDRSiteLossText})
	}
	setTraffic(&out, pl, func(d *plan.Demand) float64 { return d.XDRCost.Bytes * float64(n-1) })
	return out, nil
}

// setTraffic sets the peak and the average traffic between sites. bytesPerSec returns the traffic of a demand.
func setTraffic(out *planfile.MultiSiteDesign, pl *plan.Planner, bytesPerSec func(*plan.Demand) float64) {
	average := pl.Variant(func(r *requirements.Requirements) {
		for i := range r.Namespaces {
			r.Namespaces[i].PeakFactor = model.Exact(1)
		}
	})
	out.BytesPerSec = bytesPerSec(&pl.MedianDemand)
	out.BytesPerMonth = bytesPerSec(&average.MedianDemand) * planfile.HoursPerMonth * 3600
}

// siteLoss returns the effect of losing a site on a cluster that spans all sites.
func (s *Sites) siteLoss(site string, copies int) explain.SiteLoss {
	all := s.votes(s.voters()...)
	return explain.SiteLoss{Votes: all, VotesLeft: all - s.votes(site), Witness: site == s.Witness, Copies: copies, Sites: len(s.Names)}
}
