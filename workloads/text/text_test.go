package text

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// savers are the encodings in which editors and shells save a file.
var savers = map[string]encoding.Encoding{
	"UTF-8":                  encoding.Nop,
	"UTF-8 with a mark":      unicode.UTF8BOM,
	"UTF-16 LE with a mark":  unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
	"UTF-16 BE with a mark":  unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	"UTF-16 LE without mark": utf16LE,
	"UTF-16 BE without mark": utf16BE,
	"UTF-32 LE with a mark":  utf32.UTF32(utf32.LittleEndian, utf32.UseBOM),
	"UTF-32 BE with a mark":  utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	"Windows-1252":           charmap.Windows1252,
}

func TestTextIsTheSameHoweverItWasSaved(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	words := []string{"records", ": ", "5", "=", "\n", "\n", "# ", "für", "50 µs", "déjà", "–", "€", "don’t", "±", " "}
	for range 300 {
		var b strings.Builder
		for range 1 + r.IntN(40) {
			b.WriteString(words[r.IntN(len(words))] + "-")
		}
		want := "version: 1\n" + b.String()
		ends := []string{"\n", "\r\n", "\r"}[r.IntN(3)]
		for name, e := range savers {
			raw, err := e.NewEncoder().String(strings.ReplaceAll(want, "\n", ends))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Decode([]byte(raw)); err != nil || string(got) != want {
				t.Fatalf("%s, lines end with %q: %q, %v, want %q", name, ends, got, err, want)
			}
		}
	}
}

func TestWhatCannotBeToldApartIsRefusedByName(t *testing.T) {
	f := func(b, want string) {
		t.Helper()
		if got, err := Decode([]byte(b)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v, want %q", b, got, err, want)
		}
	}
	f("a: \u00fc\nb: \xfc\n", "line 2: byte 0xFC is not valid UTF-8, unlike the rest of the file; save the file as UTF-8")
	f("\ufeffa: 1\n\nb: \xfc\n", "line 3: byte 0xFC is not valid UTF-8, although the file has a UTF-8 byte-order mark")
	f("a: 1\nb: \x00\x002\n\x00", "line 2: NUL byte")
	f("a: 1\r\nb\x00:\x00 \x002\x00\r\x00\n\x00", "line 2: NUL byte") // PowerShell's >> after ASCII
	f("\xff\xfea\x00\r\x00\n\x00b=\r\n", "line 2: the file begins as UTF-16")
	f("\xff\xfea\x00b", "line 1: the file begins as UTF-16")
	f("PK\x03\x04\x14", "a spreadsheet or ZIP archive; save the sheet as CSV")
	f("\x1f\x8b\x08", "compressed with gzip; unpack it first")
}

func TestSpacesAndEndsOfLinesArePlain(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got, err := Decode([]byte(in)); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v, want %q", in, got, err, want)
		}
	}
	f("", "")
	f("\ufeff", "")
	f("a:\u00a01\u202f000\n", "a: 1 000\n")
	f("a: 1\u200b\n\ufeffb: 2\n", "a: 1\nb: 2\n")
	f("a\r\r\nb\r\n\r\nc\rd", "a\nb\n\nc\nd")
	f("10\xa0\xb5s", "10 µs")
	f("名前: 5\n", "名前: 5\n")
}

