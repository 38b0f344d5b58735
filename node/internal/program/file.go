package program

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/node/internal/daemon"
	"headroom/workloads/strict"
	"headroom/workloads/text"
)

// configFileKind limits the size of a configuration file. All keys of 32 namespaces take 10 KB.
var configFileKind = strict.FileKind{Description: "a configuration", MaxBytes: 1 << 20}

// readConfigFile applies a configuration file to c. An unknown or repeated key is an error that gives the
// file, line and column, and suggests the most similar key.
func readConfigFile(path string, c *daemon.Config) error {
	file, err := parseConfigFile(path)
	if err != nil || file.Body == nil {
		return err // an empty file: all defaults
	}
	return applyConfigBlock(file, file.Body, c)
}

// planPattern matches the beginning of a plan, which the planner writes as JSON whatever the file's name.
var planPattern = regexp.MustCompile(`^\s*\{\s*"format":\s*"headroom-plan/`)

func parseConfigFile(path string) (*strict.File, error) {
	b, err := text.Read(path, int64(configFileKind.MaxBytes))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("file %s does not exist: --config takes a YAML file with the same keys as the flags", path)
	case err != nil:
		return nil, err
	case planPattern.Match(b):
		return nil, fmt.Errorf("%s is a plan: `headroom-node init %[1]s --hosts hosts.yaml -o DIR` writes the configurations of its nodes", path)
	}
	return strict.Read(text.DisplayName(path), b, configFileKind)
}

// applyConfigBlock applies a block of a file, which has the keys of a configuration file, to c.
func applyConfigBlock(file *strict.File, block ast.Node, c *daemon.Config) error {
	f := &configFile{File: file, c: c}
	return f.ReadBlock(block, strict.ErrorPrefixes{}, f.setTopLevelKey)
}

type configFile struct {
	*strict.File
	c *daemon.Config
}

func (f *configFile) setTopLevelKey(key *token.Token, v ast.Node) (err error) {
	switch {
	case key.Value == "namespaces":
		f.c.Namespaces, err = readConfigBlocks(f, key, v, namespaceSettings, func(n *daemon.NamespaceConfig) bool { return n.Name != "" })
	case key.Value == "xdr":
		f.c.Links, err = readConfigBlocks(f, key, v, linkSettings, nil)
	case key.Value == "xdr-accept":
		f.c.Accepts, err = readConfigBlocks(f, key, v, acceptSettings, nil)
	case slices.Contains(namespaceKeys.keysInFile(), key.Value):
		err = f.ErrorAt(key, "%s is a namespace key: put it under \"namespaces:\", after \"- name: …\"", key.Value)
	case nodeKeys.find(key.Value) == nil:
		err = f.unknownKeyError(key, slices.Concat(nodeKeys.keysInFile(), namespaceKeys.keysInFile(), []string{"namespaces", "xdr", "xdr-accept"}))
	default:
		err = f.setKey(nodeSettings(f.c), key, v)
	}
	return err
}

// readConfigBlocks reads a list of blocks. named reports whether a block has a name; it is nil if the
// blocks need none.
func readConfigBlocks[T any](
	f *configFile, key *token.Token, v ast.Node, known func(*T) settings, named func(*T) bool,
) (all []T, err error) {
	list, ok := v.(*ast.SequenceNode)
	if !ok {
		return nil, f.ErrorAt(v.GetToken(), "%s: expected a list, such as \"- %s: …\"", key.Value, known(new(T)).keysInFile()[0])
	}
	for _, item := range list.Values {
		var one T
		err := f.ReadBlock(item, strict.ErrorPrefixes{}, func(key *token.Token, v ast.Node) error { return f.setKey(known(&one), key, v) })
		if err != nil {
			return nil, err
		}
		if named != nil && !named(&one) {
			return nil, f.ErrorAt(item.GetToken(), "namespace has no name")
		}
		all = append(all, one)
	}
	return all, nil
}

// setKey applies one key of a configuration block.
func (f *configFile) setKey(known settings, key *token.Token, v ast.Node) error {
	// The plans of releases up to 0.9 have this key, and init has copied it into configuration files and Helm values.
	if key.Value == "defrag-lwm" {
		return nil
	}

	s := known.find(key.Value)
	if s == nil {
		return f.unknownKeyError(key, known.keysInFile())
	}
	values := []ast.Node{v}
	if list, ok := v.(*ast.SequenceNode); ok && strings.HasSuffix(s.placeholder, "…") {
		values = list.Values
	}
	for _, v := range values {
		text, ok := strict.Scalar(v)
		if !ok {
			return f.ErrorAt(v.GetToken(), "%s: expected a single value", key.Value)
		}
		if err := s.set(text); err != nil {
			return f.ErrorAt(v.GetToken(), "%s: %v", key.Value, err)
		}
	}
	return nil
}

func (f *configFile) unknownKeyError(key *token.Token, keys []string) error {
	if near := strict.NearestName(key.Value, keys); near != "" {
		return f.ErrorAt(key, "unknown key %q, did you mean %q?", key.Value, near)
	}
	return f.ErrorAt(key, "unknown key %q; see `headroom-node help --all run`", key.Value)
}
