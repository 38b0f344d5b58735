package workloads

import (
	"maps"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/strict"
)

// fileKind describes workload files, with their size limit.
var fileKind = strict.FileKind{Description: "a workload", MaxBytes: 1 << 20}

// Parse parses a workload file. name is the file name for errors, which are of type *strict.Error. Parse checks each
// key and value, but not their combination; call Validate for that, after any overrides.
func Parse(name string, text []byte) (*Workload, error) {
	f, err := strict.Read(name, text, fileKind)
	if err != nil {
		return nil, err
	}
	w := defaultWorkload()
	p := yamlWalker{File: f, w: &w}
	// The commands are read first, because a mix may name them.
	for _, set := range []strict.KeyHandler{p.parseCommands, p.setterFor("")} {
		if err := f.ReadVersioned("a workload", set); err != nil {
			return nil, err
		}
	}
	return &w, nil
}

// yamlWalker sets the fields of a workload from the nodes of a file.
type yamlWalker struct {
	*strict.File
	w *Workload
}

// setterFor returns the setter for the keys of a block, given its dotted prefix, such as "" or "mix.".
func (w *yamlWalker) setterFor(prefix string) strict.KeyHandler {
	return func(key *token.Token, v ast.Node) error { return w.parseValue(prefix+key.Value, key, v) }
}

func (w *yamlWalker) parseValue(key string, at *token.Token, v ast.Node) error {
	switch key {
	case "mix", "keys":
		if s, ok := strict.Scalar(v); ok && key == "mix" && s != "" {
			break // the mix is a single value, such as get:95,update:5
		}
		return w.ReadBlock(v, strict.ErrorPrefixes{Block: key + ": ", Key: key + "."}, w.setterFor(key+"."))
	// Command templates by name, such as `push: "LPUSH jobs:{key} {value}"`. The mix can use these names.
	case "commands":
		return nil
	// Key spaces by name. Each supplies the numbers of the placeholder {NAME} in command templates.
	case "key-spaces":
		return w.ReadBlock(v, strict.ErrorPrefixes{Block: "key-spaces: ", Key: "key-spaces."}, w.parseKeySpace)
	// A list of load steps, which write the data for command templates before the measurement.
	case "load":
		return w.forEachItem(key, v, w.parseLoadStep)
	// A list of stages, which are consecutive parts of the measured phase.
	case "stages":
		return w.forEachItem(key, v, w.parseStage)
	// A list of faults in the syntax of --fault, such as `kill node3 @40%`. The fault exec is not allowed.
	case "faults":
		return w.forEachItem(key, v, func(n ast.Node) error {
			s, ok := strict.Scalar(n)
			if !ok {
				return w.ErrorAt(n.GetToken(), "faults: want text such as \"kill node3 @40%%\"")
			}
			if IsExecFault(s) {
				return w.ErrorAt(n.GetToken(), "%v", errExecFault)
			}
			w.w.Faults = append(w.w.Faults, s)
			return nil
		})
	}

	if !w.w.HasSetting(key) {
		known := append(w.w.settingKeys(), "version", "keys", "stages", "faults", "commands", "key-spaces", "load")
		return w.ErrorAt(at, "unknown key %q%s", key, didYouMean(key, known))
	}
	s, ok := strict.Scalar(v)
	if !ok {
		return w.ErrorAt(v.GetToken(), "%s: want a single value", key)
	}
	if err := w.w.Set(key, s); err != nil {
		return w.ErrorAt(v.GetToken(), "%s", err)
	}
	return nil
}

// forEachItem calls item for the values of a list.
func (w *yamlWalker) forEachItem(key string, v ast.Node, item func(ast.Node) error) error {
	list, ok := v.(*ast.SequenceNode)
	if !ok {
		return w.ErrorAt(v.GetToken(), "%s: want a list, lines that begin with \"- \"", key)
	}
	if len(list.Values) > maxStages {
		return w.ErrorAt(v.GetToken(), "%s: %d, want at most %d", key, len(list.Values), maxStages)
	}
	for _, n := range list.Values {
		if err := item(n); err != nil {
			return err
		}
	}
	return nil
}

// parseStage reads one item of stages.
func (w *yamlWalker) parseStage(n ast.Node) error {
	if _, ok := n.(ast.MapNode); !ok {
		return w.ErrorAt(n.GetToken(), "stages: want \"- duration: 30s\" and the other keys of a stage")
	}

	s := newStage()
	seen := map[string]bool{}
	err := w.ReadBlock(n, strict.ErrorPrefixes{Key: "stages: "}, func(key *token.Token, v ast.Node) error {
		seen[key.Value] = true
		return w.parseStageKey(&s, key, v)
	})
	if err != nil {
		return err
	}

	if seen["rate"] && seen["factor"] {
		return w.ErrorAt(n.GetToken(), "stages: rate and factor are mutually exclusive")
	}
	if err := s.validate(w.w); err != nil {
		return w.ErrorAt(n.GetToken(), "stages: %s", err)
	}
	w.w.Stages = append(w.w.Stages, s)
	return nil
}

func (w *yamlWalker) parseStageKey(s *Stage, t *token.Token, v ast.Node) error {
	if m, ok := v.(ast.MapNode); ok && t.Value == "mix" {
		return w.parseStageMix(s, m)
	}
	set := s.setters(w.w)[t.Value]
	if set == nil {
		known := slices.Sorted(maps.Keys(s.setters(w.w)))
		return w.ErrorAt(t, "unknown key %q of a stage%s; it has %s", t.Value, didYouMean(t.Value, known), strings.Join(known, ", "))
	}
	text, ok := strict.Scalar(v)
	if !ok {
		return w.ErrorAt(v.GetToken(), "%s: want a single value", t.Value)
	}
	if err := set(text); err != nil {
		return w.ErrorAt(v.GetToken(), "%s: %s", t.Value, err)
	}
	return nil
}

func (w *yamlWalker) parseStageMix(s *Stage, m ast.MapNode) error {
	for it := m.MapRange(); it.Next(); {
		t := it.Key().GetToken()
		op := slices.Index(w.w.opNames(), t.Value)
		if op < 0 {
			return w.ErrorAt(t, "unknown operation %q%s", t.Value, didYouMean(t.Value, w.w.opNames()))
		}
		text, _ := strict.Scalar(it.Value())
		share, err := parsePercent(text)
		if err != nil {
			return w.ErrorAt(it.Value().GetToken(), "mix.%s: %s", t.Value, err)
		}
		s.Mix[op] = share
	}
	return nil
}
