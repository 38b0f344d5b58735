package plan

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/strict"
)

// withCatalogHostName returns a copy of the model that spells the measured type as the catalogs do.
func withCatalogHostName(m *model.Model, listed []catalog.MachineType) *model.Model {
	c := *m
	if i := catalog.IndexOfType(listed, m.Host.Type); i >= 0 {
		c.Host.Type = listed[i].MachineName()
	}
	return &c
}

// offeredWithDisks returns pl.CatalogTypes, with network disks attached to diskless machines if records are on flash.
func (pl *Planner) offeredWithDisks() []catalog.MachineType {
	if pl.Req.OnFlash() {
		return catalog.WithDisks(pl.CatalogTypes)
	}
	return pl.CatalogTypes
}

// selectTypes sets the types that the requirements select, and the nodes of managed services that
// are compared with them. For records on flash, diskless machines get network disks.
func (pl *Planner) selectTypes() error {
	r := pl.Req
	types := pl.offeredWithDisks()
	for _, p := range r.Types {
		if !slices.ContainsFunc(types, func(t catalog.MachineType) bool { return t.Match([]string{p}) }) {
			return fmt.Errorf("catalog.types: no type matches %q%s", p, typeHint(p, catalog.Names(types)))
		}
	}
	isSearchable := pl.searchableAmong(types)

	provider, err := pl.selectedProvider(pl.CatalogTypes)
	if err != nil {
		return err
	}
	pl.Provider = provider

	var selected, otherHosting []*catalog.MachineType // types are large, so they are copied only once
	comparesServices := len(r.Types) == 0 || pl.CurrentService != ""
	for i := range types {
		// Machines without a provider are the user's own, which compete with any cloud.
		t := &types[i]
		isOtherProvider := provider != "" && t.Provider != "" && t.Provider != provider
		if isOtherProvider || !isSearchable(t) {
			continue
		}
		_, runsStore := t.EnginePriceFactor(pl.Store.ID().Name)

		requested := len(r.Types) > 0 && t.Match(r.Types)
		selectedByDefault := len(r.Types) == 0 && !t.Managed() && !t.OtherRegion
		switch {
		case requested || selectedByDefault:
			selected = append(selected, t)
		case comparesServices && t.Managed() && runsStore && !t.OtherRegion:
			otherHosting = append(otherHosting, t)
		}
	}
	pl.Types, pl.otherHostingTypes = pl.allPriced(selected), pl.allPriced(otherHosting)

	// A server below the vendor's minimum is planned only if no other is selected.
	minVCPU := pl.Store.Traits().Limits.ProductionVCPU
	pl.Types = matchingOrAll(pl.Types, func(t *catalog.MachineType) bool { return !(t.VCPU < minVCPU) })

	// The profile of a network disk does not describe local devices.
	if _, d := pl.Model.PlanDevice(); d.IsNetworkDisk {
		pl.Types = matchingOrAll(pl.Types, func(t *catalog.MachineType) bool { return t.Volume != nil })
	}
	pl.selectHosting()
	if len(pl.Types) == 0 && len(pl.CatalogTypes) > 0 {
		return fmt.Errorf("none of the selected server types is available for %s on %s; "+
			"check catalog.files, catalog.types and catalog.provider",
			pl.Store.ID().Title(), cmp.Or(catalog.ProviderTitle(provider), "any provider"))
	}
	return nil
}

// selectHosting restricts the search to managed services if today's cluster runs on one, unless the requirements select
// other types. Nodes with data tiering are searched only if today's nodes have it, or if no other type is selected.
func (pl *Planner) selectHosting() {
	r := pl.Req
	staysManaged := r.Provider != requirements.AllProviders && pl.CurrentService != "" &&
		slices.ContainsFunc(pl.CatalogTypes, func(t catalog.MachineType) bool { return t.Service == pl.CurrentService })
	if len(r.Types) == 0 && len(pl.otherHostingTypes) > 0 && (len(pl.Types) == 0 || staysManaged) {
		pl.Types, pl.otherHostingTypes = pl.otherHostingTypes, pl.Types
	} else if slices.ContainsFunc(pl.Types, func(t catalog.MachineType) bool { return t.Managed() }) {
		pl.otherHostingTypes = nil
	}
	hasTodaysTiering := func(t *catalog.MachineType) bool {
		return t.HasDataTiering() == (pl.CurrentType != nil && pl.CurrentType.HasDataTiering())
	}
	pl.tieredTypes = pl.WithTypes(func(t *catalog.MachineType) bool { return t.HasDataTiering() && !hasTodaysTiering(t) }).Types
	pl.Types, pl.otherHostingTypes = matchingOrAll(pl.Types, hasTodaysTiering), matchingOrAll(pl.otherHostingTypes, hasTodaysTiering)
}

