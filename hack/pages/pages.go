// Package pages parses the project's Markdown pages: their fenced blocks, commands, links and
// headings. It runs nothing. The tests of package hack do the static checks, and those of
// hack/e2e run the commands.
//
// A mark after the language of a shell block says how the block is tested:
//
//	sh run        make e2e runs the commands, in page order
//	sh e2e        the same, but they take longer
//	sh by=PATH    the shell script or Go test at PATH runs these commands
//	sh example    not run; only the subcommands and flags are checked
//	sh            allowed only if the block calls none of the project's programs
//
// For a run or e2e block that is also marked valkey, the test starts a server at each redis:// address.
// A yaml or text block marked file=NAME is written to that file first. In a console block,
// commands begin with "$ " and the other lines are output.
//
// Of the e2e blocks, .ci/run runs only those of the README. A Go test takes its commands with pageCommands, which can
// replace addresses, paths, rates and durations. Mark a block as an example only if it needs something that no test
// has: an image registry, Kubernetes servers large enough to measure, a machine on which to install the package, or a
// third party's trace.
//
// Start reading at Read.
package pages

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Page is one Markdown file.
type Page struct {
	Path   string // slash-separated, relative to the repository root
	Text   string
	Blocks []Block
}

// Block is a fenced block.
type Block struct {
	Line int // line number of the first line of Text, starting at 1
	Lang string
	Tags []string // words after the language on the opening fence
	Text string
}

// Command is one command line of a page, continuation lines joined.
type Command struct {
	Line int
	Text string
}

// Read returns all pages below root in order of their paths.
func Read(root string) ([]Page, error) {
	var list []Page
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch name := d.Name(); {
		case err != nil:
			return err
		case d.IsDir() && path != root && (strings.HasPrefix(name, ".") || slices.Contains([]string{"bin", "out", "runs", "testdata"}, name)):
			return filepath.SkipDir
		case d.IsDir() || filepath.Ext(name) != ".md":
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, path)
		list = append(list, Parse(filepath.ToSlash(rel), string(text)))
		return err
	})
	return list, err
}

// Parse parses the text of one page.
func Parse(path, text string) Page {
	p := Page{Path: path, Text: text}
	var open *Block
	var body []string
	for i, line := range strings.Split(text, "\n") {
		info, fence := strings.CutPrefix(line, "```")
		switch {
		case fence && open == nil:
			open = &Block{Line: i + 2} // the text begins on the next line, and lines count from 1
			body = nil
			if words := strings.Fields(info); len(words) > 0 {
				open.Lang, open.Tags = words[0], words[1:]
			}
		case fence:
			open.Text = strings.Join(body, "\n")
			p.Blocks = append(p.Blocks, *open)
			open = nil
		case open != nil:
			body = append(body, line)
		}
	}
	return p
}

// IsShell reports whether the block holds shell commands.
func (b *Block) IsShell() bool { return b.Lang == "sh" || b.Lang == "console" }

// HasTag reports whether the block has the given mark.
func (b *Block) HasTag(mark string) bool { return slices.Contains(b.Tags, mark) }

// TagValue returns the value of the block's key=value mark, or "" if there is none.
func (b *Block) TagValue(key string) string {
	for _, m := range b.Tags {
		if v, ok := strings.CutPrefix(m, key+"="); ok {
			return v
		}
	}
	return ""
}

