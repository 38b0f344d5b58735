package plan

import (
	"fmt"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/requirements"
)

// regionProvider returns the provider that catalog.region implies.
func (pl *Planner) regionProvider() (string, error) {
	r := pl.Req
	provider, known := catalog.RegionProvider(pl.CatalogTypes, r.Region)
	switch {
	case !known:
		return "", fmt.Errorf("catalog.region: unknown region %q; want a code such as eu-central-1, westeurope or europe-west4", r.Region)
	case r.Provider != "" && r.Provider != requirements.AllProviders && r.Provider != provider:
		return "", fmt.Errorf("catalog.region: %s is not a region of %s; change it or catalog.provider",
			r.Region, catalog.ProviderTitle(r.Provider))
	}
	return provider, nil
}

// checkRegion returns an error unless the required region has prices for the types to search and for
// today's cluster. A missing price list that would only add alternatives causes a warning.
func (pl *Planner) checkRegion() error {
	r := pl.Req
	if r.Region == "" {
		return nil
	}
	provider, err := pl.regionProvider()
	if err != nil {
		return err
	}
	missing := pl.unpricedServices(provider)
	for _, service := range missing {
		if pl.needsPrices(provider, service) {
			return &catalog.MissingPricesError{Provider: provider, Region: r.Region, Services: missing}
		}
		i := slices.IndexFunc(pl.CatalogTypes, func(t catalog.MachineType) bool { return t.Provider == provider && t.Service == service })
		if len(r.Types) == 0 {
			pl.CatalogTypes[i].Warning = catalog.MissingPricesWarning(provider, service, r.Region)
		}
	}
	if pl.currentLacksPrice() {
		return fmt.Errorf("today.type: the catalogs have no price of %s in %s; give today.usd-per-hour", pl.CurrentCluster.Type, r.Region)
	}
	return nil
}

// currentLacksPrice reports whether today's servers have a price only in another region.
func (pl *Planner) currentLacksPrice() bool {
	return pl.CurrentType != nil && pl.CurrentType.OtherRegion && pl.CurrentCluster.Servers > 0 && pl.CurrentCluster.USDPerHour == 0
}

// unpricedServices lists the provider's services that matter to the plan but have no price in the
// region. "" stands for its plain machines.
func (pl *Planner) unpricedServices(provider string) []string {
	var services []string
	priced := map[string]bool{}
	for i := range pl.CatalogTypes {
		t := &pl.CatalogTypes[i]
		if _, runs := t.EnginePriceFactor(pl.Store.ID().Name); t.Provider != provider || (!runs || t.SearchedOnlyOnRequest()) &&
			t.Service != pl.CurrentService {
			continue
		}
		if !slices.Contains(services, t.Service) {
			services = append(services, t.Service)
		}
		priced[t.Service] = priced[t.Service] || !t.OtherRegion
	}
	return slices.DeleteFunc(services, func(s string) bool { return priced[s] })
}

// needsPrices reports whether the plan is impossible without the prices of a service.
func (pl *Planner) needsPrices(provider, service string) bool {
	if provider == pl.CurrentProvider && service == pl.CurrentService && pl.currentLacksPrice() {
		return true
	}
	if len(pl.Req.Types) > 0 {
		return slices.ContainsFunc(pl.offeredWithDisks(), func(t catalog.MachineType) bool {
			return t.Provider == provider && t.Service == service && t.Match(pl.Req.Types)
		})
	}
	// The plan needs the prices of today's service if that service runs the store, and otherwise those of plain machines.
	for i := range pl.CatalogTypes {
		t := &pl.CatalogTypes[i]
		if _, runs := t.EnginePriceFactor(pl.Store.ID().Name); runs && t.Provider == provider && t.Service == pl.CurrentService {
			return service == pl.CurrentService
		}
	}
	return service == ""
}

// searchableTypes returns types without two groups. It removes the SearchedOnlyOnRequest types, unless they are selected or in use
// today. It also removes the types that are priced for another region, if catalog.region is set or if catalog.types
// selects a type of the same provider that is priced for the imported region.
func (pl *Planner) searchableTypes(types []catalog.MachineType) ([]catalog.MachineType, error) {
	r := pl.Req
	selected := func(t catalog.MachineType) bool { return len(r.Types) > 0 && t.Match(r.Types) }
	inRegion := map[string]bool{} // the providers that have a selected type in the region
	for _, t := range types {
		if !t.OtherRegion && selected(t) {
			inRegion[t.Provider] = true
		}
	}
	if r.Region != "" && len(r.Types) > 0 && len(inRegion) == 0 {
		return nil, fmt.Errorf("catalog.types: no selected type has a price in %s; select others, or add prices with --catalog", r.Region)
	}
	return slices.DeleteFunc(slices.Clone(types), func(t catalog.MachineType) bool {
		return t.OtherRegion && (r.Region != "" || inRegion[t.Provider]) ||
			t.SearchedOnlyOnRequest() && !selected(t) && (t.MachineName() != pl.CurrentCluster.Type || pl.Terms(&t).RetirementDate != "")
	}), nil
}
