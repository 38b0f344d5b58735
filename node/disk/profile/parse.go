package profile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// profileFileKind limits the size of a profile file to what MaxServiceRows rows of MaxPoints quantiles need.
var profileFileKind = strict.FileKind{Description: "a device profile", MaxBytes: 2 << 20}

// Error is an error in a profile file, with its position.
type Error = strict.Error

// Parse parses a profile. name is the file name for errors, which are of type *Error if they have a position. An
// unknown or repeated key is an error.
func Parse(name string, text []byte) (*Profile, error) {
	f, err := strict.Read(name, text, profileFileKind)
	if err != nil {
		return nil, err
	}
	p := &Profile{}
	r := profileParser{File: f, profile: p}
	if err := f.ReadVersioned("a device profile", r.strictSetter("", r.topLevelKeys())); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.Service, compareRows)
	if err := p.Validate(); err != nil {
		return nil, f.ErrorAt(nil, "%s", err)
	}
	return p, nil
}

type profileParser struct {
	*strict.File
	profile *Profile
}

// keySetters maps each key that a block may have to the function that sets its value. The key "p" stands
// for all quantiles, such as p99.
type keySetters map[string]func(ast.Node) error

func (pp *profileParser) topLevelKeys() keySetters {
	p := pp.profile
	return keySetters{
		"name":   textSetter(&p.Name),
		"class":  textSetter(&p.Class),
		"about":  textSetter(&p.About),
		"source": textSetter(&p.Source),
		"channels": scalarSetter(func(s string) error {
			n, err := units.ParseCount(s)
			p.Channels = int(min(n, MaxChannels+1)) // fits an int, and Validate still rejects too many
			return err
		}),
		"capacity":     valueSetter(&p.Capacity, units.ParseBytes),
		"service":      pp.readServiceRows,
		"bandwidth":    pp.blockSetter("bandwidth", rateKeys(&p.Bandwidth, units.ParseByteRate)),
		"iops":         pp.blockSetter("iops", rateKeys(&p.IOPS, units.ParseRate)),
		"lower-bounds": pp.blockSetter("lower-bounds", boundKeys(&p.LowerBounds)),
		"upper-bounds": pp.blockSetter("upper-bounds", boundKeys(&p.UpperBounds)),
		"stalls": pp.blockSetter("stalls", keySetters{
			"every": valueSetter(&p.Stalls.EveryBytes, units.ParseBytes),
			"for":   valueSetter(&p.Stalls.Duration, units.ParseDuration),
		}),
		"burst": pp.blockSetter("burst", keySetters{
			"bytes": valueSetter(&p.Burst.Bytes, units.ParseBytes),
			"then":  rateSetter(&p.Burst.SustainedRate, units.ParseByteRate),
		}),
		"die-after":  valueSetter(&p.DieAfter, units.ParseDuration),
		"hang-after": valueSetter(&p.HangAfter, units.ParseDuration),
		"dilation":   valueSetter(&p.Dilation, units.ParseNumber),
	}
}

// boundKeys returns the setters for a block of bounds.
func boundKeys(b *Bounds) keySetters {
	keys := keySetters{}
	for _, rate := range Rates {
		keys[string(rate)] = scalarSetter(func(reason string) error {
			if reason == "" {
				return errors.New("want the reason for the bound")
			}
			b.add(rate, reason)
			return nil
		})
	}
	return keys
}

// strictSetter returns a strict.KeyHandler that calls the setter for each key, and rejects unknown keys.
func (pp *profileParser) strictSetter(label string, known keySetters) strict.KeyHandler {
	return func(t *token.Token, v ast.Node) error {
		set := known[t.Value]
		if set == nil && label != "" && strings.HasPrefix(t.Value, "p") {
			set = known["p"]
		}
		if set == nil {
			return pp.ErrorAt(t, "%sunknown key %q: want one of %s", label, t.Value, known)
		}
		return pp.set(t, v, set)
	}
}

// readMapping reads a nested YAML mapping.
func (pp *profileParser) readMapping(label string, n ast.Node, known keySetters) error {
	return pp.ReadBlock(n, strict.ErrorPrefixes{Block: label, Key: label}, pp.strictSetter(label, known))
}

func (pp *profileParser) set(key *token.Token, v ast.Node, set func(ast.Node) error) error {
	err := set(v)
	var placed *Error
	if err == nil || errors.As(err, &placed) {
		return err
	}
	return pp.ErrorAt(v.GetToken(), "%s: %v", key.Value, err)
}

