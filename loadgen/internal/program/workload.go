package program

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/drive"
	"headroom/planner/requirements"
	"headroom/workloads"
	"headroom/workloads/convert"
	"headroom/workloads/text"
)

// namespacesKeyPattern matches the key "namespaces", which distinguishes a requirements file from a workload file.
var namespacesKeyPattern = regexp.MustCompile(`(?m)^[^#]*\bnamespaces["']?\s*:`)

// loadWorkload reads a shipped workload, a workload file of Headroom or YCSB, or a requirements file. overrides are
// the values of --set that the caller will apply.
func (o *options) loadWorkload(name string, overrides []string) error {
	file, b, err := workloads.Read(name)
	if err != nil {
		return err
	}
	o.Workload, err = workloads.Parse(file, b)
	switch {
	case err == nil:
		return nil
	case convert.IsYCSB(file, b):
		return o.useYCSB(file, b, slices.Contains(settingKeys(overrides), "records"))
	case !namespacesKeyPattern.Match(b):
		return err
	}

	r, err := requirements.Parse(file, b)
	if err != nil {
		return err
	}
	if o.Workload, err = r.Workload(); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	w := o.Workload
	w.Name, w.Records = convert.WorkloadName(file), r.TotalRecords()
	o.defaultRate = r.PeakRate()
	o.notes = append(r.Warnings, fmt.Sprintf("%s as a workload: %d records, %s, peak rate %v; scale it down with --set records=N",
		file, w.Records, w.MixText(), o.defaultRate))
	o.notes = append(o.notes, r.WorkloadNotes()...)
	return nil
}

// useYCSB converts a workload file of YCSB.
func (o *options) useYCSB(file string, b []byte, setsRecords bool) error {
	w, notes, err := convert.YCSBProperties(file, b)
	o.Workload = w
	for _, n := range notes {
		o.notes = append(o.notes, file+": "+n.String())
	}
	if setsRecords && errors.Is(err, convert.ErrNoRecordCount) {
		return nil // YCSB, too, often gets that number on its command line
	}
	return err
}

func (r *rawFlags) addValuesFlag(f *pflag.FlagSet) {
	f.StringVar(&r.values, "values", "",
		"write the values in `FILE` instead of generated ones: one on each line, or as for memtier_benchmark's --data-import")
}

// applySettings applies --set and --values.
func (o *options) applySettings(r *rawFlags) error {
	if err := o.ApplySettings(slices.Concat(r.baseSettings, r.overrides)); err != nil {
		return err
	}

	w := o.Workload
	switch {
	case r.values == "" && w.ValuesSHA256 != "":
		return drive.ErrValuesMissing
	case r.values == "":
		return nil
	case !w.TakesValues():
		return errors.New("--values would have no effect, because no command of the workload has {value}; memtier_benchmark takes --data-import")
	case r.values == text.Stdin:
		return errors.New("--values: want a file, because a study reads it several times")
	}

	for _, key := range settingKeys(r.overrides) {
		if slices.Contains([]string{"value-size", "compression-ratio", "dictionary-ratio"}, key) {
			return fmt.Errorf("--values determines the %s, so that cannot be set", key)
		}
	}

	content, err := text.ReadVerbatim(r.values, workloads.MaxValueFileBytes)
	if err != nil {
		return fmt.Errorf("--values %w", err)
	}
	switch err := w.UseValues(content); {
	case err != nil:
		return fmt.Errorf("--values %s: %w", r.values, err)
	case !w.ValueFile.IsTable && slices.Contains([]string{".csv", ".tsv"}, strings.ToLower(filepath.Ext(r.values))):
		return fmt.Errorf("--values %s: %w; if each whole line is a value, name the file .txt", r.values, workloads.ErrValueHeader)
	}
	return nil
}
