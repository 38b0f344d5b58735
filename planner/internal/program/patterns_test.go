package program

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/planner/requirements"
	"headroom/workloads/command"
)

func TestPatternsAreOnTheTerminalAndInFilesOnlyOnRequest(t *testing.T) {
	s := startServer(t, "redis-server")
	s.do("EVAL", "for i=1,200 do redis.call('set','user:'..i..':cart','x') end", 0)
	const pattern = ":cart"
	for _, flags := range [][]string{nil, {"--save-patterns"}} {
		common, saved := append([]string{s.url, "--watch", "1s"}, flags...), len(flags) > 0
		code, out, stderr := run(t, append([]string{"observe"}, common...)...)
		if _, err := requirements.Parse("stdout", []byte(out)); code != command.ExitOK || err != nil {
			t.Fatal(err, stderr)
		}
		if strings.Contains(out, pattern) != saved || !strings.Contains(stderr, "user:*:cart") {
			t.Errorf("observe %v wrote:\n%s\nand printed:\n%s", flags, out, stderr)
		}
		report := filepath.Join(t.TempDir(), "report.md")
		args := []string{"plan", "--store", "redis", "--set", "catalog.types=r6g.large", "-o", report, fmt.Sprint("--verbose=", !saved)}
		code, _, stderr = run(t, append(args, common...)...)
		if code != command.ExitOK {
			t.Fatal(stderr)
		}
		text, _ := os.ReadFile(report)
		if strings.Contains(string(text), pattern) != saved || strings.Contains(string(text), "Key pattern") != saved ||
			!strings.Contains(string(text), "in keys without") || strings.Contains(stderr, "user:*:cart") == saved {
			t.Errorf("plan %v wrote:\n%s\nand printed:\n%s", flags, text, stderr)
		}
	}
}
