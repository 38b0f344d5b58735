package command

import (
	_ "embed"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// The scripts call the program itself for the completions, so they work with every version of it.
var (
	//go:embed completion.bash
	bashScript string
	//go:embed completion.zsh
	zshScript string
	//go:embed completion.fish
	fishScript string
)

func completionText(name string) string {
	return fmt.Sprintf(`For good, in each new shell:
  %[1]s completion bash > ~/.local/share/bash-completion/completions/%[1]s
  %[1]s completion zsh > "${fpath[1]}/_%[1]s"
  %[1]s completion fish > ~/.config/fish/completions/%[1]s.fish`, name)
}

// script writes the completion script of a shell.
func (p *Program) script(w io.Writer, shell string) error {
	text := map[string]string{"bash": bashScript, "zsh": zshScript, "fish": fishScript}[shell]
	_, err := strings.NewReplacer("PROGRAM", p.Name, "FUNCTION", "_"+strings.ReplaceAll(p.Name, "-", "_")).WriteString(w, text)
	return err
}

// writeCompletions writes the completions of the last word, one per line, each followed by a tab and a description. A
// final line :files or :dirs means that paths are valid too.
func (p *Program) writeCompletions(w io.Writer, words []string) {
	if len(words) == 0 {
		words = []string{""}
	}
	last := len(words) - 1
	o := offer{cur: words[last]}
	p.complete(&o, words[:last])
	for _, l := range o.lines {
		fmt.Fprintln(w, l)
	}
	if o.path != "" {
		fmt.Fprintln(w, string(o.path))
	}
}

// offer collects the completions of the word cur.
type offer struct {
	cur   string
	lines []string
	path  Path
}

func (o *offer) add(word, about string) {
	if strings.HasPrefix(word, o.cur) && !slices.Contains(o.lines, word+"\t"+about) {
		o.lines = append(o.lines, word+"\t"+about)
	}
}

// complete offers the words that may follow before.
func (p *Program) complete(o *offer, before []string) {
	v, rest, _ := p.find(append(slices.Clone(before), ""))
	switch {
	case len(before) == 0, v == nil && p.flagsOnly(before):
		p.offerVerbs(o)
	case v != nil && v.Name == "help":
		p.offerNames(o, rest[:len(rest)-1])
	case v != nil:
		p.offerWords(o, v, rest[:len(rest)-1])
	default:
		p.offerNames(o, before)
	}
}

// flagsOnly reports whether words are flags that precede the verb.
func (p *Program) flagsOnly(words []string) bool {
	return strings.HasPrefix(words[0], "-") && slices.ContainsFunc(p.Verbs, func(v Verb) bool { return v.onlyFlags(words) })
}

func (p *Program) offerVerbs(o *offer) {
	for _, s := range p.verbSections() {
		for _, v := range s.members {
			first, second, _ := strings.Cut(v.Name, " ")
			if second != "" {
				v.About = orList(p.group(first))
			}
			o.add(first, v.About)
		}
	}
	if strings.HasPrefix(o.cur, "-") {
		o.add("--help", "explain the program")
		o.add("--version", "print the version")
	}
}

// offerNames offers the next word of a verb's name.
func (p *Program) offerNames(o *offer, before []string) {
	if len(before) == 0 {
		p.offerVerbs(o)
	}
	for _, v := range p.Verbs {
		if first, second, _ := strings.Cut(v.Name, " "); len(before) == 1 && before[0] == first && second != "" {
			o.add(second, v.About)
		}
	}
}

// offerWords offers a flag of v, the value of one, or an argument.
func (p *Program) offerWords(o *offer, v *Verb, before []string) {
	f := Flags(v.Name)
	v.Make(f)
	var open *pflag.Flag // the flag whose value comes next
	args, dashed := 0, false
	for _, w := range before {
		switch {
		case open != nil:
			open = nil
		case dashed || !strings.HasPrefix(w, "-"):
			args++
		case w == "--":
			dashed = true
		default:
			open = flagAwaitingValue(f, w)
		}
	}
	if open != nil {
		p.offerValue(o, open, "")
		return
	}
	if name, _, ok := strings.Cut(o.cur, "="); ok && !dashed && strings.HasPrefix(name, "--") {
		if flag := f.Lookup(name[2:]); flag != nil {
			p.offerValue(o, flag, name+"=")
		}
		return
	}
	if x := argAt(parseForm(v.Args), args); x != nil && !strings.HasPrefix(o.cur, "-") {
		p.offerKinds(o, x.names, "")
	} else if !dashed {
		for _, s := range p.flagSections(f) {
			for _, flag := range s.members {
				_, about := pflag.UnquoteUsage(flag)
				o.add("--"+flag.Name, about)
			}
		}
		o.add("--help", "explain "+v.Name)
	}
}

// flagAwaitingValue returns the flag that w names, if its value is the next word.
func flagAwaitingValue(f *pflag.FlagSet, w string) *pflag.Flag {
	var flag *pflag.Flag
	if name, long := strings.CutPrefix(w, "--"); long {
		flag = f.Lookup(name)
	} else if len(w) == 2 {
		flag = f.ShorthandLookup(w[1:])
	}
	if flag == nil || flag.NoOptDefVal != "" {
		return nil
	}
	return flag
}

// offerValue offers the values of a flag, each preceded by prefix. In a list, it completes the value after the last
// comma.
func (p *Program) offerValue(o *offer, f *pflag.Flag, prefix string) {
	name, _ := pflag.UnquoteUsage(f)
	if f.Value.Type() == "bool" {
		name = "true|false"
	}
	one, list := strings.CutSuffix(name, ",…")
	if i := strings.LastIndexByte(o.cur, ','); list && i >= len(prefix) {
		prefix = o.cur[:i+1]
	}
	p.offerKinds(o, strings.Split(one, "|"), prefix)
}

// offerKinds offers the values of the placeholders in names.
func (p *Program) offerKinds(o *offer, names []string, prefix string) {
	for _, n := range names {
		k, known := p.kind(n)
		switch {
		case known && k.Path != "":
			o.path = k.Path
		case !known && strings.ToLower(n) == n && len(names) > 1:
			o.add(prefix+n, "")
		}
		if k.Words != nil {
			for _, w := range k.Words() {
				o.add(prefix+w, "")
			}
		}
	}
}
