package strict

import (
	"fmt"
	"strings"
	"testing"

	"headroom/hack/testmark"
)

// hostile are texts whose cost grows with the square of their length, or worse,
// in the parser; n is about how many bytes they have.
var hostile = map[string]func(n int) string{
	"nested lists":   func(n int) string { return "a: " + strings.Repeat("[", n/2) + strings.Repeat("]", n/2) },
	"nested items":   func(n int) string { return strings.Repeat("- ", n/2) + "a" },
	"nested maps":    func(n int) string { return strings.Repeat("{a: ", n/5) + strings.Repeat("}", n/5) },
	"keys":           func(n int) string { return lines(n/20, "k%d: 1\n") },
	"empty lines":    func(n int) string { return "a: |\n  x\n" + strings.Repeat("\n", n) },
	"blank lines":    func(n int) string { return "a: |\n  x\n" + strings.Repeat("  \n", n/3) },
	"one character":  func(n int) string { return "a: " + strings.Repeat("<", n) },
	"words":          func(n int) string { return "a: [" + strings.Repeat("1,", n/2) + "]" },
	"reserved signs": func(n int) string { return "a: " + strings.Repeat("@ ", n/2) },
}

func lines(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func TestShapesThatParsersChokeOnAreRefused(t *testing.T) {
	f := func(name, want string) {
		t.Helper()
		_, err := Read("f.yaml", []byte(hostile[name](1<<20-100)), FileKind{Description: "a test file", MaxBytes: 1 << 20})
		if err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 200 {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	f("nested lists", "f.yaml:1:1: more than 1000 times the character '[' in a row")
	f("keys", "f.yaml:2001:1: more than 2000 keys in one block")
	f("empty lines", "f.yaml:504:1: more than 500 empty lines in a row")
	f("blank lines", "f.yaml:504:1: more than 500 empty lines in a row")
	f("one character", "f.yaml:1:1: more than 1000 times the character '<' in a row")
	f("words", "f.yaml:1:1: more than 150000 YAML tokens")
	f("reserved signs", "f.yaml:1:1: more than 150000 YAML tokens")
	hostile := strings.Repeat("[", 40) + strings.Repeat("]", 40)
	if _, err := Read("f.yaml", []byte("a: 1\nb: "+hostile), FileKind{"a test file", 1 << 20}); err == nil || err.Error() != "f.yaml:2:35: more than 32 levels deep, which exceeds the limit; is this the right file?" {
		t.Error(err)
	}
}

func TestWhatPeopleBringIsBelowTheLimits(t *testing.T) {
	testmark.Slow(t)
	quantiles := "  - op: read\n    size: 4KiB\n" + lines(1024, "    p%d: 100us\n")
	text := "version: 1\nservice:\n" + strings.Repeat(quantiles, 64)
	if _, err := Read("f.yaml", []byte(text), FileKind{"a device profile", 2 << 20}); err != nil {
		t.Error(err)
	}
	comments := strings.Repeat("# "+strings.Repeat("=", 100)+"\n", 1000) + "a: 1\n"
	if _, err := Read("f.yaml", []byte(comments), FileKind{"a test file", 1 << 20}); err != nil {
		t.Error(err)
	}
}

func TestErrorsDoNotRepeatAFile(t *testing.T) {
	_, err := read("version: 1\n" + strings.Repeat("xy", 80) + ": 1\n")
	if want := `f.yaml:2:1: unknown key "` + strings.Repeat("xy", 40) + `"… (160 bytes)`; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

func BenchmarkRead(b *testing.B) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		text := "version: 1\nlist:\n" + strings.Repeat("  - {a: 1, b: text}\n", n/20)
		b.Run(fmt.Sprintf("%dkB", n/1000), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				if _, err := Read("f.yaml", []byte(text), FileKind{"a test file", 2 << 20}); err != nil && n < 300_000 {
					b.Fatal(err)
				}
			}
		})
	}
}