// ForDataTiering returns a planner for the selected types with data tiering, or nil if there are none or today's nodes have it.
func (pl *Planner) ForDataTiering() *Planner {
	if len(pl.tieredTypes) == 0 {
		return nil
	}
	w := *pl
	w.Types = pl.tieredTypes
	return &w
}

// matchingOrAll returns the types that match, or all types if none does.
func matchingOrAll(types []catalog.MachineType, match func(*catalog.MachineType) bool) []catalog.MachineType {
	if list := matching(types, match); len(list) > 0 {
		return list
	}
	return types
}

// matching returns the types that match. Types are large, so the result is the argument itself if all do.
func matching(types []catalog.MachineType, match func(*catalog.MachineType) bool) []catalog.MachineType {
	var kept []int
	for i := range types {
		if match(&types[i]) {
			kept = append(kept, i)
		}
	}
	if len(kept) == len(types) {
		return types
	}

	list := make([]catalog.MachineType, len(kept))
	for k, i := range kept {
		list[k] = types[i]
	}
	return list
}

// selectedProvider returns the only provider to consider, or "" for all. Unless the requirements name a provider,
// a region or machine types, the result is the provider of today's machine type.
func (pl *Planner) selectedProvider(types []catalog.MachineType) (string, error) {
	var known []string
	for i := range types {
		if p := types[i].Provider; p != "" && !slices.Contains(known, p) {
			known = append(known, p)
		}
	}

	switch want := pl.Req.Provider; {
	case pl.Req.Region != "":
		return pl.regionProvider()
	case want == "" && len(pl.Req.Types) == 0 && slices.Contains(known, pl.CurrentProvider):
		return pl.CurrentProvider, nil
	case want == "" || want == requirements.AllProviders:
		return "", nil
	case !slices.Contains(known, want):
		return "", fmt.Errorf("catalog.provider: the catalogs have no server of %q; want one of %s", want,
			strings.Join(append(known, requirements.AllProviders), ", "))
	}
	return pl.Req.Provider, nil
}

// typeHint returns a suggestion for a type name that is not among names.
func typeHint(name string, names []string) string {
	const few = 20
	if len(names) <= few {
		return "; the catalog has " + strings.Join(names, ", ")
	}
	if near := strict.NearestName(strings.TrimPrefix(name, "Standard_"), names); near != "" {
		return fmt.Sprintf(", did you mean %q?", near)
	}
	return "; headroom-planner catalog lists the types"
}

