package capacity

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
)

// requirementsView is the part of a plan's requirements that the summary mentions. It is decoded from the raw JSON
// because requirements.Requirements rejects the keys of later releases.
type requirementsView struct {
	Name       string      `json:"name"`
	Horizon    medianValue `json:"horizon-months"`
	Namespaces []struct {
		Reads, Writes, Updates, Deletes medianValue
		Inserts                         medianValue `json:"insert-rate"`
		Peak                            medianValue `json:"peak-factor"`
		Growth                          medianValue `json:"growth-per-month"`
		Storage                         any
	} `json:"namespaces"`
	Redundancy struct {
		Sites medianValue `json:"sites"`
	} `json:"redundancy"`
	Catalog struct{ Price catalog.PriceType } `json:"catalog"`
}

// medianValue is a value in the requirements, or the median of a range. It is zero if unreadable.
type medianValue float64

// UnmarshalJSON reads a string such as "90000/s", or a list of three such strings.
func (m *medianValue) UnmarshalJSON(b []byte) error {
	var list []string
	if json.Unmarshal(b, &list) != nil || len(list) == 0 {
		list = []string{strings.Trim(string(b), `"`)} // a single value is its own median
	}
	median := strings.TrimSuffix(list[len(list)/2], "/s")
	if v, err := strconv.ParseFloat(median, 64); err == nil && v > 0 && v < 1e18 {
		*m = medianValue(v)
	}
	return nil
}

// readRequirements reads the requirements. Values that it cannot read stay zero and are not shown.
func (r *ReportInput) readRequirements() *requirementsView {
	n := &requirementsView{}
	_ = json.Unmarshal(r.RawRequirements, n)
	for i := range n.Namespaces {
		if r.Requirements != nil && !r.Requirements.KnowsRates() {
			n.Namespaces[i].Reads, n.Namespaces[i].Writes = 0, 0
		}
	}
	return n
}

func (v *requirementsView) sites() int { return max(int(v.Redundancy.Sites), 1) }

// peakRate returns the operations per second at the peak, at the planning horizon.
func (v *requirementsView) peakRate() (ops float64) {
	for _, ns := range v.Namespaces {
		average := ns.Reads + ns.Writes + ns.Updates + ns.Deletes + ns.Inserts
		growthFactor := math.Pow(float64(1+ns.Growth), float64(v.Horizon))
		ops += float64(average*max(ns.Peak, 1)) * growthFactor
	}
	if math.IsInf(ops, 0) {
		return 0
	}
	return ops
}

// describeStorage says where a candidate keeps its records, such as "in memory".
func (v *requirementsView) describeStorage(c *planfile.Candidate) string {
	device, onFlash := "on local flash", 0
	if c.Volume != nil {
		device = "on network disks (" + c.Volume.Disk.Name + ")"
	}
	for _, ns := range v.Namespaces {
		if ns.Storage == "flash" {
			onFlash++
		}
	}
	switch {
	case onFlash == 0 && c.DeviceBytesPerNode == 0:
		return "in memory"
	case onFlash > 0 && onFlash < len(v.Namespaces):
		return "in memory and " + device
	}
	return device
}
