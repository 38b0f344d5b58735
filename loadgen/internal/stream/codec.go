package stream

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"syscall"

	"headroom/loadgen/target"
)

// Codec encodes the requests and decodes the replies of one connection.
type Codec interface {
	// Handshake prepares a new connection, for example by logging in.
	Handshake(rw *bufio.ReadWriter) error
	// Encode appends the request for op to b.
	Encode(b []byte, op *target.Op) []byte
	// Decode reads one reply into r, whose Token is set, and uses buf for the value. It first passes
	// each of the n records of a batch to item. After an error the connection is unusable.
	Decode(in *bufio.Reader, kind target.Kind, n int, buf []byte, r *target.Result, item func(*target.Result)) ([]byte, error)
}

// RequestSplitter is a Codec whose server needs each request in a TLS record of its own.
type RequestSplitter interface {
	// RequestLen returns the length of the first request in buf.
	RequestLen(buf []byte) int
}

// Reauthenticator is a Codec whose Handshake also checks the server. Reauthenticate only logs in, so that connection churn adds no
// command that an application would not send.
type Reauthenticator interface {
	Reauthenticate(rw *bufio.ReadWriter) error
}

// LoadPreparer is a Codec whose connections need more than a Handshake before they carry a load.
type LoadPreparer interface {
	AllowReplicaReads(rw *bufio.ReadWriter) error
	// LoadScripts loads Spec.Scripts.
	LoadScripts(rw *bufio.ReadWriter) error
}

// PushSkipper is a Codec whose server may send messages that are no replies.
type PushSkipper interface {
	// SkipPushes discards such messages until a reply begins.
	SkipPushes(in *bufio.Reader) error
}

// Only codecs see these kinds. BatchWriteWithTTL is a BatchWrite with a TTL. HashWriteWithTTL is a write to a hash,
// followed by a command that sets its TTL. In an AskedHashWriteWithTTL, ASKING precedes that command.
const (
	BatchWriteWithTTL target.Kind = 200 + iota
	HashWriteWithTTL
	AskedHashWriteWithTTL
)

// RenewsHashTTL reports whether a write to a hash is followed by PEXPIRE, because HSET sets no TTL.
func RenewsHashTTL(op *target.Op) bool {
	return op.TTL > 0 && !op.KeepTTL && (op.Kind == target.WriteHash || op.Kind == target.WriteFields)
}

// InitialCounterValue is the value that a write gives to a counter.
var InitialCounterValue = []byte("1")

// ErrReadOnly matches the error of a replica that rejects a write.
var ErrReadOnly = errors.New("the server is a replica")

// ErrNoScript matches the error of a server that lacks a script.
var ErrNoScript = errors.New("the server lacks the script")

// Redirect is a MOVED or ASK error, with which a cluster node points to the node that serves a key's slot.
type Redirect struct {
	Ask  bool   // the redirect applies only to this request
	Addr string // host:port; an empty host means that of the responding node
}

// Error implements error.
func (r *Redirect) Error() string {
	return "redis: MOVED: this is a node of a Redis Cluster, and neither its redirects nor CLUSTER SLOTS lead to the key"
}

// ErrHungUp reports that the server closed a new connection, as it does if it requires TLS.
var ErrHungUp = errors.New("the server closed the connection at the first request; it may require TLS (--target-tls)")

// IsHangUp reports whether err means that the server closed the connection.
func IsHangUp(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

// DecodeReplies decodes the reply to one request into r. For a single-record request, it calls read once. For a batch, it
// calls read for each of the n records, and passes each record's result to item.
func DecodeReplies(kind target.Kind, n int, buf []byte, r *target.Result, item func(*target.Result),
	read func([]byte, *target.Result) ([]byte, error)) ([]byte, error) {
	if kind != target.BatchRead && kind != target.BatchWrite && kind != BatchWriteWithTTL {
		return read(buf, r)
	}
	r.Outcome = target.OK
	for i := range n {
		one := target.Result{Token: r.Token, IsBatchItem: true, ItemIndex: i}
		var err error
		if buf, err = read(buf, &one); err != nil {
			return buf, err
		}
		r.Merge(&one)
		item(&one)
	}
	return buf, nil
}

// setCountAndForeign sets Count and ForeignData in a decoded reply from Redis or memcached.
func setCountAndForeign(r *target.Result, kind target.Kind) {
	r.ForeignData = r.ForeignData || r.WrongType()

	returnsCounter := kind == target.Operate || kind == target.ReadCounter
	if !returnsCounter || r.Outcome != target.OK || r.Count > 0 {
		return
	}

	n, ok := ParseUint(bytes.TrimRight(r.Value, " ")) // memcached pads a number that became shorter
	r.Count = int64(n)
	r.ForeignData = !ok
}

// ReadLine reads a line and strips its CRLF. The result is valid until the next read.
func ReadLine(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	if len(line) < 2 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("a reply line does not end with CRLF: %.40q", line)
	}
	return line[:len(line)-2], nil
}

// ParseUint parses a decimal number of at most 18 digits.
func ParseUint(b []byte) (int, bool) {
	if len(b) == 0 || len(b) > 18 { // 18 digits cannot overflow 64 bits
		return 0, false
	}
	v := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		v = 10*v + int(c-'0')
	}
	return v, true
}

// MaxReplyValueBytes limits the size in bytes of a value in a reply. It is twice the largest value that the generator
// writes.
const MaxReplyValueBytes = 16 << 20

// ReadValue reads n bytes and the end of the line into buf.
func ReadValue(in *bufio.Reader, n int, buf []byte) ([]byte, error) {
	if n > MaxReplyValueBytes {
		return buf, fmt.Errorf("a reply has a value of %d bytes, larger than any that the generator writes", n)
	}

	if cap(buf) < n+2 {
		buf = make([]byte, n+2)
	}
	buf = buf[:n+2]
	for at := 0; at < len(buf); {
		m, err := in.Read(buf[at:])
		if err != nil {
			return buf, err
		}
		at += m
	}

	if buf[n] != '\r' || buf[n+1] != '\n' {
		return buf, fmt.Errorf("a value of %d bytes is not followed by CRLF", n)
	}
	return buf[:n], nil
}
