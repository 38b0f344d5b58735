package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
)

func TestObserveKeepsThePreviousFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "needs.yaml")
	for _, step := range []struct {
		contents, backup string
		reported         bool
	}{{"edited", "", false}, {"observed", "edited", true}, {"observed", "edited", false}} {
		var out strings.Builder
		if err := writeWithBackup(path, []byte(step.contents), &out); err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(path)
		backup, _ := os.ReadFile(path + ".bak")
		if string(got) != step.contents || string(backup) != step.backup || strings.Contains(out.String(), path+".bak") != step.reported {
			t.Errorf("%+v: file %q, backup %q, output %q", step, got, backup, out.String())
		}
	}
}

func TestObserveSuggestsAPlanForTodaysStore(t *testing.T) {
	f := func(today requirements.Today, want string) {
		t.Helper()
		if got := suggestedStores(&today); got != want {
			t.Errorf("%s%s: got %q, want %q", today.Store.Name, today.System, got, want)
		}
	}
	f(requirements.Today{System: "memcached 1.6.18"}, " --store memcached,valkey,headroom")
	f(requirements.Today{System: "another 2.0"}, " --store valkey,headroom")
	f(requirements.Today{Store: model.StoreID{Name: "redis"}}, " --store redis,headroom")
	f(requirements.Today{Store: model.StoreID{Name: "headroom"}}, "")
}
