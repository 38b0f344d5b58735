package text

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// byteOrderMarks lists UTF-32 before UTF-16, because the mark of UTF-32LE begins with that of UTF-16LE.
var byteOrderMarks = []struct {
	mark string
	of   encoding.Encoding // nil for UTF-8
}{
	{"\xef\xbb\xbf", nil},
	{"\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"\xff\xfe", utf16LE},
	{"\xfe\xff", utf16BE},
}

var (
	utf16LE = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	utf16BE = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
)

// binarySignatures lists the signatures of files that users mistake for text.
var binarySignatures = []struct{ begin, what string }{
	{"PK\x03\x04", "a spreadsheet or ZIP archive; save the sheet as CSV, or unpack the archive"},
	{"\xd0\xcf\x11\xe0", "an old Office document; save it as CSV or plain text"},
	{"\x1f\x8b", "compressed with gzip; unpack it first"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd; unpack it first"},
	{"%PDF-", "a PDF document; save its text as a plain file"},
	{"{\\rtf", "a document in Rich Text Format; save it as plain text"},
}

// Decode returns b as UTF-8 without a byte-order mark, with "\n" at the end of
// lines and plain spaces for no-break ones. It takes UTF-8, UTF-16 and UTF-32
// with a mark, UTF-8 and UTF-16 without, and Windows-1252. An error is an
// *Error without File. The result may share memory with b.
func Decode(b []byte) ([]byte, error) {
	b, err := toUTF8(b)
	if err != nil {
		return nil, err
	}
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return nil, errorAt(b, i, "NUL byte: the file is binary, or mixes two encodings (PowerShell's >> does that); save it as UTF-8")
	}
	return normalizeWhitespace(b), nil
}

// applySignature rejects the binary files that users mistake for text, and decodes a file with a byte-order mark. It
// returns any other file as it is.
func applySignature(b []byte) (_ []byte, hasMark bool, err error) {
	for _, o := range binarySignatures {
		if bytes.HasPrefix(b, []byte(o.begin)) {
			return nil, false, &Error{Text: "this is not a text file: it is " + o.what}
		}
	}

	for _, m := range byteOrderMarks {
		rest, ok := bytes.CutPrefix(b, []byte(m.mark))
		switch {
		case !ok:
		case m.of != nil:
			b, err = decodeUTF16Or32(rest, m.of)
			return b, true, err
		case !utf8.Valid(rest):
			i := firstInvalidOffset(rest)
			return nil, true, errorAt(rest, i,
				fmt.Sprintf(
					"byte 0x%02X is not valid UTF-8, although the file has a UTF-8 byte-order mark; save it as UTF-8 again", rest[i]))
		default:
			return rest, true, nil
		}
	}
	return b, false, nil
}

func toUTF8(b []byte) ([]byte, error) {
	if decoded, hasMark, err := applySignature(b); hasMark || err != nil {
		return decoded, err
	}
	if e := detectUTF16(b); e != nil {
		return decodeUTF16Or32(b, e)
	}
	if utf8.Valid(b) {
		return b, nil
	}
	return decodeWindows1252(b)
}

// isUnicode reports whether toUTF8 decodes b without assuming a code page.
func isUnicode(b []byte) bool {
	if utf8.Valid(b) || detectUTF16(b) != nil {
		return true
	}
	_, hasMark, _ := applySignature(b)
	return hasMark
}

// detectUTF16 recognizes UTF-16 without a byte-order mark by its first character. Every supported format starts with
// an ASCII character, of which only the high byte is zero.
func detectUTF16(b []byte) encoding.Encoding {
	switch {
	case len(b) < 2 || (b[0] == 0) == (b[1] == 0):
		return nil
	case b[1] == 0:
		return utf16LE
	}
	return utf16BE
}

func decodeUTF16Or32(b []byte, e encoding.Encoding) ([]byte, error) {
	out, err := e.NewDecoder().Bytes(b)
	if err != nil {
		return nil, &Error{Text: fmt.Sprintf("the file is invalid UTF-16 or UTF-32 (%v); save it as UTF-8", err)}
	}
	// The decoders write U+FFFD for an incomplete character. U+0A0D is unassigned: it is the "\r\n" of 8-bit text
	// that was appended to UTF-16.
	if i := bytes.IndexAny(out, "\ufffd\u0a0d"); i >= 0 {
		return nil, errorAt(out, i, "the file begins as UTF-16 or UTF-32 and continues in another encoding; save it as UTF-8")
	}
	return out, nil
}

// decodeWindows1252 decodes b, which is not valid UTF-8, as Windows-1252, a superset of Latin-1.
func decodeWindows1252(b []byte) ([]byte, error) {
	isMultibyte := func(r rune) bool { return r >= utf8.RuneSelf && r != utf8.RuneError }
	if bytes.ContainsFunc(b, isMultibyte) {
		i := firstInvalidOffset(b)
		return nil, errorAt(b, i, fmt.Sprintf("byte 0x%02X is not valid UTF-8, unlike the rest of the file; save the file as UTF-8", b[i]))
	}
	return charmap.Windows1252.NewDecoder().Bytes(b)
}

// firstInvalidOffset returns the offset of the first byte that is not valid UTF-8.
func firstInvalidOffset(b []byte) int {
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n == 1 {
			return i
		}
		i += n
	}
	return len(b)
}

func errorAt(b []byte, at int, text string) *Error {
	lines := bytes.Count(b[:at], []byte("\n"))
	if lines == 0 { // the lines may end in "\r" alone
		lines = bytes.Count(b[:at], []byte("\r"))
	}
	return &Error{Line: 1 + lines, Text: text}
}

// whitespaceReplacements lists pairs of a sequence that editors and web pages produce and its plain replacement: line
// endings, no-break spaces and zero-width characters.
var (
	whitespaceReplacements = []string{"\r\r\n", "\n", "\r\n", "\n", "\r", "\n",
		"\u00a0", " ", "\u2007", " ", "\u202f", " ", "\u2009", " ", "\u200b", "", "\u2060", "", "\ufeff", ""}
	whitespaceReplacer = strings.NewReplacer(whitespaceReplacements...)
)

// normalizeWhitespace applies whitespaceReplacements. It copies b only if one of them applies.
func normalizeWhitespace(b []byte) []byte {
	for i := 0; i < len(whitespaceReplacements); i += 2 {
		if bytes.Contains(b, []byte(whitespaceReplacements[i])) {
			return []byte(whitespaceReplacer.Replace(string(b)))
		}
	}
	return b
}
