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

// These constants limit the search for documents. maxStartAttempts is how many opening braces before
// versionMarker are tried as the start of a document. maxParseFactor bounds the total bytes parsed, as a
// multiple of the text's length. Unmodified fio output needs one attempt and one pass over the text.
const (
	maxStartAttempts = 1000
	maxParseFactor   = 8
)

var (
	versionMarker = []byte(`"fio version"`)
	// Old versions of fio print nan or inf after a division by zero, and Python prints NaN or Infinity.
	nonFinitePattern = regexp.MustCompile(`(:\s*)-?(nan|inf|NaN|Infinity)\b`)
)

func containsAny(text []byte, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return bytes.Contains(text, []byte(w)) })
}

// documentFinder searches text for fio's JSON documents, skipping anything else.
type documentFinder struct {
	text          []byte
	lastDocument  *document
	earlierRuns   int // number of runs before the last one
	truncatedLine int // line on which a truncated document starts; zero if there is none
	parseBudget   int // remaining budget of bytes to parse
}

// findDocument returns the last complete fio document in text, and notes about the documents that it ignored.
func findDocument(text []byte) (*document, []string, error) {
	f := documentFinder{text: text, parseBudget: maxParseFactor * len(text)}
	if containsAny(text, ": nan", ": -nan", ": inf", ": -inf", "NaN", "Infinity") {
		f.text = nonFinitePattern.ReplaceAll(text, []byte("${1}null"))
	}
	for i := 0; ; {
		k := bytes.Index(f.text[i:], versionMarker)
		if k < 0 {
			break
		}
		end, err := f.parseEnclosingDocument(i, i+k)
		if err != nil {
			return nil, nil, err
		}
		i = max(end, i+k+len(versionMarker))
	}

	if f.lastDocument == nil {
		return nil, nil, noDocumentError(text, f.truncatedLine)
	}
	var notes []string
	if f.truncatedLine > 0 {
		notes = append(notes, fmt.Sprintf("the document that begins in line %d is cut off; the one before it counts", f.truncatedLine))
	}
	return f.lastDocument, append(notes, earlierRunsNotes(f.earlierRuns)...), nil
}

func earlierRunsNotes(n int) []string {
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the file holds %d runs and the last counts; for another, save it as a separate file", n+1)}
}

// parseEnclosingDocument parses the document whose versionMarker is at offset m, and returns the offset of the
// document's end. fio writes the marker as the first key, but other programs sort the keys, so the document may
// start at any opening brace in f.text[from:m].
func (f *documentFinder) parseEnclosingDocument(from, m int) (end int, err error) {
	// If the marker is the first key, no earlier brace needs to be tried.
	if head := bytes.TrimRight(f.text[from:m], " \t\r\n"); bytes.HasSuffix(head, []byte("{")) {
		from += len(head) - 1
	}

	var firstErr error
	for range maxStartAttempts {
		k := bytes.IndexByte(f.text[from:m], '{')
		if k < 0 {
			break
		}
		from += k
		d, n, err := decode(f.text[from:])
		f.parseBudget -= n
		if f.parseBudget < 0 {
			return 0, errors.New("too many pieces of JSON around fio's output: keep only the part from \"{\" to \"}\"")
		}

		if err == nil && d.Version != "" {
			if f.lastDocument != nil && !f.lastDocument.sameRun(d) {
				f.earlierRuns++
			}
			f.lastDocument = d
			f.truncatedLine = 0
			return from + n, nil
		}

		if firstErr == nil && err != nil {
			firstErr = fmt.Errorf("fio's JSON document in line %d is corrupt: %w; save the output of fio again (--output=FILE)",
				f.lineAt(from), err)
			if errors.Is(err, io.ErrUnexpectedEOF) {
				f.truncatedLine = f.lineAt(from)
			}
		}
		from++
	}

	// A truncated document is not an error here, because the caller can use the one before it.
	if f.truncatedLine > 0 {
		return 0, nil
	}
	return 0, firstErr
}

func (f *documentFinder) lineAt(at int) int { return 1 + bytes.Count(f.text[:at], []byte("\n")) }

// decode parses the JSON object at the start of text. It also returns the number of bytes that it examined.
func decode(text []byte) (*document, int, error) {
	d := &document{}
	dec := json.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(d)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return nil, int(syntax.Offset), err
	case errors.As(err, &kind): // a field has the wrong type, which matters only if the object is a fio document
		if d.Version == "" {
			return d, int(dec.InputOffset()), nil
		}
		return nil, int(dec.InputOffset()), fmt.Errorf("%s is %s", kind.Field, kind.Value)
	case err != nil:
		return nil, len(text), err
	}
	return d, int(dec.InputOffset()), nil
}

// noDocumentError returns an error that explains why text contains no document. cut is the line on which a truncated
// document starts, or zero.
func noDocumentError(text []byte, cut int) error {
	const advice = "run fio with --output-format=json+ --output=FILE and import FILE"
	switch {
	case cut > 0:
		return fmt.Errorf("fio's JSON document begins in line %d and does not end: the file was cut off; %s", cut, advice)
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("the file is empty: " + advice)
	case containsAny(text, ";fio-"):
		return errors.New("this is fio's terse output, which lacks what a profile needs: " + advice)
	case containsAny(text, "IOPS=", "iops=", "Run status group"):
		return errors.New("this is only a part of fio's text output, without the first lines of a job: import all of it, or " + advice)
	}
	return errors.New("there is no output of fio in it: " + advice)
}

// sameRun reports whether two documents are snapshots of the same jobs.
func (d *document) sameRun(other *document) bool {
	same := reflect.DeepEqual(d.Global, other.Global) && len(d.Jobs) == len(other.Jobs) && len(d.Clients) == len(other.Clients)
	for i := range d.Jobs {
		same = same && d.Jobs[i].Name == other.Jobs[i].Name && reflect.DeepEqual(d.Jobs[i].Options, other.Jobs[i].Options)
	}
	return same
}
