// Package command is the command-line framework of the four programs. It dispatches
// subcommands, parses flags and arguments, and provides help, shell completion, the manual
// page, error reporting and exit codes.
//
// A Program is one table of subcommands (verbs). Help, completion and the manual page are all
// generated from it.
//
// Start reading at Program, then Execute.
package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/pflag"

	"headroom/workloads/junit"
)

// Program describes a program and its subcommands.
type Program struct {
	Name        string // such as headroom-node
	About       string // the rest of a sentence that starts with Name, such as "runs a node"
	QuickStart  string // the first commands for a new user, one per line
	Subcommands []Subcommand
	// ReadChecks returns the checks in the folder of a verb with FolderOrJUnit. It may be nil.
	ReadChecks func(dir string) []junit.TestCase
	// MainSubcommands names the verbs of the program's main jobs, separated by spaces. The short help describes only these.
	MainSubcommands string
	// SubcommandGroups sorts the verbs by task, with the main ones first. FlagGroups sorts the flags of
	// each verb that has many, with the common ones first. Both may be incomplete.
	SubcommandGroups, FlagGroups []Group
	Placeholders                 map[string]Placeholder // the kinds of values, by placeholder, such as WORKLOAD
	// RedactSecrets removes secrets of the command line, such as passwords, from an error's text. It may be nil.
	RedactSecrets func(text string, line []string) string
	// ExplainArgs is called for an unknown flag, with the arguments that precede the flag. It returns a better error
	// than "unknown flag" if those arguments show the cause, and otherwise nil. The field may be nil.
	ExplainArgs func(args []string) error
}

// Subcommand is one subcommand of a program.
type Subcommand struct {
	Name          string // "run", or two words: "certs init"
	Args          string // the arguments it takes: "RUN [PLOT…]", "A|B"; see parseArgSpecs
	RequiredFlags string // required flags, for the usage line
	About         string // one line
	LongHelp      string // further paragraphs for the help and the manual page; may be empty
	Example       string // a whole command line, or several
	// MainFlags names the flags that most people need, separated by spaces. If it is set, the short help has only these
	// flags, each with the first line of its usage, and only the first paragraph of LongHelp.
	MainFlags string
	// OutputFormats lists the extensions that --out selects among, separated by spaces. Any other name gets the
	// first format. It is empty if --out names a folder. See also TextOrJSON and FolderOrJUnit.
	OutputFormats string
	// WritesStdout is set if the verb writes to standard output for --out -. TextOrJSON implies that.
	WritesStdout bool
	// SavesOnInterrupt is set if the verb keeps its results when its context ends. A terminating signal then cancels the context
	// instead of ending the process, and SIGPIPE is ignored. Only another signal after saveGracePeriod forces an
	// exit.
	SavesOnInterrupt bool
	// Setup adds the verb's flags to f, and returns the function that runs the verb with their values.
	Setup func(f *pflag.FlagSet) RunFunc
}

// RunFunc executes a verb.
type RunFunc func(ctx context.Context, c *Invocation) error

// Invocation is a parsed command line.
type Invocation struct {
	Line     []string // program, verb and the rest as given
	Args     []string // the arguments without the flags
	Flags    *pflag.FlagSet
	Out, Err io.Writer
}

// Execute executes a command line, whose first word is the program's name. ExitCode returns the exit code for its error.
func (p *Program) Execute(ctx context.Context, line []string, out, errOut io.Writer) error {
	args := expandTildes(line[min(1, len(line)):])
	all := slices.Contains(args, "--all") // only for --help
	if len(args) == 0 {
		p.writeOverview(errOut, false)
		return Usagef("give a command")
	}

	switch args[0] {
	case "__complete": // called by the completion scripts
		p.writeCompletions(out, args[1:])
		return nil
	case "--version":
		args = []string{"version"}
	}

	v, rest, err := p.findCommand(args)
	if err != nil {
		return err
	}
	if v == nil {
		p.writeOverview(out, all)
		return nil
	}

	c, run, err := p.parse(v, rest)
	if err == nil {
		c.Line = slices.Concat([]string{line[0]}, strings.Fields(v.Name), rest)
		c.Out = out
		c.Err = errOut
		err = v.invoke(ctx, c, run)
	}
	if errors.Is(err, pflag.ErrHelp) {
		p.writeHelp(out, v, all)
		return nil
	}
	return err
}

