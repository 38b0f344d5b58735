package fio

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
)

// Limits on the search for documents: on how many braces before the mark of one
// are tried, and on how often the text is read in all. fio's own output needs
// one of each.
const (
	tries  = 1000
	effort = 8
)

var (
	mark = []byte(`"fio version"`)
	// Old versions print C's names for a division by zero, and Python its own.
	notNumber = regexp.MustCompile(`(:\s*)-?(nan|inf|NaN|Infinity)\b`)
)

func has(text []byte, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return bytes.Contains(text, []byte(w)) })
}

// finder looks for documents of fio among other text.
type finder struct {
	text   []byte
	last   *document
	others int // runs before the last
	cut    int // line of a document without an end
	left   int // bytes that may be read yet
}

// find returns the last whole document of fio in the text, and notes on the
// others.
func find(text []byte) (*document, []string, error) {
	f := finder{text: text, left: effort * len(text)}
	if has(text, ": nan", ": -nan", ": inf", ": -inf", "NaN", "Infinity") {
		f.text = notNumber.ReplaceAll(text, []byte("${1}null"))
	}
	for i := 0; ; {
		k := bytes.Index(f.text[i:], mark)
		if k < 0 {
			break
		}
		end, err := f.around(i, i+k)
		if err != nil {
			return nil, nil, err
		}
		i = max(end, i+k+len(mark))
	}
	if f.last == nil {
		return nil, nil, missing(text, f.cut)
	}
	var notes []string
	if f.cut > 0 {
		notes = append(notes, fmt.Sprintf("the document that begins in line %d is cut off; the one before it counts", f.cut))
	}
	if f.others > 0 {
		notes = append(notes, fmt.Sprintf("the file holds %d runs and the last counts; for another, save it as a separate file", f.others+1))
	}
	return f.last, notes, nil
}

// around reads the document whose mark is at m, and returns where it ends. fio
// writes the mark first; other programs sort the keys, so that the document may
// begin at any brace from the given one on.
func (f *finder) around(from, m int) (end int, err error) {
	if head := bytes.TrimRight(f.text[from:m], " \t\r\n"); bytes.HasSuffix(head, []byte("{")) {
		from += len(head) - 1
	}
	var first error
	for range tries {
		k := bytes.IndexByte(f.text[from:m], '{')
		if k < 0 {
			break
		}
		from += k
		d, n, err := decode(f.text[from:])
		if f.left -= n; f.left < 0 {
			return 0, errors.New("too many pieces of JSON around fio's output: keep only the part from \"{\" to \"}\"")
		}
		if err == nil && d.Version != "" {
			if f.last != nil && !f.last.sameRun(d) {
				f.others++
			}
			f.last, f.cut = d, 0
			return from + n, nil
		}
		if first == nil && err != nil {
			first = fmt.Errorf("fio's JSON document in line %d is corrupt: %w; save the output of fio again (--output=FILE)", f.line(from), err)
			if errors.Is(err, io.ErrUnexpectedEOF) {
				f.cut = f.line(from)
			}
		}
		from++
	}
	if f.cut > 0 {
		first = nil
	}
	return 0, first
}

func (f *finder) line(at int) int { return 1 + bytes.Count(f.text[:at], []byte("\n")) }

// decode reads the JSON object at the beginning of the text and returns how
// many bytes it looked at.
func decode(text []byte) (*document, int, error) {
	d := &document{}
	dec := json.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(d)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return nil, int(syntax.Offset), err
	case errors.As(err, &kind): // valid JSON; fio's only if it says so
		if d.Version == "" {
			return d, int(dec.InputOffset()), nil
		}
		return nil, int(dec.InputOffset()), fmt.Errorf("%s is %s", kind.Field, kind.Value)
	case err != nil:
		return nil, len(text), err
	}
	return d, int(dec.InputOffset()), nil
}

// missing says why the text has no document.
func missing(text []byte, cut int) error {
	const do = "run fio with --output-format=json+ --output=FILE and import FILE"
	switch {
	case cut > 0:
		return fmt.Errorf("fio's JSON document begins in line %d and does not end: the file was cut off; %s", cut, do)
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("the file is empty: " + do)
	case has(text, ";fio-"):
		return errors.New("this is fio's terse output, which lacks what a profile needs: " + do)
	case has(text, "IOPS=", "iops=", "Run status group"):
		return errors.New("this is fio's human-readable output, without JSON: " + do)
	}
	return errors.New("there is no JSON output of fio in it (an object with \"fio version\"): " + do)
}

// sameRun says whether two documents are states of the same jobs.
func (d *document) sameRun(other *document) bool {
	same := reflect.DeepEqual(d.Global, other.Global) && len(d.Jobs) == len(other.Jobs) && len(d.Clients) == len(other.Clients)
	for i := range d.Jobs {
		same = same && d.Jobs[i].Name == other.Jobs[i].Name && reflect.DeepEqual(d.Jobs[i].Options, other.Jobs[i].Options)
	}
	return same
}
