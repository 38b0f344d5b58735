package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/display"
)

// UnderstoodUse says how the stated use of today's cluster was read.
func UnderstoodUse(pl *plan.Planner) []string {
	r, today := pl.Req, &pl.CurrentCluster
	isStated := today.StatedCPU+today.StatedNetwork != "" || r.UsedMemoryShare > 0
	if !isStated || !today.CanBePlanned() {
		return nil
	}

	var text sentences
	c := pl.ResolveCurrentCluster(r)
	n, part := c.Parts()
	if use, err := requirements.ParseCPU(today.StatedCPU); err == nil {
		meaning := "the main thread"
		if c.Shape.ShardShare == 0 {
			meaning = "all vCPUs"
		} else if use.Scale == requirements.ShareOfCapacity {
			meaning += " (EngineCPUUtilization; add 'host' for CPUUtilization)"
		}
		text.addf("CPU: %s of %s, on the busiest of %s.", display.Percent(today.CPUUsed/c.CPUCapacity()), meaning, display.Plural(n, part))
	}

	rate, link := today.NetworkUsed*float64(max(today.Processes, 1)), c.Machine.NetworkBytesPerSec
	text.addIf(today.StatedNetwork != "", "Network: %s on the busiest server, %s of its sustained %s.",
		formatLinkRate(rate), display.Percent(rate/link), formatLinkRate(link))
	hot := r.Namespaces[0].Observed.HotShardShare
	text.addIf(hot > 0, "%s of all load stays on one %s, as with a hot key.", display.Percent(hot), part)
	text.addIf(r.UsedMemoryShare > 0, "Memory: %s of each server, or %s without replicas.",
		display.Percent(r.UsedMemoryShare), display.Bytes(r.UsedMemory))
	return text
}

func formatLinkRate(bytesPerSec float64) string { return display.Number(bytesPerSec*8/1e6) + " Mb/s" }

// unknownPhrases holds the name of each unknown part of the load, and the format of a value.
var unknownPhrases = map[planfile.UnknownInput]struct {
	name, unit string
	format     func(float64) string
}{
	planfile.UnknownCPU:     {"CPU use", "CPU today", display.Percent},
	planfile.UnknownNetwork: {"network use", "per server today", func(v float64) string { return formatLinkRate(roundDown(8*v) / 8) }},
	planfile.UnknownData:    {"data size", "of data", display.Bytes},
	planfile.UnknownReads:   {"read rate", "reads/s", formatRateLimit},
	planfile.UnknownWrites:  {"write rate", "writes/s", formatRateLimit},
}

func formatRateLimit(v float64) string { return display.LargeCount(roundDown(v)) }

// roundDown rounds a positive limit down to two significant digits, which is all that a model can tell.
func roundDown(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v))-1)
	return math.Floor(v/unit+1e-6) * unit
}

// unknownsText says which parts of the load are unknown, and up to which values the recommendation holds. It is empty if
// the load was stated.
func unknownsText(p *planfile.Plan, m Medium) string {
	var text, limits sentences
	var names []string
	for _, u := range p.Unknowns {
		words, isKnownInput := unknownPhrases[u.Input]
		switch {
		case !isKnownInput: // from a later release
		case u.IsLowerBound:
			text.addf("Today's %s is at its maximum, so the demand may be higher; the plan carries %s times as much.",
				words.name, display.Number(roundDown(u.HoldsUpTo)))
		default:
			names = append(names, words.name+m.flagsSuffix(u.Flag))
			limits.addf("%s %s", words.format(u.HoldsUpTo), words.unit)
		}
	}

	text.addIf(len(names) > 0, "Unknown: %s.", display.List(names, "and"))
	text.addIf(len(limits) > 0, "The plan holds up to %s.", display.List(limits, "and"))
	return strings.Join(text, " ")
}

// addAssumption adds a formatted sentence to the assumptions of a plan.
type addAssumption func(isDefaultEstimate bool, format string, args ...any)

// The values of isDefaultEstimate. A given assumption follows from the inputs or from a measurement.
const estimated, given = true, false

