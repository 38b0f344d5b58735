package command

import (
	"strings"
	"testing"
)

func TestNoValueOfAFlagReplacesAnother(t *testing.T) {
	for line, want := range map[string]string{
		"--out a --out b":            "--out is given twice",
		"-o a --out=a":               "--out is given twice",
		"--json --json=false":        "--json is given twice",
		"--set a=1 --set a=2":        "--set a is given twice",
		"--json --json":              "",
		"--set a=1 --set b=1":        "",
		"--set a=1 --set a=1":        "",
		"--slo a --slo a":            "",
		"--seed a --seed b":          "",
		"--out a -- --out b --out c": "",
	} {
		f := NewFlagSet("test")
		f.StringP("out", "o", "", "")
		f.Bool("json", false, "")
		f.StringArray("set", nil, "override `KEY=VALUE`")
		f.StringArray("slo", nil, "")
		f.Func("seed", "", func(string) error { return nil })
		AllowRepeats(f, "seed")

		err := ParseFlags(f, strings.Fields(line))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
