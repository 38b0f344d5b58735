package expect

import (
	"slices"
	"strings"
)

// listFlags are the flags that add each value to the earlier ones, in the commands for which tests repeat them.
var listFlags = strings.Fields("--slo --fault --limit --device --type --drive --model --catalog --store --metrics --header --rtt")

// LastFlags keeps only the last value of each flag, and of each key of --set, so that a test can append its own values
// to those of a helper. The programs themselves reject such repetitions.
func LastFlags(args []string) (out []string) {
	// cut returns the flag or key that args[i] sets, if it takes one value, and the number of its words.
	cut := func(i int) (name string, words int) {
		name, value, isJoined := strings.Cut(args[i], "=")
		words = 1
		if !isJoined && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			value, words = args[i+1], 2
		}
		switch isFlag := name == "-o" || (strings.HasPrefix(name, "--") && name != "--"); {
		case !isFlag || (!isJoined && words == 1) || slices.Contains(listFlags, name):
			return "", 1
		case name == "--set" || name == "--pods":
			key, _, _ := strings.Cut(value, "=")
			name += " " + key
		}
		return name, words
	}

	last := map[string]int{}
	for i := range args {
		name, _ := cut(i)
		last[name] = i
	}
	for i := 0; i < len(args); i++ {
		if name, words := cut(i); name != "" && last[name] != i {
			i += words - 1
		} else {
			out = append(out, args[i])
		}
	}
	return out
}
