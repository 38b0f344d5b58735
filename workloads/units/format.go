package units

import (
	"fmt"
	"math"
	"strings"
)

// FormatMicros prints microseconds with three digits: "850 us", "2.1 ms", "1.2 s".
func FormatMicros(us float64) string {
	switch {
	case math.IsNaN(us):
		return "-"
	case math.IsInf(us, 1):
		return "inf"
	case us < 999.5:
		return fmt.Sprintf("%.0f us", us)
	case us < 999_500:
		return strings.TrimSuffix(fmt.Sprintf("%.3g", us/1e3), ".0") + " ms"
	}
	return strings.TrimSuffix(fmt.Sprintf("%.3g", us/1e6), ".0") + " s"
}

// RoundDownRate rounds a rate down to two significant digits, and to at least 1.
func RoundDownRate(v float64) Rate {
	unit := math.Pow(10, math.Floor(math.Log10(max(v, 1)))-1)
	return Rate(max(1, math.Floor(v/unit)*unit))
}
