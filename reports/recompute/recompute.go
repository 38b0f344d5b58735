// Package recompute checks run.json against the raw files of its run folder. It compares the files with their
// checksums, summarizes them again, and compares each number of run.json with the new summary.
package recompute

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
)

// State is the result of checking one number.
type State string

// The states of a number.
const (
	// StateConfigured marks configuration, which is not measured.
	StateConfigured State = "given"
	// StateEqual marks a number that equals its recomputed value.
	StateEqual State = "same"
	// StateNoRawFile marks a number whose raw file is missing or corrupt.
	StateNoRawFile State = "no raw file"
	// StateDiffers marks a number that contradicts the raw files.
	StateDiffers State = "differs"
)

// Finding is the result of checking one field of run.json. Field is its JSON path, and From names
// the source of the recomputed value. Most fields are numbers; some are texts or lists.
type Finding struct {
	Field, Recorded, Recomputed, From string
	State                             State
}

// Report is the result of recomputing run.json from the raw files of its run folder.
type Report struct {
	Findings []Finding
	Problems []string      // corrupt or missing files
	Numbers  map[State]int // the count of the numbers in run.json, by state
}

// Count returns how many findings have a state.
func (r *Report) Count(s State) (n int) {
	for _, f := range r.Findings {
		if f.State == s {
			n++
		}
	}
	return n
}

// Check recomputes the run in dir. It fails only when there is no finished run to read.
func Check(dir string) (*Report, error) {
	recorded, err := result.ReadSummary(dir)
	if err != nil {
		return nil, err
	}
	if recorded.Incomplete {
		return nil, fmt.Errorf("%s is incomplete, so it has no results to verify: its run is still in progress, or was killed", dir)
	}

	c := &checker{dir: dir, recorded: recorded, report: &Report{Numbers: map[State]int{}}}
	run, err := summary.Recompute(dir)
	if err != nil {
		return nil, err
	}
	for _, err := range run.Problems {
		c.report.Problems = append(c.report.Problems, err.Error()+".")
	}
	if c.isUnreadable = len(run.Problems) > 0; c.isUnreadable {
		c.add(Finding{"files", "", "they cannot be summarized", "the raw files", StateDiffers})
	}

	now := &run.Summary
	if now.Workload.SHA256 != "" { // a device test has no workload
		file, _ := result.FileAt(dir, "workload.yaml") // an unreadable file has no checksum, which differs
		now.Workload.SHA256 = file.SHA256
	}
	if outage.ProvesNoLoss(recorded.Verdicts) && !supportsNoLoss(&now.Audit) {
		c.add(Finding{"verdicts", "nothing lost", "not proven", "witnesses.json, audit.csv", StateDiffers})
	}
	now.Verdicts = nil // the others do not follow from the raw files alone
	now.Files = c.checkFiles()
	now.ResourceUse = inOrderOf(recorded.ResourceUse, now.ResourceUse)

	err = c.compareFile("run.json", "", now)
	if run.Sites != nil {
		err = errors.Join(err, c.compareFile("sites.json", "sites.json: ", run.Sites))
	}
	return c.report, err
}

// supportsNoLoss reports whether an audit supports the proof that a failover lost no write.
func supportsNoLoss(a *result.Audit) bool {
	return a.Witnesses != nil && a.Witnesses.Shards > 0 && a.LossChecked() && !a.HasLoss()
}

// checker holds the state of one Check.
type checker struct {
	dir          string
	recorded     *result.Summary
	isUnreadable bool // the raw files could not be summarized
	report       *Report
}

func (c *checker) add(f Finding) { c.report.Findings = append(c.report.Findings, f) }

// checkFiles returns the recorded files as they are now, and reports any other raw file.
func (c *checker) checkFiles() (now []result.File) {
	for _, was := range c.recorded.Files {
		file, err := result.FileAt(c.dir, was.Name)
		if err != nil {
			file.SHA256 = "the file is missing"
		}
		now = append(now, file)
	}

	all, _ := result.Files(c.dir) // an error concerns a file that is reported anyway
	for _, file := range all {
		isListed := slices.ContainsFunc(now, func(f result.File) bool { return f.Name == file.Name })
		if !isListed && file.Name != "sites.json" { // releases up to 0.4 did not list that file
			c.add(Finding{"files", "", "it was not there when run.json was written", file.Name, StateDiffers})
		}
	}
	return now
}

