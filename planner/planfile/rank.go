package planfile

import (
	"cmp"
	"math"
)

// CompareOptions is the planner's only ranking: every command recommends the option that it sorts first. Callers sort
// stably, and list today's cluster and the simpler options first.
func CompareOptions(a, b PlanOption) int {
	return cmp.Or(
		compareBools(a.RuledOut, b.RuledOut),
		compareBools(b.IsSaferForFree, a.IsSaferForFree),
		cmp.Compare(a.Effort, b.Effort),
		compareBools(a.SavesTooLittle, b.SavesTooLittle),
		cmp.Compare(a.RankedCost(), b.RankedCost()),
		cmp.Compare(a.Servers, b.Servers),
	)
}

// Standing holds the facts by which an option is ranked, besides its bill and its size. It is not stored in files.
type Standing struct {
	// RuledOut reports that the option misses a stated requirement, or lacks a feature that the application uses.
	RuledOut bool `json:"-"`
	// IsSaferForFree reports that today's cluster would be kept without a margin that the option has at no extra cost.
	IsSaferForFree bool `json:"-"`
	// Effort weighs the disruption of the changes from today's cluster that the user has not asked for. It is zero for
	// keeping or resizing the cluster, and negative for an action that makes resizing unnecessary.
	Effort int `json:"-"`
	// KeepsType reports that the option has today's type of server.
	KeepsType bool `json:"-"`
	// SavesTooLittle reports that today's cluster works, and has a lower RankedBill. Fewer servers alone are no reason to
	// replace it.
	SavesTooLittle bool `json:"-"`
	// Overhead is the dollars a month that running the option's servers costs beyond their bill.
	Overhead float64 `json:"-"`
}

// RankedCost returns the monthly cost that another option must undercut, in whole cents. It is +Inf without a price.
func (o *PlanOption) RankedCost() float64 { return Cents(o.RankedBill() + o.Overhead) }

// RankedBill returns the monthly bill in dollars, lowered to ReplacementCostLimit if the option has today's type.
func (o *PlanOption) RankedBill() float64 {
	usd := OrInf(o.USDPerMonth)
	if o.KeepsType && o.Cost != nil {
		usd = ReplacementCostLimit(usd, o.Cost.Traffic())
	}
	return usd
}

// ReplacementCostLimit returns the cost below which other servers are worth the risk of replacing those of a running
// cluster: they must save a tenth. traffic is the part of bill that does not depend on the choice of servers.
func ReplacementCostLimit(bill, traffic float64) float64 { return traffic + 0.9*(bill-traffic) }

// BillDifference returns the monthly bill of a minus the bill of b in whole dollars, so that the difference agrees with
// the printed amounts. An unknown bill is infinite.
func BillDifference(a, b *PlanOption) float64 {
	return math.Round(OrInf(a.USDPerMonth)) - math.Round(OrInf(b.USDPerMonth))
}

// Cents converts dollars to whole cents, so that a rounding error cannot decide between equal bills.
func Cents(usd float64) float64 { return math.Round(100 * usd) }

// compareBools sorts false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
