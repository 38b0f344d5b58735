package txn

import (
	"testing"

	"headroom/node/record"
	"headroom/node/wire"
)

func TestOpKeepsItsRecordWithoutSecondCopies(t *testing.T) {
	c := New(Config{})
	f := func(kind wire.Kind, request, stored string, wantBytes int) {
		t.Helper()
		q := &Request{Kind: kind, Request: wire.Request{Body: []byte(request)}}
		o := c.newOp(q)
		scratch := []byte(stored)
		c.keepRecord(o, record.Meta{}, scratch)
		clear(q.Body)
		clear(scratch)

		if string(o.body) != stored || len(o.buf) != wantBytes {
			t.Errorf("kind %d: the op holds the record %q in %d bytes, want %q in %d", kind, o.body, len(o.buf), stored, wantBytes)
		}
		if kind != wire.KindRedis && string(o.req.Body) != request {
			t.Errorf("kind %d: the request is %q, want %q", kind, o.req.Body, request)
		}
	}
	f(wire.KindPut, "record", "record", 6)
	f(wire.KindPut, "prefix record", "record", 13)
	f(wire.KindPut, "record", "record with key", 21)
	f(wire.KindDelete, "prefix", "", 6)
	f(wire.KindOperate, "add", "record", 9)
	f(wire.KindRedis, "commands", "record", 6)
	f(wire.KindRedis, "set", "a longer record", 15)
}
