package command

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"headroom/workloads/units"
)

// sample is a program whose verbs print what they were given.
func sample() *Program {
	verb := func(f *pflag.FlagSet) RunFunc {
		var wait time.Duration
		var size units.Bytes
		var share float64
		var color string
		out := f.StringP("out", "o", "", "`FILE` to write\nIt is replaced.")
		all := f.Bool("all", false, "everything")
		f.StringSlice("types", nil, "`TYPE,…` to use")
		Var(f, &wait, "wait", "10s", "how long", RangeParser(units.ParseDuration, time.Second, time.Minute))
		Var(f, &size, "size", "", "how much (default all)", units.ParseBytes)
		Var(f, &share, "share", "5%", "of the whole", PercentParser(1, 50))
		ChoiceVar(f, &color, "color", "red", "of the plot", "red", "green")
		return func(_ context.Context, c *Invocation) error {
			_, err := fmt.Fprintln(c.Out, c.Line[1:], c.Args, *out, *all, wait, size, share, color)
			return err
		}
	}
	ends := func(err error) func(*pflag.FlagSet) RunFunc {
		return func(*pflag.FlagSet) RunFunc { return func(context.Context, *Invocation) error { return err } }
	}
	return &Program{Name: "prog", About: "tries things", QuickStart: "prog show a", MainSubcommands: "show list", Placeholders: map[string]Placeholder{
		"THING": {Description: "one of ", KnownValues: func() []string { return []string{"lamp", "lime"} }, Check: func(s string) error {
			if s == "void" {
				return fmt.Errorf("there is no %s", s)
			}
			return nil
		}},
		"TYPE": {KnownValues: func() []string { return []string{"big", "small"} }},
	}, Subcommands: []Subcommand{
		{Name: "show", Args: "THING [NAME…]", About: "show things", LongHelp: "First.\n\nSecond.", Example: "prog show lamp -o x",
			MainFlags: "color out", OutputFormats: ".json .md", Setup: verb},
		{Name: "list", About: "list things", LongHelp: "It's .quoted\n.and \\ literal", Example: "prog list", Setup: verb},
		{Name: "key make", About: "make a key", Example: "prog key make", Setup: verb},
		{Name: "key drop", Args: "on|off", About: "drop a key", Example: "prog key drop on", Setup: verb},
		{Name: "fail", About: "fail", Example: "prog fail", Setup: ends(fmt.Errorf("no luck"))},
		{Name: "miss", About: "miss", Example: "prog miss", Setup: ends(fmt.Errorf("late: %w", TargetMissedf("above 2 ms")))},
		{Name: "hush", About: "miss in silence", Example: "prog hush", Setup: ends(TargetMissedf(""))},
	}}
}

