package hack

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"headroom/planner/requirements"
	"headroom/workloads"
)

// keyDoc describes a key of a YAML file.
type keyDoc struct {
	name, value, text string
	variable          string // the Go expression of the variable that holds the value, if the source names it
}

// commentedKeys returns the string literals in the functions of the given name that are the first on their line, and
// have a comment on that line or directly above it.
func (p *sourcePackage) commentedKeys(function string) (list []keyDoc) {
	for _, f := range p.files {
		comments := map[int]string{}
		for _, c := range f.Comments {
			// A comment that starts after column 16 follows code; this is deeper than any indentation.
			if at := p.set.Position(c.End()); p.set.Position(c.Pos()).Column > 16 {
				comments[at.Line] = commentText(c)
			} else {
				comments[at.Line+1] = commentText(c)
			}
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !regexp.MustCompile(function).MatchString(fn.Name.Name) {
				continue
			}
			last := 0
			for n := range ast.Preorder(fn.Body) {
				line := p.set.Position(n.Pos()).Line
				if name := stringValue(n); name != "" && line != last && comments[line] != "" {
					list, last = append(list, keyDoc{name: name, text: comments[line]}), line
				} else if u, ok := n.(*ast.UnaryExpr); ok && line == last {
					list[len(list)-1].variable = types.ExprString(u.X)
				}
			}
		}
	}
	return list
}

// constantsAfter returns the constants of the block that starts with the given name.
func (p *sourcePackage) constantsAfter(first string) (list []*ast.ValueSpec) {
	p.inspect(func(n ast.Node) {
		if d, ok := n.(*ast.GenDecl); ok && len(d.Specs) > 0 {
			if v, ok := d.Specs[0].(*ast.ValueSpec); ok && v.Names[0].Name == first {
				for _, s := range d.Specs {
					list = append(list, s.(*ast.ValueSpec))
				}
			}
		}
	})
	return list
}

func TestReferenceOfWorkloadKeys(t *testing.T) {
	source := parsePackage(t, "workloads")
	defaults, err := workloads.Parse("defaults", []byte("version: 1"))
	if err != nil {
		t.Fatal(err)
	}
	p := newReferencePage("Workload keys", "the comments on the keys in package workloads")
	missing := workloads.SettingKeys()
	described := func(key string) { missing = slices.DeleteFunc(missing, func(k string) bool { return k == key }) }
	p.table("", "Key", "Default", "Description")
	p.row("`version`", "", "Must be 1. Required.")
	for _, k := range append(source.commentedKeys("^fields$"), source.commentedKeys("^parseValue$")...) {
		if path, ok := strings.CutPrefix(k.variable, "w."); ok {
			v := reflect.ValueOf(*defaults)
			for name := range strings.SplitSeq(path, ".") {
				v = v.FieldByName(name)
			}
			if !v.IsZero() {
				k.value = fmt.Sprint(v)
			}
		}
		p.row(codeSpans(k.name), codeSpans(k.value), k.text)
		described(k.name)
	}
	p.table("## Operations", "Key", "Description")
	for op, c := range source.constantsAfter("Get")[:workloads.FirstCommand] {
		key := "mix." + workloads.Op(op).String()
		p.row(codeSpans(key), commentText(c.Comment))
		if c.Comment != nil {
			described(key)
		}
	}
	p.table("## Key distributions", "Value of `keys.distribution`", "Description")
	for _, c := range parsePackage(t, "workloads/keys").constantsAfter("Uniform") {
		p.row(codeSpans(stringValue(c.Values[0])), commentText(c.Comment))
	}
	for _, block := range [][2]string{{"Stages", "^setters$"}, {"Key spaces", "^set$"}, {"Load steps", "^parseLoadKey$"}} {
		p.table("## "+block[0], "Key", "Description")
		for _, k := range source.commentedKeys(block[1]) {
			p.row(codeSpans(k.name), k.text)
		}
		if block[0] == "Key spaces" {
			p.row(codeSpans(inheritedKeySpaceKeys(source)...), "As in the block `keys`.")
		}
	}
	if len(missing) > 0 {
		t.Errorf("these keys have no comment where they are defined: %v", missing)
	}
	checkGenerated(t, "workloads/docs/reference/keys.md", p.String())
}

// inheritedKeySpaceKeys returns the keys that a key space shares with the block "keys".
func inheritedKeySpaceKeys(source *sourcePackage) (names []string) {
	for _, e := range source.constantsAfter("keySpaceKeys")[0].Values[0].(*ast.CompositeLit).Elts {
		if slices.Contains(workloads.SettingKeys(), "keys."+stringValue(e)) {
			names = append(names, stringValue(e))
		}
	}
	return names
}

