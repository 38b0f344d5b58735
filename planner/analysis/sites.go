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
	"headroom/planner/store/registry"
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

// A site that holds data has several nodes and therefore more votes than a witness.
const siteVotes, witnessVotes = 2, 1

// totalVotes returns the total votes of the named sites.
func (s *Sites) totalVotes(names []string) int {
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

// quorumDelay returns the time that a master waits until a quorum has confirmed its role.
func (s *Sites) quorumDelay(master string) float64 {
	all := s.voters()
	slices.SortFunc(all, func(a, b string) int { return cmp.Compare(s.rtt(master, a), s.rtt(master, b)) })
	for i := range all {
		if 2*s.totalVotes(all[:i+1]) > s.totalVotes(all) {
			return s.rtt(master, all[i])
		}
	}
	return math.Inf(1)
}

// PlanMultiSite plans two designs for several sites: one strongly consistent cluster that spans them all,
// and one cluster at each site with XDR between them.
func PlanMultiSite(ctx context.Context, input plan.Input, s *Sites) ([]planfile.MultiSiteDesign, error) {
	input.ShareShapes()
	one, err := planStretchCluster(ctx, input, s)
	if err != nil {
		return nil, err
	}
	linked, err := planXDRClusters(ctx, input, s)
	return []planfile.MultiSiteDesign{one, linked}, err
}

// planDesign plans with changed requirements and stores the recommendation in out.
func planDesign(ctx context.Context, input plan.Input, out *planfile.MultiSiteDesign, sites int, sets ...string) error {
	if err := input.CloneRequirements().Set(sets...); err != nil {
		return err
	}
	input, err := ChooseStorage(ctx, input)
	if err != nil {
		return err
	}
	p, err := MakePlan(ctx, input)
	if err != nil {
		return err
	}
	if len(p.Options) == 0 {
		out.WhyInfeasible = p.Summary()
		return nil
	}

	best := &p.Options[0]
	out.Nodes = best.Servers
	out.Type = best.Type
	out.Copies = best.Copies
	out.Storage, out.Compressed = best.Storage, best.Compressed
	out.USDPerMonth, out.DerivedPrice = best.USDPerMonth, best.DerivedPrice
	if best.USDPerHour != nil {
		out.USDPerHour = new(*best.USDPerHour * float64(sites))
	}

	out.Outcome = best.Obstacle.Outcome
	if best.LacksMargin {
		out.Text = slices.Insert(out.Text, 0, explain.CurrentSufficiencyText(p))
	}
	return nil
}

// planStretchCluster plans one cluster in which each site is a rack, and which tolerates the loss of a site.
func planStretchCluster(ctx context.Context, input plan.Input, s *Sites) (planfile.MultiSiteDesign, error) {
	out, n := explain.StretchedDesign(), len(s.Names)
	var copies []string
	for _, c := range input.Requirements.Redundancy.Copies {
		if c > 1 {
			copies = append(copies, fmt.Sprint(c))
		}
	}
	if len(copies) == 0 {
		return out, errors.New("redundancy.replication-factor: want at least 2, to tolerate the loss of a site")
	}
	input.CloneRequirements().Traffic.RacksAreRegions = true
	input.Requirements.Redundancy.Witness = requirements.NeverWitness // without a site for it
	if s.Witness != "" {
		input.Requirements.Redundancy.Witness = requirements.AlwaysWitness
		out.Text = append(out.Text, explain.WitnessNode(s.Witness))
	}
	for i := range input.Requirements.Namespaces {
		input.Requirements.Namespaces[i].CommitAll = true // strong consistency requires it
	}

	err := planDesign(ctx, input, &out, 1, "redundancy.mode=sc", "redundancy.sites=1", "xdr.targets=0",
		fmt.Sprintf("redundancy.racks=%d", n), "redundancy.fail-racks=1",
		"redundancy.replication-factor="+strings.Join(copies, ","))
	if err != nil || out.Nodes == 0 {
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

	// Each write goes to the other replicas' sites, and most client operations go to a master at
	// another site.
	remoteShare := float64(n-1) / float64(n)
	setTraffic(&out, input, func(d *plan.Demand, request float64) float64 {
		return (d.WriteBytes+d.Writes*request)*(float64(remoteReplicas)+remoteShare) + (d.ReadBytes+d.Reads*request)*remoteShare
	})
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

// planXDRClusters plans one cluster at each site, which ships its writes to the others.
func planXDRClusters(ctx context.Context, input plan.Input, s *Sites) (planfile.MultiSiteDesign, error) {
	out, n := explain.XDRDesign(s.Names, s.RTT), len(s.Names)
	err := planDesign(ctx, input, &out, n, "redundancy.mode=ap", fmt.Sprintf("redundancy.sites=%d", n), fmt.Sprintf("xdr.targets=%d", n-1))
	if err != nil || out.Nodes == 0 {
		return out, err
	}
	for _, site := range s.Names {
		out.Losses = append(out.Losses, planfile.SiteLoss{Site: site, RemainingService: explain.XDRSiteLossText})
	}
	setTraffic(&out, input, func(d *plan.Demand, _ float64) float64 { return d.XDRCost.Bytes * float64(n-1) })
	return out, nil
}

// setTraffic computes the peak and average traffic between sites. sum returns the bytes per second between sites for
// a demand. Its parameter request is the network overhead of one message in bytes.
func setTraffic(out *planfile.MultiSiteDesign, input plan.Input, sum func(d *plan.Demand, request float64) float64) {
	s, _ := registry.Open(model.StoreID{}) // the default store exists
	mo := cmp.Or(input.Model, s.Defaults())
	r := input.Requirements.Clone()
	peak := plan.ResolveDemand(r, s, plan.P50, r.HorizonMonths)
	for i := range r.Namespaces {
		r.Namespaces[i].PeakFactor = model.Exact(1)
	}
	mean := plan.ResolveDemand(r, s, plan.P50, r.HorizonMonths)
	out.BytesPerSec = sum(&peak, mo.MessageOverheadBytes.P50)
	out.BytesPerMonth = sum(&mean, mo.MessageOverheadBytes.P50) * planfile.HoursPerMonth * 3600
}

// siteLoss returns the effect of losing a site on a cluster that spans all sites.
func (s *Sites) siteLoss(site string, copies int) explain.SiteLoss {
	all := s.totalVotes(s.voters())
	return explain.SiteLoss{
		Votes:     all,
		VotesLeft: all - s.totalVotes([]string{site}),
		Witness:   site == s.Witness,
		Copies:    copies,
		Sites:     len(s.Names),
	}
}
