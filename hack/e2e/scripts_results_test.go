package e2e

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

var maxDifferences = flag.Int("differences", 40, "the number of differences from the release to print for each script")

// results holds the values that a script produced. A name is a path: SCRIPT:exit/CHECK for an exit code, SCRIPT:FILE for
// a fileState, and SCRIPT:FILE/FIELD/… for the content of a document. A list has the fields 0, 1, … and "length".
type results struct {
	values  map[string]any // a float64, string, bool, nil, fileState or opaque
	varying []string       // the patterns of the values that differ from run to run
}

// fileState is "empty", "malformed" or "written".
type fileState string

// opaque stands for a value of which only the type is compared.
type opaque string

const (
	anObject  opaque = "an object"
	aList     opaque = "a list"
	absent    opaque = "absent"
	minPhrase        = 5 // the number of words from which a string is for people, and may be reworded
)

func isSentence(v any) bool {
	s, ok := v.(string)
	return ok && len(strings.Fields(s)) >= minPhrase
}

// add adds a decoded JSON value.
func (r *results) add(name string, v any) {
	switch v := v.(type) {
	case map[string]any:
		r.values[name] = anObject
		for field, item := range v {
			r.add(name+"/"+strings.ReplaceAll(field, "/", "_"), item)
		}
	case []any:
		r.values[name] = aList
		if slices.ContainsFunc(v, isSentence) { // rewording may also split or join sentences
			return
		}
		r.values[name+"/length"] = float64(len(v))
		for i, item := range v {
			r.add(fmt.Sprint(name, "/", i), item)
		}
	default:
		r.values[name] = v
	}
}

// addFile adds a file and its content. If fields is not empty, it adds only the values that match one of them.
func (r *results) addFile(name string, content []byte, fields []string) {
	document, err := decodeDocument(path.Ext(name), content)
	switch {
	case len(content) == 0:
		r.values[name] = fileState("empty")
	case err != nil:
		r.values[name] = fileState("malformed")
	default:
		all := results{values: map[string]any{}}
		all.add(name, document)
		for key, v := range all.values {
			if len(fields) == 0 || slices.ContainsFunc(fields, func(f string) bool { return matches(name+"/"+f, key) }) {
				r.values[key] = v
			}
		}
		r.values[name] = fileState("written")
	}
}

// decodeDocument decodes JSON, JSON Lines, YAML or CSV with a header. It returns nil for other files.
func decodeDocument(extension string, content []byte) (document any, err error) {
	switch extension {
	case ".yaml":
		if content, err = yaml.YAMLToJSON(content); err != nil {
			return nil, err
		}
	case ".jsonl":
		content = slices.Concat([]byte("["), bytes.ReplaceAll(bytes.TrimSpace(content), []byte("\n"), []byte(",")), []byte("]"))
	case ".csv":
		lines, err := csv.NewReader(bytes.NewReader(content)).ReadAll()
		var rows []any
		for _, line := range lines[min(1, len(lines)):] {
			row := map[string]any{}
			for i, cell := range line {
				row[lines[0][i]] = cell
			}
			rows = append(rows, row)
		}
		return rows, err
	case ".json":
	default:
		return nil, nil
	}
	return document, json.Unmarshal(content, &document)
}

// readResults reads the exit codes and files that a script left in dir. It omits names that start with a dot.
func readResults(t *testing.T, script, dir string) results {
	r := results{values: map[string]any{}}
	for _, f := range readFields(t, filepath.Join(dir, ".exits")) {
		r.values[script+":exit/"+f[0]], _ = strconv.ParseFloat(f[1], 64)
	}
	for _, f := range readFields(t, filepath.Join(dir, ".varies")) {
		r.varying = append(r.varying, script+":"+f[0])
	}
	only := readFields(t, filepath.Join(dir, ".only"))
	err := filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, file)
		if err != nil || d.IsDir() || strings.HasPrefix(name, ".") {
			return err
		}
		var fields []string
		for _, f := range only {
			if matches(f[0], name) {
				fields = append(fields, f[1:]...)
			}
		}
		r.addFile(script+":"+name, readFile(t, file), fields)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// matches reports whether a name, or a name above it, matches a pattern of path.Match.
func matches(pattern, name string) bool {
	parts := strings.Split(name, "/")
	ok, _ := path.Match(pattern, strings.Join(parts[:min(len(parts), strings.Count(pattern, "/")+1)], "/"))
	return ok
}

// correction is a value in correctionsFile: "PATTERN = VALUE", "PATTERN ±N%" or "PATTERN".
type correction struct {
	text, pattern string
	value         string  // the current value, or empty
	share         float64 // the largest relative change of a number, or zero
	inherited     bool    // it corrects a later release, so the compared one may lack the value
}

func parseCorrection(text string) (correction, error) {
	m := regexp.MustCompile(`^([^ :]+:[^ ]+)(?: = (.+)| ±([1-9][0-9]*)%)?$`).FindStringSubmatch(text)
	if m == nil {
		return correction{}, fmt.Errorf("the correction %q is not SCRIPT:NAME, optionally with = VALUE or ±N%%", text)
	}
	percent, _ := strconv.ParseFloat(m[3], 64)
	return correction{text: text, pattern: m[1], value: m[2], share: percent / 100}, nil
}

// difference is a value that differs between the versions.
type difference struct {
	name         string
	old, current any
	keepsType    bool // a program that reads the old value can read the current one
}

