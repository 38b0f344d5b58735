// Package template parses command templates: Redis commands with placeholders, such as
// "ZADD board:{key} {int} user:{member}". It finds the arguments that are keys, and the commands
// that could reach data under other keys. It sends nothing and draws no numbers.
//
// A template is split into arguments once, by Parse. A placeholder never adds an argument.
//
// Start reading at Template.
package template

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// MaxCommands bounds the commands of one template.
	MaxCommands = 255
	// MaxBlockTimeout caps the timeout that is assumed for a blocking command. A longer or unlimited timeout counts as MaxBlockTimeout.
	MaxBlockTimeout = time.Minute
	// defaultMaxInt is the highest value of {int}.
	defaultMaxInt = 999_999
)

// Template is one operation: a command, or several that are sent together.
type Template struct {
	Source   []string // the text of each command
	Commands [][]Word
	ReadOnly bool // no command changes data
	// Wait is how long the blocking commands ask the server to wait for data. It is at most MaxBlockTimeout.
	Wait time.Duration
	// Risk says why the template could reach more than its own keys. It is empty if the template cannot.
	Risk string
}

// Word is the name of a command or one of its arguments.
type Word struct {
	Parts []Part
	IsKey bool
}

// Kind is the type of a Part.
type Kind uint8

// The kinds of parts.
const (
	Literal        Kind = iota
	KeySpaceNumber      // {NAME} or {NAME#2}: a number from a key space
	Int                 // {int} or {int:MIN..MAX}
	Value               // {value} or {value:SIZE}: random bytes
	Filler              // {filler} or {filler:SIZE}: a repeated letter
)

// Part is literal text or a placeholder.
type Part struct {
	Kind Kind
	// Text is the literal text, the name of the key space, or the size of a value, which may be empty.
	Text string
	// Draw comes from the suffix of {NAME#2}. Parts with the same key space and Draw get the same number; others get
	// independent numbers.
	Draw     string
	Min, Max int64 // the inclusive range of an Int
}

// Parse parses the commands of one operation.
func Parse(commands ...string) (*Template, error) {
	if len(commands) == 0 || len(commands) > MaxCommands {
		return nil, fmt.Errorf("%d commands, want 1 to %d", len(commands), MaxCommands)
	}

	t := &Template{Source: commands, ReadOnly: true}
	for _, source := range commands {
		words, err := split(source, true)
		if err != nil {
			return nil, err
		}
		if len(words) == 0 || words[0].text() == "" {
			return nil, errors.New("want a command name without placeholders, followed by its arguments")
		}
		traits, err := markKeys(words)
		if err != nil {
			return nil, fmt.Errorf("%.40s %w", words[0].text(), err)
		}

		t.Commands = append(t.Commands, words)
		t.ReadOnly = t.ReadOnly && traits.readOnly
		t.Risk = cmp.Or(t.Risk, traits.unsafeReason)
		t.Wait = min(t.Wait+traits.blockTimeout, MaxBlockTimeout)
	}

	for _, key := range t.Keys() {
		for _, p := range key.Parts {
			if p.Kind == Value || p.Kind == Filler || !utf8.ValidString(p.Text) {
				return nil, errors.New("a key may contain only UTF-8 text and numbers, so that it can be found and removed")
			}
		}
	}
	return t, t.checkTransaction()
}

// checkTransaction rejects a template that could leave a transaction open on a shared connection.
func (t *Template) checkTransaction() error {
	previous := ""
	open := false // a MULTI came before
	for i := range t.Commands {
		name := t.Name(i)
		isStart := name == "WATCH" || name == "MULTI"
		isLast := i == len(t.Commands)-1

		problem := ""
		switch {
		case previous == "EXEC":
			problem = "follows EXEC"
		case isStart && previous != "" && previous != "WATCH":
			problem = "follows " + previous
		case previous == "WATCH" && !isStart:
			problem = "is between WATCH and MULTI"
		case name == "EXEC" && !open:
			problem = "has no MULTI"
		case isLast && name != "EXEC" && (open || isStart):
			problem = "is not followed by EXEC"
		}
		if problem != "" {
			return fmt.Errorf("command %d (%.40s) %.50s; a transaction is one list: any WATCH commands, MULTI, other commands, and EXEC",
				i+1, name, problem)
		}

		previous = name
		open = open || name == "MULTI"
	}
	return nil
}

