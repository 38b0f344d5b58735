package analysis

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// DeviceSearch describes one row of the table of device types.
type DeviceSearch struct {
	Row   planfile.DeviceRow // has only its name, device and obstacle
	Input plan.Input         // keeps the records on the device type

	drives catalog.Drives // zero unless the user described them
	types  []string       // the names of the searched types
}

// DeviceClassOf returns the class of the devices on which a cluster keeps records, or "" if all records are in memory.
// c may be nil.
func DeviceClassOf(c *planfile.Candidate) catalog.DeviceClass {
	switch {
	case c == nil || c.Device == nil:
		return ""
	case c.Volume != nil:
		return catalog.NetworkDisk
	}
	return catalog.LocalFlash
}

var deviceNames = map[catalog.DeviceClass]string{"": "memory", catalog.LocalFlash: "local flash", catalog.NetworkDisk: "network disk"}

// CatalogDevices returns a search for each class of device that the store can use and the selected server types have.
// p is the plan for input, and its device type comes first.
func CatalogDevices(input plan.Input, p *planfile.Plan) []DeviceSearch {
	s, err := input.Open(p.Store)
	if err != nil || p.Best() == nil {
		return nil
	}
	if !s.Traits().Storage.Flash {
		row := planfile.DeviceRow{Name: "memory"}
		if p.Options[0].IsTiered() {
			row.Name = "data tiering"
		}
		return []DeviceSearch{{Row: row, Input: input}}
	}

	var list, rest []DeviceSearch // the described drives follow the recommendation
	storageIsOpen, _ := unstatedChoices(input.Requirements, s)
	for _, class := range []catalog.DeviceClass{"", catalog.LocalFlash, catalog.NetworkDisk} {
		v, row := variant{Input: input}, planfile.DeviceRow{Name: deviceNames[class]}
		v.OnlyDevice = class

		// If the requirements put only some namespaces on flash, the others stay in memory.
		onDevice := class != ""
		movesRecords := onDevice != input.Requirements.OnFlash()
		if storageIsOpen || movesRecords {
			v = v.withStorage(onDevice)
		}
		if onDevice && p.Options[0].Storage == planfile.Mixed {
			row.Name = "memory, " + row.Name
		}
		if !storageIsOpen && movesRecords {
			row.Obstacle.Change = planfile.OtherStorage
		}

		pl, err := plan.New(v.Input)
		if err != nil || v.invalid {
			continue
		}
		searches := splitByDrives(DeviceSearch{Row: row, Input: v.Input}, pl.Types)
		for _, search := range searches {
			hasRecommendedType := len(searches) == 1 || slices.Contains(search.types, p.Best().Type)
			switch {
			case class == DeviceClassOf(p.Best()) && hasRecommendedType:
				list = slices.Insert(list, 0, search)
			case search.drives.Count > 0:
				list = append(list, search)
			default:
				rest = append(rest, search)
			}
		}
	}
	return append(list, rest...)
}

// splitByDrives divides a search on devices. It returns one search for each kind of drives that the user described,
// and one for all remaining types. Every returned search has at least one type.
func splitByDrives(all DeviceSearch, types []catalog.MachineType) (list []DeviceSearch) {
	for i := range types {
		search := all
		if all.Input.OnlyDevice != "" && types[i].Drives.Count > 0 {
			search.drives = types[i].Drives
			search.Row.Name = search.drives.String()
		}

		at := slices.IndexFunc(list, func(s DeviceSearch) bool { return s.drives == search.drives })
		if at < 0 {
			at = len(list)
			list = append(list, search)
		}
		list[at].types = append(list[at].types, types[i].Name)
	}

	// If the search was divided, restrict each part to its own types.
	if len(list) > 1 {
		for i := range list {
			list[i].Input.CloneRequirements().Types = list[i].types
		}
	}
	return list
}

// AddDeviceRows sets p.DeviceRows. The first of devices must be that of the recommendation. A plan gets no rows if it has
// no recommendation, or starts from a running cluster and compares no drives with it.
func AddDeviceRows(ctx context.Context, p *planfile.Plan, devices []DeviceSearch) error {
	if p.Best() == nil || len(devices) == 0 || p.Options[0].Action.HasParts() || p.Options[0].Action.NeedsClusterClients() {
		return nil
	}
	today := &p.Requirements.CurrentCluster
	hasOtherDrives := func(d DeviceSearch) bool { return d.drives.Count > 0 && !slices.Contains(d.types, today.Type) }
	comparesDrives := p.Best().Type != today.Type && slices.ContainsFunc(devices, hasOtherDrives)
	if today.Servers > 0 && !comparesDrives {
		return nil
	}

	s, err := devices[0].Input.Open(p.Store)
	if err != nil {
		return err
	}
	required := requiredTolerance(devices[0].Input, p)
	levels, shapes := toleranceLevels(required), cmp.Or(devices[0].Input.Shapes, plan.NewShapes())

	var searches []*cellSearch
	rows := make([]planfile.DeviceRow, len(devices))
	for i, d := range devices {
		d.Input.Shapes = shapes
		rows[i] = d.Row
		rows[i].Clusters = make([]planfile.DeviceCluster, len(levels))

		for k, level := range levels {
			c := &cellSearch{row: &rows[i], cell: &rows[i].Clusters[k], input: d.Input}
			*c.cell = planfile.DeviceCluster{FailureTolerance: level, IsRequiredLevel: level == required}

			// The recommendation keeps its budget, so that the search finds it again.
			if i > 0 || level != required {
				c.input = withTolerance(d.Input, required, level, s.Topology().MaxCopies())
			}
			searches = append(searches, c)
		}
	}

	plan.ForEachParallel(ctx, searches, func(c *cellSearch) { c.run(ctx, p) })
	p.DeviceRows = rows
	return ctx.Err()
}

