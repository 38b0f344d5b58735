package plan

import (
	"math"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
)

// MaxDemandFactor is the largest multiple of the demand that is tried.
const MaxDemandFactor = 1e6

// Scaled returns the demand with data and rates multiplied.
func (d Demand) Scaled(data, rates float64) Demand {
	for _, v := range []*float64{
		&d.deadRecordScale, &d.Records, &d.IndexBytes, &d.MemoryBytes, &d.FlashStoredBytes, &d.BodyBytes, &d.flashRecords, &d.flashPages,
		&d.tableKeys, &d.expiringKeys, &d.FlashIndex, &d.recompressTime, &d.compressedBody,
		&d.LargestRecords, &d.LargestMemoryBytes, &d.flashEntries, &d.loggedMemoryBytes, &d.logStoredBytes,
	} {
		*v *= data
	}
	for _, v := range []*float64{
		&d.indexedReads, &d.indexedWrites, &d.averageIndexedWrites, &d.compressCores, &d.decompressCores,
		&d.Reads, &d.Writes, &d.ReadBytes, &d.WriteBytes, &d.FlashReads, &d.flashWrites, &d.FlashReadPagesPerSec,
		&d.FlashWriteBytesPerSec, &d.averageFlashWrites, &d.SyncWrites, &d.XDRCost.SendCPU, &d.XDRCost.ReceiveCPU, &d.XDRCost.Bytes,
		&d.commandReadCores, &d.commandWriteCores, &d.extraReads, &d.extraWrites, &d.Renewals,
		&d.averageSyncWrites, &d.logBytesPerSec, &d.LogSyncWrites, &d.expiryDeletes, &d.flashChanges,
	} {
		*v *= rates
	}
	d.StatedLoad.add(d.StatedLoad, rates-1) // multiplies the load by rates
	d.peakTraffic.add(d.peakTraffic, rates-1)
	return d
}

// HottestKeyLoad returns the operations per second of the most popular key, and the largest share of a capacity that
// they alone take on a server of type t.
func (pl *Planner) HottestKeyLoad(t *catalog.MachineType) (rate float64, resource planfile.Resource, use float64) {
	// Evaluate a single server that has almost no data, and only the load of that key.
	d := pl.MedianDemand.Scaled(1/MaxDemandFactor, pl.MedianDemand.hottestKeyShare)
	d.hottestKeyShare = 1

	var l Loads
	EvaluateStates(pl.Shapes.Of(pl.LayoutOn(t, Layout{Nodes: 1, Copies: 1, Racks: 1})), &d, new(pl.MedianMachine(t)), &l)
	for _, r := range []planfile.Resource{planfile.CPU, planfile.Network, planfile.DeviceIOPS, planfile.DeviceBandwidth} {
		if share := l.Highest(r) * pl.LimitOf(t, r); share > use {
			resource, use = r, share
		}
	}
	return d.Reads + d.Writes, resource, use
}

// scaled returns a planner whose demand is multiplied as in Demand.Scaled, at the medians and in every sample.
func (pl *Planner) scaled(data, rates float64) *Planner {
	w := *pl
	w.MedianDemand = pl.MedianDemand.Scaled(data, rates)
	w.Samples = &Samples{Demands: newSampled(pl.Samples.Demands.Len(), func(i int, d *Demand) {
		*d = pl.Samples.Demands.At(i).Scaled(data, rates)
	})}
	return &w
}

// LikeliestOverload returns the state and resource that exceed their limit in most samples, at a multiple of the demand.
func (pl *Planner) LikeliestOverload(s *Shape, machines Machines, factor float64) (planfile.State, planfile.Resource) {
	_, over := new(probabilitySampler).sample(pl.scaled(factor, factor), s, 1, machines, 0)
	return mostFrequentOverload(&over)
}

