package command

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestGroupsOrderHelpManualAndCompletion(t *testing.T) {
	p := sample()
	p.Subcommands = append(p.Subcommands,
		Subcommand{Name: "tune", About: strings.Repeat("word ", 40), Example: "prog tune", Setup: func(f *pflag.FlagSet) RunFunc {
			for i := range minGroupedFlags {
				f.Bool(fmt.Sprintf("knob%02d", i), false, "a knob")
			}
			return nil
		}})
	p.SubcommandGroups = []Group{{"main things", "list show"}, {"unused", "gone"}, {"keys", "key"}}
	p.FlagGroups = []Group{{"common flags", "knob09 color knob02"}, {"unused", "gone"}, {"rare flags", "knob00 knob09"}}
	// f checks that each of the texts appears once in the output of a command line, in this order.
	f := func(line string, texts ...string) string {
		t.Helper()
		var out bytes.Buffer
		if err := p.Execute(t.Context(), strings.Fields("prog "+line), &out, &out); err != nil {
			t.Fatal(err)
		}
		last := -1
		for _, text := range texts {
			at := strings.Index(out.String(), text)
			if at <= last || strings.Count(out.String(), text) > 1 || strings.Contains(strings.ToLower(out.String()), "unused") {
				t.Errorf("%s: want %q once, in order, and no empty group:\n%s", line, text, &out)
			}
			last = at
		}
		return out.String()
	}
	help := f("help --all", "main things:", "list things", "show things", "keys:", "make a key", "drop a key", "other commands:", "miss in silence", "print the version")
	for line := range strings.Lines(help) {
		if len(line) > helpWidth+1 {
			t.Errorf("a line is too long: %s", line)
		}
	}
	f("help tune", "common flags:", "--knob09", "--knob02", "rare flags:", "--knob00", "other flags:", "--knob01", "--knob13")
	f("help list", "\nflags:", "--out", "--color") // too few for groups
	f("man", `"MAIN THINGS"`, "list things", `"KEYS"`, `"OTHER COMMANDS"`, "Common flags:", "knob09", "Other flags:", "knob01")
	f("__complete", "list\t", "show\t", "key\t", "fail\t")
	f("__complete tune --", "--knob09", "--knob02", "--knob00", "--knob01")
}