// String lists the keys for an error.
func (k keySetters) String() string {
	var names []string
	for name := range k {
		if name == "p" {
			name = "p0 to p100"
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

func (pp *profileParser) blockSetter(name string, known keySetters) func(ast.Node) error {
	return func(n ast.Node) error { return pp.readMapping(name+": ", n, known) }
}

// readServiceRows reads the list of rows.
func (pp *profileParser) readServiceRows(n ast.Node) error {
	list, ok := n.(*ast.SequenceNode)
	if !ok {
		return pp.ErrorAt(n.GetToken(), "service: want a list, \"- op: read\"")
	}
	for _, item := range list.Values {
		row, err := pp.readRow(item)
		if err != nil {
			return err
		}
		if err := row.validate(); err != nil {
			return pp.ErrorAt(item.GetToken(), "service: %v", err)
		}
		if slices.ContainsFunc(pp.profile.Service, func(s ServiceTimes) bool { return compareRows(s, row) == 0 }) {
			return pp.ErrorAt(item.GetToken(), "service: %v of %v is given twice", row.Op, row.Size)
		}
		pp.profile.Service = append(pp.profile.Service, row)
		if len(pp.profile.Service) > MaxServiceRows {
			return pp.ErrorAt(item.GetToken(), "service: more than %d rows", MaxServiceRows)
		}
	}
	return nil
}

func (pp *profileParser) readRow(item ast.Node) (ServiceTimes, error) {
	row := ServiceTimes{Op: NumOps} // NumOps means that no op has been read
	known := keySetters{"size": valueSetter(&row.Size, units.ParseBytes), "op": scalarSetter(func(s string) error {
		i := slices.Index(opNames[:], s)
		if i < 0 {
			return fmt.Errorf("%q: want read, write or sync", s)
		}
		row.Op = Op(i)
		return nil
	})}
	known["p"] = func(ast.Node) error { return nil } // the quantiles are read below
	if err := pp.readMapping("service: ", item, known); err != nil {
		return row, err
	}
	if row.Op == NumOps {
		return row, pp.ErrorAt(item.GetToken(), "service: a row has no op: set it to read, write or sync")
	}

	// All other keys are quantiles, such as p99.
	for it := item.(ast.MapNode).MapRange(); it.Next(); {
		key := it.Key().GetToken()
		if key.Value == "op" || key.Value == "size" {
			continue
		}

		percent, err := strconv.ParseFloat(key.Value[1:], 64)
		if err != nil {
			return row, pp.ErrorAt(key, "service: unknown key %q: want op, size, or p0 to p100", key.Value)
		}
		if len(row.Points) == MaxPoints {
			return row, pp.ErrorAt(key, "service: more than %d quantiles", MaxPoints)
		}

		pt := Point{Q: percent / 100}
		if err := pp.set(key, it.Value(), valueSetter(&pt.Time, units.ParseDuration)); err != nil {
			return row, err
		}
		row.Points = append(row.Points, pt)
	}
	return row, nil
}

// scalarSetter converts a setter that takes text into one that takes a YAML node.
func scalarSetter(set func(string) error) func(ast.Node) error {
	return func(n ast.Node) error {
		s, ok := strict.Scalar(n)
		if !ok {
			return errors.New("want a single value")
		}
		return set(s)
	}
}

// valueSetter returns a setter that converts a single value with parse and stores it.
func valueSetter[T any](to *T, parse func(string) (T, error)) func(ast.Node) error {
	return scalarSetter(func(s string) (err error) {
		*to, err = parse(s)
		return err
	})
}

func textSetter(to *string) func(ast.Node) error {
	return valueSetter(to, func(s string) (string, error) { return strings.TrimSpace(s), nil })
}

// rateKeys returns the setters for a block of per-second limits. They convert each value with parse and store it in c.
func rateKeys[T ~int64 | ~float64](c *Caps, parse func(string) (T, error)) keySetters {
	return keySetters{"read": rateSetter(&c.Read, parse), "write": rateSetter(&c.Write, parse), "total": rateSetter(&c.Total, parse)}
}

func rateSetter[T ~int64 | ~float64](to *float64, parse func(string) (T, error)) func(ast.Node) error {
	return valueSetter(to, func(s string) (float64, error) {
		v, err := parse(s)
		return float64(v), err
	})
}