// Assumptions lists the plan's assumptions, the most expensive first. priced holds the assumptions whose cost was
// computed.
func Assumptions(pl *plan.Planner, candidates []plan.Candidate, priced []planfile.Assumption) []planfile.Assumption {
	mo := pl.Model
	var list []planfile.Assumption
	add := func(isDefaultEstimate bool, format string, args ...any) {
		list = append(list, planfile.Assumption{Text: fmt.Sprintf(format, args...), IsDefaultEstimate: isDefaultEstimate})
	}

	if pl.UsesStatedCPU() {
		add(given, "CPU use is proportional to the load, from today's; more I/O threads than today's add nothing")
	} else {
		addCostAssumptions(pl, add)
	}
	if _, rate := pl.Req.DataSizeAndRate(); rate > 0 && !pl.Req.KnowsRates() {
		add(estimated, "the rates are unknown: %s operations/s, a tenth of them writes, stand in for today's use", display.Thousands(rate))
	}
	add(mo.UsesDefault("failover_s"), "failover takes %v s after a process crash", mo.Failover)
	if !mo.HasLatency() && pl.Req.Targets.HasLatencyTarget() {
		add(estimated, "the p99 targets were not evaluated: the model has no latency measurements")
	}
	if read, write := pl.LatencySources(); max(read, write) > plan.IdleLatency {
		add(given, "at the same share of its maximum throughput, a server has the latency of the test cluster, over the test's network")
	}
	if pl.Req.Redundancy.StrongConsistency {
		add(estimated, "strong consistency: a partition needs a quorum and a complete replica, and a read costs %.2g us more CPU time",
			cmp.Or(mo.StrongReadCPU, model.DefaultStrongReadCPU))
	}
	if pl.Req.CommitsToDevice() && pl.Store.Traits().Storage.GroupCommit {
		add(estimated, "waiting writes share a sync, which costs %.0f us of CPU time", cmp.Or(mo.SyncCPU, model.DefaultSyncCPU))
	}
	if mo.ScalabilityMaxNodes == 0 {
		add(estimated, "throughput grows linearly with the number of servers")
	}

	if len(candidates) > 0 {
		c := &candidates[0]
		addTypeAssumptions(pl, c, add)
		list = append(list, priced...)
		if n := c.Layout.Nodes; mo.ScalabilityMaxNodes > 0 && n > 2*mo.ScalabilityMaxNodes {
			add(estimated, "extrapolation: %d servers, measured up to %d", n, mo.ScalabilityMaxNodes)
		}
	}
	addSizeAssumptions(pl, add)
	addIgnoredKeys(pl, add)

	if len(candidates) > 0 && candidates[0].Layout.Racks > 1 {
		if mo.HasLatency() {
			add(pl.Req.Redundancy.ZoneRoundTrip.P90 == 0,
				"each round trip between zones adds %v ms to the latency (redundancy.zone-round-trip)",
				plan.ZoneRoundTrip(pl.Req).Times(1e3))
		}
		if l := candidates[0].Layout; l.Racks < l.Copies {
			add(given, "with %d replicas in %d zones, some zones hold several replicas of a partition, so the loss of a zone may leave %s",
				l.Copies, l.Racks, replicasLeftText(l.Copies, l.Racks))
		}
	}
	if text := pl.Store.Topology().Phrases().Placement; text != "" {
		add(given, "%s", text)
	}

	slices.SortStableFunc(list, func(a, b planfile.Assumption) int { return b.NodesSaved - a.NodesSaved })
	return list
}