// exampleLinePattern matches a key of a YAML example, which may be commented out, with its value and its comment.
var exampleLinePattern = regexp.MustCompile(`^( *)(?:- )?(# )?([a-z][a-z0-9-]*):(?: +([^# ][^#]*?))? *(?:# (.*))?$`)

// exampleKeys returns the keys of an example in their dotted form. A block is a key without a value.
func exampleKeys(t *testing.T, name string) (list []keyDoc) {
	text := readPage(t, name)
	r, err := requirements.Parse(name, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	block := ""
	for line := range strings.SplitSeq(text, "\n") {
		m := exampleLinePattern.FindStringSubmatch(line)
		if m == nil {
			// A comment that is indented more deeply than any key continues the comment above it.
			if more, ok := strings.CutPrefix(strings.TrimSpace(line), "#"); ok && strings.Index(line, "#") > 16 {
				list[len(list)-1].text += " " + strings.TrimSpace(more)
			}
			continue
		}
		k := keyDoc{name: m[3], value: codeSpans(m[4]), text: m[5]}
		if m[1] == "" {
			block = k.name
		} else if block != "namespaces" {
			k.name = block + "." + k.name
		}
		if m[2] != "" || slices.Contains(r.ChangedKeys(), k.name) {
			k.value = "none; for example " + k.value
		}
		list = append(list, k)
	}
	return list
}

// observedKeys returns the descriptions of the keys that observe records. A key has a comment where it is defined, or
// else is a measurement, which has the comment that observe writes beside it.
func observedKeys(source *sourcePackage) map[string]string {
	comments, constants := map[string]string{}, map[string]string{}
	source.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, v := range n.Values {
				constants[n.Names[i].Name] = stringValue(v)
			}
		case *ast.CompositeLit:
			if n.Type == nil || types.ExprString(n.Type) != "[]measurement" {
				return
			}
			for _, e := range n.Elts {
				m := e.(*ast.CompositeLit).Elts
				comments["today."+stringValue(m[0])] = cmp.Or(stringValue(m[3]), constants[lastName(m[3])])
			}
		}
	})
	for _, k := range source.commentedKeys("^measurements$") {
		comments["today."+k.name] = k.text
	}
	for _, k := range source.commentedKeys("^(fields|observedFields|storeFields)$") {
		comments[k.name] = k.text
	}
	return comments
}

// TestReferenceOfRequirements lists the keys of the example every-key, which a person writes, and then the other keys.
func TestReferenceOfRequirements(t *testing.T) {
	source := parsePackage(t, "planner/requirements")
	comments := observedKeys(source)
	p := newReferencePage("Requirement keys", "planner/examples/every-key.yaml and the keys in planner/requirements")
	p.WriteString("\nA number marked with \\* may be a range: `[p10, p50, p90]`.\n")
	blocks, members := []keyDoc{{}}, map[string][]keyDoc{}
	block, count := "", len(comments)
	for _, k := range exampleKeys(t, "planner/examples/every-key.yaml") {
		switch {
		case k.value == "":
			blocks, block = append(blocks, k), k.name
			continue
		case !strings.Contains(k.name, ".") && !requirements.IsNamespaceKey(k.name) && (k.name != "name" || block != "namespaces"):
			block = ""
		}
		members[block] = append(members[block], k)
		count++
		if strings.Trim(k.text, "* ") == "" {
			t.Errorf("every-key.yaml has no comment on %s", k.name)
		}
	}
	if want := len(requirements.Keys()) + 2; count != want { // Keys lacks version and the name of a namespace
		t.Errorf("%d of %d keys are in every-key.yaml or have a comment where they are defined", count, want)
	}
	p.WriteString("\n## Keys that you write\n")
	for _, b := range blocks {
		heading := ""
		if b.name != "" {
			heading = strings.TrimSpace("### " + b.name + "\n\n" + escapeMarkdown(b.text))
		}
		p.table(heading, "Key", "Default", "Description")
		for _, k := range members[b.name] {
			p.row(codeSpans(k.name), k.value, k.text)
		}
	}
	p.table("### Other spellings\n\nThese spellings also work, and JSON documents have them. A file cannot have both.", "Key", "Other spelling")
	for _, name := range requirements.Keys() {
		if taught := requirements.DisplayedKey(name); taught != name {
			p.row(codeSpans(taught), codeSpans(name))
		}
	}
	p.table("## Keys that observe records", "Key", "Description")
	for _, name := range requirements.Keys() {
		if comments[name] != "" {
			p.row(codeSpans(name), comments[name])
		}
	}
	checkGenerated(t, "planner/docs/reference/requirements.md", p.String())
}