// Name returns the name of command i in upper case.
func (t *Template) Name(i int) string { return strings.ToUpper(t.Commands[i][0].text()) }

// LoadedScripts returns the scripts without placeholders that the commands pass to SCRIPT LOAD.
func (t *Template) LoadedScripts() (scripts []string) {
	for i, words := range t.Commands {
		if t.Name(i) == "SCRIPT" && len(words) == 3 && strings.EqualFold(words[1].text(), "LOAD") && words[2].text() != "" {
			scripts = append(scripts, words[2].text())
		}
	}
	return scripts
}

// Keys returns the arguments that are keys.
func (t *Template) Keys() (keys []Word) {
	for _, words := range t.Commands {
		for _, w := range words {
			if w.IsKey {
				keys = append(keys, w)
			}
		}
	}
	return keys
}

// Parts returns the parts of all words.
func (t *Template) Parts() (parts []Part) {
	for _, words := range t.Commands {
		for _, w := range words {
			parts = append(parts, w.Parts...)
		}
	}
	return parts
}

// KeylessCommand returns the name of the first command that has no key, or "".
func (t *Template) KeylessCommand() string {
	for i, words := range t.Commands {
		if !slices.ContainsFunc(words, func(w Word) bool { return w.IsKey }) {
			return t.Name(i)
		}
	}
	return ""
}

// SingleSlot reports whether the keys of every operation are certain to share a cluster hash slot.
func (t *Template) SingleSlot() bool {
	keys := t.Keys()
	for i := 1; i < len(keys); i++ {
		// Each {int} is drawn separately, so two tags that contain one may differ even if their parts are equal.
		tag := keys[i].hashedParts()
		if !reflect.DeepEqual(tag, keys[0].hashedParts()) || slices.ContainsFunc(tag, func(p Part) bool { return p.Kind == Int }) {
			return false
		}
	}
	return true
}

// hashedParts returns the parts that determine a key's cluster hash slot, with each literal byte as a part of its own.
// If the key has a hash tag, these are the tag and its opening brace. Otherwise they are the whole key.
func (w Word) hashedParts() (parts []Part) {
	for _, p := range w.Parts {
		if p.Kind != Literal {
			parts = append(parts, p)
			continue
		}
		for i := range len(p.Text) {
			parts = append(parts, Part{Text: p.Text[i : i+1]})
		}
	}

	if open := slices.Index(parts, Part{Text: "{"}); open >= 0 {
		if n := slices.Index(parts[open:], Part{Text: "}"}); n > 1 { // empty braces are not a hash tag
			return parts[open : open+n]
		}
	}
	return parts
}

// text returns the text of a word without placeholders, and "" for any other word.
func (w Word) text() string {
	if len(w.Parts) != 1 || w.Parts[0].Kind != Literal {
		return ""
	}
	return w.Parts[0].Text
}

var placeholderPattern = regexp.MustCompile(`^\{([a-z][a-z0-9-]*)(#[0-9]+|:[^{}\s]+)?\}`)

// IsReservedName reports whether name is that of a placeholder that is not a key space.
func IsReservedName(name string) bool { return name == "int" || name == "value" || name == "filler" }

// parsePlaceholder converts a match of placeholderPattern.
func parsePlaceholder(match []string) (Part, error) {
	name := match[1]
	arg, hasArg := strings.CutPrefix(match[2], ":")
	hasDraw := strings.HasPrefix(match[2], "#")
	switch {
	case !IsReservedName(name) && !hasArg:
		return Part{Kind: KeySpaceNumber, Text: name, Draw: arg}, nil
	case !IsReservedName(name) || hasDraw: // only a reserved name takes an argument, and only a key space takes a draw
		return Part{}, fmt.Errorf("%.60s is not a placeholder; put literal braces in single quotes", match[0])
	case name == "value":
		return Part{Kind: Value, Text: arg}, nil
	case name == "filler":
		return Part{Kind: Filler, Text: arg}, nil
	case !hasArg:
		return Part{Kind: Int, Max: defaultMaxInt}, nil
	}

	from, to, _ := strings.Cut(arg, "..")
	low, errLow := strconv.ParseInt(from, 10, 62)
	high, errHigh := strconv.ParseInt(to, 10, 62)
	if errLow != nil || errHigh != nil || low > high {
		return Part{}, fmt.Errorf("%.60s: want {int:MIN..MAX}, such as {int:1..100}", match[0])
	}
	return Part{Kind: Int, Min: low, Max: high}, nil
}