func (c correction) allows(d difference) bool {
	old, wasNumber := d.old.(float64)
	current, isNumber := d.current.(float64)
	switch {
	case !matches(c.pattern, d.name):
		return false
	case c.value != "":
		return fmt.Sprint(d.current) == c.value || d.current == nil && c.value == "null"
	case c.share > 0:
		return wasNumber && isNumber && math.Abs(current-old) <= c.share*math.Abs(old)
	}
	return d.keepsType
}

var listIndex = regexp.MustCompile(`/[0-9]+\b`)

// differences returns the values of old that differ in current, and the files that only current has. New fields are
// compatible.
func differences(old, current results) (list []difference) {
	fields := map[string]bool{} // an item of a list may omit a field that another item has
	for name, v := range current.values {
		fields[listIndex.ReplaceAllString(name, "/")] = true
		if _, ok := old.values[name]; !ok && reflect.TypeOf(v) == reflect.TypeFor[fileState]() {
			list = append(list, difference{name: name, old: absent, current: v})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(old.values)) {
		was := old.values[name]
		is, ok := current.values[name]
		oldParent, hasParent := old.values[path.Dir(name)]
		switch {
		case ok && (equalValues(name, was, is) || isSentence(was) && isSentence(is)):
		case ok:
			_, isOpaque := was.(opaque)
			_, isFile := was.(fileState)
			sameType := !isOpaque && !isFile && reflect.TypeOf(was) == reflect.TypeOf(is)
			list = append(list, difference{name, was, is, sameType || was == nil || is == nil})
		case oldParent == aList || hasParent && current.values[path.Dir(name)] != oldParent: // the length or the parent differs
		default:
			list = append(list, difference{name, was, absent, fields[listIndex.ReplaceAllString(name, "/")]})
		}
	}
	return list
}

// equalValues ignores the rounding errors that another order of operations causes.
func equalValues(name string, a, b any) bool {
	number := func(v any) (float64, bool) {
		if cell, ok := v.(string); ok && strings.Contains(name, ".csv/") {
			x, err := strconv.ParseFloat(cell, 64)
			return x, err == nil
		}
		x, ok := v.(float64)
		return x, ok
	}

	x, ok := number(a)
	y, ok2 := number(b)
	return a == b || ok && ok2 && math.Abs(x-y) <= 1e-9*math.Abs(x)
}

// compareResults describes each difference that is not listed, and each listed correction that matches no difference.
func compareResults(old, current results, listed []correction) (problems []string) {
	used := map[string]bool{}
	for _, d := range differences(old, current) {
		allowed := d.keepsType && slices.ContainsFunc(current.varying, func(pattern string) bool { return matches(pattern, d.name) })
		for _, c := range listed {
			if c.allows(d) {
				allowed, used[c.text] = true, true
			}
		}
		if !allowed {
			problems = append(problems, fmt.Sprintf("%s is %.60v; with the release it is %.60v", d.name, fmt.Sprint(d.current), fmt.Sprint(d.old)))
		}
	}
	for _, c := range listed {
		if !used[c.text] && !c.inherited {
			problems = slices.Insert(problems, 0, fmt.Sprintf("%q is listed, but no value has changed in that way", c.text))
		}
	}
	return problems
}

func TestOnlyListedDifferencesFromAReleasePass(t *testing.T) {
	const document = `{"n":100,"code":"ok","text":"one two three four five","list":[{"a":1,"b":2},{"a":3}]}`
	f := func(from, to, listed string, want ...string) {
		t.Helper()
		old, current := results{values: map[string]any{}}, results{values: map[string]any{}}
		old.addFile("s:f.json", []byte(document), nil)
		current.addFile("s:f.json", []byte(strings.Replace(document, from, to, 1)), nil)
		var list []correction
		if c, err := parseCorrection(listed); err == nil {
			list = append(list, c)
		}
		if got := compareResults(old, current, list); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s for %s with %q: got %q, want %q", to, from, listed, got, want)
		}
	}
	const unused = "no value has changed"
	f("", "", "")
	f(`"n"`, `"new":1,"n"`, "")
	f("four five", "four five six", "")
	f("100", "101", "", "s:f.json/n is 101")
	f(`"ok"`, `"fine"`, "", "code is fine")
	f(`"n":100,`, "", "", "n is absent")
	f(`,{"a":3}`, "", "", "list/length is 1")
	f(document, "", "", "f.json is empty")
	f(document, "a table", "", "f.json is malformed")

	f("100", "120", "s:f.json/n = 120")
	f("100", "121", "s:f.json/n = 120", unused, "n is 121")
	f("", "", "s:f.json/n = 120", unused) // the correction was undone
	f("100", "80", "s:f.json/n ±20%")
	f("100", "79", "s:f.json/n ±20%", unused, "n is 79")
	f(`"a":3`, `"a":30`, "s:f.json/list/*/a")
	f(`"b":2`, `"b":20`, "s:f.json/list/*/a", unused, "b is 20")
	f(`{"a":1,"b":2},{"a":3}`, `{"a":3},{"a":1,"b":2}`, "s:f.json/list")
	f(`,"b":2`, "", "s:f.json/list", unused, "b is absent")
	f("100", `"100"`, "s:f.json", unused, "n is 100")
}

func TestOnlyNumbersMayDifferByARoundingError(t *testing.T) {
	f := func(name, old, current string, want bool) {
		t.Helper()
		if got := equalValues(name, old, current); got != want {
			t.Errorf("%s: %s equals %s = %v, want %v", name, old, current, got, want)
		}
	}
	f("s:f.csv/0/time", "667.297", "667.2969999999996", true)
	f("s:f.csv/0/time", "667.297", "667.298", false)
	f("s:f.csv/0/time", "0", "", false)
	f("s:f.json/version", "0.1", "0.10", false)
}
