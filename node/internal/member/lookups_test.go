package member

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"headroom/node/record"
	"headroom/node/wire"
)

func TestQueuedLookupsHaveTheResultsOfSingleOnes(t *testing.T) {
	h := startAlone(t)
	ns := h.node.namespaces[0]
	r := rand.New(rand.NewPCG(1, 0))
	for key := range byte(200) { // the other digests have no record
		value := record.Bytes(bytes.Repeat([]byte{key}, r.IntN(1<<r.IntN(17))))
		body, _ := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "v", Value: value}})
		put := wire.Request{Digest: record.Digest{key}, TTL: wire.TTLNever, Body: body}
		c := &caller{t: t}
		h.node.Receive(c, &c.session, wire.Header{Kind: wire.KindPut, ID: 1}, put.Append(nil))
		if c.answers != 1 || c.reply.Status != wire.StatusOK {
			t.Fatalf("put %d: %d replies, %v", key, c.answers, c.reply.Status)
		}
	}

	var l Lookups
	var buf []byte
	for round := range 100 {
		l.Reset(buf)
		digests := make([]record.Digest, r.IntN(1<<r.IntN(8)))
		for i := range digests {
			digests[i][0] = byte(r.Uint32())
			ns.QueueLookup(&l, &digests[i], true)
		}

		for i := range digests {
			want, _, _ := h.node.Lookup(0, &digests[i], nil, true)
			if got, ok := ns.NextLookup(&l); !ok || !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d: get %d is served: %v, with %d bytes; want %d", round, i, ok, len(got.Bins), len(want.Bins))
			}
			if limit := maxLookupBytes + 65<<10; len(l.buf) > limit {
				t.Fatalf("round %d: a group has %d bytes, want at most %d", round, len(l.buf), limit)
			}
		}
		buf = l.Reset(nil)
	}
}

func TestQueuedLookupsFailIfTheLeaseEndsBeforeTheirRead(t *testing.T) {
	for _, count := range []int{1, 2 * minPrefetchRequests} {
		h := startAlone(t)
		ns := h.node.namespaces[0]
		var l Lookups
		for key := range count {
			ns.QueueLookup(&l, &record.Digest{byte(key)}, true)
		}

		h.node.leaseExpiry.Store(0)
		for i := range count {
			if _, ok := ns.NextLookup(&l); ok {
				t.Errorf("get %d of %d was served without a lease", i, count)
			}
		}
	}
}
