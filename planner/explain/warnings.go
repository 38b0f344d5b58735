package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// Warnings returns the warnings about the requirements, the catalogs and the recommended candidate,
// which is nil if there is none.
func Warnings(pl *plan.Planner, best *plan.Candidate) planfile.NoteList {
	list := planfile.Notes(planfile.CodeRequirements, pl.Req.Warnings...)

	if p := pl.Req.Probability; p < 0.5 && !pl.Req.IsAssumed(nil, "probability") {
		list.Addf(planfile.CodeLowProbability,
			"probability is %s, but a cluster must also meet the requirements with every input at its median, "+
				"so a smaller one that reaches this probability may be rejected", display.Probability(p))
	}
	if !pl.Model.HasBatchCosts() && !pl.UsesStatedCPU() {
		list.Addf(planfile.CodeNoBatchCost, "the model has no cost per batch, so connections and pipeline have no effect; "+
			"clients without pipelining may need several times the planned CPU; run size or fit again")
	}

	list = append(list, observationWarnings(pl)...)
	if pl.EvictedShare > 0.005 {
		list.Addf(planfile.CodeFullCache, "today's cache evicts %s of the stated data, and the plan is for the rest; "+
			"set today.evicting=false to hold all", display.Percent(pl.EvictedShare))
	} else if cacheMayBeTooSmall(&pl.CurrentCluster) && pl.Req.Targets.HitRatio == 0 {
		list.Addf(planfile.CodeFullCache, "today's cache is full and evicts keys: "+
			"the plan is sized for the keys that were present, not for all that clients request; raise records to evict less")
	}

	for i := range pl.CatalogTypes {
		n := planfile.Note{Code: planfile.CodeCatalog, Text: pl.CatalogTypes[i].Warning}
		if n.Text != "" && !slices.Contains(list, n) {
			list = append(list, n)
		}
	}
	list = slices.Concat(list, stalePriceWarnings(pl, best), hotKeyWarnings(pl, best))
	if best == nil {
		return list
	}

	offer := best.Offer()
	offer.CPUBound = offer.CPUBound && !pl.UsesStatedCPU() // no estimate of I/O threads applies
	list = slices.Concat(list,
		regionWarnings(pl, best),
		planfile.Notes(planfile.CodeStore, deploymentOf(pl, best).Warnings...),
		planfile.Notes(planfile.CodeStore, serviceCaveats(pl.Store, offer)...),
		commandWarnings(pl),
		connectionWarnings(pl),
		fsyncWarnings(pl, best),
		readCacheWarnings(pl, best),
		serviceWarnings(pl, best),
		migrationWarnings(pl, best))

	t := best.MachineType
	shipped := catalog.ShippedRegion(t.Provider)
	if t.Volume != nil && t.Region != "" && t.Region != shipped {
		list.Addf(planfile.CodeCatalog, "the %s disks have the prices of %s, not of %s", t.Volume.Disk.Name, shipped, t.Region)
	}
	return list
}

// readCacheWarnings warns if servers are added for their drives' speed, although the records would fit in today's memory.
func readCacheWarnings(pl *plan.Planner, best *plan.Candidate) (list planfile.NoteList) {
	d, servers := &pl.MedianDemand, pl.CurrentCluster.Servers
	if pl.CurrentType == nil || best.Layout.Nodes <= servers || d.Reads <= d.Writes {
		return nil
	}

	_, bottleneck, _ := best.Loads.Worst()
	addsDrives := slices.ContainsFunc(pl.Req.Servers, func(s catalog.Server) bool {
		return s.UpgradedDrives > 0 && s.Name == best.MachineType.Name
	})
	isDriveBound := addsDrives || bottleneck == planfile.DeviceIOPS || bottleneck == planfile.DeviceBandwidth
	fitsInMemory := d.FlashStoredBytes*float64(best.Layout.Copies) < pl.UsableMemory(pl.CurrentType)*float64(servers)
	if isDriveBound && fitsInMemory {
		list.Addf(planfile.CodeStore, "the plan charges every read to a drive, but the records would fit in today's memory; "+
			"if a cache serves the reads, plan with --set storage=dram")
	}
	return list
}

// hotKeyWarnings warns if one key takes much of today's type of server, or else of the recommended one. best may be nil.
func hotKeyWarnings(pl *plan.Planner, best *plan.Candidate) (list planfile.NoteList) {
	// notable is a share of the resource that is available to the key. The CPU estimates are wide enough for such a
	// load to decide the server count.
	const notable = 0.2
	t := pl.CurrentType
	switch {
	case t != nil:
	case best != nil:
		t = best.MachineType
	case len(pl.Types) > 0:
		t = &pl.Types[0]
	default:
		return nil
	}

	if rate, resource, use := pl.HottestKeyLoad(t); use > notable {
		load := ""
		if pl.Req.KnowsRates() {
			load = ", with " + display.Thousands(rate) + " operations/s,"
		}
		list.Addf(planfile.CodeHotKey, "the hottest key alone%s takes %s of the %s available to it on %s; "+
			"more servers do not divide that load, so cache the key in the clients or split it",
			load, display.Percent(use), resource.Name(), t.Name)
	}
	return list
}

