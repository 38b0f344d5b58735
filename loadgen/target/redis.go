package target

import (
	"bufio"
	"errors"
	"fmt"
	"time"
)

func refuseRedis(k Kind) error {
	if k == Scan {
		return errors.New("redis does not support range scans; SCAN only iterates over the whole key space")
	}
	return nil
}

// redis is the codec of one connection.
type redis struct {
	cfg StreamConfig
	// singly sends a batch as single commands in one write: the records of a
	// cluster's node are in many slots, which MGET and MSET may not mix.
	singly bool
	asked  bool    // the last request that was encoded is ASKING; only encode uses it
	fields []Field // of the last reply; only decode uses it
}

const askingCommand = "*1\r\n$6\r\nASKING\r\n"

func appendArray(b []byte, n int) []byte {
	return append(appendUint(append(b, '*'), uint64(n)), '\r', '\n')
}

func appendBulkHead(b []byte, n int) []byte {
	return append(appendUint(append(b, '$'), uint64(n)), '\r', '\n')
}

func (c *redis) appendKey(b []byte, key uint64, kind Kind) []byte {
	var room [96]byte
	return appendBulk(b, c.cfg.KeySpace.appendName(room[:0], key, kind))
}

func appendBulk(b []byte, v []byte) []byte {
	return append(append(appendBulkHead(b, len(v)), v...), '\r', '\n')
}

// encode implements codec.
func (c *redis) encode(b []byte, op *Op) []byte {
	asked := c.asked
	c.asked = op.Kind == asking
	switch op.Kind {
	case Read, ReadCounter:
		b = c.appendKey(append(b, "*2\r\n$3\r\nGET\r\n"...), op.Key, op.Kind)
	case Write:
		b = c.appendSet(b, op, op.Key, op.Value)
	case WriteCounter:
		b = c.appendSet(b, op, op.Key, counterStart)
	case ReadHash, WriteHash, ReadFields, WriteFields, DeleteFields, IncrementField:
		b = c.encodeHash(b, op, asked)
	case Delete, DeleteCounter:
		b = c.appendKey(append(b, "*2\r\n$3\r\nDEL\r\n"...), op.Key, op.Kind)
	case Operate:
		b = c.appendKey(append(b, "*2\r\n$4\r\nINCR\r\n"...), op.Key, op.Kind)
	case Touch, TouchCounter:
		b = c.appendTouch(b, op)
	case asking:
		b = append(b, askingCommand...)
	case BatchRead:
		if c.singly {
			for _, k := range op.Keys {
				b = c.appendKey(append(b, "*2\r\n$3\r\nGET\r\n"...), k, op.Kind)
			}
			break
		}
		b = append(appendArray(b, 1+len(op.Keys)), "$4\r\nMGET\r\n"...)
		for _, k := range op.Keys {
			b = c.appendKey(b, k, op.Kind)
		}
	case BatchWrite:
		if op.TTL > 0 || c.singly { // MSET cannot give a time to live
			for i, k := range op.Keys {
				b = c.appendSet(b, op, k, op.Values[i])
			}
			break
		}
		b = append(appendArray(b, 1+2*len(op.Keys)), "$4\r\nMSET\r\n"...)
		for i, k := range op.Keys {
			b = appendBulk(c.appendKey(b, k, op.Kind), op.Values[i])
		}
	}
	return b
}

// appendSet appends a SET with the TTL of op.
func (c *redis) appendSet(b []byte, op *Op, key uint64, value []byte) []byte {
	words := 3
	if op.KeepTTL {
		words = 4
	} else if op.TTL > 0 {
		words = 5
	}
	b = append(appendArray(b, words), "$3\r\nSET\r\n"...)
	b = appendBulk(c.appendKey(b, key, op.Kind), value)
	switch words {
	case 4:
		b = append(b, "$7\r\nKEEPTTL\r\n"...)
	case 5:
		b = appendMillis(append(b, "$2\r\nPX\r\n"...), op.TTL)
	}
	return b
}

// appendMillis appends a duration as a bulk string of milliseconds.
func appendMillis(b []byte, d time.Duration) []byte {
	var digits [20]byte
	return appendBulk(b, appendUint(digits[:0], uint64(max(d.Milliseconds(), 1))))
}

// decode implements codec.
func (c *redis) decode(in *bufio.Reader, kind Kind, n int, buf []byte, r *Result, item func(*Result)) ([]byte, error) {
	r.Outcome = OK
	switch {
	case kind == ReadHash || kind == ReadFields:
		return c.decodeFields(in, kind, buf, r)
	case kind == hashExpiring:
		return c.decodeHashExpiring(in, buf, r)
	case kind == BatchRead && !c.singly:
		return c.decodeArray(in, n, buf, r, item)
	case kind == batchExpiring, c.singly && (kind == BatchRead || kind == BatchWrite):
		for i := range n {
			one := Result{Token: r.Token, More: true, Item: i}
			var err error
			if buf, err = c.one(in, Write, buf, &one); err != nil {
				return buf, err
			}
			if one.Outcome == Failed {
				r.Outcome, r.Err = Failed, one.Err
			}
			item(&one)
		}
		return buf, nil
	}
	return c.one(in, kind, buf, r)
}

// one reads a reply that is no array.
func (c *redis) one(in *bufio.Reader, kind Kind, buf []byte, r *Result) ([]byte, error) {
	line, err := readLine(in)
	if err != nil {
		return buf, err
	}
	if len(line) == 0 {
		return buf, errors.New("redis: an empty reply")
	}
	r.Outcome = OK
	switch line[0] {
	case '-':
		r.Outcome, r.Err = Failed, redisError(line[1:])
	case '+':
	case ':':
		if kind == Operate {
			n, _ := parseUint(line[1:])
			r.Count = int64(n)
		} else if string(line) == ":0" && (kind == Delete || kind == DeleteCounter || kind == DeleteFields || kind == Touch || kind == TouchCounter) {
			r.Outcome = NotFound
		}
	case '$':
		if string(line) == "$-1" {
			r.Outcome = NotFound
			return buf, nil
		}
		size, ok := parseUint(line[1:])
		if !ok {
			return buf, fmt.Errorf("redis: invalid value length %.40q", line[1:])
		}
		if buf, err = readValue(in, size, buf); err != nil {
			return buf, err
		}
		r.Value = buf
	default:
		return buf, fmt.Errorf("redis: unexpected reply starting with %.40q", line)
	}
	return buf, nil
}

// decodeArray reads the n values of an MGET.
func (c *redis) decodeArray(in *bufio.Reader, n int, buf []byte, r *Result, item func(*Result)) ([]byte, error) {
	line, err := readLine(in)
	if err != nil {
		return buf, err
	}
	if len(line) > 0 && line[0] == '-' {
		r.Outcome, r.Err = Failed, redisError(line[1:])
		return buf, nil
	}
	if got, ok := parseUint(line[min(1, len(line)):]); !ok || got != n || line[0] != '*' {
		return buf, fmt.Errorf("redis: got %.40q instead of an array of %d", line, n)
	}
	for i := range n {
		one := Result{Token: r.Token, More: true, Item: i}
		if buf, err = c.one(in, Read, buf, &one); err != nil {
			return buf, err
		}
		item(&one)
	}
	return buf, nil
}

func cutByte(b []byte, sep byte) (before, after []byte, found bool) {
	for i, c := range b {
		if c == sep {
			return b[:i], b[i+1:], true
		}
	}
	return b, nil, false
}
