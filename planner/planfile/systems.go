package planfile

import (
	"cmp"
	"math"
	"slices"
)

// SystemsFormat is the format identifier of the plans of several systems.
const SystemsFormat = "headroom-systems/1"

// Systems is the result of planning several systems, with one row for each.
type Systems struct {
	Format string       `json:"format"`
	Totals SystemTotals `json:"totals"`
	// Rows lists the risks first, then the other changes by their saving, the unchanged systems, and the failures.
	Rows []*System `json:"systems"`
}

// System is the answer of one system's plan in brief.
type System struct {
	Name   string       `json:"name"`
	Source string       `json:"source"` // the file and line, the requirements file, or the selector for Prometheus
	Status SystemStatus `json:"status"`
	Error  string       `json:"error,omitempty"` // why the system could not be read or planned

	// Today is the running cluster, and Recommended the first option of the plan. Either is absent if there is none.
	Today       *PlanOption `json:"today,omitempty"`
	Recommended *PlanOption `json:"recommended,omitempty"`
	// Busiest is the resource of today's cluster that is closest to its limit. It is absent if that is unknown.
	Busiest *Bottleneck `json:"busiest_resource,omitempty"`
	// ChangeUSD is the recommended bill minus today's, in whole dollars a month. It is null unless both can be compared.
	ChangeUSD *float64 `json:"change_usd_per_month"`

	IsEstimate  bool `json:"estimated,omitempty"`    // the plan uses default costs instead of measured ones
	HasUnknowns bool `json:"has_unknowns,omitempty"` // a part of the load was not stated

	// Answer holds the lines that plan prints for the system alone, by their labels in lower case, such as "do".
	Answer   map[string]string `json:"answer,omitempty"`
	Risks    []string          `json:"risks,omitempty"`
	Warnings []string          `json:"warnings,omitempty"` // inputs that were assumed, or may be mistakes
}

// SystemStatus is the verdict on a system as it runs today.
type SystemStatus string

// The values of SystemStatus.
const (
	SystemInfeasible   SystemStatus = "infeasible"   // no cluster meets the requirements
	SystemInsufficient SystemStatus = "insufficient" // today's cluster exceeds a capacity, or misses a requirement
	SystemAtRisk       SystemStatus = "at_risk"      // a check of the observed cluster is at risk
	SystemBelowMargin  SystemStatus = "below_margin" // today's cluster works, but lacks a safety margin or a replica
	SystemUnchecked    SystemStatus = "not_checked"  // too little is known to evaluate today's cluster
	SystemSufficient   SystemStatus = "sufficient"   // today's cluster meets the requirements
	SystemNew          SystemStatus = "new"          // no cluster runs today
	SystemFailed       SystemStatus = "failed"       // the system could not be read or planned
)

// SystemRisks lists the statuses that need attention, the most urgent first.
var SystemRisks = []SystemStatus{SystemInfeasible, SystemInsufficient, SystemAtRisk, SystemBelowMargin}

// NeedsChange reports whether the plan recommends another cluster than today's, or a first one.
func (s *System) NeedsChange() bool {
	return s.Recommended != nil && s.Recommended.Kind != OptionCurrent
}

// IsRight reports whether the system is known to be sufficient, and should stay as it is.
func (s *System) IsRight() bool { return s.Status == SystemSufficient && !s.NeedsChange() }

// SystemTotals adds up the rows. Its amounts are whole dollars a month, and cover only the compared systems.
type SystemTotals struct {
	ByStatus map[SystemStatus]int `json:"by_status"` // the number of systems with each status
	Changed  int                  `json:"changed"`   // the running systems for which a change is recommended
	Compared int                  `json:"compared"`  // the systems whose bill is known both today and afterwards

	TodayUSD  float64 `json:"today_usd_per_month"`
	SavingUSD float64 `json:"saving_usd_per_month"` // the sum of the changes that lower a bill
	ExtraUSD  float64 `json:"extra_usd_per_month"`  // the sum of the changes that raise a bill
	// DerivedPrice reports that an amount rests on a price that is derived from other prices.
	DerivedPrice bool `json:"derived_price,omitempty"`
}

// NewSystems sorts the rows, and adds them up. Rows of equal rank keep their order.
func NewSystems(rows []*System) *Systems {
	rows = slices.SortedStableFunc(slices.Values(rows), compareSystems)

	t := SystemTotals{ByStatus: map[SystemStatus]int{}}
	for _, s := range rows {
		t.ByStatus[s.Status]++
		if s.NeedsChange() && s.Today != nil {
			t.Changed++
		}
		if s.ChangeUSD != nil {
			t.Compared++
			t.TodayUSD += math.Round(*s.Today.USDPerMonth)
			t.SavingUSD += max(-*s.ChangeUSD, 0)
			t.ExtraUSD += max(*s.ChangeUSD, 0)
			t.DerivedPrice = t.DerivedPrice || s.Today.DerivedPrice || s.Recommended.DerivedPrice
		}
	}
	return &Systems{Format: SystemsFormat, Totals: t, Rows: rows}
}

func compareSystems(a, b *System) int {
	if riskA, riskB := slices.Index(SystemRisks, a.Status), slices.Index(SystemRisks, b.Status); riskA >= 0 || riskB >= 0 {
		utilization := func(s *System) float64 {
			return OrInf(cmp.Or(s.Busiest, &Bottleneck{Utilisation: new(0.0)}).Utilisation)
		}
		return cmp.Or(compareBools(riskA < 0, riskB < 0), cmp.Compare(riskA, riskB), cmp.Compare(utilization(b), utilization(a)))
	}
	return cmp.Or(
		compareBools(a.Status == SystemFailed, b.Status == SystemFailed),
		compareBools(a.IsRight(), b.IsRight()),
		compareBools(!a.NeedsChange(), !b.NeedsChange()),
		cmp.Compare(OrInf(a.ChangeUSD), OrInf(b.ChangeUSD)),
	)
}