// cellSearch is the search for one device type and level of redundancy.
type cellSearch struct {
	row   *planfile.DeviceRow
	cell  *planfile.DeviceCluster
	input plan.Input
}

// run fills in the cell and, at the required level, the performance in its row.
func (c *cellSearch) run(ctx context.Context, p *planfile.Plan) {
	// Staying on one cloud makes the cells differ only in device type and redundancy, and shortens the search.
	local := onSameCloud(c.input, &p.Options[0])
	best := rankOptions(ctx, local.Input).best()
	if best.RuledOut && len(local.flags) > 0 {
		local.Input = c.input
		best = rankOptions(ctx, c.input).best()
	}

	c.cell.PricedCluster = pricedCluster(p, &best.PlanOption)
	c.cell.Reason = best.whyRuledOut()
	if best.RuledOut {
		return
	}
	c.cell.Fewest = new(pricedCluster(p, fewestServers(ctx, local.Input, &best.PlanOption)))
	if !c.cell.IsRequiredLevel {
		return
	}

	pl, cluster := best.planner, &best.candidate
	cores := float64(cluster.Layout.Nodes) * cluster.MachineType.VCPU
	if cluster.MachineType.Drives.Count > 0 && c.row.Device == "" {
		c.row.Limits = pl.DeviceLimits(cluster.MachineType)
	}
	if c.hasLatency(p, best) {
		c.row.ReadP99MS = pl.ToPlanCandidate(cluster).States[planfile.Healthy].P99
		c.row.ReadP99RangeMS = explain.ReadP99RangeMS(pl, cluster)
	}
	if load := pl.MedianDemand.Reads + pl.MedianDemand.Writes; load > 0 && cores > 0 {
		c.row.LoadPerCore = load / cores
		c.row.MaxOpsPerSecPerCore = saturatingRate(pl, cluster, c.row.LoadPerCore)
	}
}

func pricedCluster(p *planfile.Plan, o *planfile.PlanOption) planfile.PricedCluster {
	c := planfile.PricedCluster{Recommendation: o.Recommendation, OverBudget: exceedsBudget(p.Requirements, o.USDPerMonth)}
	c.LacksLicense = o.NeedsLicense && o.Cost != nil && o.Cost.Licenses == 0
	if o.IsMostlyTraffic() {
		c.TrafficShare = (o.Cost.Replication + o.Cost.Clients) / o.Cost.USDPerMonth
	}
	return c
}

// fewestServers returns the cheapest of the smallest clusters for an input. cheapest is the best cluster of any size.
func fewestServers(ctx context.Context, input plan.Input, cheapest *planfile.PlanOption) *planfile.PlanOption {
	if cheapest.Bottleneck == planfile.Redundancy.Key() {
		return cheapest
	}

	input.CloneRequirements().ServerOverhead = plan.ProhibitiveOverhead
	if o := BestOption(ctx, input); o != nil && o.Servers < cheapest.Servers {
		return o
	}
	return cheapest
}

// hasLatency reports whether the latencies of the model apply to the device type of o.
func (c *cellSearch) hasLatency(p *planfile.Plan, o *rankedOption) bool {
	switch {
	case c.row.Device != "": // each measured device type has its own model
		return true
	case p.HasDefaultLatency(): // the defaults lack the round trip to a network disk
		return o.candidate.MachineType.Volume == nil
	}
	return o.Storage == p.Options[0].Storage
}

// saturatingRate returns the operations per second and core at which a CPU or a device of the healthy cluster is fully
// busy. loadPerCore is the planned rate. The rate is searched, because the cost of an operation falls as the load rises.
func saturatingRate(pl *plan.Planner, c *plan.Candidate, loadPerCore float64) float64 {
	const maxRate = 100_000_000 // beyond any core
	shape := pl.Shapes.Of(c.Layout)
	machine := pl.MedianMachine(c.MachineType)
	limits := pl.MedianDemand.Limits

	return float64(sort.Search(maxRate, func(rate int) bool {
		var loads plan.Loads
		demand := pl.MedianDemand.Scaled(1, float64(rate)/loadPerCore)
		plan.Evaluate(shape, 1, &demand, &machine, &loads)

		// Each utilization is a share of its limit. Multiplying it by the limit gives the share of the full capacity.
		use := &loads.Utilization[planfile.Healthy]
		cpu := max(use[planfile.CPU], use[planfile.SerialSection]) * limits.CPU
		return max(cpu, use[planfile.DeviceIOPS]*limits.IOPS, use[planfile.DeviceBandwidth]*limits.Bandwidth) >= 1
	}))
}
