package resp

import (
	"strconv"
	"strings"
)

// Error is the text of an error reply. It starts with a code, such as ERR. The empty Error means success.
type Error string

// Writer appends replies to Buf.
type Writer struct {
	Buf   []byte
	RESP3 bool
}

func (w *Writer) header(kind byte, n int64) {
	w.Buf = append(strconv.AppendInt(append(w.Buf, kind), n, 10), "\r\n"...)
}

func (w *Writer) line(kind byte, text string) {
	w.Buf = append(append(append(w.Buf, kind), text...), "\r\n"...)
}

// Status appends a simple string, which must not contain a line break.
func (w *Writer) Status(text string) { w.line('+', text) }

// OK appends the status OK.
func (w *Writer) OK() { w.Status("OK") }

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// OneLine replaces line breaks with spaces.
func OneLine(text string) string { return lineBreaks.Replace(text) }

// Error appends an error. It may quote a client, so line breaks become spaces.
func (w *Writer) Error(e Error) { w.line('-', OneLine(string(e))) }

// Int appends an integer.
func (w *Writer) Int(n int64) { w.header(':', n) }

// Flag appends the integer 1 or 0.
func (w *Writer) Flag(set bool) {
	if set {
		w.Int(1)
	} else {
		w.Int(0)
	}
}

// Bulk appends a bulk string.
func (w *Writer) Bulk(b []byte) {
	w.header('$', int64(len(b)))
	w.Buf = append(append(w.Buf, b...), "\r\n"...)
}

// BulkOrNull appends b if it exists, and otherwise a null.
func (w *Writer) BulkOrNull(b []byte, exists bool) {
	if exists {
		w.Bulk(b)
	} else {
		w.Null()
	}
}

// Null appends the reply for a missing value.
func (w *Writer) Null() {
	if w.RESP3 {
		w.line('_', "")
	} else {
		w.header('$', -1)
	}
}

// Text appends a report, which a client shows without quoting.
func (w *Writer) Text(text string) {
	start := len(w.Buf)
	if w.RESP3 {
		w.Bulk([]byte("txt:" + text))
		w.Buf[start] = '=' // a verbatim string is framed like a bulk string, with another type byte
	} else {
		w.Bulk([]byte(text))
	}
}

// Array begins an array of n elements.
func (w *Writer) Array(n int) { w.header('*', int64(n)) }

// Map begins a map of n pairs.
func (w *Writer) Map(n int) {
	if w.RESP3 {
		w.header('%', int64(n))
	} else {
		w.Array(2 * n)
	}
}

// The composite values that Writer.Value accepts.
type (
	List  []any
	Pairs []any // keys and values alternate
	Flags []string
)

// Value appends nil, an int, a string or a composite value.
func (w *Writer) Value(v any) {
	var elements []any
	switch v := v.(type) {
	case nil:
		w.Null()
	case int:
		w.Int(int64(v))
	case string:
		w.Bulk([]byte(v))
	case List:
		w.Array(len(v))
		elements = v
	case Pairs:
		w.Map(len(v) / 2)
		elements = v
	case Flags:
		w.Array(len(v))
		for _, flag := range v {
			w.Status(flag)
		}
	default:
		panic("resp: a value has no encoding")
	}

	for _, e := range elements {
		w.Value(e)
	}
}
