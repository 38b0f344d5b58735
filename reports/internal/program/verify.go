package program

import (
	"fmt"
	"io"

	"headroom/reports/page"
	"headroom/reports/recompute"
	"headroom/workloads/command"
	"headroom/workloads/display"
)

// runVerify recomputes the results of a run folder from its raw files. A mismatch leads to exit code 3.
func runVerify(words []string, o options, out io.Writer) error {
	dir := words[0]
	r, err := recompute.Check(dir)
	if err != nil {
		return err
	}

	if o.json {
		if err := command.PrintJSON(out, r); err != nil {
			return err
		}
	} else {
		printVerification(r, o.listAll, out)
	}

	if r.Count(recompute.StateDiffers) > 0 {
		return command.TargetMissedf("target not met: the results in run.json do not follow from the raw files of %s", dir)
	}
	return nil
}

// printVerification lists the numbers that differ or lack a raw file, or all numbers, and then counts them by state.
func printVerification(r *recompute.Report, all bool, out io.Writer) {
	t := &page.Table{Head: []string{"Number", "in run.json", "recomputed", "from", "state"},
		TextColumns: map[int]bool{1: true, 2: true, 3: true, 4: true}}
	for _, f := range r.Findings {
		if all || f.State == recompute.StateDiffers || f.State == recompute.StateNoRawFile {
			t.Rows = append(t.Rows, page.TextCells(f.Field, f.Recorded, f.Recomputed, f.From, string(f.State)))
		}
	}

	for _, p := range r.Problems {
		fmt.Fprintln(out, "warning  "+display.Printable(p))
	}
	if len(t.Rows) > 0 {
		fmt.Fprintf(out, "%s\n\n", t)
	}

	total := 0
	for _, n := range r.Numbers {
		total += n
	}
	fmt.Fprintf(out, "%s of run.json: %d follow from the raw files", display.Plural(total, "number"), r.Numbers[recompute.StateEqual])
	for _, x := range []struct {
		state recompute.State
		text  string
	}{
		{recompute.StateDiffers, "%d differ"},
		{recompute.StateNoRawFile, "%d have no raw file"},
		{recompute.StateConfigured, "%d are configuration"},
	} {
		if n := r.Numbers[x.state]; n > 0 || x.state == recompute.StateDiffers {
			fmt.Fprintf(out, ", "+x.text, n)
		}
	}
	fmt.Fprintln(out, " (--all lists them)")
	if n := r.Count(recompute.StateDiffers) - r.Numbers[recompute.StateDiffers]; n > 0 {
		fmt.Fprintf(out, "%s in checksums, files and other fields\n", display.Plural(n, "further difference"))
	}
}