// TestMain lets the test's own binary be prog, for the shells.
func TestMain(m *testing.M) {
	if os.Getenv("BE_PROG") != "" {
		os.Exit(sample().Main(context.Background(), os.Args, os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

// shell runs a script in which prog can be called. A shell that is not
// installed skips the test.
func shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(args[0]); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "notes.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(os.Args[0], filepath.Join(dir, "prog")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(args[0], append(args[1:], script)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "BE_PROG=1", "HOME="+dir, "PATH="+dir+":"+os.Getenv("PATH"))

	// An error message of the completion script must fail the test, so the output includes standard error.
	// bash also warns there if the user's locale is not installed, whereas every system has the C locale.
	cmd.Env = append(cmd.Env, "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func TestBashCompletes(t *testing.T) {
	f := func(want string, words ...string) {
		t.Helper()
		line := strings.NewReplacer(" = ", "=", " : ", ":").Replace(strings.Join(words, " "))
		got := shell(t, fmt.Sprintf(`compopt() { :; }; eval "$(prog completion bash)"; COMP_LINE='%s'; COMP_WORDS=('%s'); COMP_CWORD=%d; _prog; echo "${COMPREPLY[@]}"`,
			line, strings.Join(words, "' '"), len(words)-1), "bash", "--norc", "-c")
		if got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
	f("show", "prog", "sh")
	f("lamp lime", "prog", "show", "")
	f("green", "prog", "list", "--color", "=", "g") // as readline parts the word
	f("notes.txt", "prog", "list", "--out", "=", "no")
	f("notes.txt", "prog", "list", "-o", "no")
}

func TestFishCompletes(t *testing.T) {
	f := func(want, line string) {
		t.Helper()
		if got := shell(t, "prog completion fish | source; complete -C '"+line+"'", "fish", "--no-config", "-c"); got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
	f("show show things", "prog sh")
	f("lamp lime", "prog show ")
	f("--color=green", "prog list --color=g")
	f("--out=notes.txt", "prog list --out=no")
	f("notes.txt", "prog list -o no")
}

func TestCommandLines(t *testing.T) {
	f := func(code int, out, errOut, line string) {
		t.Helper()
		var o, e bytes.Buffer
		got := sample().Main(t.Context(), append([]string{"prog"}, strings.Fields(line)...), &o, &e)
		if got != code || !strings.Contains(o.String(), out) || !strings.Contains(e.String(), errOut) ||
			(out == "") != (o.Len() == 0) || (errOut == "") != (e.Len() == 0) {
			t.Errorf("%q: exit %d, stdout %q, stderr %q; want %d, %q, %q", line, got, o.String(), e.String(), code, out, errOut)
		}
	}
	f(ExitOK, "[show lamp] [lamp]  false 10s 0B 0.05 red\n", "", "show lamp")
	f(ExitOK, "[show -o x lamp --all] [lamp] x true", "", "-o x show lamp --all")
	f(ExitOK, "[lamp] x false", "", "show lamp --out x")
	f(ExitOK, "[show -o show lamp] [lamp] show", "", "-o show show lamp")
	f(ExitOK, "1m0s 1KiB 0.125 green", "", "list --wait 1m --size 1KiB --share 12.5% --color=green")
	f(ExitOK, "[key make --size=] []", "", "key make --size=")
	f(ExitOK, "[key drop on] [on]", "", "key drop on")
	f(ExitOK, "start here:\n  prog show a\n", "", "--help")
	f(ExitOK, "show THING [NAME…]", "", "help")
	f(ExitOK, "usage: prog show THING [NAME…] [flags]", "", "help show")
	f(ExitOK, "THING: one of lamp or lime", "", "show --help")
	f(ExitOK, "example:\n  prog show lamp -o x\n", "", "--help show")
	f(ExitOK, "prog key drop on|off [flags]\n  drop a key", "", "key")
	f(ExitOK, "prog key make [flags]\n  make a key", "", "help key")
	f(ExitOK, "usage: prog key make [flags]", "", "help key make")
	f(ExitOK, "prog ", "", "--version")
	f(ExitOK, "complete -F _prog prog", "", "completion bash")
	f(ExitOK, "x.MD", "", "show lamp -o x.MD")
	f(ExitOK, "plan", "", "show lamp -o plan")
	f(ExitOK, "/dev/stdout", "", "show lamp -o /dev/stdout")
	f(ExitOK, "v1.2", "", "list -o v1.2")
	f(ExitOK, "x.yaml", "warning: -o x.yaml: show cannot write .yaml, and uses the format of .json; name a .json or .md file\n", "show lamp -o x.yaml")
	f(ExitOK, "x.html", "list writes a folder, not a .html file", "list --out x.html")
	f(ExitUsage, "", `did you mean "--share"?`, "show lamp --shar 5%") // not among the common flags
	f(ExitUsage, "", "start here", "")
	f(ExitUsage, "", `unknown command "lits", did you mean "list"?`, "lits")
	f(ExitUsage, "", `unknown command "zebra"; see 'prog --help'`, "zebra --all")
	f(ExitUsage, "", `unknown command "zebra"`, "help zebra")
	f(ExitUsage, "", "give a command, not only --all", "--all")
	f(ExitUsage, "", "key fly: want make or drop", "key fly")
	f(ExitUsage, "", "drop other: want on or off", "key drop other")
	f(ExitUsage, "", `unknown flag "--siz", did you mean "--size"?`, "list --siz 1")
	f(ExitUsage, "", `unknown flag "--zebra"; see 'prog list --help'`, "list --zebra")
	f(ExitUsage, "", "flag needs an argument: --size", "list --size")
	f(ExitUsage, "", "--wait: 2m: want 1s to 1m0s", "list --wait 2m")
	f(ExitUsage, "", `--size: size "many"`, "list --size many")
	f(ExitUsage, "", `--share: "80%": want 1% to 50%`, "list --share 80%")
	f(ExitUsage, "", `--color: "blue": want red or green`, "list --color blue")
	f(ExitUsage, "", `--all: "maybe" must be true or false`, "list --all=maybe")
	f(ExitUsage, "", `"stray" is not a flag, and list takes no arguments`, "list stray")
	f(ExitUsage, "", "show takes THING [NAME…] (one of lamp or lime); none given", "show")
	f(ExitUsage, "", "show: there is no void", "show void")
	f(ExitFailed, "", "prog: no luck\n", "fail")
	f(ExitTargetMissed, "", "prog: late: above 2 ms\n", "miss")
	f(ExitTargetMissed, "", "", "hush")
}

func TestShortHelpOmitsWhatTheLongHelpHas(t *testing.T) {
	output := func(line string) string {
		var out bytes.Buffer
		sample().Main(t.Context(), strings.Fields("prog "+line), &out, &out)
		return out.String()
	}
	f := func(command string, inBoth, onlyLong []string) {
		t.Helper()
		short, long, manual := output(command+" --help"), output("help --all "+command), output("man")
		if short != output("help "+command) || long != output(command+" --help --all") {
			t.Errorf("help %s differs from --help", command)
		}
		for _, text := range slices.Concat(inBoth, onlyLong) {
			if strings.Contains(short, text) != slices.Contains(inBoth, text) || !strings.Contains(long, text) ||
				!strings.Contains(manual, text) {
				t.Errorf("%q is misplaced:\n%s\n%s", text, short, long)
			}
		}
	}
	f("", []string{"show things", "list things", "key", "hush"}, []string{"make a key", "miss in silence"})
	f("show", []string{"First.", "of the plot", "FILE to write"}, []string{"Second.", "It is replaced.", "how long"})
	f("list", []string{"It is replaced.", "how long"}, nil)
}

func TestHelpKeepsTheLinesOfAnIndentedExample(t *testing.T) {
	const example = "  nodes:\n    - a\n    - b\n"
	p := sample()
	p.Subcommands[1].LongHelp = "A file looks\nlike this:\n\n" + example

	var out bytes.Buffer
	p.Main(t.Context(), []string{"prog", "help", "list"}, &out, &out)
	if !strings.Contains(out.String(), "A file looks like this:\n"+example) {
		t.Errorf("the help lacks the example as it was written:\n%s", &out)
	}
}

func TestTextOfTheManualPageIsNoRequest(t *testing.T) {
	var out bytes.Buffer
	if err := sample().writeManual(&out); err != nil {
		t.Fatal(err)
	}
	for l := range strings.Lines(out.String()) {
		macro, _, _ := strings.Cut(strings.TrimSpace(l), " ")
		if strings.HasPrefix(l, "'") ||
			strings.HasPrefix(l, ".") && !slices.Contains([]string{".TH", ".SH", ".SS", ".PP", ".TP", ".B", ".I", ".nf", ".fi", ".br"}, macro) {
			t.Errorf("%q is read as a request", l)
		}
	}
	if want := "It\\(aqs .quoted\n\\&.and \\e literal\n"; !strings.Contains(out.String(), want) {
		t.Errorf("no %q in\n%s", want, out.String())
	}
}

func TestCompletionKnowsWhatMayStandWhere(t *testing.T) {
	f := func(want string, words ...string) {
		t.Helper()
		var out bytes.Buffer
		sample().writeCompletions(&out, words)
		var got []string
		for l := range strings.Lines(out.String()) {
			word, _, _ := strings.Cut(strings.TrimSpace(l), "\t")
			got = append(got, word)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: %q, want %q", words, got, want)
		}
	}
	f("show list key fail miss hush help completion man version", "")
	f("show", "sh")
	f("--help --version", "--")
	f("make drop", "key", "")
	f("show", "-o", "x", "sh")
	f("on off", "key", "drop", "")
	f("lamp lime", "show", "")
	f("lime", "show", "--all", "li")
	f("lamp lime", "-o", "x", "show", "")
	f("", "show", "lamp", "")
	f(":files", "show", "-o", "")
	f(":files", "show", "--out=")
	f("--color=red --color=green", "list", "--color=")
	f("green", "list", "--color", "g")
	f("big small", "list", "--types", "")
	f("big,small", "list", "--types", "big,s")
	f("--types=big,big --types=big,small", "list", "--types=big,")
	f("--size --share", "list", "--s")
	f("--out --all --types --wait --size --share --color --help", "list", "")
	f("", "show", "lamp", "--", "--")
	f("show list key fail miss hush help completion man version", "help", "")
	f("make drop", "help", "key", "")
	f("make drop", "help", "--all", "key", "")
	f("--all --help", "help", "--")
	f("--out --all --types --wait --size --share --color --help", "show", "--")
	f("bash zsh fish", "completion", "")
	f("", "zebra", "")
}

func TestFlagsTakeEverySpellingOfANumber(t *testing.T) {
	f := pflag.NewFlagSet("test", pflag.ContinueOnError)
	clients, part := 0, 0.0
	CountVar(f, &clients, "clients", "how many")
	Var(f, &part, "part", "50%", "of the whole", PercentParser(1, 100))
	if err := f.Parse([]string{"--clients", "1,000", "--part", "5"}); err != nil || clients != 1000 || part != 0.05 {
		t.Errorf("%d, %v, %v", clients, part, err)
	}
	if err := f.Parse([]string{"--part", "0.5"}); err == nil || !strings.Contains(err.Error(), "may be 0.5% or 50%") {
		t.Errorf("%v", err)
	}
	if err := f.Parse([]string{"--part", "500%"}); err == nil || !strings.Contains(err.Error(), "want 1% to 100%") {
		t.Errorf("%v", err)
	}
}
