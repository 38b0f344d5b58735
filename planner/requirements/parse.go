package requirements

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/planner/examples"
	"headroom/workloads/strict"
	"headroom/workloads/text"
)

// fileKind bounds the size of a requirements file. A file that sets every key of 32 namespaces has 20 KB.
var fileKind = strict.FileKind{Description: "a requirements file", MaxBytes: 1 << 20}

// Load reads requirements: a shipped example by its name, a file, or "-" for
// standard input.
func Load(name string) (*Requirements, error) {
	if slices.Contains(examples.Names(), name) {
		return Parse(name+".yaml", examples.Text(name))
	}
	b, err := text.Read(name, int64(fileKind.MaxBytes))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no requirements %q: neither a file nor one of %s", name, strings.Join(examples.Names(), ", "))
	} else if err != nil {
		return nil, err
	}
	return Parse(text.DisplayName(name), b)
}

// Parse parses and validates a requirements file. name appears in error messages. An error in a key is an *Error.
func Parse(name string, b []byte) (*Requirements, error) {
	return parseAndConvert(name, b, func(r *Requirements) { r.ApplyDefaultModes(true) })
}

func parseAndConvert(name string, b []byte, convert func(*Requirements)) (*Requirements, error) {
	f, err := strict.Read(name, b, fileKind)
	if err != nil {
		return nil, err
	}
	r := Defaults()
	r.Sources = map[string]Source{}
	w := yamlWalker{File: f, r: &r, fields: r.fields(), given: map[*field]string{}}
	if err := f.ReadVersioned("requirements", w.setTopLevel); err != nil {
		return nil, err
	}
	convert(&r)
	if err := r.Validate(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	r.markObserved()
	return &r, nil
}

// yamlWalker sets requirements from the nodes of a file.
type yamlWalker struct {
	*strict.File
	r      *Requirements
	fields []field           // the top-level fields of r
	given  map[*field]string // the keys that were read so far, as the file spells them
}

// keySections lists the prefixes of dotted keys. Each is a block in the file.
var keySections = []string{"redundancy", "targets", "limits", "xdr", "traffic", "store", "application", "today", "cache", "catalog", "license"}

func (w *yamlWalker) setTopLevel(key *token.Token, v ast.Node) error {
	switch {
	case key.Value == "namespaces":
		return w.setNamespaces(v)
	case slices.Contains(keySections, key.Value):
		return w.ReadBlock(v, strict.ErrorPrefixes{Block: key.Value + ": "}, func(inner *token.Token, v ast.Node) error {
			w.r.MarkStated(canonicalKey(key.Value + "." + inner.Value))
			return w.setField(w.fields, key.Value+".", inner, v)
		})
	case key.Value == oldSeedKey, w.HoldsUsedAnchor(key) && findField(w.fields, canonicalKey(key.Value)) == nil:
		return nil
	}
	w.r.MarkStated(canonicalKey(key.Value))
	return w.setField(w.fields, "", key, v)
}

func (w *yamlWalker) setNamespaces(v ast.Node) error {
	list, ok := v.(*ast.SequenceNode)
	if !ok {
		return w.ErrorAt(v.GetToken(), "namespaces: want a list, \"- name: …\"")
	}
	for _, item := range list.Values {
		n, keys := NamespaceDefaults(), []string{}
		err := w.ReadBlock(item, strict.ErrorPrefixes{}, func(key *token.Token, v ast.Node) error {
			if key.Value != "name" {
				keys = append(keys, key.Value)
				return w.setField(n.fields(), "", key, v)
			}
			s, ok := strict.Scalar(v)
			if !ok {
				return w.ErrorAt(v.GetToken(), "name: want a single value")
			}
			n.Name = s
			return nil
		})
		if err != nil {
			return err
		}
		if err := n.validate(); err != nil {
			return w.ErrorAt(item.GetToken(), "namespace %q: %v", n.Name, err)
		}
		for _, key := range keys {
			w.r.MarkStated(n.Name + "." + key)
		}
		w.r.Namespaces = append(w.r.Namespaces, n)
	}
	return nil
}

// setField sets the field prefix+key from a node.
func (w *yamlWalker) setField(fields []field, prefix string, key *token.Token, v ast.Node) error {
	f := findField(fields, canonicalKey(prefix+key.Value))
	if f == nil {
		return w.ErrorAt(key, "unknown key %q%s", key.Value, suggestFileKey(fields, prefix, key.Value))
	}
	if other := w.given[f]; other != "" {
		return w.ErrorAt(key, "%s is the same setting as %s; keep one of them", key.Value, other)
	}
	w.given[f] = key.Value

	s, err := yamlNodeToText(f.name, v)
	if err == nil {
		err = f.setText(s)
	}
	if err != nil {
		return w.ErrorAt(v.GetToken(), "%s: %v", prefix+key.Value, err)
	}
	if text := f.ambiguityWarning(s); text != "" {
		w.r.warn(w.ErrorAt(v.GetToken(), "%s", prefix+key.Value).Error(), text)
	}
	return nil
}

// suggestFileKey returns a suggestion for an unknown key. It first looks for a valid key in the wrong block, which is a
// common mistake.
func suggestFileKey(fields []field, prefix, key string) string {
	for _, f := range new(Requirements).fields() {
		if section, _, _ := strings.Cut(f.name, "."); canonicalKey(section+"."+key) == f.name {
			return fmt.Sprintf("; %q belongs below %q", key, section+":")
		}
	}
	if IsNamespaceKey(key) {
		return fmt.Sprintf("; %q belongs to a namespace, below \"- name: …\"", key)
	}
	var keys []string
	for _, f := range fields {
		if rest, ok := strings.CutPrefix(DisplayedKey(f.name), prefix); ok && !strings.Contains(rest, ".") {
			keys = append(keys, rest)
		}
	}
	if prefix == "" {
		keys = append(keys, "namespaces", "version", "name")
		keys = append(keys, keySections...)
	}
	if n := strict.NearestName(key, keys); n != "" {
		return fmt.Sprintf(", did you mean %q?", n)
	}
	return fmt.Sprintf(", want one of %s", strings.Join(keys, ", "))
}

// yamlNodeToText turns a node into the text of a field: a scalar, a list of
// scalars (a, b, c), or a mapping: p10, p50 and p90, or sizes with shares.
func yamlNodeToText(key string, n ast.Node) (string, error) {
	if s, ok := strict.Scalar(n); ok {
		return s, nil
	}
	if list, ok := n.(*ast.SequenceNode); ok {
		var parts []string
		for _, v := range list.Values {
			s, ok := strict.Scalar(v)
			if !ok {
				return "", errors.New("want a list of single values")
			}
			parts = append(parts, s)
		}
		return strings.Join(parts, listSeparator(key)), nil
	}
	m, ok := n.(ast.MapNode)
	if !ok {
		return "", errors.New("want a value")
	}
	var keys, values []string
	for it := m.MapRange(); it.Next(); {
		s, ok := strict.Scalar(it.Value())
		if !ok {
			return "", errors.New("want single values")
		}
		keys = append(keys, it.Key().GetToken().Value)
		values = append(values, s)
	}
	return mappingToText(keys, values)
}

// flowYAMLToText turns a YAML list or mapping, such as [1, 2, 3], into the text of a field. It returns
// any other value unchanged, including a pattern such as [rc]7g.*.
func flowYAMLToText(key, value string) string {
	s := strings.TrimSpace(value)
	if len(s) < 2 || !slices.Contains([]string{"[]", "{}"}, s[:1]+s[len(s)-1:]) {
		return value
	}
	if f, err := strict.Read("--set", []byte(s), fileKind); err == nil {
		if text, err := yamlNodeToText(key, f.Body); err == nil {
			return text
		}
	}
	return value
}

// mappingToText turns a YAML mapping into the text of a field. The mapping holds percentiles if a key begins with
// "p", and otherwise sizes with their shares.
func mappingToText(keys, values []string) (string, error) {
	if !slices.ContainsFunc(keys, func(k string) bool { return strings.HasPrefix(k, "p") }) {
		for i := range keys {
			keys[i] += ":" + values[i]
		}
		return strings.Join(keys, ","), nil
	}
	out := make([]string, 3)
	for i, k := range keys {
		at := slices.Index([]string{"p10", "p50", "p90"}, k)
		if at < 0 || out[at] != "" {
			return "", fmt.Errorf("%q: want p10, p50 and p90, once each", k)
		}
		out[at] = values[i]
	}
	if len(keys) != 3 {
		return "", errors.New("want p10, p50 and p90")
	}
	return strings.Join(out, ", "), nil
}

// MarshalJSON returns an object that Parse reads back, because JSON is valid YAML.
func (r *Requirements) MarshalJSON() ([]byte, error) {
	var list []map[string]any
	for i := range r.Namespaces {
		n := jsonObject(r.Namespaces[i].fields(), new(Namespace).fields())
		n["name"] = r.Namespaces[i].Name
		list = append(list, n)
	}
	omitted := &Requirements{ServerOverhead: Defaults().ServerOverhead}
	out := jsonObject(r.fields(), omitted.fields())
	out["version"], out["namespaces"] = 1, list
	return json.Marshal(out)
}

// jsonObject returns the values of fields, with an inner object for each section. zero lists the same fields with the
// values that they have when unused. An optional field with such a value is left out.
func jsonObject(fields, zero []field) map[string]any {
	out := map[string]any{}
	for i, f := range fields {
		if f.optional && !f.differs(zero[i]) {
			continue
		}
		section, key, nested := strings.Cut(f.name, ".")
		if !nested {
			out[f.name] = f.jsonValue()
			continue
		}
		if out[section] == nil {
			out[section] = map[string]any{}
		}
		out[section].(map[string]any)[key] = f.jsonValue()
	}
	return out
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (r *Requirements) UnmarshalJSON(b []byte) error {
	got, err := parseAndConvert("requirements", b, (*Requirements).convertOldPlan)
	if err != nil {
		return err
	}
	*r = *got
	return nil
}
