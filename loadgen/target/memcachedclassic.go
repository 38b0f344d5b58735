package target

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strings"
)

// memcachedClassic is the codec of one connection that speaks the classic text
// commands, which every memcached since 1.4 has. A batch is as many single
// commands in one write; operate makes a counter beside the record unless there
// is one, and adds to it.
type memcachedClassic struct {
	login memcachedLogin
	proxy bool // see Stream
}

// hello asks for a sign of life.
func (c memcachedClassic) hello(rw *bufio.ReadWriter) error {
	if err := c.login.token(rw); err != nil || c.proxy {
		return err
	}
	line, err := memcachedAsk(rw, "version\r\n")
	if err == nil && !strings.HasPrefix(line, "VERSION ") {
		err = fmt.Errorf("not a memcached server: its response to version is %.40q", line)
	}
	return err
}

// encode implements codec.
func (c memcachedClassic) encode(b []byte, op *Op) []byte {
	names := c.login.cfg.KeySpace
	switch op.Kind {
	case Read, ReadCounter:
		b = append(names.appendName(append(b, "get "...), op.Key, op.Kind), '\r', '\n')
	case Write:
		b = appendClassicSet(b, names, op, op.Key, op.Value)
	case WriteCounter:
		b = appendClassicSet(b, names, op, op.Key, counterStart)
	case Delete, DeleteCounter:
		b = append(names.appendName(append(b, "delete "...), op.Key, op.Kind), '\r', '\n')
	case Operate:
		b = append(names.appendName(append(b, "add "...), op.Key, op.Kind), " 0 0 1\r\n0\r\n"...)
		b = append(names.appendName(append(b, "incr "...), op.Key, op.Kind), " 1\r\n"...)
	case Touch, TouchCounter:
		b = appendExpiry(append(names.appendName(append(b, "touch "...), op.Key, op.Kind), ' '), op.TTL)
		b = append(b, '\r', '\n')
	case BatchRead:
		for _, k := range op.Keys {
			b = append(names.appendName(append(b, "get "...), k, op.Kind), '\r', '\n')
		}
	case BatchWrite:
		for i, k := range op.Keys {
			b = appendClassicSet(b, names, op, k, op.Values[i])
		}
	}
	return b
}

// first implements cutter.
func (memcachedClassic) first(buf []byte) int {
	if bytes.HasPrefix(buf, []byte("add ")) { // and its incr, which is answered with it
		n := firstLine(buf, "add ", 4)
		return n + firstLine(buf[min(n, len(buf)):], "set ", 4)
	}
	return firstLine(buf, "set ", 4)
}

func appendClassicSet(b []byte, names KeySpace, op *Op, key uint64, value []byte) []byte {
	b = appendExpiry(append(names.appendName(append(b, "set "...), key, op.Kind), " 0 "...), op.TTL)
	b = appendUint(append(b, ' '), uint64(len(value)))
	return append(append(append(b, '\r', '\n'), value...), '\r', '\n')
}

// decode implements codec.
func (c memcachedClassic) decode(in *bufio.Reader, kind Kind, n int, buf []byte, r *Result, item func(*Result)) ([]byte, error) {
	return eachReply(kind, n, buf, r, item, func(buf []byte, r *Result) ([]byte, error) {
		if kind == Operate { // the answer to add, which says nothing unless it is an error
			if buf, err := c.one(in, buf, r); err != nil || r.Outcome == Failed && r.Err != errNotStored {
				_, _ = readLine(in)
				return buf, err
			}
			r.Err = nil
		}
		return c.one(in, buf, r)
	})
}

var errNotStored = errors.New("memcached: NOT_STORED")

// one reads one reply.
func (memcachedClassic) one(in *bufio.Reader, buf []byte, r *Result) ([]byte, error) {
	line, err := readLine(in)
	if err != nil {
		return buf, err
	}
	head, rest, _ := cutByte(line, ' ')
	switch word := string(head); word {
	case "STORED", "DELETED", "TOUCHED":
		r.Outcome = OK
	case "END", "NOT_FOUND":
		r.Outcome = NotFound
	case "NOT_STORED":
		r.Outcome, r.Err = Failed, errNotStored
	case "VALUE": // key flags length
		_, rest, _ = cutByte(rest, ' ')
		_, digits, _ := cutByte(rest, ' ')
		digits, _, _ = cutByte(digits, ' ')
		if buf, err = readSized(in, digits, buf, r); err != nil {
			return buf, err
		}
		if line, err = readLine(in); err == nil && string(line) != "END" {
			err = fmt.Errorf("memcached: %.40q where END was due", line)
		}
		return buf, err
	case "SERVER_ERROR", "CLIENT_ERROR", "ERROR":
		r.Outcome, r.Err = Failed, memcachedError(line)
	default:
		n, number := parseUint(head)
		if !number || len(rest) > 0 && len(strings.TrimSpace(string(rest))) > 0 {
			return buf, fmt.Errorf("memcached: unexpected reply starting with %.40q", line)
		}
		r.Outcome, r.Count = OK, int64(n) // of incr
	}
	return buf, nil
}