// resolveCurrentType finds the machine type of the current cluster (today.type) in the catalogs. It
// uses the catalog's price for those servers unless the requirements set today.usd-per-hour.
func (pl *Planner) resolveCurrentType(at catalog.Extreme) error {
	today := &pl.CurrentCluster
	t, found := catalog.Find(pl.CatalogTypes, today.Type)
	if !found && strings.Contains(today.Type, "+") {
		t, found = catalog.Find(catalog.WithDisks(pl.CatalogTypes), today.Type)
	}
	if !found && today.Memory > 0 && today.WatchedSeconds == 0 {
		t, found = pl.typeFromTodaysKeys(), true
	}

	switch {
	case !found && (today.Type == "" || today.USDPerHour+today.Memory > 0):
		pl.CurrentProvider, pl.CurrentService = catalog.IdentifyProvider(today.Type)
		return nil
	case !found:
		// If the catalogs have types of the same size (the part after the last dot), suggest only those. A type of
		// another size would be a misleading hint.
		names, size := catalog.Names(pl.CatalogTypes), path.Ext(today.Type)
		if slices.ContainsFunc(names, func(n string) bool { return path.Ext(n) == size }) {
			names = slices.DeleteFunc(names, func(n string) bool { return path.Ext(n) != size })
		}
		hint := "describe the server, as in '" + catalog.ExampleFor(today.Type) + "'"
		if near := strict.NearestName(today.Type, names); near != "" {
			hint = fmt.Sprintf("did you mean %q? Otherwise %s", near, hint)
		}
		return fmt.Errorf("today.type: the catalogs have no %q: %s", today.Type, hint)
	}
	t.AssumeMissingFacts(at)
	t = t.ForVersion(today.Store.Name, today.Store.Version, pl.Now)
	pl.CurrentProvider, pl.CurrentService = t.Provider, t.Service
	pl.CurrentType = &t
	if today.Type != "" {
		today.Type = t.Name
	}

	terms := pl.Terms(&t)
	if n := 1 + terms.MinReplicas; today.Servers == 1 && n > 1 {
		today.Servers = n
		pl.Req.CurrentCluster.Servers = n
		pl.Req.Warnings = append(pl.Req.Warnings,
			fmt.Sprintf("one instance of %s consists of %d servers, which all count for today's cluster", today.Type, n))
	}

	// Without shards, every server besides the primary is a replica.
	layoutIsOpen := today.Shards == 0 && today.Copies == 0
	if layoutIsOpen && terms.MaxShards == 1 && today.Servers <= 1+terms.MaxReplicas {
		today.Shards = 1
	}

	if today.USDPerHour > 0 {
		t.PriceOrigin = ""
	}
	if usd := t.BilledUSDPerHour(pl.Req.Price) * float64(today.Servers); today.USDPerHour == 0 && usd > 0 {
		today.USDPerHour = usd
	}
	return nil
}

// typeFromTodaysKeys returns the server that today.vcpus and today.memory describe. Unknown facts are NaN.
func (pl *Planner) typeFromTodaysKeys() catalog.MachineType {
	today := &pl.CurrentCluster
	s := catalog.Server{Name: cmp.Or(today.Type, planfile.UnnamedType), VCPU: today.VCPU, RAMBytes: today.Memory,
		IsMeasured: today.WatchedSeconds > 0}
	return s.MachineType(nil)
}

// FindType returns a type by name, at the requested price, whether or not the requirements select
// it. For records on flash, a diskless machine gets the first network disk of its provider.
func (pl *Planner) FindType(name string) (*catalog.MachineType, error) {
	types := pl.offeredWithDisks()
	i := catalog.IndexOfType(types, name)
	if t := pl.existingType(); i < 0 && name == t.Name && t.VCPU > 0 && t.RAMBytes > 0 {
		return t, nil
	}
	if i < 0 {
		return nil, fmt.Errorf("no server type %q in the catalog; headroom-planner catalog lists them", name)
	}
	return new(pl.priced(&types[i])), nil
}

// priced returns a type at the requested price for the planned store.
func (pl *Planner) priced(listed *catalog.MachineType) catalog.MachineType {
	t := pl.withStorePrices(*listed)
	t.USDPerHour = t.BilledUSDPerHour(pl.Req.Price)
	return t
}

func (pl *Planner) allPriced(listed []*catalog.MachineType) []catalog.MachineType {
	types := make([]catalog.MachineType, len(listed))
	for i, t := range listed {
		types[i] = pl.priced(t)
	}
	return types
}

// ForOtherHosting returns a planner for the other kind of hosting: managed services if pl.Types are self-managed machines,
// and the reverse. It prefers the types of the given provider. It returns nil if there are no such types.
func (pl *Planner) ForOtherHosting(provider string) *Planner {
	if len(pl.otherHostingTypes) == 0 {
		return nil
	}
	w := *pl
	w.otherHostingTypes = pl.Types
	w.Types = matchingOrAll(pl.otherHostingTypes, func(t *catalog.MachineType) bool { return t.Provider == provider || t.Provider == "" })
	return &w
}

// WithTypes returns a planner that searches only those of pl.Types for which keep returns true.
func (pl *Planner) WithTypes(keep func(*catalog.MachineType) bool) *Planner {
	w := *pl
	w.Types = matching(pl.Types, keep)
	return &w
}
