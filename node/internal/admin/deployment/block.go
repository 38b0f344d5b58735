package deployment

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/strict"
)

// block is a YAML mapping that keeps the order of its keys. Its methods do not change their receiver.
type block []entry

// entry is one key of a block. Its value is a string, a []string, a block, a []block, or nil.
type entry struct {
	key   string
	value any
}

func (b block) get(key string) any {
	if i := b.index(key); i >= 0 {
		return b[i].value
	}
	return nil
}

func (b block) index(key string) int {
	return slices.IndexFunc(b, func(e entry) bool { return e.key == key })
}

// text returns the value of a key, or "" unless it is a string.
func (b block) text(key string) string {
	s, _ := b.get(key).(string)
	return s
}

// with returns b with a value for key, which keeps its position if b has it.
func (b block) with(key string, value any) block {
	b = slices.Clone(b)
	if i := b.index(key); i >= 0 {
		b[i].value = value
		return b
	}
	return append(b, entry{key, value})
}

func (b block) without(keys ...string) block {
	return slices.DeleteFunc(slices.Clone(b), func(e entry) bool { return slices.Contains(keys, e.key) })
}

// namespaces returns the namespaces of a node's configuration.
func (b block) namespaces() []block {
	list, _ := b.get("namespaces").([]block)
	return slices.Clone(list)
}

// overlay returns the node configuration b with the keys of top. The namespaces of top are overlaid on those of
// the same name.
func (b block) overlay(top block) block {
	for _, e := range top.without("namespaces") {
		b = b.with(e.key, e.value)
	}
	if top.namespaces() == nil {
		return b
	}

	namespaces := b.namespaces()
	for _, own := range top.namespaces() {
		if i := namespaceIndex(namespaces, own.text("name")); i >= 0 {
			namespaces[i] = namespaces[i].overlay(own)
		}
	}
	return b.with("namespaces", namespaces)
}

func namespaceIndex(list []block, name string) int {
	return slices.IndexFunc(list, func(ns block) bool { return ns.text("name") == name })
}

// readBlock reads a block of a node's configuration, whose values are single values, or lists of values or blocks.
func readBlock(f *strict.File, n ast.Node) (b block, err error) {
	err = f.ReadBlock(n, strict.ErrorPrefixes{}, func(key *token.Token, v ast.Node) error {
		value, err := readValue(f, v)
		b = append(b, entry{key.Value, value})
		return err
	})
	return b, err
}

func readValue(f *strict.File, v ast.Node) (any, error) {
	if s, ok := strict.Scalar(v); ok {
		return s, nil
	}

	var texts []string
	var blocks []block
	for _, item := range itemsOf(v) {
		if s, ok := strict.Scalar(item); ok {
			texts = append(texts, s)
			continue
		}
		b, err := readBlock(f, item)
		if err != nil {
			return nil, err
		}
		blocks = append(blocks, b)
	}
	if blocks != nil {
		return blocks, nil
	}
	return texts, nil
}

func isBlock(n ast.Node) bool {
	_, ok := n.(ast.MapNode)
	return ok
}

// itemsOf returns the items of a list. Any other value counts as a list of one.
func itemsOf(v ast.Node) []ast.Node {
	if list, ok := v.(*ast.SequenceNode); ok {
		return list.Values
	}
	return []ast.Node{v}
}

// String returns the block as YAML.
func (b block) String() string {
	var out strings.Builder
	for _, e := range b {
		fmt.Fprintf(&out, "%s:", quote(e.key))
		switch v := e.value.(type) {
		case string:
			fmt.Fprintf(&out, " %s\n", quote(v))
		case []string:
			quoted := make([]string, len(v))
			for i, s := range v {
				quoted[i] = strconv.Quote(s) // no list holds numbers or booleans
			}
			fmt.Fprintf(&out, " [%s]\n", strings.Join(quoted, ", "))
		case block:
			fmt.Fprintf(&out, "\n  %s\n", v.indented("  "))
		case []block:
			for _, item := range v {
				fmt.Fprintf(&out, "\n  - %s", item.indented("    "))
			}
			out.WriteString("\n")
		default:
			out.WriteString(" null\n")
		}
	}
	return out.String()
}

// indented returns the block without its last line break, and with a prefix on all lines but the first.
func (b block) indented(prefix string) string {
	if len(b) == 0 {
		return "{}"
	}
	return strings.ReplaceAll(strings.TrimSuffix(b.String(), "\n"), "\n", "\n"+prefix)
}

var (
	// plainPattern matches words, paths, small numbers and sizes, which need no quotes.
	plainPattern = regexp.MustCompile(`^([A-Za-z/][\w./-]*|0|[1-9]\d{0,8}([KMGT]iB?)?)$`)
	// keywordPattern matches the words that Helm, which reads YAML 1.1, would respell.
	keywordPattern = regexp.MustCompile(`^((?i)null|y|n|yes|no|on|off)$|^(True|TRUE|False|FALSE)$`)
)

// quote returns s as a YAML scalar that every reader takes for the same text.
func quote(s string) string {
	if plainPattern.MatchString(s) && !keywordPattern.MatchString(s) {
		return s
	}
	return strconv.Quote(s)
}
