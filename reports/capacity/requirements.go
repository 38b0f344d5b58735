package capacity

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// requirementsView is the part of a plan's requirements that the summary mentions. It is decoded from the raw JSON
// because requirements.Requirements rejects the keys of later releases.
type requirementsView struct {
	Name       string      `json:"name"`
	Horizon    medianValue `json:"horizon-months"`
	Namespaces []struct {
		Records, Reads, Writes, Updates, Deletes medianValue
		Inserts                                  medianValue `json:"insert-rate"`
		Peak                                     medianValue `json:"peak-factor"`
		Growth                                   medianValue `json:"growth-per-month"`
		Storage                                  any
	} `json:"namespaces"`
	Redundancy struct {
		Sites medianValue `json:"sites"`
	} `json:"redundancy"`
	Catalog struct{ Price catalog.PriceType } `json:"catalog"`
}

// medianValue is a value in the requirements, or the median of a range. It is zero if unreadable.
type medianValue float64

// UnmarshalJSON reads a string such as "90000/s", or a list of three such strings.
func (n *medianValue) UnmarshalJSON(b []byte) error {
	var list []string
	if json.Unmarshal(b, &list) != nil || len(list) == 0 {
		list = []string{strings.Trim(string(b), `"`)}
	}
	if v, err := strconv.ParseFloat(strings.TrimSuffix(list[len(list)/2], "/s"), 64); err == nil && v > 0 && v < 1e18 {
		*n = medianValue(v)
	}
	return nil
}

// readRequirements reads the requirements. Values that it cannot read stay zero and are not shown.
func (p *ReportInput) readRequirements() *requirementsView {
	n := &requirementsView{}
	_ = json.Unmarshal(p.RawRequirements, n)
	return n
}

func (n *requirementsView) sites() int { return max(int(n.Redundancy.Sites), 1) }

// describeLoad describes the records and their storage in a candidate, and the request rate.
func (n *requirementsView) describeLoad(c *planfile.Candidate) string {
	var records, ops medianValue
	for _, ns := range n.Namespaces {
		records += ns.Records
		ops = ops + ns.Reads + ns.Writes + ns.Updates + ns.Deletes + ns.Inserts
	}
	text := "records " + n.describeStorage(c)
	if records > 0 {
		text = display.LargeCount(float64(records)) + " " + text
	}
	rate, peak := display.LargeCount(float64(ops)), display.LargeCount(n.peakRate())
	if ops >= 1 {
		text += " and " + rate + " operations per second"
	}
	if n.Horizon > 0 {
		text += fmt.Sprintf(", plus %g months of growth", n.Horizon)
	}
	if n.peakRate() >= 1 && peak != rate {
		text += ", sized for a peak of " + peak
	}
	return text
}

// peakRate returns the operations per second at the peak, at the planning horizon.
func (n *requirementsView) peakRate() (ops float64) {
	for _, ns := range n.Namespaces {
		average := ns.Reads + ns.Writes + ns.Updates + ns.Deletes + ns.Inserts
		ops += float64(average*max(ns.Peak, 1)) * math.Pow(float64(1+ns.Growth), float64(n.Horizon))
	}
	if math.IsInf(ops, 0) {
		return 0
	}
	return ops
}

// describeStorage says where a candidate keeps its records, such as "in memory".
func (n *requirementsView) describeStorage(c *planfile.Candidate) string {
	device, onFlash := "on local flash", 0
	if c.Volume != nil {
		device = "on network disks (" + c.Volume.Disk.Name + ")"
	}
	for _, ns := range n.Namespaces {
		if ns.Storage == "flash" {
			onFlash++
		}
	}
	switch {
	case onFlash == 0 && c.DeviceBytesPerNode == 0:
		return "in memory"
	case onFlash > 0 && onFlash < len(n.Namespaces):
		return "in memory and " + device
	}
	return device
}
