package program

import (
	"strings"
	"testing"
)

func TestKubernetesRejectsWhatItCannotDo(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		if _, err := parseRun(append([]string{"headroom-loadgen", "run", "ycsb-a"}, args...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
	f("need --kubernetes", "--local-nodes", "1", "--pods", "nodes=2")
	f("either --hosts or --kubernetes", "--kubernetes", "bench", "--hosts", "hosts.yaml")
	f("either --kubernetes or --local-nodes", "--kubernetes", "bench", "--target", "null:", "--local-nodes", "2")
	f("and no --target", "--kubernetes", "bench", "--target", "null:", "--keep")
}
