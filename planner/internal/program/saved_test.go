package program

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/capacity"
)

func TestASavedPlanHasTheRemarksOfANewOne(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	for _, flags := range []string{"--store headroom", "--store valkey", "--set catalog.price=spot"} {
		file := filepath.Join(t.TempDir(), "plan.json")
		line := "plan --today 2xr6g.large --set today.store=redis@8.0 --data 5GB --reads 1k/s --set catalog.types=r6g.* " + flags
		if code, _, errOut := run(t, append(strings.Fields(line), "-o", file)...); code != 0 {
			t.Fatalf("%s: exit code %d: %s", line, code, errOut)
		}
		p, err := planfile.Read(file)
		if err != nil {
			t.Fatal(err)
		}
		saved, err := capacity.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		got, want := explain.NewAnswer(saved.Plan, explain.Terminal), explain.NewAnswer(p, explain.Terminal)
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: the report says %v, want %v", line, got, want)
		}

		later := bytes.Replace(saved.Content, []byte(`"draws"`), []byte(`"key-of-a-later-release"`), 1)
		if err := os.WriteFile(file, later, 0o600); err != nil || bytes.Equal(later, saved.Content) {
			t.Fatalf("the file was not changed: %v", err)
		}
		if _, err := capacity.Open(file); err != nil {
			t.Errorf("%s: a plan of a later release: %v", line, err)
		}
	}
}
