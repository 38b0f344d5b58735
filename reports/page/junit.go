package page

import (
	"cmp"
	"errors"
	"slices"

	"headroom/workloads/junit"
)

// Failure returns the verdict of d as an error, or nil if it has none or a good one.
func (d *Document) Failure() error {
	if d.Stamp == "" || d.Tone == Good {
		return nil
	}
	return errors.New(d.Stamp + ": " + d.Lead)
}

// TestCases returns a case for each limit and proof of d, and for each other rule that it breaks, for junit.Format. The
// first case has the summary and the remaining checks.
func (d *Document) TestCases() []junit.TestCase {
	list := []junit.TestCase{{Name: junit.ResultName, Text: d.Lead}}
	var seen Verdicts // the digest repeats some checks
	for _, v := range d.checksExcept(nil) {
		if slices.ContainsFunc(seen, func(x Verdict) bool { return x.Text == v.Text && x.Check == v.Check }) {
			continue
		}
		seen = append(seen, v)

		failed := v.Level == "fail" || v.Level == "undecided"
		if v.Check == "" && !failed && v.Level != "pass" {
			list[0].Text += "\n" + v.Line()
			continue
		}
		// A warning that names a check says that the user has waived it.
		list = append(list, junit.TestCase{Name: cmp.Or(v.Check, CheckTitle(v.Rule)), Text: v.Text, Failed: failed, Skipped: v.Level == "warn"})
	}
	return list
}
