package expect

import (
	"slices"
	"strings"
)

// LastFlags keeps only the last of each "--flag VALUE" and "--set KEY=VALUE" in a command line, so that a test can
// append its own values to those of a helper. The programs themselves reject such repetitions.
func LastFlags(args []string) (out []string) {
	repeatable := []string{"--slo", "--fault", "--limit", "--device"}
	nameAt := func(i int) string {
		hasValue := i+1 < len(args) && !strings.HasPrefix(args[i+1], "--")
		switch {
		case !strings.HasPrefix(args[i], "--") || !hasValue || slices.Contains(repeatable, args[i]):
			return ""
		case args[i] == "--set" || args[i] == "--pods":
			key, _, _ := strings.Cut(args[i+1], "=")
			return args[i] + key
		}
		return args[i]
	}

	last := map[string]int{}
	for i := range args {
		last[nameAt(i)] = i
	}
	for i := 0; i < len(args); i++ {
		if name := nameAt(i); name != "" && last[name] != i {
			i++
		} else {
			out = append(out, args[i])
		}
	}
	return out
}