// addCostAssumptions lists the costs of operations and, if the store copies data, the costs of replication and
// rebuilds.
func addCostAssumptions(pl *plan.Planner, add addAssumption) {
	mo := pl.Model
	if !pl.Replicates() {
		add(mo.UsesDefault("read_cpu_us", "write_cpu_us", "per_kib_cpu_us"),
			"CPU time: %v us per read, %v us per write, plus %v us per KiB",
			mo.ReadCPU, mo.WriteCPU, mo.PerKiBCPU)
		addClientAssumptions(pl, add)
		return
	}
	add(mo.UsesDefaultCPU(), "CPU time: %v us per read, %v us per write on the master, %v us per write on a replica, plus %v us per KiB",
		mo.ReadCPU, mo.WriteCPU, mo.ReplicaCPU, mo.PerKiBCPU)
	addClientAssumptions(pl, add)
	if mo.ReplicaKiBCPU.P50 > 0 {
		add(mo.UsesDefault("replica_per_kib_cpu_us"), "each KiB sent to a replica takes a further %v us of CPU time", mo.ReplicaKiBCPU)
	}
	addReadAssumptions(pl, add)
	add(mo.UsesDefaultRebuildRate(), "a rebuild sends at most %v MB/s and %v thousand records/s from each server process",
		mo.MigrateBytesPerSec.Times(1e-6), mo.MigrateRecordsPerSec.Times(1e-3))
}

// addReadAssumptions lists the cost of reads from flash, and the effect of reads from replicas.
func addReadAssumptions(pl *plan.Planner, add addAssumption) {
	switch us, measured := pl.Model.FlashReadCost(); {
	case pl.MedianDemand.FlashReads == 0:
	case us == 0:
		add(estimated, "a read from flash takes no more CPU time than one from memory, because the model lacks that cost; run fit again")
	default:
		add(!measured, "a read from flash takes a further %.3g us of CPU time", us)
	}
	switch {
	case pl.MedianDemand.ReplicasRelievePrimaries():
		add(given, "the replicas that are up take reads off their primary, and may return stale values")
	case pl.Req.Traffic.SpreadReads:
		add(given, "traffic.read-from=any adds no capacity, because every server already serves reads")
	}
}

// addClientAssumptions lists the costs of batches, and the client behavior that determines the number of batches.
func addClientAssumptions(pl *plan.Planner, add addAssumption) {
	mo, r := pl.Model, pl.Req
	if !mo.HasBatchCosts() {
		add(estimated, "clients batch their requests as in the model's runs")
		return
	}
	const batch = "each batch of requests takes a further %v us of CPU time"
	const wake = "a batch that wakes an idle thread takes a further %v us"
	if pl.Replicates() {
		add(mo.UsesDefault("batch_cpu_us", "replica_batch_cpu_us"), batch+", and each batch of replica writes %v us",
			mo.BatchCPU, mo.ReplicaBatchCPU)
		add(mo.UsesDefault("wake_cpu_us", "replica_wake_cpu_us"), wake+", or %v us with replica writes", mo.WakeCPU, mo.ReplicaWakeCPU)
	} else {
		add(mo.UsesDefault("batch_cpu_us"), batch, mo.BatchCPU)
		add(mo.UsesDefault("wake_cpu_us"), wake, mo.WakeCPU)
	}
	count, noun := formatConnectionCount(r.Connections), "client connections"
	if count == "1" {
		noun = "client connection"
	}
	add(given, "each server process has %s %s with a pipeline depth of %v", count, noun, r.PipelineDepth)
	if r.Multiplexing && !pl.Store.Traits().API.ExclusiveConnections {
		add(given, "clients multiplex, so requests that they send at nearly the same time share a batch")
	}
}

// replicasLeftText describes the replicas of a partition that remain after the loss of the rack or site that holds the
// most replicas.
func replicasLeftText(copies, racks int) string {
	inFullestRack := (copies + racks - 1) / racks
	if left := copies - inFullestRack; left > 1 {
		return fmt.Sprintf("%d replicas", left)
	}
	return "a single replica"
}

