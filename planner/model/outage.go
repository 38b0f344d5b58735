package model

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// DownProbability holds the probabilities that a given node, and a given rack, is down. Nodes and racks fail independently.
type DownProbability struct{ Node, Rack float64 }

// Risk is the probability of a combination of failures, with its partial derivatives with respect to the fields of
// DownProbability.
type Risk struct{ P, NodeDerivative, RackDerivative float64 }

// Rate returns how often the combination of failures occurs, given the failure rates of one node and of one rack.
func (r Risk) Rate(node, rack float64) float64 { return node*r.NodeDerivative + rack*r.RackDerivative }

// AllDownRisk returns the risk that every node of a group is down. The group is spread evenly over the racks.
func (d DownProbability) AllDownRisk(nodes, racks int) Risk {
	racks = d.countFailureDomains(nodes, racks)
	all := Risk{P: 1}
	for i := range racks {
		inRack := (nodes + i) / racks // the last racks get the remainder

		// The nodes of a rack are all down if the rack is down, or if each has failed by itself.
		// The derivatives follow from the product rule.
		p, slope := powerAndSlope(d.Node, inRack)
		rack := Risk{P: d.Rack + (1-d.Rack)*p, NodeDerivative: (1 - d.Rack) * slope, RackDerivative: 1 - p}
		all = Risk{
			P:              all.P * rack.P,
			NodeDerivative: all.NodeDerivative*rack.P + all.P*rack.NodeDerivative,
			RackDerivative: all.RackDerivative*rack.P + all.P*rack.RackDerivative,
		}
	}
	return all
}

// countFailureDomains returns the number of racks that a group of nodes occupies, or 1 if racks never fail.
func (d DownProbability) countFailureDomains(nodes, racks int) int {
	if d.Rack == 0 {
		return 1
	}
	return max(min(nodes, racks), 1)
}

// MaxVoters is the largest number of nodes that vote in a strong-consistency namespace.
const MaxVoters = 9

// QuorumLossProbability returns the probability that a cluster has no quorum. That is the case if most voters are
// down, or if half are down and one of those has the casting vote. The voters are spread evenly over the racks,
// and each witness is a further voter in a rack of its own.
func (d DownProbability) QuorumLossProbability(nodes, racks, witnesses int) float64 {
	voters := min(nodes+witnesses, MaxVoters)
	racks = d.countFailureDomains(voters-witnesses, racks)
	down := [MaxVoters + 1]float64{1} // the distribution of the number of voters that are down
	for i := range racks + witnesses {
		size := 1
		if i < racks {
			size = (voters - witnesses + i) / racks
		}

		// Add the voters of this rack one at a time, assuming that the rack is up.
		before := down
		for range size {
			for f := voters; f > 0; f-- {
				down[f] = down[f]*(1-d.Node) + down[f-1]*d.Node
			}
			down[0] *= 1 - d.Node
		}

		// Mix in the case that the rack is down, with all of its voters.
		for f := range down {
			down[f] *= 1 - d.Rack
			if f >= size {
				down[f] += d.Rack * before[f-size]
			}
		}
	}

	sum := 0.0
	for _, p := range down[voters/2+1:] {
		sum += p
	}
	if voters%2 == 0 {
		sum += down[voters/2] / 2 // the casting vote is down in half of these cases
	}
	return sum
}

// CutSet is the size of a set of racks and further nodes whose joint failure causes an outage.
type CutSet struct {
	Racks, Nodes int
	Count        int // the number of different sets of this size
}

// CutSets lists the combinations of failures that cause an outage, by size.
type CutSets []CutSet

// Add counts one more set of the given size.
func (c *CutSets) Add(racks, nodes int) {
	for i := range *c {
		if set := &(*c)[i]; set.Racks == racks && set.Nodes == nodes {
			set.Count++
			return
		}
	}
	*c = append(*c, CutSet{Racks: racks, Nodes: nodes, Count: 1})
}

// AnyCutSetRisk returns the risk that any of the cut sets is down. It is the union bound, which is tight if outages are rare.
func (d DownProbability) AnyCutSetRisk(sets CutSets) (r Risk) {
	for _, set := range sets {
		count := float64(set.Count)
		nodes, byNode := powerAndSlope(d.Node, set.Nodes)
		racks, byRack := powerAndSlope(d.Rack, set.Racks)
		r.P += count * nodes * racks
		r.NodeDerivative += count * byNode * racks
		r.RackDerivative += count * nodes * byRack
	}
	return r
}

// maxRacksPerCutSet limits the racks of one replica set whose subsets RackCutSets enumerates. Replicas in further racks are
// ignored, which overstates a risk that is negligible.
const maxRacksPerCutSet = 5

// RackCutSets returns the combinations of failures that include a rack and destroy one of the replica sets. Each replica
// set must be sorted. Node i is in rack i modulo racks.
func RackCutSets[N int | uint16](replicaSets [][]N, racks int) (cuts CutSets) {
	seen := map[string]bool{}
	var key []byte
	var used []int
	for _, set := range replicaSets {
		used = used[:0]
		for _, node := range set {
			used = append(used, int(node)%racks)
		}
		slices.Sort(used)
		used = slices.Compact(used)
		used = used[:min(len(used), maxRacksPerCutSet)]

		for failed := uint(1); failed < 1<<len(used); failed++ { // a bit for each rack in used
			// key identifies the cut set, which counts once even if it destroys several replica sets. The key lists
			// the failed racks as negative numbers, and then the replicas in the other racks.
			key = key[:0]
			for i, rack := range used {
				if failed>>i&1 == 1 {
					key = binary.AppendVarint(key, int64(-1-rack))
				}
			}
			nodes := 0
			for _, node := range set {
				if i := slices.Index(used, int(node)%racks); i >= 0 && failed>>i&1 == 0 {
					key = binary.AppendVarint(key, int64(node))
					nodes++
				}
			}
			if !seen[string(key)] {
				seen[string(key)] = true
				cuts.Add(bits.OnesCount(failed), nodes)
			}
		}
	}
	return cuts
}

// powerAndSlope returns the nth power of a probability, and its derivative.
func powerAndSlope(p float64, n int) (power, slope float64) {
	const negligible = 1e-60 // far below any target; stopping there also avoids slow subnormal numbers
	power = 1
	for range n {
		if power < negligible {
			return 0, 0
		}
		power, slope = power*p, power
	}
	return power, slope * float64(n)
}
