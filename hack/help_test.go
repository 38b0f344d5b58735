package hack

import (
	"strings"
	"testing"

	"headroom/hack/pages"
)

// TestEveryCommandHasAnExampleThatParses checks the examples in the help of every subcommand in the same way
// as the commands in the documentation.
func TestEveryCommandHasAnExampleThatParses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		for _, v := range listSubcommands(t, program) {
			help, err := runProgram(t, program, "help", v)
			if err != nil {
				t.Errorf("%s help %s: %v", program, v, err)
			}
			examples := 0
			for l := range strings.Lines(help) {
				if l = strings.TrimSpace(l); !strings.HasPrefix(l, "headroom-") || strings.Contains(l, ": ") {
					continue
				}
				if err := checkCommand(t, l); err != nil {
					t.Errorf("%s help %s: %s\n%v", program, v, l, err)
				}
				examples += len(pages.Invocations(l))
			}
			if examples == 0 && v != "completion" { // its example is inside eval
				t.Errorf("%s help %s has no example:\n%s", program, v, help)
			}
		}
	}
}
