package planfile

import (
	"testing"

	"headroom/workloads/expect"
)

func TestTotalsCoverOnlyTheSystemsWithBothBills(t *testing.T) {
	today := &PlanOption{Kind: OptionCurrent, USDPerMonth: new(1000.0)}
	other := &PlanOption{Kind: OptionPlanned}
	got := NewSystems([]*System{
		{Status: SystemSufficient, Today: today, Recommended: today, ChangeUSD: new(0.0)},
		{Status: SystemSufficient, Today: today, Recommended: other, ChangeUSD: new(-300.0)},
		{Status: SystemInsufficient, Today: today, Recommended: other, ChangeUSD: new(70.0)},
		{Status: SystemInsufficient, Today: &PlanOption{}, Recommended: other},
		{Status: SystemNew, Recommended: other},
		{Status: SystemFailed},
	}).Totals

	expect.DeepEqual(t, "totals", got, SystemTotals{
		ByStatus: map[SystemStatus]int{SystemSufficient: 2, SystemInsufficient: 2, SystemNew: 1, SystemFailed: 1},
		Changed:  3, Compared: 3, TodayUSD: 3000, SavingUSD: 300, ExtraUSD: 70,
	})
}