// regionWarnings warns if the recommendation, or else today's cluster, lacks a price in the required region.
func regionWarnings(pl *plan.Planner, best *plan.Candidate) planfile.NoteList {
	for _, t := range []*catalog.MachineType{best.MachineType, pl.CurrentType} {
		if t != nil && t.RegionWarning(pl.Req.Region) != "" {
			return planfile.Notes(planfile.CodeCatalog, t.RegionWarning(pl.Req.Region))
		}
	}
	return nil
}

// UntestedNotes lists the parts of the plan that verify does not test. best may be nil.
func UntestedNotes(pl *plan.Planner, best *plan.Candidate) planfile.NoteList {
	list := planfile.Notes(planfile.CodeStore, unverifiableParts(pl)...)
	if best != nil {
		list = append(list, planfile.Notes(planfile.CodeStore, serialBottleneckNotes(pl, best)...)...)
		if io := pl.ServiceThreads(best.MachineType); io != nil && io.Threads > 1 {
			list.Addf(planfile.CodeStore,
				"the gain from %s's I/O threads follows the vendor's best cases; size and verify run one thread", best.MachineType.Service)
		}
	}

	if tested := pl.Store.Traits().Limits.TestedRecords; best != nil && tested > 0 {
		records := pl.MedianDemand.Records * float64(best.Layout.Copies) / float64(best.Layout.Nodes)
		if records > tested {
			list.Addf(planfile.CodeNodeSize, "each server holds %s records, but the largest test had %s",
				display.LargeCount(records), display.LargeCount(tested))
		}
	}

	if sites := pl.Req.Redundancy.Sites; sites > 1 {
		list.Addf(planfile.CodeSites,
			"each of the %d sites runs the planned cluster with all data, replicated by XDR; verify does not test this", sites)
	}
	if pl.Req.UsesXDR() {
		list.Addf(planfile.CodeXDR, "%s", describeXDRCost(pl))
	}

	if limit := pl.Store.Traits().Limits.Nodes; best != nil && limit > 0 && best.Layout.Nodes > limit {
		list.Addf(planfile.CodeClusterSize,
			"%d servers exceed %s's limit of %d per cluster, and not every smaller server count was evaluated; verify does not test this",
			best.Layout.Nodes, pl.Store.ID().Title(), limit)
	}
	return list
}

// describeXDRCost describes the network traffic and CPU time of XDR.
func describeXDRCost(pl *plan.Planner) string {
	need, link := pl.XDRBandwidth()
	text := fmt.Sprintf("XDR to %s ships %.3g MB/s at the peak", display.Plural(plan.XDRTargets(pl.Req), "cluster"), need/1e6)
	if link > need {
		text += fmt.Sprintf(", %s of the link", display.Percent(need/link))
		if outage := pl.Req.XDR.Outage.P50; outage > 0 {
			text += fmt.Sprintf("; after an outage of %s it catches up in %s",
				display.Seconds(outage), display.Seconds(outage*need/(link-need)))
		}
	}
	cores := func(us float64) float64 { return us * 1e-6 * pl.Model.CPUScalingError.P50 }
	return text + fmt.Sprintf("; it needs %.2g cores in this cluster, which are included, and %.2g in each target cluster before replication (measured by hack/figures.sh links); verify does not test XDR",
		cores(pl.MedianDemand.XDRTargets*pl.MedianDemand.XDRCost.SendCPU), cores(pl.MedianDemand.XDRCost.ReceiveCPU))
}

// ProbabilityConditions says what the plan's probabilities assume, and which errors they include.
func ProbabilityConditions(pl *plan.Planner) string {
	r, mo := pl.Req, pl.Model
	clients := "clients that batch as in the model's runs"
	if mo.HasBatchCosts() {
		clients = fmt.Sprintf("%s, a pipeline depth of %v", CountWithNoun(formatConnectionCount(r.Connections), "connections per server"), r.PipelineDepth)
	}
	scaling := "linear scaling"
	if mo.ScalabilityMaxNodes > 0 {
		scaling = "the measured scaling"
	}
	var known []string
	for _, e := range []struct {
		name   string
		factor model.Estimate
	}{{"CPU time", pl.Errors.CPU}, {"p99", pl.Errors.Latency}, {"memory", pl.Errors.Memory}} {
		if e.factor.Uncertain() {
			known = append(known, display.Percent(e.factor.P90-1)+" in "+e.name)
		}
	}
	included := ""
	if len(known) > 0 {
		included = " and the model's measured error (" + strings.Join(known, ", ") + ")"
	}
	if !pl.Errors.CPU.Uncertain() {
		included += "; the model's error in CPU time was not measured"
	}
	text := fmt.Sprintf("The probability is conditional on the stated load, %s and %s. It covers the ranges of the inputs%s.",
		clients, scaling, included)
	if r.StatesCPU() {
		text = "The probability is conditional on today's stated use and " + scaling + ". It covers the ranges of the inputs."
	}
	if !r.KnowsRates() || !r.KnowsData() {
		text += " It does not cover the parts of the load that are unknown."
	}
	if pl.AssumesRoundTrip() {
		text += " Between zones, the p99 targets were evaluated with " + assumedRoundTripText + "."
	}
	return text
}

// formatConnectionCount formats a number of connections, or its range, without an exponent.
func formatConnectionCount(t model.Estimate) string {
	if t.Uncertain() {
		return fmt.Sprintf("[%.0f, %.0f, %.0f]", t.P10, t.P50, t.P90)
	}
	return fmt.Sprintf("%.0f", t.P50)
}
