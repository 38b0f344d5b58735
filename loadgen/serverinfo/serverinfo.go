// Package serverinfo parses the lists of names and values in which servers report their statistics and settings:
// INFO of Redis, the info commands of Aerospike, and the stats of memcached.
//
// It knows their syntax, and leaves their meaning to package probe and the drivers. Start reading at Table.
package serverinfo

import (
	"math"
	"strconv"
	"strings"

	"headroom/node/timer"
)

// Table holds a server's statistics or settings under the server's own names.
type Table map[string]string

// Parse reads pairs such as "a=1;b=2", given the separators between pairs and between name and value. Parts without a
// value, such as the headings of sections, are skipped.
func Parse(text, between, within string) Table {
	t := Table{}
	for pair := range strings.SplitSeq(text, between) {
		timer.Yield() // a load test may be running on this core
		if name, value, ok := strings.Cut(strings.TrimSpace(pair), within); ok {
			t[name] = value
		}
	}
	return t
}

// ParseRedis reads the reply to INFO or CLUSTER INFO, or several replies that are joined.
func ParseRedis(reply string) Table { return Parse(reply, "\n", ":") }

// ParseAerospike reads the response to an info command.
func ParseAerospike(response string) Table { return Parse(response, ";", "=") }

// Subtable parses a value of INFO that has fields of its own, such as "calls=5,usec=20".
func (t Table) Subtable(name string) Table { return Parse(t[name], ",", "=") }

// Databases returns the lines of INFO such as "db0:keys=5,expires=0", by the number of the database.
func (t Table) Databases() map[int]Table {
	databases := map[int]Table{}
	for name := range t {
		digits, hasPrefix := strings.CutPrefix(name, "db")
		if number, err := strconv.Atoi(digits); hasPrefix && err == nil {
			databases[number] = t.Subtable(name)
		}
	}
	return databases
}

// CommandStats returns the lines of INFO such as "cmdstat_set:calls=5", by the name of the command in lower case.
func (t Table) CommandStats() map[string]Table {
	stats := map[string]Table{}
	for field := range t {
		if name, ok := strings.CutPrefix(field, "cmdstat_"); ok {
			stats[name] = t.Subtable(field)
		}
	}
	return stats
}

// Int returns a value, and whether it exists and is an integer.
func (t Table) Int(name string) (int64, bool) {
	n, err := strconv.ParseInt(t[name], 10, 64)
	return n, err == nil
}

// IntOrZero returns the first of the named integers that exists. It is for values that servers omit while they are
// zero, and for those that the caller can do without.
func (t Table) IntOrZero(names ...string) int64 {
	for _, name := range names {
		if n, ok := t.Int(name); ok {
			return n
		}
	}
	return 0
}

// Number returns the sum of the named values, or -1 if any is missing or not a non-negative number.
func (t Table) Number(names ...string) (sum float64) {
	for _, name := range names {
		v, err := strconv.ParseFloat(t[name], 64)
		if err != nil || !(v >= 0) || v > math.MaxInt64/4 {
			return -1
		}
		sum += v
	}
	return sum
}

// Sum is like Number, but values that the server does not report count as zero.
func (t Table) Sum(names ...string) (sum float64) {
	for _, name := range names {
		sum += max(t.Number(name), 0)
	}
	return sum
}

// Select returns the entries that have one of the given names.
func (t Table) Select(names ...string) Table {
	selected := Table{}
	for _, name := range names {
		if value, ok := t[name]; ok {
			selected[name] = value
		}
	}
	return selected
}
