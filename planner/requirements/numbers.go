package requirements

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"headroom/planner/model"
	"headroom/workloads/units"
)

// numberKind is how a number is written.
type numberKind uint8

const (
	kindPlain    numberKind = iota // 1.5
	kindCount                      // 100M
	kindRate                       // 200k/s
	kindSize                       // 1KiB
	kindSeconds                    // 30m, 4y
	kindFraction                   // 5% or 0.05
	kindBitrate                    // 10Gbps, kept in bytes per second
	kindDollars                    // 1.5 or $1.5
)

const secondsPerYear = model.HoursPerYear * 3600

// parse reads one number.
func (k numberKind) parse(s string) (float64, error) {
	s = strings.TrimSpace(s)
	switch k {
	case kindCount:
		n, err := units.ParseCount(s)
		return float64(n), err
	case kindRate:
		v, err := units.ParseRateOrZero(s)
		return float64(v), err
	case kindSize:
		b, err := units.ParseBytes(s)
		return float64(b), err
	case kindSeconds:
		return units.ParseSeconds(s)
	case kindBitrate:
		v, err := units.ParseBitRateOrZero(s)
		return float64(v) / 8, err
	case kindFraction:
		return units.ParseShare(s)
	case kindDollars:
		s = strings.TrimPrefix(s, "$")
	}
	return units.ParseNumber(s)
}

// format returns a text that parse reads back exactly.
func (k numberKind) format(v float64) string {
	text := strconv.FormatFloat(v, 'f', -1, 64)
	switch k {
	case kindRate:
		return avoidThreeDecimals(text) + "/s"
	case kindFraction:
		if v > 1 {
			return text + "e2%" // a bare number above 1 is percent
		}
	case kindSize:
		return text + "B"
	case kindSeconds:
		if v >= 1e9 {
			return strconv.FormatFloat(v/secondsPerYear, 'f', -1, 64) + "y"
		}
		return text + "s"
	case kindBitrate:
		return strconv.FormatFloat(v*8/1e9, 'f', -1, 64) + "Gbps"
	}
	return text
}

// avoidThreeDecimals appends a zero to a number such as 1.234, which could be misread as having a thousands separator.
func avoidThreeDecimals(number string) string {
	if _, decimals, _ := strings.Cut(number, "."); len(decimals) == 3 {
		return number + "0"
	}
	return number
}

// formatBound formats the bound of a range for an error message.
func (k numberKind) formatBound(v float64) string {
	if k == kindSize {
		return units.Bytes(v).Human()
	}
	return k.format(v)
}

// parseEstimate reads a number, or three with commas: p10, p50, p90.
func (k numberKind) parseEstimate(s string) (model.Estimate, error) {
	if strings.Contains(s, ", ") {
		return k.parseNumbers(strings.Split(s, ", "))
	}
	parts := strings.Split(s, ",")
	one, errAsOne := k.parseNumbers([]string{s})
	isLongNumber := len(parts) > 3 && errAsOne == nil
	if len(parts) < 3 || isLongNumber { // such as "20,000" or "1,5"
		return one, errAsOne
	}
	three, errAsThree := k.parseNumbers(parts)
	switch {
	case errAsOne == nil && errAsThree == nil: // both readings are valid, as in "1,200,300"
		return one, fmt.Errorf("%q is ambiguous: write one number without commas, or three numbers with a space after each comma", s)
	case errAsOne == nil: // valid only as one number, as in "20,000,000"
		return one, nil
	}
	return three, errAsThree
}

// parseNumbers reads one number or three.
func (k numberKind) parseNumbers(parts []string) (model.Estimate, error) {
	s := strings.Join(parts, ",")
	if len(parts) != 1 && len(parts) != 3 {
		return model.Estimate{}, fmt.Errorf("%q: want one number, or three: p10, p50, p90", s)
	}
	var v [3]float64
	for i := range v {
		n, err := k.parse(parts[min(i, len(parts)-1)])
		if err != nil {
			return model.Estimate{}, err
		}
		v[i] = n
	}
	t := model.Estimate{P10: v[0], P50: v[1], P90: v[2]}
	if t.Check() != nil {
		return t, fmt.Errorf("%q: want numbers of at least 0, in the order p10 <= p50 <= p90", s)
	}
	return t, nil
}

// FormatDuration formats seconds as a configuration or requirements file does: 4h, 90m, 10s.
func FormatDuration(s float64) string {
	for _, u := range []struct {
		seconds float64
		name    string
	}{{3600, "h"}, {60, "m"}} {
		if n := s / u.seconds; n == math.Trunc(n) {
			return fmt.Sprintf("%.0f%s", n, u.name)
		}
	}
	return strconv.FormatFloat(s, 'f', -1, 64) + "s"
}