func TestFilesAreReadUpToTheirLimit(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "w.yaml")
	if err := os.WriteFile(name, []byte("a: 1\r\nb: \xfcx\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(name, 12); err != nil || string(got) != "a: 1\nb: üx\n" {
		t.Errorf("%q, %v", got, err)
	}
	f := func(path string, limit int64, want string) {
		t.Helper()
		if _, err := Read(path, limit); err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f(name, 11, name+": more than 11 bytes, the limit for this kind of file")
	f("/dev/zero", 1<<20, "/dev/zero: more than 1 MiB, the limit for this kind of file")
	f(dir, 100, dir+": is a directory")
	f(filepath.Join(dir, "none"), 100, filepath.Join(dir, "none")+": no such file or directory")
	if _, err := Read(filepath.Join(dir, "none"), 100); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%v is not fs.ErrNotExist", err)
	}
	if err := os.WriteFile(name, []byte("a: 1\nb: \xc3\xbc\xfc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f(name, 100, name+":2: byte 0xFC is not valid UTF-8, unlike the rest of the file; save the file as UTF-8")
}

func TestDashIsStandardInput(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	old := os.Stdin
	os.Stdin = r
	defer func() { os.Stdin = old }()
	if _, err := w.WriteString("\ufeffa=1\r\n"); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if got, err := Read("-", 100); err != nil || string(got) != "a=1\n" {
		t.Errorf("%q, %v", got, err)
	}
	if DisplayName("-") != "standard input" || DisplayName("a.yaml") != "a.yaml" {
		t.Errorf("named %q and %q", DisplayName("-"), DisplayName("a.yaml"))
	}
}

func FuzzDecode(f *testing.F) {
	for _, e := range savers {
		b, err := e.NewEncoder().Bytes([]byte("a: 1\r\nb: é\u00a0\n"))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := Decode(b)
		if err == nil && (!utf8.Valid(got) || strings.ContainsAny(string(got), "\r\x00\u00a0\ufeff")) {
			t.Errorf("%q gives %q", b, got)
		}
	})
}

func TestTablesAreTheSameHoweverASpreadsheetSavedThem(t *testing.T) {
	want := [][]string{{"type", "ram", "price", "note"}, {"a", "32", "1.5", "x, y"}, {"b", "1200", "0.25", ""}}
	f := func(in string, line int) {
		t.Helper()
		rows, err := ParseTable([]byte(in), "type")
		var got [][]string
		for _, r := range rows {
			got = append(got, r.Cells)
		}
		if d := cmp.Diff(want, got); d != "" || err != nil {
			t.Errorf("%q: %v\n%s", in, err, d)
		} else if rows[1].Line != line {
			t.Errorf("%q: the first row is on line %d, want %d", in, rows[1].Line, line)
		}
	}
	f("type,ram,price,note\na,32,1.5,\"x, y\"\nb,1200,0.25,\n", 2)
	f("# machines\n\nType;RAM;Price;Note\na;32;1,5;x, y\nb;1.200;0,25;\n", 4)
	f("sep=;\ntype;ram;price;note\na;32;1.5;x, y\nb;1200;0.25;\n", 3)
	f("type\tram\tprice\tnote\na\t32\t1.5\tx, y\nb\t1200\t0.25\t\n", 2)
	f("TYPE,Ram ,Price,note\na,32,1.5,\"x, y\"\nb,1200,0.25,\n", 2)
	f("Our machines,,,,\n,,,,\n type , ram,price,note,\na , 32,1.5,\"x, y\",\n,,,,\nb,1200,0.25,,\n\"# a, comment\",,,,\n", 4)
}

func TestOnlyCommentsAreSkippedForTheirNumberSign(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		rows, err := ParseTable([]byte(in), "type")
		var got []string
		for _, r := range rows {
			got = append(got, strings.Join(r.Cells, " "))
		}
		if strings.Join(got, "|") != want || err != nil {
			t.Errorf("%q: %q, want %q: %v", in, got, want, err)
		}
	}
	f("#,type\n#1,a\n2,b\n", "# type|#1 a|2 b")
	f("# old,type\ntype;ram\n#a;1\nb;2\n", "type ram|b 2")
	f("type\tram\n#N/A\t1\n\"#DIV/0!\"\t2\n#NAME?\t3\n#NVMe\t4\n", "type ram|#N/A 1|#DIV/0! 2|#NAME? 3")
}

