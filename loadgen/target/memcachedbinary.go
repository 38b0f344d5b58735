package target

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
)

// Numbers of memcached's binary protocol.
const (
	binaryRequest, binaryResponse = 0x80, 0x81
	binaryHead                    = 24

	binaryGet, binarySet, binaryDelete, binaryIncr = 0x00, 0x01, 0x04, 0x05
	binaryStat, binaryTouch, binaryAuth            = 0x10, 0x1c, 0x21

	binaryOK, binaryMissing, binaryLarge = 0x00, 0x01, 0x03
	binaryUnauthenticated, binaryFull    = 0x20, 0x82
)

// memcachedBinary is the codec of one connection that speaks the binary
// protocol, the only one in which a server with -S takes requests.
type memcachedBinary struct {
	login memcachedLogin
	head  [binaryHead]byte // of the reply that is read
}

// hello logs in by SASL's PLAIN (RFC 4616).
func (c *memcachedBinary) hello(rw *bufio.ReadWriter) error {
	b := appendBinaryHead(nil, binaryAuth, len("PLAIN"), 0, 2+len(c.login.cfg.User)+len(c.login.cfg.Password.Reveal()))
	b = append(b, "PLAIN\x00"+c.login.cfg.User+"\x00"+c.login.cfg.Password.Reveal()...)
	if _, err := rw.Write(b); err != nil {
		return err
	}
	if err := rw.Flush(); err != nil {
		return err
	}
	var r Result
	switch _, err := c.one(rw.Reader, nil, &r); {
	case hungUp(err):
		return errMemcachedLogin
	case err != nil:
		return err
	}
	return r.Err
}

// appendBinaryHead appends the head of a request.
func appendBinaryHead(b []byte, op byte, key, extras, value int) []byte {
	b = append(b, binaryRequest, op)
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = append(b, byte(extras), 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(key+extras+value))
	return append(b, make([]byte, 12)...) // opaque and cas
}

// encode implements codec.
func (c *memcachedBinary) encode(b []byte, op *Op) []byte {
	names := c.login.cfg.KeySpace
	n := names.nameLen(op.Key, op.Kind)
	switch op.Kind {
	case Read, ReadCounter:
		b = names.appendName(appendBinaryHead(b, binaryGet, n, 0, 0), op.Key, op.Kind)
	case Write:
		b = appendBinarySet(b, names, op, op.Key, op.Value)
	case WriteCounter:
		b = appendBinarySet(b, names, op, op.Key, counterStart)
	case Delete, DeleteCounter:
		b = names.appendName(appendBinaryHead(b, binaryDelete, n, 0, 0), op.Key, op.Kind)
	case Operate: // add 1; without a counter make it 1, for ever
		b = appendBinaryHead(b, binaryIncr, n, 20, 0)
		b = binary.BigEndian.AppendUint64(b, 1)
		b = binary.BigEndian.AppendUint64(b, 1)
		b = names.appendName(binary.BigEndian.AppendUint32(b, 0), op.Key, op.Kind)
	case Touch, TouchCounter:
		b = appendBinaryHead(b, binaryTouch, n, 4, 0)
		b = names.appendName(binary.BigEndian.AppendUint32(b, expiry(op.TTL)), op.Key, op.Kind)
	case BatchRead:
		for _, k := range op.Keys {
			b = names.appendName(appendBinaryHead(b, binaryGet, names.nameLen(k, op.Kind), 0, 0), k, op.Kind)
		}
	case BatchWrite:
		for i, k := range op.Keys {
			b = appendBinarySet(b, names, op, k, op.Values[i])
		}
	}
	return b
}

// first implements cutter.
func (c *memcachedBinary) first(buf []byte) int {
	if len(buf) < binaryHead {
		return len(buf)
	}
	return binaryHead + int(binary.BigEndian.Uint32(buf[8:]))
}

func appendBinarySet(b []byte, names KeySpace, op *Op, key uint64, value []byte) []byte {
	b = appendBinaryHead(b, binarySet, names.nameLen(key, op.Kind), 8, len(value))
	b = binary.BigEndian.AppendUint32(b, 0) // flags
	b = binary.BigEndian.AppendUint32(b, expiry(op.TTL))
	return append(names.appendName(b, key, op.Kind), value...)
}

// decode implements codec.
func (c *memcachedBinary) decode(in *bufio.Reader, kind Kind, n int, buf []byte, r *Result, item func(*Result)) ([]byte, error) {
	return eachReply(kind, n, buf, r, item, func(buf []byte, r *Result) ([]byte, error) { return c.one(in, buf, r) })
}

// one reads one reply.
func (c *memcachedBinary) one(in *bufio.Reader, buf []byte, r *Result) ([]byte, error) {
	buf, key, status, err := c.body(in, buf)
	if err != nil {
		return buf, err
	}
	r.Outcome = Failed
	switch status {
	case binaryOK:
		r.Outcome, r.Value = OK, buf[key:]
		if c.head[1] == binaryIncr && len(r.Value) == 8 {
			r.Count = int64(binary.BigEndian.Uint64(r.Value))
		}
	case binaryMissing:
		r.Outcome = NotFound
	case binaryLarge:
		r.Err = &Refusal{"memcached: value too large" + memcachedLarge}
	case binaryUnauthenticated:
		r.Err = errMemcachedLogin
	case binaryFull:
		r.Err = &Refusal{"memcached: out of memory" + memcachedFull}
	default:
		r.Err = fmt.Errorf("memcached: status %#x", status)
	}
	return buf, nil
}

// body reads a reply into buf, without its extras; the first key bytes are its
// key.
func (c *memcachedBinary) body(in *bufio.Reader, buf []byte) (_ []byte, key int, status uint16, err error) {
	if _, err := io.ReadFull(in, c.head[:]); err != nil {
		return buf, 0, 0, err
	}
	key, extras := int(binary.BigEndian.Uint16(c.head[2:])), int(c.head[4])
	status = binary.BigEndian.Uint16(c.head[6:])
	size := int(binary.BigEndian.Uint32(c.head[8:]))
	if c.head[0] != binaryResponse || size > replyMax || key+extras > size {
		return buf, 0, 0, fmt.Errorf("memcached: unexpected reply starting with %.12x", c.head[:])
	}
	if _, err := in.Discard(extras); err != nil {
		return buf, 0, 0, err
	}
	size -= extras
	if cap(buf) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	_, err = io.ReadFull(in, buf)
	return buf, key, status, err
}

// binaryStats gives each pair of one of the server's tables.
func binaryStats(rw *bufio.ReadWriter, table string, each func(key, value string)) error {
	if _, err := rw.Write(append(appendBinaryHead(nil, binaryStat, len(table), 0, 0), table...)); err != nil {
		return err
	}
	if err := rw.Flush(); err != nil {
		return err
	}
	var c memcachedBinary
	for range statsMax {
		b, key, status, err := c.body(rw.Reader, nil)
		switch {
		case err != nil:
			return err
		case status != binaryOK:
			return fmt.Errorf("memcached: status %#x to stats %s", status, table)
		case key == 0:
			return nil
		}
		each(string(b[:key]), string(b[key:]))
	}
	return errStatsEnd
}
