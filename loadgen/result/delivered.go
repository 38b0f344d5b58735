package result

import (
	"fmt"
	"math"
)

// Units of DeliveredProperty.
const (
	UnitShare   = "share" // from 0 to 1
	UnitBytes   = "bytes"
	UnitRecords = "records"
)

// DeliveredProperty compares one property of the operations that succeeded in the measured phase with
// the workload's definition. A property without samples has no entry.
type DeliveredProperty struct {
	Aspect    string  `json:"aspect"`    // mix, skew, size or hit ratio
	Subject   string  `json:"of"`        // the property, such as "get" or "mean value written"
	Unit      string  `json:"unit"`      // share (from 0 to 1), bytes or records
	Intended  float64 `json:"intended"`  // the value that the workload defines
	Delivered float64 `json:"delivered"` // the measured value
	Samples   int64   `json:"samples"`
	// Differs is set if the difference exceeds both the sampling error and a tolerance.
	Differs bool `json:"differs"`
}

// FormatValue formats a value in the unit of d.
func (d DeliveredProperty) FormatValue(v float64) string {
	if d.Unit == UnitShare {
		return fmt.Sprintf("%.1f %%", 100*v)
	}
	return fmt.Sprintf("%.0f %s", v, d.Unit)
}

// String describes the delivered value and the intended one.
func (d DeliveredProperty) String() string {
	return fmt.Sprintf("%s: %s, intended %s (%d samples)", d.Subject, d.FormatValue(d.Delivered), d.FormatValue(d.Intended), d.Samples)
}

// deliveredMeterName names a meter of entry i of Summary.Delivered.
func deliveredMeterName(i int, name string) string { return fmt.Sprintf("delivered_%d_%s", i, name) }

// Meters returns the raw counters from which d can be recomputed: the number of samples, and the sums of the delivered
// and intended values in thousandths. i is the index of d in Summary.Delivered.
func (d DeliveredProperty) Meters(i int) []Meter {
	sum := func(mean float64) int64 { return int64(math.Round(1000 * mean * float64(d.Samples))) }
	return []Meter{{Name: deliveredMeterName(i, "samples"), To: d.Samples}, {Name: deliveredMeterName(i, "sum_milli"), To: sum(d.Delivered)},
		{Name: deliveredMeterName(i, "intended_milli"), To: sum(d.Intended)}}
}

// SetFromMeters is the inverse of Meters.
func (d *DeliveredProperty) SetFromMeters(i int, meters map[string]Meter) {
	d.Samples = meters[deliveredMeterName(i, "samples")].To
	mean := func(name string) float64 {
		return meters[deliveredMeterName(i, name)].Diff() / 1000 / float64(max(d.Samples, 1))
	}
	d.Delivered, d.Intended = mean("sum_milli"), mean("intended_milli")
}
