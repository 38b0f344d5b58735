package convert

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

const ycsbAdvice = "add its -p properties, threadcount and target to its -P file, and give that file to 'headroom-loadgen convert'"

// adviceByTool says what to do in place of running the command line of a known tool.
var adviceByTool = map[string]string{
	"ycsb": ycsbAdvice, "go-ycsb": ycsbAdvice, "site.ycsb.Client": ycsbAdvice,
	"asbench":         "write its options as a --workload-stages file, and give that file to 'headroom-loadgen convert'",
	"fio":             "run it with --output-format=json+, and give the output to 'headroom-loadgen device --import-fio'",
	"act_storage":     "give its configuration to 'headroom-loadgen device --act-config'",
	"keydb-benchmark": "write redis-benchmark in its place",
}

// commandLinePattern matches the start of a command line that has an option, possibly after comments.
var commandLinePattern = regexp.MustCompile(`^(\s*#.*\n)*\s*([$%] |[A-Z_]+=\S* )*[\w./~][\w./~-]*( .*)?\s--?[a-zA-Z]`)

// toolName returns the name of the program in a word, which may be a path, a script or an image with a tag.
func toolName(word string) string {
	name, _, _ := strings.Cut(path.Base(word), ":")
	return strings.TrimSuffix(strings.TrimSuffix(name, ".exe"), ".sh")
}

// unsupportedToolError names the program of a command line that cannot be converted, and says what to do. It quotes no
// other word, because that may be a password.
func unsupportedToolError(words []string) error {
	if err := ExplainTool(words); err != nil {
		return err
	}
	isProgram := func(word string) bool { return !wrapperPattern.MatchString(word) && !strings.HasPrefix(word, "-") }
	first := max(slices.IndexFunc(words, isProgram), 0)
	word, _, _ := strings.Cut(words[first], "=")
	return fmt.Errorf("%.60q is not %s; describe its load in a file instead, starting from 'headroom-loadgen workloads ycsb-b'",
		toolName(word), ToolNames)
}

// ExplainTool returns what to do with the command line of the first known tool among words, or nil if there is none.
func ExplainTool(words []string) error {
	for _, word := range words {
		name := toolName(word)
		if advice := adviceByTool[name]; advice != "" {
			return fmt.Errorf("a command line of %s cannot be run: %s", name, advice)
		}
		if new(scriptConverter).parserOf(word) != nil {
			return fmt.Errorf("%s must begin its command line, and follow '--'", name)
		}
	}
	return nil
}
