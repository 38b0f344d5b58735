package program

import (
	"errors"
	"fmt"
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

// loadWorkload reads a shipped workload, a workload file or a requirements file.
func (o *options) loadWorkload(name string) error {
	file, b, err := workloads.Read(name)
	if err != nil {
		return err
	}
	if o.Workload, err = workloads.Parse(file, b); err == nil || !namespacesKeyPattern.Match(b) {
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

func (r *rawFlags) addValuesFlag(f *pflag.FlagSet) {
	f.StringVar(&r.values, "values", "",
		"write the values in `FILE` instead of generated ones: one on each line, or as for memtier_benchmark's --data-import")
}

// applyValues gives w the values of --values.
func (r *rawFlags) applyValues(w *workloads.Workload) error {
	switch {
	case r.values == "" && w.ValuesSHA256 != "":
		return drive.ErrValuesMissing
	case r.values == "":
		return nil
	case r.values == text.Stdin:
		return errors.New("--values: want a file, because a study reads it several times")
	}

	for _, set := range r.overrides {
		key, _, _ := strings.Cut(set, "=")
		key = strings.TrimPrefix(strings.TrimSpace(key), "workload.")
		if slices.Contains([]string{"value-size", "compression-ratio", "dictionary-ratio"}, key) {
			return fmt.Errorf("--values determines the %s, so that cannot be set", key)
		}
	}

	content, err := text.ReadVerbatim(r.values, workloads.MaxValueFileBytes)
	if err != nil {
		return fmt.Errorf("--values %w", err)
	}
	if err := w.UseValues(content); err != nil {
		return fmt.Errorf("--values %s: %w", r.values, err)
	}
	return nil
}
