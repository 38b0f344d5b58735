package analysis

import (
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
	Row    planfile.DeviceRow // has only its name, device and obstacle
	Inputs []plan.Input       // each keeps the records on the device type, and the row has the best options of all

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

// DeviceClassName returns the name of DeviceClassOf(c), such as "local flash".
func DeviceClassName(c *planfile.Candidate) string { return deviceNames[DeviceClassOf(c)] }

// CatalogDevices returns a search for each class of device that the store can use and the selected server types have.
// p is the plan for input, and its device type comes first.
func CatalogDevices(input plan.Input, p *planfile.Plan) []DeviceSearch {
	s, err := input.Open(p.Store)
	if err != nil || p.Best() == nil {
		return nil
	}
	if input.StoreID().Name != p.Store.Name { // see ChooseStore
		input = variant{Input: input}.withStore(p.Store.Name).Input
	}
	input.ShareShapes()
	whole := []DeviceSearch{{Row: planfile.DeviceRow{Name: "memory"}, Inputs: []plan.Input{input}}}
	if !s.Traits().Storage.Flash {
		if p.Options[0].IsTiered() {
			whole[0].Row.Name = "data tiering"
		}
		return whole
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
		searches := splitByDrives(DeviceSearch{Row: row, Inputs: []plan.Input{v.Input}}, pl.Types)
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
	if list = append(list, rest...); ShowsDevices(p, list) {
		return list
	}
	return whole
}

// splitByDrives divides a search on devices. It returns one search for each kind of drives that the user described,
// and one for all remaining types. Every returned search has at least one type.
func splitByDrives(all DeviceSearch, types []catalog.MachineType) (list []DeviceSearch) {
	for i := range types {
		search := all
		if all.Inputs[0].OnlyDevice != "" && types[i].Drives.Count > 0 {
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
			list[i].Inputs = slices.Clone(all.Inputs)
			list[i].Inputs[0].CloneRequirements().Types = list[i].types
		}
	}
	return list
}

// ShowsDevices reports whether p gets a table of device types. It gets none if it starts from a running cluster and
// compares no drives with it.
func ShowsDevices(p *planfile.Plan, devices []DeviceSearch) bool {
	if p.Best() == nil {
		return false
	}
	today, action := &p.Requirements.CurrentCluster, &p.Options[0].Action
	hasOtherDrives := func(d DeviceSearch) bool { return d.drives.Count > 0 && !slices.Contains(d.types, today.Type) }
	comparesDrives := p.Best().Type != today.Type && slices.ContainsFunc(devices, hasOtherDrives)
	return (today.Servers == 0 || comparesDrives) && !action.HasParts() && !action.NeedsClusterClients()
}

// AddDeviceRows finds the best option of each device type for each level of redundancy. It sets p.TradeOffs to the best
// option of each level, and p.DeviceRows to all of them if the plan shows device types. The first of devices must be that
// of the recommendation. A plan without a recommendation stays as it is.
func AddDeviceRows(ctx context.Context, p *planfile.Plan, devices []DeviceSearch) error {
	if p.Best() == nil || len(devices) == 0 {
		return nil
	}
	levels, err := levelsOf(devices[0].Inputs[0], p)
	if err != nil {
		return err
	}

	// A cell also shows its fewest servers.
	markets := []plan.Market{{Price: p.Requirements.Price}}
	if ShowsDevices(p, devices) {
		markets = append(markets, plan.Market{Price: p.Requirements.Price, FewestServers: true})
	}

	cells := make([][]*group, len(devices)) // by device type and level
	for i, d := range devices {
		for _, level := range levels.all {
			g := levels.group(d.Inputs, level)
			if i == 0 && level == levels.required { // the unchanged requirements give the recommendation again
				g = groupOf(d.Inputs...)
			}
			g.markets, g.omitsEvidence = markets, true
			cells[i] = append(cells[i], g)
		}
	}
	if err := evaluate(ctx, slices.Concat(cells...)...); err != nil {
		return err
	}

	p.TradeOffs = nil
	for k, level := range levels.all {
		column := []*rankedOption{cells[0][k].best()}
		if level == levels.required && !column[0].RuledOut {
			column[0].PlanOption = p.Options[0] // a tie must not show another cluster than the recommended one
		}
		for i, d := range devices {
			if level != levels.required && d.Row.Obstacle.IsZero() {
				column = append(column, cells[i][k].best())
			}
		}
		p.TradeOffs = append(p.TradeOffs, levels.tradeOff(p, level, planfile.Best(column, (*rankedOption).Score)))
	}
	if ShowsDevices(p, devices) {
		p.DeviceRows = deviceRows(p, devices, cells)
	}
	p.CheckSuperlatives()
	return nil
}

// deviceRows returns the table of device types. cells has a group for each device type and each of p.TradeOffs.
func deviceRows(p *planfile.Plan, devices []DeviceSearch, cells [][]*group) (rows []planfile.DeviceRow) {
	for i, d := range devices {
		row := d.Row
		for k, g := range cells[i] {
			best, fewest := g.best(), g.winners[1]
			cell := planfile.DeviceCluster{FailureTolerance: p.TradeOffs[k].FailureTolerance, IsRequiredLevel: p.TradeOffs[k].Chosen,
				PlanOption: best.brief(p.Requirements)}
			if fewest.RuledOut || fewest.Servers >= best.Servers {
				fewest = best
			}
			if !best.RuledOut {
				cell.Fewest = new(fewest.brief(p.Requirements))
			}
			if cell.IsRequiredLevel && cell.Nodes > 0 {
				addPerformance(&row, p, g.best())
			}
			row.Clusters = append(row.Clusters, cell)
		}
		rows = append(rows, row)
	}
	return rows
}

// addPerformance adds the throughput and the latency of o, the best option with the required redundancy, to its row.
func addPerformance(row *planfile.DeviceRow, p *planfile.Plan, o *rankedOption) {
	pl, cluster := o.planner, &o.candidate
	if cluster.MachineType.Drives.Count > 0 && row.Device == "" {
		row.Limits = pl.DeviceLimits(cluster.MachineType)
	}
	if row.Device != "" || hasLatency(p, o) { // each measured device type has its own model
		row.ReadP99MS = pl.ToPlanCandidate(cluster).States[planfile.Healthy].P99
		row.ReadP99RangeMS = explain.ReadP99RangeMS(pl, cluster)
	}

	cores := float64(cluster.Layout.Nodes) * cluster.MachineType.VCPU
	if load := pl.MedianDemand.Reads + pl.MedianDemand.Writes; load > 0 && cores > 0 {
		row.LoadPerCore = load / cores
		row.MaxOpsPerSecPerCore = saturatingRate(pl, cluster, row.LoadPerCore)
	}
}

// hasLatency reports whether the latencies of the model apply to the device type of o.
func hasLatency(p *planfile.Plan, o *rankedOption) bool {
	if p.HasDefaultLatency() { // the defaults lack the round trip to a network disk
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

	return float64(sort.Search(maxRate, func(rate int) bool {
		var loads plan.Loads
		demand := pl.MedianDemand.Scaled(1, float64(rate)/loadPerCore)
		plan.Evaluate(shape, 1, &demand, &machine, &loads)
		return loads.BusyShare(planfile.Healthy, &pl.MedianDemand.Limits) >= 1
	}))
}
