package hack

import (
	"go/ast"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The descriptions in the JSON Schemas are Go comments. This file rewrites them for readers who see only the JSON.

var wordPattern = regexp.MustCompile(`[\w.]*\w`)

// withoutSubject removes the name with which the comment of a type or constant begins.
func withoutSubject(text, name string) string {
	rest, ok := strings.CutPrefix(text, name+" ")
	if !ok {
		return text
	}
	for _, verb := range []string{"is ", "are ", "means that "} {
		rest = strings.TrimPrefix(rest, verb)
	}
	if first := wordPattern.FindString(rest); strings.Contains(first, ".") { // a file name keeps its case
		return rest
	}
	return strings.ToUpper(rest[:1]) + rest[1:]
}

// withJSONNames replaces the Go names in a comment with their forms in JSON: the fields in keys, the fields of other
// structs of the package (Type.Field), its string constants, and nil. options are those of the field's tag.
func (p *sourcePackage) withJSONNames(text string, keys map[string]string, options string) string {
	none := "null"
	if strings.Contains(options, "omit") {
		none = "absent"
	}
	var b strings.Builder
	copied := 0
	for _, at := range wordPattern.FindAllStringIndex(text, -1) {
		word := text[at[0]:at[1]]
		startsSentence := at[0] == 0 || strings.HasSuffix(text[:at[0]], ". ")
		switch {
		case word == "CPU" || word == "ID" || word == "SLO": // usually the abbreviation, even if a field has this name
		case keys[word] != "":
			word = "`" + keys[word] + "`"
		case word == "nil":
			word = none
		case word == "Nil":
			word = strings.ToUpper(none[:1]) + none[1:]
		case ast.IsExported(word) && !startsSentence: // the first word of a sentence may be plain English
			word = p.jsonFormOf(word)
		}
		b.WriteString(text[copied:at[0]] + word)
		copied = at[1]
	}
	return b.String() + text[copied:]
}

// jsonFormOf returns the JSON form of a Type.Field or of a string constant. It returns any other word unchanged.
func (p *sourcePackage) jsonFormOf(word string) string {
	typeName, field, _ := strings.Cut(word, ".")
	if spec := p.findType(typeName); spec != nil {
		if s, ok := spec.Type.(*ast.StructType); ok && jsonNames(s)[field] != "" {
			return "`" + typeName + "." + jsonNames(s)[field] + "`"
		}
		return word
	}
	for _, f := range p.files {
		for _, d := range f.Decls {
			d, ok := d.(*ast.GenDecl)
			for i := 0; ok && i < len(d.Specs); i++ {
				v, _ := d.Specs[i].(*ast.ValueSpec)
				if v != nil && v.Names[0].Name == word && len(v.Values) == 1 && stringValue(v.Values[0]) != "" {
					return strconv.Quote(stringValue(v.Values[0]))
				}
			}
		}
	}
	return word
}

var (
	descriptionPattern = regexp.MustCompile(`"description": "((?:[^"\\]|\\.)*)"`)
	goNamePattern      = regexp.MustCompile(`[a-z]\.?[A-Z]`)
	// mixedCaseWords look like Go names, but are not.
	mixedCaseWords = []string{"KiB", "MiB", "GiB", "NVMe", "vCPU", "vCPUs", "HyperLogLog", "AuthenticAMD"}
)

// goNamesIn returns the mixed-case and qualified names in the descriptions of a schema, except its own definitions.
func goNamesIn(schema string) (names []string) {
	for _, description := range descriptionPattern.FindAllStringSubmatch(schema, -1) {
		for _, word := range wordPattern.FindAllString(description[1], -1) {
			if goNamePattern.MatchString(word) && !slices.Contains(mixedCaseWords, word) && !strings.Contains(schema, `"`+word+`": {`) {
				names = append(names, word)
			}
		}
	}
	return names
}

func TestDescriptionsUseJSONNames(t *testing.T) {
	p := parsePackage(t, "planner/planfile")
	keys := map[string]string{"Copies": "rf", "CPU": "cpu_request"}
	f := func(comment, want string) {
		t.Helper()
		if got := p.withJSONNames(withoutSubject(comment, "T"), keys, ""); got != want {
			t.Errorf("%q became %q, want %q", comment, got, want)
		}
	}
	f("T is a list. Copies is nil.", "A list. `rf` is null.")
	f("T has no CPU limit.", "Has no CPU limit.")
	f("T is knee.json: a rate.", "knee.json: a rate.")
	f("as in Bottleneck.Utilisation, or StateLacksRedundancy", "as in `Bottleneck.utilisation`, or \"structure\"")
	f("Confirmed runs count. Refuted ones do not.", "Confirmed runs count. Refuted ones do not.")

	got := goNamesIn(`"StateLoad": {"description": "a StateLoad of 4 KiB; see \"x\", SetCurve and target.Key"}`)
	if want := []string{"SetCurve", "target.Key"}; !slices.Equal(got, want) {
		t.Errorf("goNamesIn = %v, want %v", got, want)
	}
}
