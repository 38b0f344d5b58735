package curves

import (
	"testing"

	"headroom/reports/internal/chart"
)

func TestASlowDeviceMakesTheThroughputAxisLogarithmic(t *testing.T) {
	panel := func(slow float64) chart.Panel {
		p := chart.Panel{
			X:      chart.UnitAmount,
			To:     100_000,
			Series: []chart.Series{{Points: []chart.Point{{X: 100_000}}}, {Points: []chart.Point{{X: slow}}}},
		}
		useLogXIfCrowded(&p)
		return p
	}
	if p := panel(20_000); p.X != chart.UnitAmount || p.To != 100_000 {
		t.Errorf("similar rates: %+v, want a linear axis", p)
	}
	if p := panel(100); p.X != chart.UnitLogAmount || p.From != 2 || p.Series[1].Points[0].X != 2 || p.To > 5.001 {
		t.Errorf("100 and 100,000 operations/s: %+v, want an axis from 10^2 to 10^5", p)
	}
}
