// Package resp parses requests and encodes replies of the Redis serialization protocol, versions 2 and 3
// (https://valkey.io/topics/protocol/). It knows no commands and does no I/O.
//
// Invariant: the memory that Parse uses grows with the input, not with the lengths that the input declares.
//
// Start reading at Parse, then Writer.
package resp

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"strings"
)

// Limits of a request. MaxRequestBytes is far above the size of a record, so that a value that is too large gets an
// error without losing its connection.
const (
	MaxRequestBytes = 32 << 20
	MaxArguments    = 1 << 18
	maxInlineBytes  = 64 << 10
	maxHeaderBytes  = 24 // a type, an int64 and CRLF
)

// ErrIncomplete means that the rest of a request has yet to arrive.
var ErrIncomplete = errors.New("incomplete request")

var (
	errArrayLength = errors.New("invalid multibulk length")
	errBulkLength  = errors.New("invalid bulk length")
	errNoBulk      = errors.New("expected '$'")
	errQuotes      = errors.New("unbalanced quotes in request")
	errLongInline  = errors.New("too big inline request")
	errTooLarge    = errors.New("a request is limited to 32 MiB and 262144 arguments")
)

// Parse appends the arguments of the first request of in to args, and returns the remaining input. The arguments may
// alias in. An empty request has none. After an error other than ErrIncomplete, the input cannot be parsed further.
func Parse(args [][]byte, in []byte) (_ [][]byte, rest []byte, err error) {
	if len(in) == 0 || in[0] != '*' {
		return parseInline(args, in)
	}

	count, rest, err := parseHeader(in, errArrayLength)
	if err != nil {
		return args, in, err
	}
	if count > MaxArguments {
		return args, in, errTooLarge
	}

	for range count {
		if len(rest) > 0 && rest[0] != '$' {
			return args, in, errNoBulk
		}

		var size int64
		size, rest, err = parseHeader(rest, errBulkLength)
		switch {
		case err != nil:
			return args, in, err
		case size < 0:
			return args, in, errBulkLength
		case size > int64(MaxRequestBytes-len(in)+len(rest)): // the bytes parsed so far count towards the limit
			return args, in, errTooLarge
		case size+2 > int64(len(rest)): // CRLF follows the string
			return args, in, ErrIncomplete
		case string(rest[size:size+2]) != "\r\n":
			return args, in, errBulkLength
		}

		args = append(args, rest[:size:size])
		rest = rest[size+2:]
	}
	return args, rest, nil
}

// Arriving returns the position of the argument within which the incomplete request in ends: that of its header, and
// that of its end, which lies beyond in. If in ends elsewhere, both are len(in).
func Arriving(in []byte) (start, end int) {
	_, rest, err := parseHeader(in, errArrayLength)
	for err == nil {
		start = len(in) - len(rest)
		var size int64
		if size, rest, err = parseHeader(rest, errBulkLength); err != nil || size < 0 || size > MaxRequestBytes {
			break
		}
		if end = len(in) - len(rest) + int(size) + len("\r\n"); end > len(in) {
			return start, end
		}
		rest = in[end:]
	}
	return len(in), len(in)
}

// parseHeader parses a line that consists of a type and a number.
func parseHeader(in []byte, errInvalid error) (n int64, rest []byte, err error) {
	for end := 1; end+1 < len(in); end++ {
		if in[end] != '\r' && end < maxHeaderBytes {
			continue
		}
		n, ok := ParseInt(in[1:end])
		if !ok || in[end+1] != '\n' {
			return 0, nil, errInvalid
		}
		return n, in[end+2:], nil
	}
	return 0, nil, ErrIncomplete
}

// ParseInt parses an integer in its canonical form: without a plus sign, spaces or leading zeros.
func ParseInt(b []byte) (n int64, ok bool) {
	digits := b
	negative := len(b) > 0 && b[0] == '-'
	if negative {
		digits = b[1:]
	}

	// An int64 has at most 19 digits, and that many cannot overflow the uint64 below.
	if len(digits) == 0 || len(digits) > 19 || digits[0] == '0' {
		return 0, string(b) == "0"
	}

	var magnitude uint64
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		magnitude = 10*magnitude + uint64(c-'0')
	}

	if negative {
		return -int64(magnitude), magnitude <= -math.MinInt64
	}
	return int64(magnitude), magnitude <= math.MaxInt64
}

const spaces = " \t\r"

// parseInline parses a request as it is typed into a terminal.
func parseInline(args [][]byte, in []byte) (_ [][]byte, rest []byte, err error) {
	line, rest, complete := bytes.Cut(in, []byte("\n"))
	if len(line) > maxInlineBytes {
		return args, in, errLongInline
	}
	if !complete {
		return args, in, ErrIncomplete
	}

	for {
		line = bytes.TrimLeft(line, spaces)
		if len(line) == 0 {
			return args, rest, nil
		}

		var word []byte
		if word, line, err = cutWord(line); err != nil {
			return args, in, err
		}
		args = append(args, word)
	}
}

// cutWord returns the first word of a line, without its quotes and escapes.
func cutWord(line []byte) (word, rest []byte, err error) {
	var quote byte
	for len(line) > 0 {
		c := line[0]
		line = line[1:]
		switch {
		case quote == 0 && strings.IndexByte(spaces, c) >= 0:
			return word, line, nil
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
			continue
		case quote != 0 && c == quote:
			quote = 0
			continue
		case c == '\\' && len(line) > 0 && quote != 0 && (quote == '"' || line[0] == quote):
			c, line = unescape(line)
		}
		word = append(word, c)
	}

	if quote != 0 {
		return nil, nil, errQuotes
	}
	return word, nil, nil
}

// unescape decodes the text after a backslash.
func unescape(b []byte) (c byte, rest []byte) {
	if b[0] == 'x' && len(b) >= 3 {
		if n, err := strconv.ParseUint(string(b[1:3]), 16, 8); err == nil {
			return byte(n), b[3:]
		}
	}
	if i := strings.IndexByte("nrtba", b[0]); i >= 0 {
		return "\n\r\t\b\a"[i], b[1:]
	}
	return b[0], b[1:]
}