func TestTablesWithoutAHeaderAreRefused(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if _, err := ParseTable([]byte(in), "type"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
		}
	}
	f("", `no header: want a line with the names of the columns, "type" among them`)
	f("a,32,1.5\n", "no header")
	f("type,ram\n\"a,32\n", "line 2: ")
	f("type,ram\na,32,\"note\nb,64\n", "line 2: ")
	f("type,ram,2.5\" disks\na,32,4\n", "line 1: ")
	f("Servers,19\" rack\ntype,ram\na,3\"2\n", "line 3: ") // a title may hold any text
}

func TestErrorsQuoteNoWholeFile(t *testing.T) {
	long := strings.Repeat("é", 1000)
	if got, want := Quote(long), `"`+strings.Repeat("é", 80)+`"… (2000 bytes)`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	short := `no "a": it is neither a file nor one of ` + strings.Repeat("x", 100) + `, did you mean "b"?`
	if got := ShortenQuotes(short); got != short {
		t.Errorf("%s, want %s", got, short)
	}
	if got, want := ShortenQuotes(fmt.Sprintf("unknown %q, want %q", long, "b")), "unknown "+Quote(long)+`, want "b"`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestSeparatorsDoNotChangeATable(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	words := []string{"a", "b c", "1", "20", "x-1", "", "# 5", `say "so"`, "p;q", "p,q", "é"}
	for range 300 {
		want := [][]string{{"type", "b", "c"}}
		for range 1 + r.IntN(5) {
			want = append(want, []string{"t", words[r.IntN(len(words))], words[r.IntN(len(words))]})
		}
		for _, sep := range cellSeparators {
			var b strings.Builder
			w := csv.NewWriter(&b)
			w.Comma, w.UseCRLF = sep, false
			if err := w.WriteAll(want); err != nil {
				t.Fatal(err)
			}
			rows, err := ParseTable([]byte(b.String()), "TYPE")
			var got [][]string
			for _, row := range rows {
				got = append(got, row.Cells)
			}
			if d := cmp.Diff(want, got); d != "" || err != nil {
				t.Fatalf("%q: %v\n%s", b.String(), err, d)
			}
		}
	}
}

func FuzzTable(f *testing.F) {
	f.Add("type,a\nx,1\n")
	f.Add("title\n\ntype;a\nx;1,5\n")
	f.Fuzz(func(t *testing.T, s string) {
		rows, err := ParseTable([]byte(s), "type")
		if err == nil && !slices.Contains(rows[0].Cells, "type") {
			t.Errorf("%q: %v", s, rows)
		}
	})
}

func TestAFileNameIsOneElementOfAPath(t *testing.T) {
	for name, want := range map[string]string{"ycsb-a": "ycsb-a", "größe 1": "größe_1", "..": "_.", "../x": "_._x", "/a\\b\x00": "_a_b_"} {
		if got := FileName(name); got != want {
			t.Errorf("FileName(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestAnAssumedCodePageIsNamed(t *testing.T) {
	t.Chdir(t.TempDir())
	defer func(stderr *os.File) { os.Stderr = stderr }(os.Stderr)
	for content, want := range map[string]string{
		"a: 1\nname: \xcf\xf0\xe8\xe2\xe5\xf2\n": "warning: w.yaml:2: this is not UTF-8, so it is read as Windows-1252", // Привет in Windows-1251
		"name: Привет\n":                         "",
		"\xff\xfea\x00\xfc\x00":                  "",
		"a\x00\xfc\x00":                          "",
	} {
		var createErr error
		os.Stderr, createErr = os.Create("stderr")
		writeErr := os.WriteFile("w.yaml", []byte(content), 0o600)
		_, readErr := Read("w.yaml", 100)
		warning, err := os.ReadFile("stderr")
		if err := errors.Join(createErr, writeErr, readErr, err, os.Stderr.Close()); err != nil {
			t.Fatal(err)
		}
		if got, _, _ := strings.Cut(string(warning), ";"); got != want {
			t.Errorf("%q: warning %q, want %q", content, got, want)
		}
	}
}
