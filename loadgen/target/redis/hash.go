package redis

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"unsafe"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// maxHashReplyBytes bounds the bytes that are kept from a reply that lists a hash's fields. Separate field writes
// can make a hash larger than any record, but not this large.
const maxHashReplyBytes = 64 << 20

// encodeHash appends the request for an operation on a hash.
func (c *codec) encodeHash(b []byte, op *target.Op) []byte {
	n := len(op.Fields)
	command, argsPerField := "HSET", 2
	switch {
	case op.Kind == target.ReadHash:
		command = "HGETALL"
	case op.Kind == target.ReadFields && n == 1:
		command, argsPerField = "HGET", 1
	case op.Kind == target.ReadFields:
		command, argsPerField = "HMGET", 1
	case op.Kind == target.DeleteFields:
		command, argsPerField = "HDEL", 1
	case op.Kind == target.IncrementField:
		command = "HINCRBY"
	}

	b = c.appendKey(stream.AppendBulk(appendArray(b, 2+argsPerField*n), command), op.Key, op.Kind)
	for i := range op.Fields {
		f := &op.Fields[i]
		b = stream.AppendBulk(b, f.Name())
		if argsPerField == 2 && f.Counter {
			b = stream.AppendBulk(b, stream.InitialCounterValue)
		} else if argsPerField == 2 {
			b = stream.AppendBulk(b, f.Value)
		}
	}

	if !stream.RenewsHashTTL(op) {
		return b
	}
	if op.Asking { // ASKING applies to one command only
		b = append(b, stream.AskingCommand...)
	}
	return c.appendTouch(b, op)
}

// appendTouch appends the command that sets, removes or keeps the TTL of a key.
func (c *codec) appendTouch(b []byte, op *target.Op) []byte {
	switch {
	case op.KeepTTL || op.TTL == 0:
		return c.appendKey(append(b, "*2\r\n$5\r\nTOUCH\r\n"...), op.Key, op.Kind)
	case op.TTL == target.NoExpiry:
		return c.appendKey(append(b, "*2\r\n$7\r\nPERSIST\r\n"...), op.Key, op.Kind)
	}
	return appendMillis(c.appendKey(append(b, "*3\r\n$7\r\nPEXPIRE\r\n"...), op.Key, op.Kind), op.TTL)
}

// decodeHashWriteWithTTL reads the replies to HSET and PEXPIRE.
func (c *codec) decodeHashWriteWithTTL(in *bufio.Reader, kind target.Kind, buf []byte, r *target.Result) ([]byte, error) {
	buf, err := c.decodeOne(in, target.Write, buf, r)
	if err != nil {
		return buf, err
	}
	if kind == stream.AskedHashWriteWithTTL { // skip the reply to ASKING
		if _, err := readHeader(in); err != nil {
			return buf, err
		}
	}

	var expire target.Result
	buf, err = c.decodeOne(in, target.Write, buf, &expire)
	if r.Outcome == target.OK && expire.Outcome != target.OK { // %v hides a redirect, which would repeat the write
		r.Outcome, r.Err = target.InDoubt, fmt.Errorf("the fields were written without their TTL: %v", expire.Err)
	}
	return buf, err
}

// decodeFields reads the reply to HGETALL, HMGET or HGET.
func (c *codec) decodeFields(in *bufio.Reader, kind target.Kind, buf []byte, r *target.Result) ([]byte, error) {
	if next, _ := peekType(in); next != '*' && next != '%' { // decodeOne reports a read error
		return c.decodeOne(in, kind, buf, r)
	}

	line, err := readHeader(in)
	if err != nil {
		return buf, err
	}
	n, ok := stream.ParseUint(line[1:])
	lacksLastValue := kind == target.ReadHash && n%2 != 0
	if !ok || lacksLastValue {
		return buf, fmt.Errorf("redis: invalid array length %.40q", line[1:])
	}

	// HMGET returns only values, of which the first that exists is the result. HGETALL alternates names and values.
	r.Outcome = target.NotFound
	c.fields = c.fields[:0]
	buf = buf[:0]
	var name []byte
	for i := range n {
		var value []byte
		if buf, value, err = appendElement(in, buf); err != nil {
			return buf, err
		}
		switch {
		case kind == target.ReadFields:
			if value != nil && r.Outcome == target.NotFound {
				r.Outcome, r.Value = target.OK, value
			}
		case i%2 == 0:
			name = value
		default:
			f, ours := target.ParseField(unsafe.String(unsafe.SliceData(name), len(name)))
			r.Outcome = target.OK
			f.Value = value

			// Each field number has two names: one for a value, and one for a counter.
			if ours && len(value) > 0 && len(c.fields) < 2*target.MaxFields {
				c.fields = append(c.fields, f)
			} else {
				r.ForeignData = true
			}
		}
	}

	r.Fields = c.fields
	return buf, nil
}

// appendElement reads one string of an array and appends it to buf. The value is nil for a nil element, and
// empty for an element that is too large to have been written by the generator.
func appendElement(in *bufio.Reader, buf []byte) (_, value []byte, err error) {
	line, err := readHeader(in)
	if err != nil || string(line) == "$-1" {
		return buf, nil, err
	}
	size, ok := stream.ParseUint(line[1:])
	if !ok || line[0] != '$' {
		return buf, nil, fmt.Errorf("redis: got %.40q instead of a string", line)
	}

	if size > stream.MaxReplyValueBytes || len(buf)+size > maxHashReplyBytes {
		_, err = in.Discard(size + 2) // the string and its CRLF
		return buf, []byte{}, err
	}

	at := len(buf)
	buf = slices.Grow(buf, size+2)[:at+size+2] // earlier values stay valid in the old array
	_, err = io.ReadFull(in, buf[at:])
	return buf[:at+size], buf[at : at+size], err
}