// Commands lists the command lines of a block of shell commands.
func (b *Block) Commands() []Command {
	if !b.IsShell() {
		return nil
	}
	var list []Command
	more := false // the previous line ended with a backslash
	for i, line := range strings.Split(b.Text, "\n") {
		text := strings.TrimSpace(line)
		if b.Lang == "console" && !more {
			var prompt bool
			if text, prompt = strings.CutPrefix(text, "$ "); !prompt {
				continue
			}
		}
		if !more && (text == "" || strings.HasPrefix(text, "#")) {
			continue
		}
		head, cut := strings.CutSuffix(text, `\`)
		if more {
			list[len(list)-1].Text += " " + strings.TrimSpace(head)
		} else {
			list = append(list, Command{Line: b.Line + i, Text: strings.TrimSpace(head)})
		}
		more = cut
	}
	return list
}

var codeSpanPattern = regexp.MustCompile("`([^`\n]+)`")

// CodeSpans returns the inline code spans outside the fenced blocks.
func (p *Page) CodeSpans() []Command {
	var list []Command
	p.eachProseLine(func(line int, text string) {
		for _, m := range codeSpanPattern.FindAllStringSubmatch(text, -1) {
			list = append(list, Command{Line: line, Text: strings.ReplaceAll(m[1], `\|`, "|")})
		}
	})
	return list
}

var linkPattern = regexp.MustCompile(`\]\(([^()\s]+)\)`)

// Links lists the targets of the page's links.
func (p *Page) Links() []Command {
	var list []Command
	p.eachProseLine(func(line int, text string) {
		for _, m := range linkPattern.FindAllStringSubmatch(codeSpanPattern.ReplaceAllString(text, ""), -1) {
			list = append(list, Command{Line: line, Text: m[1]})
		}
	})
	return list
}

// Anchors returns the link anchors of the page's headings: lowercase, without punctuation, and with hyphens
// for spaces.
func (p *Page) Anchors() []string {
	var list []string
	p.eachProseLine(func(_ int, text string) {
		title, heading := strings.CutPrefix(strings.TrimLeft(text, "#"), " ")
		if heading && strings.HasPrefix(text, "#") {
			list = append(list, anchorPunctuation.ReplaceAllString(strings.ReplaceAll(strings.ToLower(title), " ", "-"), ""))
		}
	})
	return list
}

// anchorPunctuation matches the characters of a lowercase heading that its anchor omits.
var anchorPunctuation = regexp.MustCompile(`[^-_0-9a-z[:^ascii:]]`)

// eachProseLine calls f with each line outside the fenced blocks.
func (p *Page) eachProseLine(f func(line int, text string)) {
	inside := false
	for i, text := range strings.Split(p.Text, "\n") {
		if strings.HasPrefix(text, "```") {
			inside = !inside
			continue
		}
		if !inside {
			f(i+1, text)
		}
	}
}

// Invocation is a call of one of the project's programs within a command line.
type Invocation struct {
	Program string   // name without the prefix: "node" for headroom-node
	Args    []string // subcommand and its arguments, with quotes removed
}

var programPattern = regexp.MustCompile(`^(?:\S*/)?headroom-(node|loadgen|planner|reports)$`)

// Invocations returns the calls of the project's programs in a command line.
func Invocations(line string) []Invocation {
	var list []Invocation
	inside := false
	for _, w := range splitCommandLine(line) {
		m := programPattern.FindStringSubmatch(w)
		switch {
		case m != nil:
			list = append(list, Invocation{Program: m[1]})
			inside = true
		case slices.Contains([]string{"|", ";", "&", "&&", "||", ">", ">>", "2>", "<"}, w):
			inside = false
		case inside:
			last := &list[len(list)-1]
			last.Args = append(last.Args, w)
		}
	}
	return list
}

// splitCommandLine splits a command line by the subset of shell syntax that the pages use. Quotes group words, and an
// unquoted # at the start of a word ends the line. A semicolon is always a separate word; other operators
// need spaces around them.
func splitCommandLine(line string) []string {
	var list []string
	var word strings.Builder
	var quote rune  // the quote that awaits its match, or 0
	inWord := false // an empty pair of quotes is a word too, so the length cannot tell
	endWord := func() {
		if inWord {
			list = append(list, word.String())
		}
		word.Reset()
		inWord = false
	}

	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote = r
			inWord = true
		case r == ' ':
			endWord()
		case r == '#' && !inWord:
			return list
		case r == ';':
			endWord()
			list = append(list, ";")
		default:
			inWord = true
			word.WriteRune(r)
		}
	}
	endWord()
	return list
}
