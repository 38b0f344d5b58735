// Package text reads user-supplied text from files and standard input. It enforces a size
// limit, and converts the encodings and line endings of editors, spreadsheets and shells to
// UTF-8 with line feeds. It is not used for binary files or for files that the programs write
// for themselves.
//
// A file that is not Unicode is read as Windows-1252, with a warning. Binary files and mixed encodings
// are rejected with the reason.
//
// Start reading at Read, then Decode.
package text

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// Stdin is the path that means standard input.
const Stdin = "-"

// Error describes a text that cannot be read.
type Error struct {
	File string // empty if the caller must supply it
	Line int    // starts at 1; zero if unknown
	Text string // what was found, and what to do
}

// Error returns "file:line: text", without the parts that are unknown.
func (e *Error) Error() string {
	place := e.File
	switch {
	case e.Line > 0 && e.File == "":
		place = fmt.Sprintf("line %d", e.Line)
	case e.Line > 0:
		place = fmt.Sprintf("%s:%d", e.File, e.Line)
	}
	return strings.TrimPrefix(place+": "+e.Text, ": ")
}

// DisplayName returns the name of path for error messages: the path itself, or "standard input".
func DisplayName(path string) string {
	if path == Stdin {
		return "standard input"
	}
	return path
}

// Read returns the decoded text of the file at path, or of standard input when path is "-". It reads at
// most limit bytes and rejects a longer file. Errors begin with the file's name; the error for a
// missing file wraps fs.ErrNotExist.
//
// The bytes of a file do not show its code page, so Read warns on standard error when it assumes one. No caller can
// then misread a file silently.
func Read(path string, limit int64) ([]byte, error) {
	return readDecoded(path, limit, func(raw []byte) ([]byte, error) {
		b, err := Decode(raw)
		if err == nil && !isUnicode(raw) {
			fmt.Fprintf(os.Stderr, "warning: %v\n", &Error{File: DisplayName(path), Line: errorAt(raw, firstInvalidOffset(raw), "").Line,
				Text: "this is not UTF-8, so it is read as Windows-1252; if it has another code page, save it as UTF-8"})
		}
		return b, err
	})
}

// ReadVerbatim is like Read, for a file whose bytes are data. It decodes the file only if it has a byte-order mark.
func ReadVerbatim(path string, limit int64) ([]byte, error) {
	return readDecoded(path, limit, func(b []byte) ([]byte, error) {
		b, _, err := applySignature(b)
		return b, err
	})
}

func readDecoded(path string, limit int64, decode func([]byte) ([]byte, error)) ([]byte, error) {
	b, err := readRaw(path, limit)
	if err != nil {
		return nil, err
	}
	b, err = decode(b)
	if at := (*Error)(nil); errors.As(err, &at) {
		at.File = DisplayName(path)
	}
	return b, err
}

func readRaw(path string, limit int64) ([]byte, error) {
	var from io.Reader
	if path == Stdin {
		from = os.Stdin
	} else {
		f, err := os.Open(path)
		if err != nil {
			return nil, withFileName(path, err)
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > limit {
			return nil, tooLongError(path, limit)
		}
		from = f
	}

	// A pipe has no size, so one byte more than the limit is read to detect an excess.
	b, err := io.ReadAll(io.LimitReader(from, limit+1))
	if err != nil {
		return nil, withFileName(path, err)
	}
	if int64(len(b)) > limit {
		return nil, tooLongError(path, limit)
	}
	return b, nil
}

func tooLongError(path string, limit int64) error {
	return &Error{File: DisplayName(path), Text: fmt.Sprintf("more than %s, the limit for this kind of file", formatSize(limit))}
}

// withFileName prefixes a system error with the file's name, and drops the name of the system call.
func withFileName(path string, err error) error {
	if at := (*fs.PathError)(nil); errors.As(err, &at) {
		err = at.Err
	}
	return fmt.Errorf("%s: %w", DisplayName(path), err)
}

func formatSize(n int64) string {
	switch {
	case n >= 1<<20 && n%(1<<20) == 0:
		return fmt.Sprintf("%d MiB", n>>20)
	case n >= 1<<10 && n%(1<<10) == 0:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d bytes", n)
}

// maxQuotedChars is the maximum number of characters of user input that an error repeats.
const maxQuotedChars = 80

// Quote quotes user input for an error message, and truncates it if it is long.
func Quote(s string) string {
	if len(s) <= maxQuotedChars {
		return strconv.Quote(s)
	}
	n := 0
	for i := range s {
		n++
		if n > maxQuotedChars {
			return fmt.Sprintf("%q… (%d bytes)", s[:i], len(s))
		}
	}
	return strconv.Quote(s)
}

// quotedPattern matches a quotation as %q writes it.
var quotedPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// ShortenQuotes shortens long quotations in the message of an error, so that an error never repeats a whole
// file that consists of one long line.
func ShortenQuotes(message string) string {
	return quotedPattern.ReplaceAllStringFunc(message, func(q string) string {
		if len(q) <= 2+maxQuotedChars {
			return q
		}
		whole, err := strconv.Unquote(q)
		if err != nil {
			whole = strings.Trim(q, `"`)
		}
		return Quote(whole)
	})
}

// FileStems returns the names, without the extension, of the embedded files that match a pattern such as "*.yaml".
// They are in the order of the file names.
func FileStems(files embed.FS, pattern string) []string {
	names, _ := fs.Glob(files, pattern) // fails only for a malformed pattern
	for i, name := range names {
		names[i] = strings.TrimSuffix(path.Base(name), path.Ext(name))
	}
	return names
}

// WriteJSON writes v to a file as JSON, indented by one space for each level.
func WriteJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}

// Truncate returns s if it has at most maxLen bytes, and otherwise as much of its start as fits before "...".
func Truncate(s string, maxLen int) string {
	if len(s) <= maxLen {
		return s
	}
	return strings.ToValidUTF8(s[:maxLen-3], "") + "..."
}

// unsafeInFileName matches the characters that FileName replaces.
var unsafeInFileName = regexp.MustCompile(`^\.|[^\pL\pN.-]`)

// FileName turns a name that a user has chosen into one element of a path, which cannot lead out of its folder.
func FileName(name string) string {
	const maxLen = 200 // leaves space for a suffix within the 255 bytes of most file systems
	return unsafeInFileName.ReplaceAllString(name[:min(len(name), maxLen)], "_")
}
