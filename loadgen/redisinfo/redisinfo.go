// Package redisinfo parses the reply of Redis, Valkey and Headroom to INFO and CLUSTER INFO.
//
// It knows the syntax of the reply, and leaves the meaning of the fields to its callers. Start reading at Parse.
package redisinfo

import (
	"strconv"
	"strings"

	"headroom/node/timer"
)

// Fields holds the values of a reply, or of one field with fields of its own, by name.
type Fields map[string]string

// Parse returns the fields of one reply, or of several that are joined.
func Parse(reply string) Fields { return Split(reply, "\n", ":") }

// Subfields parses a value such as "calls=5,usec=20".
func Subfields(value string) Fields { return Split(value, ",", "=") }

// Split reads pairs such as "a=1;b=2", given the separators between pairs and between
// name and value. Parts without a value, such as the headings of sections, are skipped.
func Split(text, between, within string) Fields {
	f := Fields{}
	for pair := range strings.SplitSeq(text, between) {
		timer.Yield() // a load test may be running on this core
		if name, value, ok := strings.Cut(strings.TrimSpace(pair), within); ok {
			f[name] = value
		}
	}
	return f
}

// Int returns the value of a field, and whether it exists and is an integer.
func (f Fields) Int(name string) (int64, bool) {
	n, err := strconv.ParseInt(f[name], 10, 64)
	return n, err == nil
}

// IntOrZero returns the value of a field that servers omit while it is zero, or that the caller can do without.
func (f Fields) IntOrZero(name string) int64 {
	n, _ := f.Int(name)
	return n
}

// Databases returns the subfields of the lines such as "db0:keys=5,expires=0", by the number of the database.
func (f Fields) Databases() map[int]Fields {
	databases := map[int]Fields{}
	for name, value := range f {
		digits, hasPrefix := strings.CutPrefix(name, "db")
		if number, err := strconv.Atoi(digits); hasPrefix && err == nil {
			databases[number] = Subfields(value)
		}
	}
	return databases
}
