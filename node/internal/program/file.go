package program

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/node/server"
	"headroom/workloads/strict"
	"headroom/workloads/text"
)

// kind bounds a configuration file: every key of 32 namespaces is 10 KB.
var kind = strict.Kind{What: "a configuration", Limit: 1 << 20}

// readFile adds what a configuration file says to c. It is strict: an unknown
// or repeated key is an error with file, line, column and the nearest key.
func readFile(path string, c *server.Config) error {
	b, err := text.Read(path, int64(kind.Limit))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("file %s does not exist: --config takes a YAML file with the same keys as the flags", path)
	}
	if err != nil {
		return err
	}
	file, err := strict.Read(text.Name(path), b, kind)
	if err != nil || file.Body == nil {
		return err // an empty file: all defaults
	}
	f := &configFile{File: file, c: c}
	return f.Block(file.Body, strict.Label{}, f.topKey)
}

type configFile struct {
	*strict.File
	c *server.Config
}

func (f *configFile) topKey(key *token.Token, v ast.Node) (err error) {
	below := namespaceSettings.inFile()
	switch {
	case key.Value == "namespaces":
		f.c.Namespaces, err = blocks(f, key, v, namespaceSettings, func(n *server.NamespaceConfig) bool { return n.Name != "" })
	case key.Value == "xdr":
		f.c.Links, err = blocks(f, key, v, linkSettings, nil)
	case key.Value == "xdr-accept":
		f.c.Accepts, err = blocks(f, key, v, acceptSettings, nil)
	case slices.Contains(below, key.Value):
		err = f.Fault(key, "%s is a namespace key: put it under \"namespaces:\", after \"- name: …\"", key.Value)
	case nodeSettings.find(key.Value) == nil:
		err = f.unknown(key, slices.Concat(nodeSettings.inFile(), below, []string{"namespaces", "xdr", "xdr-accept"}))
	default:
		err = set(f, f.c, nodeSettings, key, v)
	}
	return err
}

// blocks reads a list of blocks; named reports whether one has its name, nil: it needs none.
func blocks[T any](f *configFile, key *token.Token, v ast.Node, known settings[T], named func(*T) bool) (all []T, err error) {
	list, ok := v.(*ast.SequenceNode)
	if !ok {
		return nil, f.Fault(v.GetToken(), "%s: expected a list, such as \"- %s: …\"", key.Value, known.inFile()[0])
	}
	for _, item := range list.Values {
		var one T
		err := f.Block(item, strict.Label{}, func(key *token.Token, v ast.Node) error { return set(f, &one, known, key, v) })
		if err != nil {
			return nil, err
		}
		if named != nil && !named(&one) {
			return nil, f.Fault(item.GetToken(), "namespace has no name")
		}
		all = append(all, one)
	}
	return all, nil
}

// set sets a key of a block.
func set[T any](f *configFile, to *T, known settings[T], key *token.Token, v ast.Node) error {
	s := known.find(key.Value)
	if s == nil {
		return f.unknown(key, known.inFile())
	}
	values := []ast.Node{v}
	if list, ok := v.(*ast.SequenceNode); ok && strings.HasSuffix(s.kind, "…") {
		values = list.Values
	}
	for _, v := range values {
		text, ok := strict.Scalar(v)
		if !ok {
			return f.Fault(v.GetToken(), "%s: expected a single value", key.Value)
		}
		if err := s.set(to, text); err != nil {
			return f.Fault(v.GetToken(), "%s: %v", key.Value, err)
		}
	}
	return nil
}

func (f *configFile) unknown(key *token.Token, keys []string) error {
	if near := strict.Nearest(key.Value, keys); near != "" {
		return f.Fault(key, "unknown key %q, did you mean %q?", key.Value, near)
	}
	return f.Fault(key, "unknown key %q; see `headroom-node run --help`", key.Value)
}
