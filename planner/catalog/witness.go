package catalog

// Witness is the server for a node that votes but stores no records. It is zero if the catalogs have no price for one.
type Witness struct {
	Type       string
	USDPerHour float64 // on demand, whatever the cluster's price type
}

// AssignWitnesses gives each type the cheapest plain server of its provider and region as its witness. Types that are
// searched only on request do not count, because they are old or burstable, and every read may wait for the witness.
func AssignWitnesses(types []MachineType) {
	type location struct{ provider, region string }
	cheapest := map[location]Witness{}
	for i := range types {
		t := &types[i]
		at := location{t.Provider, t.Region}
		isEligible := t.USDPerHour > 0 && !t.Managed() && !t.SearchedOnlyOnRequest()
		if w, found := cheapest[at]; isEligible && (!found || t.USDPerHour < w.USDPerHour) {
			cheapest[at] = Witness{Type: t.Name, USDPerHour: t.USDPerHour}
		}
	}

	for i := range types {
		types[i].Witness = cheapest[location{types[i].Provider, types[i].Region}]
	}
}
