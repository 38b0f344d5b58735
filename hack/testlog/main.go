// Command testlog reads the output of go test -json. It prints what a plain go test would: a line for each
// package, and the output of the failed tests. It also prints a SKIP line for each skipped test, and
// lists the slowest tests.
// Other lines pass through. It does not report a failure by its exit code, so run it with the shell option pipefail.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const numSlowest = 25

// event is a line of go test -json; see go doc cmd/test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

func main() { summarize(os.Stdout, os.Stdin) }

func summarize(w io.Writer, r io.Reader) {
	var finished []event
	pending := map[string][]event{} // the output of each package, without that of its passed tests
	for in := bufio.NewReader(r); ; {
		line, _ := in.ReadBytes('\n')
		if len(line) == 0 {
			break
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e.Output = string(line)
		}

		if e.Action == "skip" && e.Test != "" {
			fmt.Fprintf(w, "SKIP %s (%s)\n", e.Test, skipReason(e.Test, pending[e.Package]))
		}

		isResult := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
		switch {
		case e.Package == "": // a build error, or a line of make
			fmt.Fprint(w, e.Output)
		case !isResult:
			pending[e.Package] = append(pending[e.Package], e)
		case e.Test == "":
			printPackage(w, e, pending[e.Package])

			// After a pass, the remaining output of tests belongs to another run of the package, with other build tags.
			wasHandled := func(o event) bool { return e.Action == "fail" || o.Test == "" }
			pending[e.Package] = slices.DeleteFunc(pending[e.Package], wasHandled)
		case e.Action != "fail":
			pending[e.Package] = slices.DeleteFunc(pending[e.Package], func(o event) bool { return o.Test == e.Test })
		}

		// Deeper subtests would fill the list with the parts of one slow test.
		if isResult && e.Test != "" && strings.Count(e.Test, "/") < 2 {
			finished = append(finished, e)
		}
	}

	printSlowest(w, finished)
}

// skipReason returns the last message that a test has logged, without its file and line.
func skipReason(test string, output []event) string {
	for _, o := range slices.Backward(output) {
		if position, message, ok := strings.Cut(o.Output, ": "); ok && o.Test == test && strings.Contains(position, ".go:") {
			return strings.TrimSpace(message)
		}
	}
	return "no reason given"
}

// printPackage prints the output of a failed package, or only the summary line of one that passed.
func printPackage(w io.Writer, result event, output []event) {
	for _, o := range output {
		explainsFailure := result.Action == "fail" && !strings.HasPrefix(o.Output, "=== ")
		isSummary := o.Test == "" && strings.HasPrefix(o.Output, "ok ")
		if explainsFailure || isSummary {
			fmt.Fprint(w, o.Output)
		}
	}
}

func printSlowest(w io.Writer, finished []event) {
	slices.SortStableFunc(finished, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	fmt.Fprintln(w, "The slowest tests:")
	for _, e := range finished[:min(len(finished), numSlowest)] {
		fmt.Fprintf(w, "%6.1f s  %s %s\n", e.Elapsed, e.Package, e.Test)
	}
}
