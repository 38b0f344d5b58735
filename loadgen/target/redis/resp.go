package redis

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	"headroom/loadgen/internal/stream"
)

// These limit the reply to an administrative command. maxReplyItems is enough for the slot map of 1,000 nodes with
// replicas.
const (
	maxReplyDepth   = 16 // the reply to COMMAND INFO has 9 levels
	maxReplyItems   = 100_000
	maxReplyTextLen = 16 << 20
)

// ReplyLimits bounds the memory of one reply.
type ReplyLimits struct {
	Items     int // more elements are an error
	TextBytes int // bulk strings beyond this total are discarded, and may have any size; Reply.Sizes still reports them
}

// respReply is the reply to an administrative command. Operations have their own decoder.
type respReply struct {
	text     string // the value of a string or a number
	size     int    // length of a bulk string, even if its text was discarded; -1 for other replies
	elements []respReply
	err      error // the server's error reply
}

// fields returns the contents of a reply that lists keys and values alternately.
func (r respReply) fields() map[string]string {
	m := map[string]string{}
	for pair := range slices.Chunk(r.elements, 2) {
		m[pair[0].text] = pair[len(pair)-1].text
	}
	return m
}

// query sends a command and reads its reply.
func query(rw *bufio.ReadWriter, words ...string) (r respReply, err error) {
	if _, err := rw.Write(appendCommand(nil, words)); err != nil {
		return r, err
	}
	if err := rw.Flush(); err != nil {
		return r, err
	}
	return readReply(rw.Reader, maxReplyDepth, &ReplyLimits{Items: maxReplyItems, TextBytes: math.MaxInt})
}

func appendCommand(b []byte, words []string) []byte {
	b = appendArray(b, len(words))
	for _, w := range words {
		b = stream.AppendBulk(b, w)
	}
	return b
}

// nilHeader is the nil of RESP2. Callers of readHeader must not change it.
var nilHeader = []byte("$-1")

// peekType returns the first byte of the next value, without consuming it. It first discards the pushes and attributes of
// RESP3. A server may send a push before any reply, and an attribute before any value.
func peekType(in *bufio.Reader) (byte, error) {
	// An aggregate adds its elements to the number of values that are left to discard, so nesting needs no recursion.
	for left := 0; ; {
		next, err := in.Peek(1)
		if err != nil {
			return 0, err
		}
		kind := next[0]
		if kind != '>' && kind != '|' {
			if left == 0 {
				return kind, nil
			}
			left--
		}

		line, err := stream.ReadLine(in)
		if err != nil {
			return 0, err
		}
		n, isLength := stream.ParseUint(line[min(1, len(line)):])
		switch {
		case !isLength || n > math.MaxInt32:
		case kind == '>' || kind == '*' || kind == '~':
			left += n
		case kind == '|' || kind == '%':
			left += 2 * n
		case kind == '$' || kind == '=' || kind == '!':
			if _, err := in.Discard(n + 2); err != nil { // the string and its CRLF
				return 0, err
			}
		}
	}
}

// readHeader reads the first line of a value, which is never empty, and translates a type of RESP3 to its equivalent in RESP2.
func readHeader(in *bufio.Reader) ([]byte, error) {
	if _, err := peekType(in); err != nil {
		return nil, err
	}
	line, err := stream.ReadLine(in)
	if err != nil || len(line) == 0 {
		return nil, cmp.Or(err, errors.New("not a Redis server: it responds with an empty line"))
	}

	switch line[0] {
	case '_':
		return nilHeader, nil
	case ',', '(', '#': // a double, a big number or a boolean
		line[0] = '+'
	case '=': // a verbatim string
		line[0] = '$'
	case '!': // an error with a length
		if n, ok := stream.ParseUint(line[1:]); ok {
			text, err := stream.ReadValue(in, n, nil)
			return append([]byte("-"), text...), err
		}
	case '~': // a set
		line[0] = '*'
	case '%': // a map, whose length counts pairs
		if pairs, ok := stream.ParseUint(line[1:]); ok {
			return strconv.AppendInt([]byte("*"), 2*int64(pairs), 10), nil
		}
	}
	return line, nil
}

// readReply reads one reply with at most depth levels of nesting, and subtracts its size from budget.
func readReply(in *bufio.Reader, depth int, budget *ReplyLimits) (r respReply, err error) {
	r.size = -1
	next, _ := peekType(in) // readHeader reports a read error
	isVerbatim := next == '='
	line, err := readHeader(in)
	if err != nil {
		return r, err
	}

	budget.Items--
	if budget.Items < 0 || depth == 0 {
		return r, fmt.Errorf("not a Redis server: its reply begins with %.40q", line)
	}

	kind, rest := line[0], string(line[1:])
	n, isLength := stream.ParseUint(line[1:])
	isString := kind == '$' && isLength
	isArray := kind == '*' && isLength
	switch {
	case kind == '+' || kind == ':':
		r.text = rest
	case kind == '-':
		r.err = parseError([]byte(rest))
	case kind != '$' && kind != '*':
		err = fmt.Errorf("not a Redis server: it responds with %.40q", line)
	case rest == "-1": // nil

	case isString && n > budget.TextBytes && n <= math.MaxInt32: // only its size is kept
		r.size = n
		_, err = in.Discard(n + 2) // the string and its CRLF

	case isString && n <= maxReplyTextLen:
		budget.TextBytes -= n
		text := make([]byte, n+2)
		_, err = io.ReadFull(in, text)
		r.text, r.size = string(text[:n]), n
		if isVerbatim { // three letters name the format
			r.text = r.text[min(len("txt:"), len(r.text)):]
		}

	case isArray && n <= min(budget.Items, maxReplyTextLen):
		for range n {
			element, err := readReply(in, depth-1, budget)
			if err != nil {
				return r, err
			}
			r.elements = append(r.elements, element)
		}

	default:
		err = fmt.Errorf("redis: invalid reply length %.40q", rest)
	}
	return r, err
}
