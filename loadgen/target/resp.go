package target

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
)

// errHungUp is what a server does that wants TLS and is asked without.
var errHungUp = errors.New("the server closed the connection at the first request; it may require TLS (--target-tls)")

// Limits of an answer to a question; items are those of the slots of 1,000 nodes
// with replicas.
const (
	respDepth = 16 // what COMMAND INFO says of a command has 9
	respItems = 100_000
	respText  = 16 << 20
)

// respReply is a reply of a few questions; operations have their own decoder.
type respReply struct {
	text string // of a string or a number
	size int    // of a bulk string, even if its text was discarded; -1 for other replies
	list []respReply
	err  error // what the server refused
}

// field returns the value of a key in a reply that lists keys and values alternately.
func (r *respReply) field(key string) string {
	for i := 0; i+1 < len(r.list); i += 2 {
		if r.list[i].text == key {
			return r.list[i+1].text
		}
	}
	return ""
}

// redisAsk sends a command and reads its reply.
func redisAsk(rw *bufio.ReadWriter, words ...string) (r respReply, err error) {
	if _, err := rw.Write(appendCommand(nil, words)); err != nil {
		return r, err
	}
	if err := rw.Flush(); err != nil {
		return r, err
	}
	room := respItems
	return readResp(rw.Reader, respDepth, &room)
}

func appendCommand(b []byte, words []string) []byte {
	b = appendArray(b, len(words))
	for _, w := range words {
		b = append(append(appendBulkHead(b, len(w)), w...), '\r', '\n')
	}
	return b
}

// readResp reads one reply of at most depth levels and room items.
func readResp(in *bufio.Reader, depth int, room *int) (r respReply, err error) {
	return readRespText(in, depth, room, true)
}

// readRespText is readResp. Unless keep is set it discards bulk strings, which may then have any size.
func readRespText(in *bufio.Reader, depth int, room *int, keep bool) (r respReply, err error) {
	r.size = -1
	line, err := readLine(in)
	if err != nil {
		return r, err
	}
	if *room--; *room < 0 || depth == 0 || len(line) == 0 {
		return r, fmt.Errorf("not a Redis server: its reply begins with %.40q", line)
	}
	rest := string(line[1:])
	switch line[0] {
	case '+', ':':
		r.text = rest
	case '-':
		r.err = redisError([]byte(rest))
	case '$', '*':
		if rest == "-1" {
			return r, nil
		}
		n, ok := parseUint(line[1:])
		if ok && !keep && line[0] == '$' && n <= math.MaxInt32 {
			r.size = int(n)
			_, err = in.Discard(r.size + 2)
			return r, err
		}
		if !ok || n > respText || line[0] == '*' && n > respItems {
			return r, fmt.Errorf("redis: invalid reply length %.40q", rest)
		}
		if line[0] == '$' {
			text := make([]byte, n+2)
			_, err = io.ReadFull(in, text)
			r.text, r.size = string(text[:n]), int(n)
			return r, err
		}
		for range n {
			one, err := readRespText(in, depth-1, room, keep)
			if err != nil {
				return r, err
			}
			r.list = append(r.list, one)
		}
	default:
		return r, fmt.Errorf("not a Redis server: it responds with %.40q", line)
	}
	return r, nil
}

// redisEvicted reads how many keys were evicted since the server's start.
func redisEvicted(rw *bufio.ReadWriter) (int64, error) {
	r, err := redisAsk(rw, "INFO", "stats")
	if err = errors.Join(err, r.err); err != nil {
		return 0, err
	}
	for line := range strings.Lines(r.text) {
		if n, ok := strings.CutPrefix(strings.TrimSpace(line), "evicted_keys:"); ok {
			return strconv.ParseInt(n, 10, 64)
		}
	}
	return 0, errors.New("redis: INFO does not report evicted_keys")
}
