package command

import (
	"os"
	"slices"
	"testing"
)

func TestHomeIsPutWhereNoShellDoes(t *testing.T) {
	t.Setenv("HOME", "/home/ada")
	t.Chdir(t.TempDir())
	given := []string{"--out=~/runs/a", "~/w.yaml", "~", "file:~/data", "--device=emulated:nvme:~/d", "a,~/b", "~bob/x", "a~/b", "--set=x=1", "redis://u:~/x@h"}
	want := []string{"--out=/home/ada/runs/a", "/home/ada/w.yaml", "/home/ada", "file:/home/ada/data", "--device=emulated:nvme:/home/ada/d", "a,/home/ada/b",
		"~bob/x", "a~/b", "--set=x=1", "redis://u:~/x@h"}
	if got := expandTildes(given); !slices.Equal(got, want) {
		t.Errorf("expandTildes gives\n%q, want\n%q", got, want)
	}
	if err := os.Mkdir("~", 0o755); err != nil {
		t.Fatal(err)
	}
	if got := expandTildes(given); !slices.Equal(got, given) {
		t.Errorf("beside a directory called ~ expandTildes gives %q", got)
	}
}
