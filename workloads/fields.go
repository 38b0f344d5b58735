package workloads

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/workloads/keys"
	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// field is one settable key of a workload: its dotted name, as in --set, and a function that parses and stores its
// value.
type field struct {
	name string
	set  func(string) error
}

// fields lists every key except version, stages, faults and those of command templates. Both Parse and Set use it.
// The comment on each key is its description in docs/reference/keys.md.
func (w *Workload) fields() []field {
	list := []field{
		// The name of the workload. Required.
		{"name", setter(&w.Name, parseName)},
		// The number of records that are loaded before the measurement.
		{"records", setter(&w.Records, units.ParseCount)},
		// A fixed size such as `1KiB`, or a distribution: `uniform(200B..2KiB)`,
		// `log-normal(median=1KiB,sigma=0.8,min=64B,max=64KiB)` or `histogram(120B:70,2KiB:30)`.
		{"value-size", setter(&w.ValueSize, ParseSize)},
		// The hash of the file that `--values` gave to a run. The workload then runs only with `--values`.
		{"values-sha256", setter(&w.ValuesSHA256, parseSHA256)},
		// Makes each record a hash with this number of fields, which share value-size evenly.
		{"fields", setter(&w.Fields, parseInt)},
		// The size of a value divided by its size after general-purpose compression.
		{"compression-ratio", setter(&w.CompressionRatio, units.ParseNumber)},
		// Replaces compression-ratio: a record's size divided by its size on a Headroom node with compression.
		{"dictionary-ratio", setter(&w.DictionaryRatio, units.ParseNumber)},
		// The greatest number of records in a scan. Lengths are uniform from 1.
		{"scan-length", setter(&w.ScanLength, parseInt)},
		// The number of records in a batch.
		{"batch-size", setter(&w.BatchSize, parseInt)},
		// The TTL of every write and touch. Without it, records never expire.
		{"ttl", setter(&w.TTL, units.ParseDuration)},
		// The share of each operation in percent, as a block or as `get:95,update:5`. Required.
		{"mix", setter(&w.Mix, w.parseMix)},
		// Each connection goes through the mix in order, in rounds of this many operations.
		{"rotation", setter(&w.Rotation, parseInt)},
		// If true, commands start from the keys that earlier runs wrote.
		{"keep-keys", setter(&w.KeepKeys, parseBool)},
		// The distribution from which keys are drawn.
		{"keys.distribution", setter(&w.Keys.Distribution, parseDistribution)},
		// The exponent of zipfian and latest.
		{"keys.exponent", setter(&w.Keys.Exponent, units.ParseNumber)},
		// The share of the keys that are hot, for hotspot.
		{"keys.hot-fraction", setter(&w.Keys.HotFraction, units.ParseShare)},
		// The share of the requests that go to the hot keys, for hotspot, hot-partition and hot-node.
		{"keys.hot-share", setter(&w.Keys.HotShare, units.ParseShare)},
		// The percentage of the requests that go to the newest keys, for exponential.
		{"keys.percentile", setter(&w.Keys.Percentile, parsePercent)},
		// The share of the keys that count as the newest, for exponential.
		{"keys.fraction", setter(&w.Keys.Fraction, units.ParseShare)},
		// The zones of zoned: `60:10,30:20,10:70` sends 60 % of the requests to 10 % of the keys, and so on.
		{"keys.zones", setter(&w.Keys.Zones, parseZones)},
		// The number of hot partitions, for hot-partition.
		{"keys.hot-partitions", setter(&w.Keys.HotPartitions, parseInt)},
		// The hot node, counted from 1 in the target's order, for hot-node.
		{"keys.hot-node", setter(&w.Keys.HotNode, parseInt)},
	}
	for op := range FirstCommand {
		list = append(list, field{"mix." + op.String(), setter(&w.Mix[op], parsePercent)})
	}
	return append(list, w.Test.fields()...)
}

// setter returns a function that parses a text and stores the result in *to.
func setter[T any](to *T, parse func(string) (T, error)) func(string) error {
	return func(s string) (err error) {
		*to, err = parse(s)
		return err
	}
}

func parseDistribution(s string) (string, error) {
	s = strings.ToLower(s)
	if !slices.Contains(keys.Distributions, s) {
		return "", fmt.Errorf("unknown distribution %q: want one of %s%s", s, strings.Join(keys.Distributions, ", "),
			didYouMean(s, keys.Distributions))
	}
	return s, nil
}

func parseInt(s string) (int, error) {
	n, err := units.ParseCount(s)
	return int(min(n, math.MaxInt32)), err
}

func parseBool(s string) (bool, error) {
	v, err := strconv.ParseBool(s)
	if err != nil {
		return false, errors.New("want true or false")
	}
	return v, nil
}

func parseName(s string) (string, error) {
	if s == "" || len(s) > 100 {
		return "", errors.New("want 1 to 100 characters")
	}
	return s, nil
}

// parsePercent parses a percentage, with or without the percent sign. It does not scale a value of at most 1, because
// the shares of a mix are interpreted together; see normalizeToPercent.
func parsePercent(s string) (float64, error) {
	return units.ParseNumber(strings.TrimSuffix(strings.TrimSpace(s), "%"))
}

// parseMix reads a whole mix: "get:95,update:5".
func (w *Workload) parseMix(s string) (mix [NumOps]float64, err error) {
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

// SettingKeys lists every key that Set takes.
func SettingKeys() []string { return new(Workload).settingKeys() }

// HasSetting reports whether key is a key of any workload, the share of one of w's commands, or a key of one of its key spaces.
// w may be nil.
func (w *Workload) HasSetting(key string) bool { return slices.Contains(w.settingKeys(), key) }

func (w *Workload) settingKeys() (names []string) {
	for _, f := range append(new(Workload).fields(), w.commandFields()...) {
		names = append(names, f.name)
	}
	return names
}

// Set overrides one key, as --set does. It does not Validate.
func (w *Workload) Set(key, value string) error {
	for _, f := range slices.Concat(w.fields(), w.commandFields()) {
		if f.name != key {
			continue
		}
		if err := f.set(value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	return fmt.Errorf("unknown workload key %q%s", key, didYouMean(key, w.settingKeys()))
}

// didYouMean returns ": did you mean …?" for the nearest candidate, or "".
func didYouMean(got string, candidates []string) string {
	if n := strict.NearestName(got, candidates); n != "" {
		return fmt.Sprintf(": did you mean %q?", n)
	}
	return ""
}
