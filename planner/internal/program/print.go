package program

import (
	"fmt"
	"io"
	"strings"

	"headroom/reports/capacity"
	"headroom/reports/page"
)

// detailSections returns the optional sections of a plan that the flags select.
func (o *options) detailSections() capacity.OptionalSections {
	return capacity.OptionalSections{Verbose: o.verbose, AllCandidates: o.allCandidates, Calculation: o.explain}
}

// warn prints warnings to o.warnings. It skips warnings that are empty or were already printed.
func (o *options) warn(list ...string) {
	for _, w := range list {
		if w != "" && !o.printedWarnings[w] {
			o.printedWarnings[w] = true
			fmt.Fprintf(o.warnings, "warning: %s\n", w)
		}
	}
}

// holdWarnings delays all warnings until the returned function is called, so that they follow the result.
func (o *options) holdWarnings() (release func()) {
	var held strings.Builder
	o.warnings = &held
	return func() { fmt.Fprint(o.stderr, held.String()) }
}

// printBullet prints one item of a list.
func printBullet(out io.Writer, text string) { fmt.Fprintln(out, page.Bullet(text)) }
