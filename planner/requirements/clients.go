package requirements

import (
	"fmt"
	"strings"
)

func (r *Requirements) formatReadFrom() string {
	switch {
	case r.Traffic.ZoneLocalReads:
		return "zone"
	case r.Traffic.SpreadReads:
		return "any"
	}
	return "master"
}

func (r *Requirements) parseReadFrom(s string) error {
	value := strings.ToLower(s)
	if value != "master" && value != "zone" && value != "any" {
		return fmt.Errorf("%q: want master, zone or any", s)
	}
	r.Traffic.ZoneLocalReads, r.Traffic.SpreadReads = value == "zone", value == "any"
	return nil
}
