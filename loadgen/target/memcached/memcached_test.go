package memcached

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
)

func TestVersionsAreCompared(t *testing.T) {
	f := func(text string, want version) {
		t.Helper()
		if got := parseVersion(text); got != want {
			t.Errorf("parseVersion(%q) = %v, want %v", text, got, want)
		}
	}
	f("1.6.18", version{1, 6, 18})
	f("1.4.25-rc1", version{1, 4, 25})
	f("1.5.6 (Ubuntu)", version{1, 5, 6})
	f("2", version{2, 0, 0})
	f("", version{})
	if !parseVersion("1.10.0").atLeast(minMetaVersion) || parseVersion("1.6.9").atLeast(minMetaVersion) ||
		!parseVersion("1.6.10").atLeast(minMetaVersion) {
		t.Error("1.10.0 and 1.6.10 have the meta commands, 1.6.9 has not")
	}
}

// TestRequestsAreCutWhereTheyEnd: what cutter returns is what encode made.
func TestRequestsAreCutWhereTheyEnd(t *testing.T) {
	l := login{new(target.Spec)}
	value := []byte("a\r\nvalue")
	for _, c := range []stream.Codec{metaCodec{l}, classicCodec{login: l}, &binaryCodec{login: l}} {
		var all []byte
		var ends []int
		for _, op := range []target.Op{
			{Kind: target.Write, Key: 7, Value: value},
			{Kind: target.Read, Key: 7},
			{Kind: target.Operate, Key: 1},
			{Kind: target.Touch, Key: 99},
			{Kind: target.Write, Key: 8, Value: value, TTL: time.Hour},
			{Kind: target.Delete, Key: 7},
		} {
			all = c.Encode(all, &op)
			ends = append(ends, len(all))
		}
		at := 0
		for _, want := range ends {
			if at += c.(stream.RequestSplitter).RequestLen(all[at:]); at != want {
				t.Errorf("%T: a request ends at %d, want %d", c, at, want)
			}
		}
	}
}

func FuzzDecodeNeverPanics(f *testing.F) {
	f.Add([]byte("VA 3\r\nabc\r\n"), uint8(target.Read))
	f.Fuzz(func(t *testing.T, text []byte, kind uint8) {
		c := metaCodec{}
		in := bufio.NewReader(bytes.NewReader(text))
		var buf []byte
		for range 10 {
			var r target.Result
			var err error
			if buf, err = c.Decode(in, target.Kind(kind), 2, buf, &r, func(*target.Result) {}); err != nil {
				return
			}
			if r.Outcome == 0 || len(r.Value) > len(text) {
				t.Errorf("outcome %d, %d bytes of %d", r.Outcome, len(r.Value), len(text))
			}
		}
	})
}

func TestATTLBeyond2038IsRejected(t *testing.T) {
	p := new(protocol)
	lane, _ := (&stream.Server{Spec: new(target.Spec), Protocol: p}).NewLane(0, nil)
	if err := lane.Submit(&target.Op{Kind: target.Write, TTL: 100 * 365 * 24 * time.Hour}); !errors.Is(err, errTTL) {
		t.Errorf("a write with a TTL of a century: %v, want it rejected", err)
	}
	if err := p.CheckTTL(maxRelativeTTL); err != nil {
		t.Error(err)
	}
}

// saslStore is the state of a saslServer.
type saslStore struct {
	mu   sync.Mutex
	data map[string][]byte
}

// saslServer speaks as much of memcached's binary protocol as is needed, to who
// logs in as alice with the password secret.
func saslServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	s := &saslStore{data: map[string][]byte{}}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { defer c.Close(); s.binary(c) }()
		}
	}()
	return l.Addr().String()
}

// binary answers the requests of a connection.
func (s *saslStore) binary(c net.Conn) {
	in, known := bufio.NewReader(c), false
	for {
		var head [binaryHeaderLen]byte
		if _, err := io.ReadFull(in, head[:]); err != nil || head[0] != magicRequest {
			return
		}
		key, extras := int(binary.BigEndian.Uint16(head[2:])), int(head[4])
		body := make([]byte, binary.BigEndian.Uint32(head[8:]))
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		name, value := string(body[extras:extras+key]), body[extras+key:]
		status, answer := uint16(statusAuthError), []byte("Auth failure.")
		if head[1] == opcodeAuth {
			known = name == "PLAIN" && string(value) == "\x00alice\x00secret"
		}
		if known {
			status, answer = s.binaryAnswer(head[1], name, value)
		}
		flags := 0
		if head[1] == opcodeGet && status == statusOK {
			flags = 4
		}
		out := appendBinaryHeader(nil, head[1], 0, flags, len(answer))
		out[0] = magicResponse
		binary.BigEndian.PutUint16(out[6:], status)
		if _, err := c.Write(append(append(out, make([]byte, flags)...), answer...)); err != nil {
			return
		}
	}
}

func (s *saslStore) binaryAnswer(op byte, key string, value []byte) (uint16, []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, found := s.data[key]
	switch {
	case op == opcodeAuth:
		return statusOK, []byte("Authenticated")
	case op == opcodeSet:
		s.data[key] = value
		return statusOK, nil
	case op == opcodeIncr:
		n, _ := strconv.Atoi(string(s.data[key]))
		s.data[key] = []byte(strconv.Itoa(n + 1))
		return statusOK, binary.BigEndian.AppendUint64(nil, uint64(n+1))
	case !found:
		return statusNotFound, []byte("Not found")
	case op == opcodeDelete:
		delete(s.data, key)
		return statusOK, nil
	case op == opcodeTouch:
		return statusOK, nil
	}
	return statusOK, v
}

func TestMemcachedTakesALoginBySASL(t *testing.T) {
	addr := saslServer(t)
	open := func(login string) (target.Target, error) {
		var spec target.Spec
		if err := parseSpec(&spec, "", login+addr); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return Dial(ctx, &spec)
	}
	to, err := open("alice:secret@")
	if err != nil {
		t.Fatal(err)
	}
	targettest.CheckKinds(t, to)
	if _, err := open("alice:other@"); !errors.Is(err, errLogin) {
		t.Errorf("a wrong password gives %v", err)
	}
	if _, err := open(""); err == nil || !strings.Contains(err.Error(), "SASL") {
		t.Errorf("no login gives %v", err)
	}
}
