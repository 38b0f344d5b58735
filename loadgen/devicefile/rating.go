package devicefile

import (
	"cmp"
	"math"
	"slices"
)

// Rating is a device's highest rate within the latency limits.
type Rating struct {
	Device string  `json:"device"`         // the path of the device, or the imported file
	Rate   float64 `json:"rate_ops_per_s"` // zero if unknown
	Bound  Bound   `json:"bound"`          // how the highest rate relates to Rate
	// ReadP99US is the p99 of the small reads at Rate, in the worst slice if there are several. It is null if it is unknown.
	// That of an import can be the upper end of a range.
	ReadP99US *float64 `json:"read_p99_us"`
	Origin    string   `json:"origin"`            // measured, emulated, ACT or fio
	Note      string   `json:"note,omitempty"`    // why Rate is a bound or unknown
	Profile   string   `json:"profile,omitempty"` // the path of the device's profile, or the name of a shipped one
}

// Bound says how a device's highest rate relates to the rate of its Rating.
type Bound string

// The bounds.
const (
	Exact   Bound = "exact"    // the next rate of the search failed
	AtLeast Bound = "at-least" // the rate passed, and a higher one may pass too
	Below   Bound = "below"    // the rate failed, and no lower one was tried
	Unknown Bound = "unknown"  // the test says nothing about the device
)

// Rank sorts ratings, the best first: by the rate that passed, and then by p99.
func Rank(list []Rating) {
	score := func(r Rating) float64 {
		return map[Bound]float64{Exact: r.Rate, AtLeast: r.Rate, Unknown: 0, Below: -1}[r.Bound]
	}
	p99 := func(r Rating) float64 { return *cmp.Or(r.ReadP99US, new(math.Inf(1))) }
	slices.SortStableFunc(list, func(a, b Rating) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(p99(a), p99(b)))
	})
}
