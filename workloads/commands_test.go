package workloads

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func parseValid(text string) (*Workload, error) {
	w, err := Parse("w.yaml", []byte("version: 1\nname: w\n"+text))
	if err != nil {
		return nil, err
	}
	return w, w.Validate()
}

func TestCommandsPrintBack(t *testing.T) {
	w, err := parseValid(`mix: {get: 50, a: 50}
stages: [{duration: 1s, mix: "no:100"}, {duration: 1s, mix: {a: 100}}]
key-spaces: {n: {count: 5, first: 3, digits: 4, distribution: zoned, zones: "60:40,40:60"}}
load: ["SET k:{n} 1", {command: [MULTI, 'SET k "\xff é"', EXEC], times: 7}]
commands: {a: "GET k:{n}", no: [PING, "ECHO {value:1KiB}"]}`)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Parse("again", w.YAML())
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(w, again); d != "" || w.MixText() != "get:50,a:50" || w.LoadTotal() != 100_000+5+7 {
		t.Errorf("mix %s, %d records; difference after printing:\n%s", w.MixText(), w.LoadTotal(), d)
	}
}

func TestInvalidCommandsAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		"commands: {get: PING}":                                               "another operation",
		"commands: {a.b: PING}":                                               "want a name",
		"commands: {top: PING}\nmix: {tpo: 100}":                              `did you mean "mix.top"`,
		"commands: {a: 'GET {membr}'}\nmix: {a: 100}":                         `did you mean "member"`,
		"commands: {a: 'GET {key}'}\nmix: {a: 50, get: 50}":                   "reserved",
		"commands: {a: DEL manifest}\nmix: {a: 100}":                          "reserved",
		"commands: {a: 'GET {int}:{int}'}\nmix: {a: 100}":                     "possible names",
		"commands: {a: 'SET k {value:1GiB}'}\nmix: {a: 100}":                  "size of a value",
		"commands: {a: PING}\nmix: {a: 100}\nkey-spaces: {n: {first: 1}}":     "key-spaces.n: count",
		"commands: {a: PING}\nmix: {a: 100}\nload: ['SADD k {key} {key#2}']":  "limit them with times",
		"commands: {a: PING}\nmix: {a: 100}\nload: [{times: 3}]":              "no command",
		"commands: {a: PING}\nmix: {a: 100}\nkey-spaces: {value: {count: 1}}": "other than int",
		"mix: {get: 100}\nload: [PING]":                                       "need commands",
	} {
		if _, err := parseValid(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestKeyPatternsListEveryNameOnce(t *testing.T) {
	w, err := parseValid(`records: 2
key-spaces: {n: {count: 2, first: 9, digits: 2}}
commands: {a: "MGET a{key}:{n}:{key} b{int:1..1} b{int:0..2} b{key} c"}
mix: {a: 100}`)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, p := range w.KeyPatterns() {
		for i := range p.Count() {
			names = append(names, string(p.AppendName(nil, i)))
		}
	}
	slices.Sort(names)
	if got, want := strings.Join(names, " "), "a0:09:0 a0:10:0 a1:09:1 a1:10:1 b0 b1 b2 c"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
