package command

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/workloads/version"
)

// helpWidth is the column at which the descriptions of commands and flags are wrapped.
const helpWidth = 100

// builtinCommands are the subcommands that every program has.
func (p *Program) builtinCommands() []Subcommand {
	withoutFlags := func(run func(c *Invocation) error) func(*pflag.FlagSet) RunFunc {
		return func(*pflag.FlagSet) RunFunc { return func(_ context.Context, c *Invocation) error { return run(c) } }
	}
	return []Subcommand{
		{Name: "help", Args: "[COMMAND…]", About: "show help for the program or for one command",
			Example: p.Name + " help --all " + p.Subcommands[0].Name, Setup: p.helpCommand},
		{
			Name:     "completion",
			Args:     "bash|zsh|fish",
			About:    "print a shell completion script",
			LongHelp: "The first example applies to the current shell, and the others to each new shell.",
			Example:  fmt.Sprintf(completionExamples, p.Name),
			Setup:    withoutFlags(func(c *Invocation) error { return p.writeCompletionScript(c.Out, c.Args[0]) }),
		},
		{
			Name:    "man",
			About:   "print the manual page",
			Example: p.Name + " man > " + p.Name + ".1 && man ./" + p.Name + ".1",
			Setup:   withoutFlags(func(c *Invocation) error { return p.writeManual(c.Out) }),
		},
		{Name: "version", About: "print the version", Example: p.Name + " version", Setup: withoutFlags(func(c *Invocation) error {
			_, err := fmt.Fprintln(c.Out, p.Name, version.String(), runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH)
			return err
		})},
	}
}

func (p *Program) helpCommand(f *pflag.FlagSet) RunFunc {
	all := f.Bool("all", false, "describe every command, or every flag of a command")
	return func(_ context.Context, c *Invocation) error {
		switch v := p.matchCommand(c.Args); {
		case len(c.Args) == 0:
			p.writeOverview(c.Out, *all)
		case v != nil:
			p.writeHelp(c.Out, v, *all)
		case len(c.Args) == 1 && p.groupMembers(c.Args[0]) != nil:
			p.writeGroupHelp(c.Out, c.Args[0])
		default:
			_, _, err := p.findCommand(c.Args) // the error suggests a name
			return err
		}
		return nil
	}
}

// writeOverview writes the program's help, beginning with Program.QuickStart. It then describes all subcommands by task if all is
// set. Otherwise it describes the common subcommands, and names the others.
func (p *Program) writeOverview(w io.Writer, all bool) {
	fmt.Fprintf(w, "%s %s.\n\nstart here:\n%s\nusage: %s COMMAND [flags]\n", p.Name, p.About, indent(p.QuickStart), p.Name)

	sections := p.commandSections(p.SubcommandGroups)
	others := ""
	if !all {
		sections = p.commandSections([]Group{{"main commands", p.MainSubcommands}})[:1]
		names := slices.DeleteFunc(p.commandNames(),
			func(name string) bool { return slices.Contains(strings.Fields(p.MainSubcommands), name) })
		others = wrapText("other commands: "+strings.Join(names, ", "), 0) + "\n\n"
	}

	for _, s := range sections {
		width := 0
		for _, v := range s.members {
			width = max(width, len([]rune(v.synopsis())))
		}
		fmt.Fprintf(w, "\n%s:\n", s.title)
		for _, v := range s.members {
			fmt.Fprintf(w, "  %-*s  %s\n", width, v.synopsis(), wrapText(v.About, width+4))
		}
	}

	fmt.Fprintf(w, "\n%s'%s help COMMAND' explains a command, and 'help --all [COMMAND]' shows everything.\n%s\n", others, p.Name, exitCodesHelp)
}

const exitCodesHelp = "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 a stated target was not met."

// synopsis returns the name of the subcommand and its argument placeholders, such as "png RUN [PLOT…]".
func (s *Subcommand) synopsis() string { return strings.TrimSpace(s.Name + " " + s.Args) }

// usage returns the usage line of v. The line includes "[flags]" if flags is set or if v takes arguments after "--".
func (p *Program) usage(v *Subcommand, flags bool) string {
	text := p.Name + " " + v.synopsis()
	if v.RequiredFlags != "" {
		text += " " + v.RequiredFlags
	}
	switch before, after, dash := strings.Cut(text, " -- "); {
	case dash:
		return before + " [flags] -- " + after
	case flags:
		return text + " [flags]"
	}
	return text
}

// writeHelp writes the help for one subcommand. Unless all is set, it is the short help that Subcommand.MainFlags describes.
func (p *Program) writeHelp(w io.Writer, v *Subcommand, all bool) {
	f, _ := v.newFlags()
	paragraphs := strings.Split(v.LongHelp, "\n\n")
	sections := p.flagSections(f)
	footer := ""
	if !all && v.MainFlags != "" {
		common := section[*pflag.Flag]{title: "common flags"}
		for name := range strings.FieldsSeq(v.MainFlags) {
			flag := f.Lookup(name)
			flag.Usage = firstLine(flag.Usage)
			common.members = append(common.members, flag)
		}
		paragraphs = paragraphs[:1]
		sections = append(sections[:0], common)
		footer = fmt.Sprintf("\n'%s help --all %s' shows all flags and details.\n", p.Name, v.Name)
	}

	fmt.Fprintf(w, "%s\n\nusage: %s\n\n", wrapText(p.Name+" "+v.Name+": "+v.About, 0), wrapText(p.usage(v, f.HasFlags()), len("usage: ")))
	gap := ""
	for _, text := range append(paragraphs, p.describeArgs(v, "%s: %s")...) {
		switch {
		case strings.HasPrefix(text, " "): // an indented paragraph is an example, whose lines matter
			fmt.Fprintln(w, text)
		case text != "":
			fmt.Fprintln(w, wrapText(text, 0))
			gap = "\n"
		}
	}
	fmt.Fprintf(w, "%sexample:\n%s", gap, indent(v.Example))

	for _, s := range sections {
		group := NewFlagSet(v.Name)
		for _, flag := range s.members {
			group.AddFlag(flag)
		}
		if !group.HasAvailableFlags() {
			continue
		}
		const boolSuffix = "[=true|false]" // pflag prints this after every boolean flag, where it distracts from the name
		usages := strings.ReplaceAll(group.FlagUsagesWrapped(helpWidth), boolSuffix, strings.Repeat(" ", len(boolSuffix)))
		fmt.Fprintf(w, "\n%s:\n%s", s.title, usages)
	}
	fmt.Fprint(w, footer)
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// writeGroupHelp writes the help for the two-word subcommands whose first word is name.
func (p *Program) writeGroupHelp(w io.Writer, name string) {
	for _, second := range p.groupMembers(name) {
		v := p.matchCommand([]string{name, second})
		fmt.Fprintf(w, "%s\n%s\n", p.usage(v, true), indent(v.About))
	}
	fmt.Fprintf(w, "'%s help %s %s' shows the flags and an example.\n", p.Name, name, p.groupMembers(name)[0])
}

// withHelpHint returns a usage error that points to the help for v, or for the program if v is nil.
func (p *Program) withHelpHint(v *Subcommand, err error) error {
	name := p.Name
	if v != nil {
		name += " " + v.Name
	}
	return Usagef("%w; see '%s --help'", err, name)
}

func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ") + "\n"
}

// wrapText breaks text that begins at the given column into lines that end before helpWidth.
func wrapText(text string, column int) string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && column+len(lines[last])+1+len(word) <= helpWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n"+strings.Repeat(" ", column))
}
