package hack

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"headroom/hack/pages"
	"headroom/hack/testmark"
)

// describedCommand matches a command of one or two words in a program's help.
var describedCommand = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*(?: [a-z]+ )?)`)

// helpText returns the output of a program that must succeed.
func helpText(t *testing.T, program string, args ...string) string {
	t.Helper()
	help, err := runProgram(t, program, args...)
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, help)
	}
	return help
}

// describedCommands returns the words of each command that a program's help describes.
func describedCommands(help string) (list [][]string) {
	_, table, _ := strings.Cut(help, "\nusage: ")
	for _, m := range describedCommand.FindAllStringSubmatch(table, -1) {
		list = append(list, strings.Fields(m[1]))
	}
	return list
}

// TestHelpFitsOneScreen checks the short help of each program and command, and that it leads to everything that it omits.
func TestHelpFitsOneScreen(t *testing.T) {
	const maxLines, maxColumns = 30, 100
	short := func(program string, command ...string) string {
		args := slices.Concat(command, []string{"--help"})
		help := helpText(t, program, args...)
		lines := strings.Split(strings.TrimSuffix(help, "\n"), "\n")
		if len(lines) > maxLines || slices.ContainsFunc(lines, func(l string) bool { return utf8.RuneCountInString(l) > maxColumns }) {
			t.Errorf("%s %q: the help exceeds %d lines of %d columns; see command.Subcommand.MainFlags:\n%s", program, command, maxLines, maxColumns, help)
		}
		return help
	}
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		overview, all := short(program), describedCommands(helpText(t, program, "help", "--all"))
		if n := len(describedCommands(overview)); n < 4 || n > 6 || len(all) < 9 {
			t.Errorf("%s describes %d of %d commands, want 4 to 6 of at least 9", program, n, len(all))
		}
		for _, command := range all {
			if !regexp.MustCompile(`\s` + command[0] + `[,\s]`).MatchString(overview) {
				t.Errorf("%s --help does not name %s", program, command[0])
			}
			if len(command) > 1 && !strings.Contains(short(program, command[0]), strings.Join(command, " ")) {
				t.Errorf("%s %s --help does not name %q", program, command[0], command)
			}
			help, long := short(program, command...), helpText(t, program, append([]string{"help", "--all"}, command...)...)
			if help != long && !strings.Contains(help, "help --all "+strings.Join(command, " ")) {
				t.Errorf("%s %q: the help omits something, and does not say where it is", program, command)
			}
			if strings.Contains(long, "      --out ") && !strings.Contains(long, "-o, --out ") {
				t.Errorf("%s %q has --out, but not -o", program, command)
			}
		}
	}
}

// TestEveryCommandHasAnExampleThatParses checks the examples in the help of every subcommand in the same way
// as the commands in the documentation.
func TestEveryCommandHasAnExampleThatParses(t *testing.T) {
	testmark.Slow(t)
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		for _, v := range describedCommands(helpText(t, program, "help", "--all")) {
			help := helpText(t, program, append([]string{"help", "--all"}, v...)...)
			_, block, _ := strings.Cut(help, "\nexample:\n")
			block, _, _ = strings.Cut(block, "\n\n")
			examples := 0
			for l := range strings.Lines(block) {
				if l = strings.TrimSpace(l); !strings.HasPrefix(l, "headroom-") {
					continue
				}
				if err := checkCommand(t, l); err != nil {
					t.Errorf("%s help %s: %s\n%v", program, v, l, err)
				}
				examples += len(pages.Invocations(l))
			}
			if examples == 0 {
				t.Errorf("%s help %s has no example:\n%s", program, v, help)
			}
		}
	}
}

func TestCompletionOffersEachCommandOnce(t *testing.T) {
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		seen := map[string]bool{}
		for line := range strings.Lines(helpText(t, program, "__complete", "")) {
			word, _, _ := strings.Cut(line, "\t")
			if seen[word] {
				t.Errorf("%s offers %q twice", program, word)
			}
			seen[word] = true
		}
	}
}
