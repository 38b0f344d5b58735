package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"headroom/workloads/display"
	"headroom/workloads/version"
)

// writeManual writes the manual page, in the man macros of roff.
func (p *Program) writeManual(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"Headroom %s\"\n.SH NAME\n%s \\- %s\n",
		strings.ToUpper(p.Name), version.Number, roffEscape(p.Name), roffEscape(p.About))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n.I COMMAND\n[flags]\n.SH DESCRIPTION\nStart here:\n%s", roffEscape(p.Name), roffLiteral(p.QuickStart))
	for _, s := range p.commandSections(p.SubcommandGroups) {
		fmt.Fprintf(&b, ".SH %s\n", roffQuote(strings.ToUpper(s.title)))
		for _, v := range s.members {
			p.writeManualSection(&b, &v)
		}
	}
	fmt.Fprintf(&b, ".SH EXIT STATUS\n%s\n", roffEscape(strings.TrimPrefix(exitCodesHelp, "Exit codes: ")))
	_, err := io.WriteString(w, b.String())
	return err
}

// writeManualSection writes the subsection of one verb.
func (p *Program) writeManualSection(b *strings.Builder, v *Subcommand) {
	f, _ := v.newFlags()
	fmt.Fprintf(b, ".SS %s\n%s.\n.PP\n.B %s\n", roffQuote(v.synopsis()), roffEscape(v.About), roffEscape(p.usage(v, f.HasFlags())))
	for _, what := range append(strings.Split(v.LongHelp, "\n\n"), p.describeArgs(v, "%s: %s")...) {
		if what != "" {
			fmt.Fprintf(b, ".PP\n%s\n", roffEscape(what))
		}
	}
	for _, s := range p.flagSections(f) {
		fmt.Fprintf(b, ".PP\n.I %s\n", roffQuote(display.Capitalize(s.title)+":"))
		for _, flag := range s.members {
			b.WriteString(flagParagraph(flag))
		}
	}
	fmt.Fprintf(b, ".PP\nExample:\n%s", roffLiteral(v.Example))
}

// flagParagraph returns the entry of a flag in the manual page, in roff.
func flagParagraph(f *pflag.Flag) string {
	name, usage := pflag.UnquoteUsage(f)
	head := "--" + f.Name
	if f.Shorthand != "" {
		head = "-" + f.Shorthand + ", " + head
	}
	return fmt.Sprintf(".TP\n.B %s\n%s\n", roffEscape(strings.TrimSpace(head+" "+name)),
		roffEscape(strings.ReplaceAll(usage, "\n", ". ")+defaultValueNote(f)))
}

// defaultValueNote returns a note on the flag's default, unless its usage text has one or the default is zero.
func defaultValueNote(f *pflag.Flag) string {
	if f.DefValue == "" || f.DefValue == "false" || f.DefValue == "0" || f.DefValue == "[]" || strings.Contains(f.Usage, "(default") {
		return ""
	}
	return " (default " + f.DefValue + ")"
}

// roffLiteral formats text so that its lines are not refilled.
func roffLiteral(text string) string {
	return ".PP\n.nf\n" + strings.ReplaceAll(roffEscape(strings.TrimSpace(text)), "\n", "\n.br\n") + "\n.fi\n"
}

// roffEscape escapes backslashes, quotes, dashes (which would become hyphens), and a dot at the start of a line.
func roffEscape(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n.", "\n\\&.").Replace(text)
	if strings.HasPrefix(text, ".") {
		return `\&` + text
	}
	return text
}

func roffQuote(text string) string {
	return `"` + strings.ReplaceAll(roffEscape(text), `"`, `\(dq`) + `"`
}