// addTypeAssumptions lists the assumptions about the recommended machine type.
func addTypeAssumptions(pl *plan.Planner, c *plan.Candidate, add addAssumption) {
	t := c.MachineType
	add(given, "the specifications of %s are %s: %s (%s)", t.Name, t.Confidence, t.Source, t.Date)
	addMachineAssumptions(pl, c, add)
	addPriceAssumptions(pl, c, add)
	addShardAssumptions(pl, c, add)
	addStoreAssumptions(pl, c, add)
	if share := pl.MedianDemand.ForwardedShare(c.Layout.Nodes); share > 0 {
		add(estimated, "%s of the requests are forwarded to their master, which adds a round trip and %v times the CPU time of a get",
			display.Percent(share), plan.ForwardCPU)
	}
	if t.Hyperthreaded() && t.MachineName() != pl.Model.Host.Type {
		add(estimated, "%s: its %g vCPUs are hyperthreads of %g cores, and each does %s of the work of a core",
			t.Name, t.VCPU, t.Cores, display.Percent(t.VCPUShare()))
	}
	if c.Loads.DriveWritesPerDay > 0 && c.Loads.Utilization[planfile.Healthy][planfile.Endurance] == 0 {
		add(given, "%s: its devices are written %.2g times a day; endurance was not checked, because the provider replaces worn devices (limits.drive-writes-per-day sets a limit)",
			t.Name, c.Loads.DriveWritesPerDay)
	}
	if pl.Req.Price == catalog.Spot {
		add(estimated, "the provider may reclaim many spot servers at once, which redundancy.server-mttf does not include")
	}
}

func addSizeAssumptions(pl *plan.Planner, add addAssumption) {
	r := pl.Model.MeasuredRange
	for i := range pl.Req.Namespaces {
		n := &pl.Req.Namespaces[i]
		for _, s := range n.Sizes(plan.P50) {
			if r.MaxValueBytes > 0 && (s.Bytes < r.MinValueBytes/2 || s.Bytes > r.MaxValueBytes*2) {
				add(estimated, "extrapolation: values of %.0f bytes (%s), measured %.0f to %.0f", s.Bytes, n.Name, r.MinValueBytes, r.MaxValueBytes)
			}
		}
	}
}

// addPriceAssumptions states the sources of the prices that are not in the machine's catalog row.
func addPriceAssumptions(pl *plan.Planner, c *plan.Candidate, add addAssumption) {
	t := c.MachineType
	volume := t.Volume
	if files, billed := c.FileVolume(); billed {
		volume = files
	}
	if volume != nil {
		add(given, "%s: %s (%s)", volume.Disk.Name, volume.Disk.Source, volume.Disk.Date)
		if volume.Disk.Note != "" {
			add(estimated, "%s: %s", volume.Disk.Name, volume.Disk.Note)
		}
	}
	if p := t.TrafficPrices(); p != nil && (c.Layout.Racks > 1 || pl.MedianDemand.XDRTargets > 0) {
		add(given, "%s charges $%g per GiB between zones and $%g between regions in North America, unless the traffic keys override it: %s (%s)",
			t.Provider, p.CrossZone, p.CrossRegion, p.Source, p.Date)
	}
	if c.Layout.Racks > 1 && c.FixedUSDPerHour > 0 {
		updates := "; an update carries the whole record"
		if pl.Store.Traits().API.Collections {
			updates = ""
		}
		add(estimated, "clients are spread evenly over the zones and %s%s", describeReadRouting(pl, c), updates)
	}
}

// describeReadRouting says where clients send their operations, and how much money zone-local reads save.
func describeReadRouting(pl *plan.Planner, c *plan.Candidate) string {
	routing := "send each operation to the partition's master"
	if pl.Req.Traffic.SpreadReads && !pl.Req.Redundancy.StrongConsistency {
		routing = "read from any replica"
	}
	k := pl.MedianMachine(c.MachineType)
	saving := pl.MedianDemand.BilledTraffic(&pl.MedianDemand.StatedLoad, c.Layout, &k).AvoidableClientGiB * k.ZonePrice
	switch {
	case plan.Forwards(pl.Store, pl.Req):
		return "connect to a server in their own zone, which forwards to the master; any other server would double their traffic"
	case store.UsesRedisGateway(pl.Store, pl.Req):
		return "send each operation to the partition's master, as Redis clients must"
	case pl.MedianDemand.ZoneReads:
		return fmt.Sprintf("read from a replica in their own zone if there is one, which saves $%s a month", display.Thousands(saving))
	case pl.Req.Redundancy.StrongConsistency && pl.Req.Traffic.ZoneLocalReads:
		return routing + " (traffic.read-from does not apply to strong consistency)"
	case pl.Req.Redundancy.StrongConsistency || saving < 1:
		return routing
	}
	return fmt.Sprintf("%s (traffic.read-from=zone would save $%s a month)", routing, display.Thousands(saving))
}