// inOrderOf returns the resources of list that are also recorded, in the recorded order. Earlier releases sorted them
// by unrounded values, and listed fewer.
func inOrderOf(recorded, list []result.ResourceUse) []result.ResourceUse {
	ordered := make([]result.ResourceUse, len(recorded))
	for i, u := range recorded {
		if k := slices.IndexFunc(list, func(v result.ResourceUse) bool { return v.Resource == u.Resource && v.Node == u.Node }); k >= 0 {
			ordered[i] = list[k]
		}
	}
	return ordered
}

// compareFile compares a JSON file with a recomputed document. The names of its fields begin with prefix.
func (c *checker) compareFile(name, prefix string, document any) error {
	var recorded, recomputed any
	was, err1 := os.ReadFile(filepath.Join(c.dir, name))
	now, err2 := json.Marshal(document)
	if err := errors.Join(err1, err2, json.Unmarshal(was, &recorded), json.Unmarshal(now, &recomputed)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	c.compare(prefix, recorded, recomputed)
	return nil
}

// compare compares two JSON values. A member that the recorded object lacks is skipped, because an earlier release may
// not have written it, unless its absence would hide a result.
func (c *checker) compare(field string, recorded, recomputed any) {
	switch was := recorded.(type) {
	case map[string]any:
		now, _ := recomputed.(map[string]any)
		for key := range now {
			if _, ok := was[key]; !ok && mustBeRecorded.MatchString(join(field, key)) {
				was[key] = nil
			}
		}
		for _, key := range slices.Sorted(maps.Keys(was)) {
			c.compare(join(field, key), was[key], now[key])
		}
	case []any:
		now, _ := recomputed.([]any)
		if len(now) > len(was) || comparedTexts.MatchString(field) {
			c.compareValue(field, was, now)
			return
		}
		now = append(now, make([]any, len(was)-len(now))...)
		for i := range was {
			c.compare(fmt.Sprintf("%s[%d]", field, i), was[i], now[i])
		}
	case string, bool:
		if comparedTexts.MatchString(field) {
			c.compareValue(field, was, recomputed)
		}
	case nil:
		if !isEmpty(recomputed) {
			c.compareValue(field, was, recomputed)
		}
	default:
		c.compareValue(field, was, recomputed)
	}
}

// compareValue adds the finding on one field.
func (c *checker) compareValue(field string, recorded, recomputed any) {
	was, isNumber := recorded.(float64)
	now, hasNumber := recomputed.(float64)
	from, tolerance := c.sourceOf(field)

	f := Finding{field, format(recorded), format(recomputed), from, StateDiffers}
	isSame := f.Recorded == f.Recomputed || (isEmpty(recorded) && isEmpty(recomputed))
	if isNumber && hasNumber {
		isSame = math.Abs(was-now) <= max(tolerance, 1e-9*math.Abs(was))
	}
	switch {
	case from == configuration:
		f.Recomputed, f.State = "", StateConfigured
	case strings.HasPrefix(field, "files[") && isSame:
		f.State = StateEqual
	case strings.HasPrefix(field, "files["):
	case c.isUnreadable || from == "" || (isSame && was != 0 && !c.hasFile(from)):
		f.Recomputed, f.State = "", StateNoRawFile
	case isSame:
		f.State = StateEqual
	}

	c.add(f)
	if isNumber && !strings.HasPrefix(field, "sites.json") {
		c.report.Numbers[f.State]++
	}
}

// hasFile reports whether the folder has a file that matches the first pattern of a source.
func (c *checker) hasFile(source string) bool {
	pattern, _, _ := strings.Cut(source, ",")
	names, _ := fs.Glob(os.DirFS(c.dir), pattern)
	return len(names) > 0
}

func join(field, key string) string {
	if field == "" || strings.HasSuffix(field, " ") {
		return field + key
	}
	return field + "." + key
}

// isEmpty reports whether a JSON value is one that a document may omit.
func isEmpty(v any) bool { return slices.Contains([]string{"null", "0", "[]", "{}"}, format(v)) }

// format returns a JSON value as text, shortened for a table.
func format(v any) string {
	const maxLen = 100
	switch v := v.(type) {
	case float64:
		return strconv.FormatFloat(v, 'g', 10, 64)
	case string:
		return v
	}
	text, _ := json.Marshal(v) // it came from JSON
	return fmt.Sprintf("%.*s", maxLen, text)
}
