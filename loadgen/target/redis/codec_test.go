package redis

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// A cluster node that imports a slot needs ASKING before each of the two commands.
func TestARedirectedWriteToAHashStillSetsItsTTL(t *testing.T) {
	c := &codec{protocol: protocol{Spec: new(target.Spec)}}
	write := &target.Op{
		Kind:   target.WriteFields,
		Fields: []target.Field{{Value: []byte("v")}},
		TTL:    time.Hour,
	}
	asked := *write
	asked.Asking = true
	request := string(c.Encode(c.Encode(nil, &asked), write))
	if strings.Count(request, "ASKING") != 2 {
		t.Errorf("want ASKING before the HSET and the PEXPIRE of the first write only: %q", request)
	}
	in := bufio.NewReader(strings.NewReader(":1\r\n+OK\r\n:1\r\n" + "-MOVED 1 a:1\r\n-NOPERM\r\n-MOVED 1 a:1\r\n" + ":0\r\n:1\r\n" + ":0\r\n-ERR no\r\n" + "-ERR no\r\n:0\r\n"))
	for i, want := range []target.Outcome{target.OK, target.Failed, target.OK, target.InDoubt, target.Failed} {
		kind := stream.HashWriteWithTTL
		if i < 2 {
			kind = stream.AskedHashWriteWithTTL
		}
		var r target.Result
		if _, err := c.Decode(in, kind, 0, nil, &r, nil); err != nil || r.Outcome != want {
			t.Errorf("outcome %d, %v, want %d", r.Outcome, err, want)
		}
	}
}

func TestOnlyTheErrorINDOUBTLeavesAWriteInDoubt(t *testing.T) {
	for reply, want := range map[string]target.Outcome{"-INDOUBT x\r\n": target.InDoubt, "-UNAVAILABLE x\r\n": target.Failed} {
		for _, kind := range []target.Kind{
			target.Write, target.Operate, target.BatchWrite, target.Command, stream.BatchWriteWithTTL, stream.HashWriteWithTTL,
		} {
			var r target.Result
			_, err := new(codec).Decode(bufio.NewReader(strings.NewReader(reply+reply)), kind, 2, nil, &r, func(*target.Result) {})
			if err != nil || r.Outcome != want {
				t.Errorf("%q for kind %d: outcome %d, %v, want %d", reply, kind, r.Outcome, err, want)
			}
			if target.IsPermanent(r.Err) || errors.Is(r.Err, target.ErrBadCommand) || isRetried(r.Err) {
				t.Errorf("%q must neither end the run nor be retried", reply)
			}
		}
	}
}

func FuzzAReplyIsReadOrRefused(f *testing.F) {
	f.Add("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:7000\r\n")
	f.Add("*1\r\n*3\r\n:5\r\n:1\r\n*2\r\n$-1\r\n:7000\r\n")
	f.Add("-MOVED 1 :7000\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		room := ReplyLimits{Items: maxReplyItems, TextBytes: maxReplyTextLen}
		r, err := readReply(bufio.NewReader(strings.NewReader(text)), maxReplyDepth, &room)
		if err != nil {
			return
		}
		if m, err := parseSlots(r, "h:1"); err == nil && (len(m.Nodes) == 0 || m.Node(0) == "" && m.Owner[0] >= 0) {
			t.Errorf("a map without nodes of %q", text)
		}
	})
}

func FuzzDecodeNeverPanics(f *testing.F) {
	f.Add([]byte("*2\r\n$1\r\na\r\n$-1\r\n"), uint8(target.BatchRead))
	f.Add([]byte("$3\r\nabc\r\n"), uint8(target.Read))
	f.Add([]byte("-ERR x\r\n:0\r\n"), uint8(stream.BatchWriteWithTTL))
	f.Fuzz(func(t *testing.T, text []byte, kind uint8) {
		c := &codec{}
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

func TestRepliesOfRESP3(t *testing.T) {
	f := func(kind target.Kind, reply string, want target.Outcome) {
		t.Helper()
		in := bufio.NewReader(strings.NewReader(strings.ReplaceAll(reply+" ", " ", "\r\n")))
		var r target.Result
		_, err := new(codec).Decode(in, kind, 1, nil, &r, func(*target.Result) {})
		if err != nil || r.Outcome != want || in.Buffered() > 0 {
			t.Errorf("%q: outcome %d, %v, %d bytes left, want outcome %d", reply, r.Outcome, err, in.Buffered(), want)
		}
	}
	f(target.Read, "_", target.NotFound)
	f(target.Read, "!5 ERR_x", target.Failed)
	for _, extra := range []string{">2 $10 invalidate *1 $1 k", ">2 +invalidate _", "|1 +popularity %1 |1 +a :1 $1 > ,0.5", ">0 |0"} {
		f(target.Read, extra+" $1 a", target.OK)
		f(target.Write, extra+" -ERR", target.Failed)
		f(target.BatchRead, extra+" *1 |1 +a +b _", target.OK)
		f(target.ReadHash, extra+" %1 $1 a |1 +a +b $1 b", target.OK)
		f(target.Command, extra+" *1 |1 +a +b _", target.NotFound)
	}
	f(target.ReadHash, "%0", target.NotFound)
	f(target.ReadHash, "%1 $1 a $1 b", target.OK)
	f(target.ReadFields, "*2 _ _", target.NotFound)
	f(target.Command, "*2 _ ~0", target.NotFound)
	f(target.Command, "%2 ,1.5 #t (12 ~1 =5 txt:a", target.OK)
}

func TestAKeyOfAnyLengthIsABulkString(t *testing.T) {
	for n := 1; n < 120; n++ {
		prefix := strings.Repeat("k", n)
		c := &codec{protocol: protocol{Spec: &target.Spec{KeySpace: target.KeySpace(prefix)}}}
		got := string(c.appendKey([]byte("before"), 17, target.Read))
		if want := fmt.Sprintf("before$%d\r\n%s:17\r\n", n+3, prefix); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
