package command

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"headroom/workloads/expect"
)

func TestAJUnitFileShowsAPassOnlyAfterItsOwnVerdict(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gate.xml")
	showsPass := func() bool {
		text, _ := os.ReadFile(file)
		return strings.Contains(string(text), `failures="0"`)
	}

	var outcome error
	gate := func(_ context.Context, c *Invocation) error {
		expect.Equal(t, "a job that is killed now leaves a pass", showsPass(), false)
		if outcome == nil {
			io.WriteString(c.Out, "passed")
		}
		return outcome
	}
	p := &Program{Name: "p", Subcommands: []Subcommand{
		{Name: "text", OutputFormats: TextOrJSON, Setup: func(*pflag.FlagSet) RunFunc { return gate }},
		{Name: "folder", OutputFormats: FolderOrJUnit, Setup: func(f *pflag.FlagSet) RunFunc {
			f.StringP("out", "o", "", "the folder")
			return gate
		}},
	}}
	run := func(line string, err error) bool {
		outcome = err
		p.Main(t.Context(), strings.Fields("p "+strings.ReplaceAll(line, "FILE", file)), io.Discard, io.Discard)
		return showsPass()
	}

	for _, verb := range []string{"text ", "folder "} {
		for _, out := range []string{"-o FILE", "-oFILE", "--out=FILE", "--out FILE"} {
			expect.Equal(t, verb+out+": a pass", run(verb+out, nil), true)
			expect.Equal(t, verb+out+": after --help", run(verb+out+" --help", nil), true)
			expect.Equal(t, verb+out+": a second pass", run(verb+out, nil), true)
			expect.Equal(t, verb+out+": after a wrong flag", run(verb+"--wrong "+out, nil), false)
			run(verb+out, nil)
			expect.Equal(t, verb+out+": after an error", run(verb+out, errors.New("no connection")), false)
		}
	}
}
