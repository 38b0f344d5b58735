package redis

import (
	"bufio"
	"fmt"
	"strconv"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// codec implements stream.Codec for RESP2 and RESP3.
type codec struct {
	protocol
	fields []target.Field // the fields of the last reply; only Decode uses them
}

func (c *codec) appendKey(b []byte, key uint64, kind target.Kind) []byte {
	// The name is built in place. Its length nearly always has two digits.
	const header = "$00\r\n"
	at := len(b)
	b = c.Spec.KeySpace.AppendName(append(b, header...), key, kind)
	n := len(b) - at - len(header)
	if n < 10 || n > 99 {
		var name [96]byte
		return stream.AppendBulk(b[:at], append(name[:0], b[len(b)-n:]...))
	}

	b[at+1] += byte(n / 10)
	b[at+2] += byte(n % 10)
	return append(b, '\r', '\n')
}

// Encode implements stream.Codec.
func (c *codec) Encode(b []byte, op *target.Op) []byte {
	if op.Asking {
		b = append(b, stream.AskingCommand...)
	}

	switch op.Kind {
	case target.Read, target.ReadCounter:
		b = c.appendKey(append(b, "*2\r\n$3\r\nGET\r\n"...), op.Key, op.Kind)
	case target.Write:
		b = c.appendSet(b, op, op.Key, op.Value)
	case target.WriteCounter:
		b = c.appendSet(b, op, op.Key, stream.InitialCounterValue)
	case target.ReadHash, target.WriteHash, target.ReadFields, target.WriteFields, target.DeleteFields, target.IncrementField:
		b = c.encodeHash(b, op)
	case target.Delete, target.DeleteCounter:
		b = c.appendKey(append(b, "*2\r\n$3\r\nDEL\r\n"...), op.Key, op.Kind)
	case target.Operate:
		b = c.appendKey(append(b, "*2\r\n$4\r\nINCR\r\n"...), op.Key, op.Kind)
	case target.Touch, target.TouchCounter:
		b = c.appendTouch(b, op)
	case target.Command, target.ReadCommand:
		b = append(b, op.Value...)
	case target.BatchRead:
		if c.splitsBatches {
			for _, k := range op.Keys {
				b = c.appendKey(append(b, "*2\r\n$3\r\nGET\r\n"...), k, op.Kind)
			}
			break
		}
		b = append(appendArray(b, 1+len(op.Keys)), "$4\r\nMGET\r\n"...)
		for _, k := range op.Keys {
			b = c.appendKey(b, k, op.Kind)
		}
	case target.BatchWrite:
		if op.TTL > 0 || c.splitsWrites() { // MSET cannot set a TTL
			for i, k := range op.Keys {
				b = c.appendSet(b, op, k, op.Values[i])
			}
			break
		}
		b = append(appendArray(b, 1+2*len(op.Keys)), "$4\r\nMSET\r\n"...)
		for i, k := range op.Keys {
			b = stream.AppendBulk(c.appendKey(b, k, op.Kind), op.Values[i])
		}
	}
	return b
}

// appendSet appends a SET with the TTL of op.
func (c *codec) appendSet(b []byte, op *target.Op, key uint64, value []byte) []byte {
	words := 3 // SET, the key and the value; KEEPTTL adds one word, and PX adds two
	if op.KeepTTL {
		words = 4
	} else if op.TTL > 0 {
		words = 5
	}

	b = append(appendArray(b, words), "$3\r\nSET\r\n"...)
	b = stream.AppendBulk(c.appendKey(b, key, op.Kind), value)
	switch {
	case op.KeepTTL:
		b = append(b, "$7\r\nKEEPTTL\r\n"...)
	case op.TTL > 0:
		b = appendMillis(append(b, "$2\r\nPX\r\n"...), op.TTL)
	}
	return b
}

// appendMillis appends a duration as a bulk string of milliseconds. It appends at least 1, because SET
// rejects an expiry of zero, and PEXPIRE would delete the key.
func appendMillis(b []byte, d time.Duration) []byte {
	var digits [20]byte
	return stream.AppendBulk(b, strconv.AppendUint(digits[:0], uint64(max(d.Milliseconds(), 1)), 10))
}

// SkipPushes implements stream.PushSkipper.
func (*codec) SkipPushes(in *bufio.Reader) error {
	_, err := peekType(in)
	return err
}

// Decode implements stream.Codec.
func (c *codec) Decode(in *bufio.Reader, kind target.Kind, n int, buf []byte, r *target.Result, item func(*target.Result)) ([]byte, error) {
	r.Outcome = target.OK
	switch {
	case kind == target.ReadHash || kind == target.ReadFields:
		return c.decodeFields(in, kind, buf, r)
	case kind.IsCommand():
		return buf, decodeCommands(in, n, r)
	case kind == stream.HashWriteWithTTL || kind == stream.AskedHashWriteWithTTL:
		return c.decodeHashWriteWithTTL(in, kind, buf, r)
	case kind == target.BatchRead && !c.splitsBatches:
		return c.decodeArray(in, n, buf, r, item)
	case kind == stream.BatchWriteWithTTL, kind == target.BatchRead, kind == target.BatchWrite && c.splitsWrites():
		return stream.DecodeReplies(kind, n, buf, r, item, func(buf []byte, r *target.Result) ([]byte, error) {
			return c.decodeOne(in, target.Write, buf, r)
		})
	}
	return c.decodeOne(in, kind, buf, r)
}

// decodeOne reads a reply that is not an array.
func (c *codec) decodeOne(in *bufio.Reader, kind target.Kind, buf []byte, r *target.Result) ([]byte, error) {
	line, err := readHeader(in)
	if err != nil {
		return buf, err
	}

	r.Outcome = target.OK
	switch line[0] {
	case '-':
		r.Err = parseError(line[1:])
		r.Outcome = errorOutcome(r.Err)
	case '+': // a status, such as OK
	case ':':
		if kind == target.Operate {
			n, _ := stream.ParseUint(line[1:])
			r.Count = int64(n)
		} else if string(line) == ":0" && repliesWithNumAffected(kind) {
			r.Outcome = target.NotFound
		}
	case '$':
		if string(line) == "$-1" {
			r.Outcome = target.NotFound
			return buf, nil
		}
		size, ok := stream.ParseUint(line[1:])
		if !ok {
			return buf, fmt.Errorf("redis: invalid value length %.40q", line[1:])
		}
		if buf, err = stream.ReadValue(in, size, buf); err != nil {
			return buf, err
		}
		r.Value = buf
	default:
		return buf, fmt.Errorf("redis: unexpected reply starting with %.40q", line)
	}
	return buf, nil
}

// repliesWithNumAffected reports whether the reply to an operation counts the existing keys or fields that it affected.
func repliesWithNumAffected(kind target.Kind) bool {
	return kind == target.Delete || kind == target.DeleteCounter || kind == target.DeleteFields ||
		kind == target.Touch || kind == target.TouchCounter
}

// decodeArray reads the n values of an MGET.
func (c *codec) decodeArray(in *bufio.Reader, n int, buf []byte, r *target.Result, item func(*target.Result)) ([]byte, error) {
	line, err := readHeader(in)
	if err != nil {
		return buf, err
	}
	if line[0] == '-' {
		r.Outcome, r.Err = target.Failed, parseError(line[1:])
		return buf, nil
	}
	if got, ok := stream.ParseUint(line[1:]); !ok || got != n || line[0] != '*' {
		return buf, fmt.Errorf("redis: got %.40q instead of an array of %d", line, n)
	}

	for i := range n {
		one := target.Result{Token: r.Token, IsBatchItem: true, ItemIndex: i}
		if buf, err = c.decodeOne(in, target.Read, buf, &one); err != nil {
			return buf, err
		}
		item(&one)
	}
	return buf, nil
}

func appendArray(b []byte, n int) []byte { return stream.AppendRESPHeader(b, '*', n) }
