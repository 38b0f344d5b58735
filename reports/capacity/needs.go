package capacity

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// needs is the part of a plan's requirements that the summary mentions. It is decoded from the raw JSON
// because requirements.Requirements rejects the keys of later releases.
type needs struct {
	Name       string `json:"name"`
	Horizon    number `json:"horizon-months"`
	Namespaces []struct {
		Records, Reads, Writes, Updates, Deletes number
		Inserts                                  number `json:"insert-rate"`
		Peak                                     number `json:"peak-factor"`
		Growth                                   number `json:"growth-per-month"`
		Storage                                  any
	} `json:"namespaces"`
	Redundancy struct {
		Sites number `json:"sites"`
	} `json:"redundancy"`
	Catalog struct{ Price catalog.Price } `json:"catalog"`
}

// number is a value in the requirements, or the median of a range. It is zero if unreadable.
type number float64

// UnmarshalJSON reads a string such as "90000/s", or a list of three such strings.
func (n *number) UnmarshalJSON(b []byte) error {
	var list []string
	if json.Unmarshal(b, &list) != nil || len(list) == 0 {
		list = []string{strings.Trim(string(b), `"`)}
	}
	if v, err := strconv.ParseFloat(strings.TrimSuffix(list[len(list)/2], "/s"), 64); err == nil && v > 0 && v < 1e18 {
		*n = number(v)
	}
	return nil
}

// needs reads the requirements. Values that it cannot read stay zero and are not shown.
func (p *Source) needs() *needs {
	n := &needs{}
	_ = json.Unmarshal(p.RawRequirements, n)
	return n
}

func (n *needs) sites() int { return max(int(n.Redundancy.Sites), 1) }

// load describes the data and the request rate, or is empty.
func (n *needs) load() string {
	var records, ops number
	for _, ns := range n.Namespaces {
		records += ns.Records
		ops = ops + ns.Reads + ns.Writes + ns.Updates + ns.Deletes + ns.Inserts
	}
	var parts []string
	if records > 0 {
		parts = append(parts, display.Amount(float64(records))+" records")
	}
	if ops >= 1 {
		parts = append(parts, display.Amount(float64(ops))+" operations per second")
	}
	return strings.Join(parts, " and ")
}

// peak returns the operations per second at the peak, at the planning horizon.
func (n *needs) peak() (ops float64) {
	for _, ns := range n.Namespaces {
		average := ns.Reads + ns.Writes + ns.Updates + ns.Deletes + ns.Inserts
		ops += float64(average*max(ns.Peak, 1)) * math.Pow(float64(1+ns.Growth), float64(n.Horizon))
	}
	if math.IsInf(ops, 0) {
		return 0
	}
	return ops
}

// medium says where a candidate keeps its records, such as "in memory".
func (n *needs) medium(c *planfile.Candidate) string {
	device, onFlash := "on local SSDs", 0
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
