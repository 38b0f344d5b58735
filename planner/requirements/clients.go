package requirements

import "strings"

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
	if err := checkWord(value, "master", "zone", "any"); err != nil {
		return err
	}
	r.Traffic.ZoneLocalReads, r.Traffic.SpreadReads = value == "zone", value == "any"
	return nil
}