// addStoreAssumptions lists the store's own assumptions, and the deleted or expired records that still take space.
func addStoreAssumptions(pl *plan.Planner, c *plan.Candidate, add addAssumption) {
	for _, a := range pl.Store.Caveats(pl.Req).Assumptions {
		add(a.IsDefaultEstimate, "%s", a.Text)
	}
	if text := deadRecordsText(pl, c); text != "" {
		add(given, "%s", text)
	}
}

// deadRecordsText reports the share of deleted or expired records that stay stored until a device scan. It returns ""
// if that share is below 5%.
func deadRecordsText(pl *plan.Planner, c *plan.Candidate) string {
	const noticeable = 0.05
	if !c.Feasible {
		return ""
	}
	k := pl.MedianMachine(c.MachineType)
	d := pl.MedianDemand.WithDeadRecordsOn(pl.Shapes.Of(c.Layout), &k)
	if d.PendingDeadRecords < noticeable*d.Records {
		return ""
	}
	return fmt.Sprintf("%s of the stored records are deleted or expired ones that a server keeps until a scan of its %s of devices finds no older version of them; a smaller device-size frees them sooner",
		display.Percent(d.PendingDeadRecords/d.Records), display.Bytes(k.DeviceBytes))
}

// PricedAssumption describes an assumption about machines of type t, and how many extra servers the assumption
// requires.
func PricedAssumption(pl *plan.Planner, t *catalog.MachineType, a planfile.Assumption) string {
	limits, machine := &pl.Req.Limits, pl.MedianMachine(t)
	text := cmp.Or(map[string]string{
		"limits.memory-reserve": display.Bytes(limits.MemoryReserve.P50) + " of memory is reserved for the operating system",
		"probability": "the plan must meet the requirements with a probability of " +
			display.Probability(pl.Req.Probability) + " instead of 50%",
		"redundancy.fail-nodes": "all targets must be met after the loss of " + FormatServers(pl.Req.Redundancy.FailNodes),
		"limits.device": "devices stay below the fill level of " +
			display.Percent(model.MaxFill(model.MaxLowWaterMark)) + " that defragmentation can sustain",
		"limits.memory":           "memory use is limited to " + display.Percent(limits.Memory.P50),
		"limits.device-iops":      "device load is limited to " + display.Percent(limits.IOPS.P50) + " of the IOPS",
		"limits.device-bandwidth": "device load is limited to " + display.Percent(limits.Bandwidth.P50) + " of the bandwidth",
		"limits.cpu":              "CPU use is limited to " + display.Percent(limits.CPU.P50),
		"limits.network":          "network use is limited to " + display.Percent(limits.Network.P50) + " of the sustained bandwidth",
		"limits.drive-writes-per-day": fmt.Sprintf("%s: its devices tolerate %.3g drive writes per day",
			t.Name, pl.MedianDemand.Limits.AllowedWear(&machine)),
		"model.cpu":           "the CPU cost of operations is uncertain, and fit can narrow its range",
		"model.migration":     "the rebuild rate is uncertain, and fit can narrow its range",
		"catalog.device_iops": "the devices may be slower than the catalog states, and headroom-loadgen device can measure them",
		"catalog.network_baseline": fmt.Sprintf("%s: the sustained network bandwidth is %s Gbps, because only a maximum is known",
			t.Name, formatEstimate(model.Estimate(t.BaselineBandwidthRange()).Times(8e-9))),
		"catalog.network_packets":  t.Name + ": the provider's limit on packets is uncertain",
		"catalog.device_bandwidth": t.Name + ": the device bandwidth is taken as the IOPS times 4 KiB",
	}[a.Input], a.Input)
	if a.NodesSaved > 0 {
		text += ": this assumption costs " + FormatServers(a.NodesSaved)
		if pl.Req.Redundancy.Sites > 1 {
			text += " per site"
		}
	}
	return text
}
