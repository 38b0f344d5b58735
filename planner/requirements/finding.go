package requirements

import (
	"fmt"
	"regexp"
)

// Finding is a problem that the nodes of a Headroom cluster report, as in headroom-node diagnose.
type Finding struct {
	Cause    string // the identifier of the problem, such as failed-device
	IsUrgent bool   // the problem needs an operator now, rather than soon
	// Text and Remedy are clauses. A requirements file does not keep them.
	Text, Remedy string
}

// String returns the finding as it is written in a file.
func (f Finding) String() string {
	if f.IsUrgent {
		return "now " + f.Cause
	}
	return "soon " + f.Cause
}

// findingPattern matches the result of Finding.String.
var findingPattern = regexp.MustCompile(`^(now|soon) ([a-z-]{1,40})$`)

// maxFindings exceeds the number of causes that diagnose knows, at both urgencies.
const maxFindings = 200

// parseFinding parses the result of Finding.String.
func parseFinding(text string) (Finding, error) {
	match := findingPattern.FindStringSubmatch(text)
	if match == nil {
		return Finding{}, fmt.Errorf(`%q: want now or soon with a cause, such as "now failed-device"`, text)
	}
	return Finding{Cause: match[2], IsUrgent: match[1] == "now"}, nil
}
