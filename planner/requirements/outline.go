package requirements

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/workloads/units"
)

// Outline holds the few requirements that a first plan needs, as flags give them. A zero field means that the flag was
// not given.
type Outline struct {
	Data          units.Bytes // values and stated keys, without replicas and overhead
	ValueSize     units.Bytes
	Keys          int64
	Reads, Writes *units.Rate
	Peak, Growth  string // the values of peak-factor and growth-per-month, for all namespaces
	Zones         int    // with more than one, the cluster must survive the loss of a zone
}

// Blank returns the requirements to apply an Outline to if there is no file: one record of 1 KiB, without load.
func Blank() *Requirements {
	r, n := Defaults(), namespaceDefaults()
	n.Name, n.Records, n.ValueBytes = "default", model.Point(1), model.Point(1024)
	r.Namespaces, r.Sources = []Namespace{n}, map[string]Source{}
	return &r
}

// Apply applies the outline and then the overrides to r. The overrides are KEY=VALUE pairs, as for Set. The number of
// records is derived last, so that the data keeps its size if an override changes the record size.
func (o *Outline) Apply(r *Requirements, overrides ...string) error {
	settings, measured := o.namespaceSettings(), r.Today.hasMeasurements()
	if len(r.Namespaces) > 1 && (len(settings) > 0 || o.Data > 0) {
		return fmt.Errorf("--data, --keys, --reads, --writes and --value-size describe one namespace, but there are %d; "+
			"change one of them with --set %s.KEY=VALUE", len(r.Namespaces), r.Namespaces[0].Name)
	}
	for _, n := range r.Namespaces {
		for _, s := range [][2]string{{"peak-factor", o.Peak}, {"growth-per-month", o.Growth}} {
			if s[1] != "" {
				settings = append(settings, n.Name+"."+s[0]+"="+s[1])
			}
		}
	}
	if o.Zones > 0 {
		settings = append(settings, fmt.Sprint("redundancy.zones=", o.Zones),
			fmt.Sprint("redundancy.fail-zones=", min(max(r.Redundancy.FailRacks, 1), o.Zones-1)))
	}
	if settings = append(settings, overrides...); len(settings) > 0 {
		if err := r.Set(settings...); err != nil {
			return err
		}
	}
	if o.Data == 0 {
		return nil
	}
	if n := &r.Namespaces[0]; HasSetting(overrides, "records", n.Name+".records") || n.InsertRate.P90 > 0 {
		return errors.New("--data determines the number of records, and cannot be combined with --set records or with insert-rate")
	}
	if o.Keys > 0 && (o.ValueSize > 0 || HasSetting(overrides, "value-size", "value-sizes")) {
		return errors.New("--data and --keys determine the value size: give two of the three")
	}
	if !measured { // measurements among the overrides describe the data of the outline
		defer func(stated Today) { r.Today = stated }(r.Today)
	}
	if o.Keys == 0 {
		return r.SetDataSize(float64(o.Data))
	}
	size := math.Round(float64(o.Data)/float64(o.Keys) - r.Namespaces[0].Key.P50)
	if size < 1 {
		return fmt.Errorf("--data %v leaves no bytes for the values of %d keys", o.Data, o.Keys)
	}
	return r.Set("value-sizes=", fmt.Sprintf("value-size=%.0fB", size))
}

func (o *Outline) namespaceSettings() (list []string) {
	if o.ValueSize > 0 {
		list = append(list, "value-sizes=", fmt.Sprintf("value-size=%dB", int64(o.ValueSize)))
	}
	if o.Keys > 0 {
		list = append(list, fmt.Sprint("records=", o.Keys))
	}
	if o.Reads != nil {
		list = append(list, "reads="+kindRate.format(float64(*o.Reads)))
	}
	if o.Writes != nil {
		list = append(list, "writes="+kindRate.format(float64(*o.Writes)))
	}
	return list
}

// SetDataSize sets the record count of the only namespace so that its data has the given bytes. The count is assumed,
// because it changes with the size of a record.
func (r *Requirements) SetDataSize(bytes float64) error {
	one, size := r.Clone(), units.Bytes(bytes)
	one.Namespaces[0].Records = model.Point(1)
	recordBytes, _ := one.Volume()
	if bytes < recordBytes {
		return fmt.Errorf("--data %v is less than one record of %.0f bytes; give a size with a unit, such as 500GB", size, recordBytes)
	}
	if err := r.Set(fmt.Sprintf("records=%.0f", math.Ceil(bytes/recordBytes))); err != nil {
		return fmt.Errorf("--data %s: %w", size.Human(), errors.Unwrap(err))
	}
	delete(r.Sources, r.Namespaces[0].Name+".records")
	return nil
}

// HasSetting reports whether a list of KEY=VALUE settings has one of the keys, or a synonym of one.
func HasSetting(settings []string, keys ...string) bool {
	return slices.ContainsFunc(settings, func(s string) bool {
		given, _, _ := strings.Cut(s, "=")
		return slices.ContainsFunc(keys, func(key string) bool { return canonicalKey(key) == canonicalKey(given) })
	})
}
