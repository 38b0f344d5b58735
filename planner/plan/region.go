package plan

import (
	"fmt"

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

// searchableAmong returns a filter for types. It rejects the SearchedOnlyOnRequest types, unless they are selected or in use
// today. It also rejects the types that are priced for another region, unless catalog.types selects nothing else
// of their provider.
func (pl *Planner) searchableAmong(types []catalog.MachineType) func(*catalog.MachineType) bool {
	r := pl.Req
	selected := func(t *catalog.MachineType) bool { return len(r.Types) > 0 && t.Match(r.Types) }
	inRegion := map[string]bool{} // the providers that have a selected type in the region
	for i := range types {
		if t := &types[i]; !t.OtherRegion && !inRegion[t.Provider] && selected(t) {
			inRegion[t.Provider] = true
		}
	}
	return func(t *catalog.MachineType) bool {
		isUnpricedInRegion := t.OtherRegion && (r.Region != "" && !selected(t) || inRegion[t.Provider])
		if isUnpricedInRegion {
			return false
		}
		if !t.SearchedOnlyOnRequest() {
			return true
		}

		// A service that is being retired remains an option for its users.
		isTodaysRetiringService := t.Service == pl.CurrentService && pl.Terms(t).RetirementDate != ""
		return selected(t) || t.MachineName() == pl.CurrentCluster.Type || isTodaysRetiringService
	}
}