// MaxFeasibleFactor returns the largest multiple of the demand with which a shape is feasible, or +Inf beyond MaxDemandFactor.
// data and rates select what is multiplied: 1 scales the data size or the request rates, and 0 leaves them unchanged.
func (pl *Planner) MaxFeasibleFactor(s *Shape, k *Machine, machines Machines, data, rates float64) float64 {
	fits := func(factor float64) bool {
		return pl.scaled(math.Pow(factor, data), math.Pow(factor, rates)).meetsRequirements(s, k, machines)
	}

	// Most factors are small, so the range grows from 1.
	low, high := 1/MaxDemandFactor, 1.0
	for ; fits(high); low, high = high, 4*high {
		if 4*high > MaxDemandFactor {
			return math.Inf(1)
		}
	}
	largest, _ := Bisect(low, high, 20, fits)
	return largest
}

// meetsRequirements reports whether a shape is feasible on the median machine k, and in the required share of the samples.
func (pl *Planner) meetsRequirements(s *Shape, k *Machine, machines Machines) bool {
	var l Loads
	evaluateLimits(s, 1, &pl.MedianDemand, k, &l)
	if !l.Feasible() {
		return false
	}
	p, _ := newSearchState().probability(pl, s, 1, machines)
	return p >= pl.Req.Probability
}

// Bisect returns the ends of the interval in which ok turns false. It halves the range from low to high the given number
// of times, on a logarithmic scale, so that small and large results have the same relative precision. Both results are
// +Inf if ok still holds at high, and the first is zero if ok does not hold at low.
func Bisect(low, high float64, rounds int, ok func(float64) bool) (last, beyond float64) {
	switch {
	case !ok(low):
		return 0, low
	case ok(high):
		return math.Inf(1), math.Inf(1)
	}
	for range rounds {
		if mid := math.Sqrt(low * high); ok(mid) {
			low = mid
		} else {
			high = mid
		}
	}
	return low, high
}

// IsFeasibleWithNodes reports whether c is feasible with the given node count, which it stores in c.
func (pl *Planner) IsFeasibleWithNodes(c *Candidate, nodes int) bool {
	c.Layout.Nodes = nodes
	return pl.tryLayout(c, newSearchState()).passes()
}

// Expand finds the fewest nodes with which c is feasible. It starts from c's current node count, because growth never reduces
// the nodes needed. If no count is feasible, c keeps its current count.
func (pl *Planner) Expand(c *Candidate) {
	before := c.Layout.Nodes
	n, found := pl.fewestFeasibleNodes(c, before, pl.maxNodes(c, before))
	c.Feasible, c.Layout.Nodes = found, max(n, before)
}

// fewestFeasibleNodes returns the fewest nodes from first to last with which c is feasible. It changes c.
func (pl *Planner) fewestFeasibleNodes(c *Candidate, first, last int) (n int, found bool) {
	// An even placement gives a lower bound cheaply. The search with real placements starts at that bound.
	state := newScreeningState()
	for _, try := range []func(*Candidate, *searchState) attempt{pl.tryEvenPlacementSampled, pl.tryLayout} {
		first, found = fewestPassingNodes(first, exactSearchLimit(first), last, c.Layout.NodeIncrement(), func(n int) bool {
			c.Layout.Nodes, state.lossFactor = n, initialLossFactor
			return try(c, state).passes()
		})
		if !found {
			break
		}
	}
	return first, found
}

// FewestNodesBelow returns the fewest nodes of a type that are feasible, if the cluster that is one step smaller than l is.
func (pl *Planner) FewestNodesBelow(t *catalog.MachineType, l Layout) (n int, found bool) {
	c := pl.NewCandidate(t, l)
	c.Layout = l
	first, _ := pl.MinNodes(l)
	last := l.Nodes - l.NodeIncrement()
	if last < first || !pl.IsFeasibleWithNodes(c, last) {
		return 0, false
	}
	return pl.fewestFeasibleNodes(c, first, last)
}
