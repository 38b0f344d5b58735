// Package version identifies the release and the commit that a program was built from. The
// programs, the node's status, the packages and the Helm chart all report this version.
package version

import (
	"runtime/debug"
	"strings"
)

// Number is the number of this release. hack/packages/build.sh reads it from this line, and a test
// compares it with the Helm chart.
const Number = "0.11.0"

// archiveCommit is the commit of a source archive, which git archive writes here (see .gitattributes).
var archiveCommit = "$Format:%H$"

// Commit returns the full hash of the commit, and whether the working tree differed from it. The
// hash is empty if it is unknown, as it is under go run, under go test and in a linked git worktree.
func Commit() (hash string, modified bool) {
	if !strings.HasPrefix(archiveCommit, "$") {
		return archiveCommit, false
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				hash = s.Value
			case "vcs.modified":
				modified = s.Value == "true"
			}
		}
	}
	return hash, modified
}

// String returns the number with the commit as semantic-version metadata, such as
// "0.11.0+g1a2b3c4", or "0.11.0+g1a2b3c4.dirty" for a modified working tree.
func String() string {
	hash, modified := Commit()
	switch {
	case len(hash) < 7:
		return Number
	case modified:
		return Number + "+g" + hash[:7] + ".dirty"
	}
	return Number + "+g" + hash[:7]
}