// invoke runs the verb for a parsed command line, with its handling of signals and of the extension of --out.
func (s *Subcommand) invoke(ctx context.Context, c *Invocation, run RunFunc) error {
	if s.SavesOnInterrupt {
		var stop func()
		ctx, stop = signalContext(ctx, c.Err)
		defer stop()
	}

	warning, err := s.checkExtension(c)
	if err != nil {
		return err
	}

	err = run(ctx, c)
	if warning != "" && ExitCode(err) != ExitUsage {
		fmt.Fprintln(c.Err, "warning:", warning)
	}
	return err
}

// parse parses the flags and arguments of v.
func (p *Program) parse(v *Subcommand, args []string) (*Invocation, RunFunc, error) {
	f, run := v.newFlags()
	if v.OutputFormats == FolderOrJUnit {
		run = p.withJUnit(run)
	}
	err := ParseFlags(f, args)
	if !errors.Is(err, pflag.ErrHelp) && strings.Contains(v.OutputFormats, ".xml") {
		if err := revokeJUnit(args); err != nil {
			return nil, nil, err
		}
	}
	if err != nil { // flagError wraps pflag.ErrHelp
		return nil, nil, p.flagError(v, f, err)
	}
	return &Invocation{Args: f.Args(), Flags: f}, run, p.checkArgs(v, f.Args())
}

// NewFlagSet returns an empty set of flags for a verb.
func NewFlagSet(verb string) *pflag.FlagSet {
	f := pflag.NewFlagSet(verb, pflag.ContinueOnError)
	f.SortFlags = false
	f.SetOutput(io.Discard) // an error is printed once, by Main
	f.Usage = func() {}
	return f
}

// findCommand returns the verb that args name, and args without that name. Flags may also precede the verb. It returns
// neither a verb nor an error if args request help.
func (p *Program) findCommand(args []string) (*Subcommand, []string, error) {
	for i := range args {
		v := p.matchCommand(args[i:])
		if v != nil && (i == 0 || v.areOnlyFlags(args[:i])) {
			return v, slices.Concat(args[:i], args[i+len(strings.Fields(v.Name)):]), nil
		}
	}

	if slices.Contains([]string{"-h", "--help"}, args[0]) {
		return nil, nil, nil
	}

	i := slices.IndexFunc(args, func(a string) bool { return !strings.HasPrefix(a, "-") })
	if i < 0 {
		return nil, nil, Usagef("give a command, not only %s; see '%s --help'", args[0], p.Name)
	}
	if group := p.groupMembers(args[i]); len(group) > 0 {
		return p.findInGroup(args[i:], group)
	}
	return nil, nil, p.unknownNameError(nil, "command", "", args[i], p.commandNames())
}

// areOnlyFlags reports whether args are complete flags of s, so that the next word is the verb and not the value of the
// last flag.
func (s *Subcommand) areOnlyFlags(args []string) bool {
	f, _ := s.newFlags()
	err := f.Parse(args)
	var value *pflag.ValueRequiredError
	return f.NArg() == 0 && !errors.As(err, &value)
}

// matchCommand returns the verb whose name args begin with.
func (p *Program) matchCommand(args []string) *Subcommand {
	for _, v := range p.allCommands() {
		name := strings.Fields(v.Name)
		if len(args) >= len(name) && slices.Equal(name, args[:len(name)]) {
			return &v
		}
	}
	return nil
}

// groupMembers returns the second words of the verbs whose first word is name.
func (p *Program) groupMembers(name string) []string {
	var list []string
	for _, v := range p.Subcommands {
		if second, ok := strings.CutPrefix(v.Name, name+" "); ok {
			list = append(list, second)
		}
	}
	return list
}

// findInGroup handles the first word of a two-word verb that lacks a valid second word.
func (p *Program) findInGroup(args, group []string) (*Subcommand, []string, error) {
	if len(args) == 1 || slices.Contains([]string{"-h", "--help"}, args[1]) {
		return p.matchCommand([]string{"help"}), args[:1], nil
	}
	return nil, nil, Usagef("%s %s: want %s", args[0], args[1], joinWithOr(group))
}

// commandNames lists the first words of all verbs.
func (p *Program) commandNames() []string {
	var list []string
	for _, v := range p.allCommands() {
		list = append(list, strings.Fields(v.Name)[0])
	}
	return slices.Compact(list)
}

// allCommands returns the program's verbs and those that every program has.
func (p *Program) allCommands() []Subcommand {
	return append(slices.Clone(p.Subcommands), p.builtinCommands()...)
}

// IsTerminal reports whether w is a terminal. A file, a pipe and /dev/null are not.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(f.Fd())
}

// PrintJSON writes the output of --json: v as an indented document.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
