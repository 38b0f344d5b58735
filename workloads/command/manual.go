package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"headroom/workloads/version"
)

// manual writes the manual page, in the man macros of roff.
func (p *Program) manual(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"Headroom %s\"\n.SH NAME\n%s \\- %s\n",
		strings.ToUpper(p.Name), version.Number, roff(p.Name), roff(p.About))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n.I COMMAND\n[flags]\n.SH DESCRIPTION\nStart here:\n%s", roff(p.Name), literal(p.Start))
	for _, s := range p.verbSections() {
		fmt.Fprintf(&b, ".SH %s\n", quoted(strings.ToUpper(s.title)))
		for _, v := range s.members {
			p.manualOf(&b, &v)
		}
	}
	fmt.Fprintf(&b, ".SH EXIT STATUS\n%s\n", roff(strings.TrimPrefix(exitText, "Exit codes: ")))
	_, err := io.WriteString(w, b.String())
	return err
}

// manualOf writes the subsection of one verb.
func (p *Program) manualOf(b *strings.Builder, v *Verb) {
	f := Flags(v.Name)
	v.Make(f)
	fmt.Fprintf(b, ".SS %s\n%s.\n.PP\n.B %s\n", quoted(v.call()), roff(v.About), roff(p.usage(v, f.HasFlags())))
	if v.Text != "" {
		b.WriteString(literal(v.Text))
	}
	for _, what := range p.describeArgs(v, "%s: %s") {
		fmt.Fprintf(b, ".PP\n%s\n", roff(what))
	}
	for _, s := range p.flagSections(f) {
		fmt.Fprintf(b, ".PP\n.I %s\n", quoted(strings.ToUpper(s.title[:1])+s.title[1:]+":"))
		for _, flag := range s.members {
			b.WriteString(entry(flag))
		}
	}
	fmt.Fprintf(b, ".PP\nExample:\n%s", literal(v.Example))
}

// entry is the paragraph of a flag.
func entry(f *pflag.Flag) string {
	name, usage := pflag.UnquoteUsage(f)
	head := "--" + f.Name
	if f.Shorthand != "" {
		head = "-" + f.Shorthand + ", " + head
	}
	return fmt.Sprintf(".TP\n.B %s\n%s\n", roff(strings.TrimSpace(head+" "+name)), roff(usage+defaultNote(f)))
}

// defaultNote returns a note on the flag's default, unless its usage text has one or the default is zero.
func defaultNote(f *pflag.Flag) string {
	if f.DefValue == "" || f.DefValue == "false" || f.DefValue == "0" || f.DefValue == "[]" || strings.Contains(f.Usage, "(default") {
		return ""
	}
	return " (default " + f.DefValue + ")"
}

// literal formats text so that its lines are not refilled.
func literal(text string) string {
	return ".PP\n.nf\n" + strings.ReplaceAll(roff(strings.TrimSpace(text)), "\n", "\n.br\n") + "\n.fi\n"
}

// roff escapes backslashes, quotes, dashes (which would become hyphens), and a dot at the start of a line.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n.", "\n\\&.").Replace(text)
	if strings.HasPrefix(text, ".") {
		return `\&` + text
	}
	return text
}

func quoted(text string) string { return `"` + strings.ReplaceAll(roff(text), `"`, `\(dq`) + `"` }
