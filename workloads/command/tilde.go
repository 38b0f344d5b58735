package command

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// tildePattern matches a ~ at the start of a word, or where shells do not expand it: after a flag's "=", a device
// prefix's ":" or a comma.
var tildePattern = regexp.MustCompile(`(^|[=:,])~(/|$)`)

// expandTildes replaces each ~ that the shell left in a command line with the home directory. It skips URLs, and does
// nothing if the current directory has an entry called ~.
func expandTildes(words []string) []string {
	home, err := os.UserHomeDir()
	if _, statErr := os.Stat("~"); err != nil || statErr == nil {
		return words
	}
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = w
		if !strings.Contains(w, "://") { // a URL's password may contain anything
			out[i] = tildePattern.ReplaceAllStringFunc(w, func(s string) string {
				m := tildePattern.FindStringSubmatch(s)
				return m[1] + filepath.Clean(home) + m[2]
			})
		}
	}
	return out
}
