package explain

import (
	"fmt"

	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

var savingNames = map[string]string{
	requirements.KeyReadFrom: "reads in the client's zone", planfile.KeyPrice: "a one-year reservation",
}

// CheaperOptionText names the cheapest option of another store or service, which a table of device types cannot show. It is
// empty if none costs clearly less than the recommendation.
func CheaperOptionText(p *planfile.Plan) string {
	if len(p.Options) == 0 {
		return ""
	}

	best, cheapest := &p.Options[0], &p.Options[0]
	for i := range p.Options {
		o := &p.Options[i]
		isOtherProduct := o.Store.Name != best.Store.Name || o.Service != best.Service
		if isOtherProduct && o.Comparable() && best.IsUndercutBy(o) && planfile.BillDifference(cheapest, o) > 0 {
			cheapest = o
		}
	}
	if cheapest == best {
		return ""
	}
	return fmt.Sprintf("Not in the table: %s, for %s (%s).",
		OptionName(cheapest, best, nil), monthlyBill(cheapest.USDPerMonth, cheapest.DerivedPrice), OptionNote(cheapest, best, nil))
}

// flagAdvice formats the flags of an option. A second --store would compare both stores and keep today's, so the advice is
// to replace the flag that may have named today's store.
func flagAdvice(flags []string) string {
	if requirements.HasSetting(flags, requirements.KeyCurrentStore) {
		return "replace any --store with " + display.ShellQuote(flags...)
	}
	return display.ShellQuote(flags...)
}
