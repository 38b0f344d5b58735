package workloads

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/workloads/keys"
	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// field is one key of a workload, in its dotted form as --set takes it.
type field struct {
	name string
	set  func(*Workload, string) error
}

// workloadFields lists every key except version, stages, faults and those of command templates. Both Parse and Set use it.
var workloadFields = makeFields()

func makeFields() []field {
	list := []field{
		{"name", func(w *Workload, s string) error {
			w.Name = s
			return checkName(s)
		}},
		{"records", func(w *Workload, s string) (err error) {
			w.Records, err = units.ParseCount(s)
			return err
		}},
		{"value-size", func(w *Workload, s string) (err error) {
			w.ValueSize, err = ParseSize(s)
			return err
		}},
		{"fields", countSetter(func(w *Workload) *int { return &w.Fields })},
		{"compression-ratio", floatSetter(units.ParseNumber, func(w *Workload) *float64 { return &w.CompressionRatio })},
		{"dictionary-ratio", floatSetter(units.ParseNumber, func(w *Workload) *float64 { return &w.DictionaryRatio })},
		{"scan-length", countSetter(func(w *Workload) *int { return &w.ScanLength })},
		{"batch-size", countSetter(func(w *Workload) *int { return &w.BatchSize })},
		{"ttl", func(w *Workload, s string) (err error) {
			w.TTL, err = units.ParseDuration(s)
			return err
		}},
		{"mix", func(w *Workload, s string) (err error) {
			w.Mix, err = w.parseMix(s)
			return err
		}},
		{"keys.distribution", func(w *Workload, s string) error {
			s = strings.ToLower(s)
			if !slices.Contains(keys.Distributions, s) {
				return fmt.Errorf("unknown distribution %q: want one of %s%s", s, strings.Join(keys.Distributions, ", "),
					didYouMean(s, keys.Distributions))
			}
			w.Keys.Distribution = s
			return nil
		}},
		{"keys.exponent", floatSetter(units.ParseNumber, func(w *Workload) *float64 { return &w.Keys.Exponent })},
		{"keys.hot-fraction", floatSetter(units.ParseShare, func(w *Workload) *float64 { return &w.Keys.HotFraction })},
		{"keys.hot-share", floatSetter(units.ParseShare, func(w *Workload) *float64 { return &w.Keys.HotShare })},
		{"keys.percentile", floatSetter(parsePercent, func(w *Workload) *float64 { return &w.Keys.Percentile })},
		{"keys.fraction", floatSetter(units.ParseShare, func(w *Workload) *float64 { return &w.Keys.Fraction })},
		{"keys.zones", func(w *Workload, s string) (err error) {
			w.Keys.Zones, err = parseZones(s)
			return err
		}},
		{"keys.hot-partitions", countSetter(func(w *Workload) *int { return &w.Keys.HotPartitions })},
		{"keys.hot-node", countSetter(func(w *Workload) *int { return &w.Keys.HotNode })},
	}
	for op := range FirstCommand {
		list = append(list, field{"mix." + op.String(), floatSetter(parsePercent, func(w *Workload) *float64 { return &w.Mix[op] })})
	}
	return append(list, testFields...)
}

func checkName(s string) error {
	if s == "" || len(s) > 100 {
		return fmt.Errorf("want 1 to 100 characters")
	}
	return nil
}

func floatSetter(parse func(string) (float64, error), at func(*Workload) *float64) func(*Workload, string) error {
	return func(w *Workload, s string) (err error) {
		*at(w), err = parse(s)
		return err
	}
}

func countSetter(at func(*Workload) *int) func(*Workload, string) error {
	return func(w *Workload, s string) error {
		n, err := units.ParseCount(s)
		*at(w) = int(min(n, math.MaxInt32))
		return err
	}
}

// parsePercent parses a percentage, with or without the percent sign. It does not scale a value of at most 1, because
// the shares of a mix are interpreted together; see normalizeToPercent.
func parsePercent(s string) (float64, error) {
	return units.ParseNumber(strings.TrimSuffix(strings.TrimSpace(s), "%"))
}

// parseMix reads a whole mix: "get:95,update:5".
func (w *Workload) parseMix(s string) (mix [Ops]float64, err error) {
	names := w.opNames()
	for part := range strings.SplitSeq(s, ",") {
		name, share, ok := strings.Cut(strings.TrimSpace(part), ":")
		op := slices.Index(names, name)
		if !ok || op < 0 {
			return mix, fmt.Errorf("%q: want OPERATION:PERCENT,… with %s%s", part, strings.Join(names, ", "),
				didYouMean(name, names))
		}
		if mix[op], err = parsePercent(share); err != nil {
			return mix, fmt.Errorf("%q: %w", part, err)
		}
	}
	return mix, nil
}

// parseZones reads fio's notation: "60:10,30:20,10:70".
func parseZones(s string) ([]keys.Zone, error) {
	var zones []keys.Zone
	for part := range strings.SplitSeq(s, ",") {
		share, of, ok := strings.Cut(strings.TrimSpace(part), ":")
		a, err1 := parsePercent(share)
		b, err2 := parsePercent(of)
		if !ok || err1 != nil || err2 != nil {
			return nil, fmt.Errorf("%q: want SHARE:KEYS,… in percent, such as 60:10,30:20,10:70", part)
		}
		zones = append(zones, keys.Zone{Share: a, Keys: b})
	}
	return zones, nil
}

// Keys lists every key that Set takes.
func Keys() []string {
	names := make([]string, len(workloadFields))
	for i, f := range workloadFields {
		names[i] = f.name
	}
	return names
}

// Has reports whether key is a key of any workload, the share of one of w's commands, or a key of one of its key spaces.
// w may be nil.
func (w *Workload) Has(key string) bool { return slices.Contains(w.keys(), key) }

func (w *Workload) keys() []string {
	names := Keys()
	for _, f := range w.commandFields() {
		names = append(names, f.name)
	}
	return names
}

// Set overrides one key, as --set does. It does not Validate.
func (w *Workload) Set(key, value string) error {
	for _, f := range slices.Concat(workloadFields, w.commandFields()) {
		if f.name != key {
			continue
		}
		if err := f.set(w, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	return fmt.Errorf("unknown workload key %q%s", key, didYouMean(key, w.keys()))
}

// didYouMean returns ": did you mean …?" for the nearest candidate, or "".
func didYouMean(got string, candidates []string) string {
	if n := strict.Nearest(got, candidates); n != "" {
		return fmt.Sprintf(": did you mean %q?", n)
	}
	return ""
}
