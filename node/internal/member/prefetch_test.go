package member

import (
	"slices"
	"testing"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/record"
	"headroom/node/wire"
)

func TestPrefetchFindsTheRecordsAmongAPeersFrames(t *testing.T) {
	n := startAlone(t).node
	var input []byte
	add := func(k wire.Kind, payload []byte) {
		at := len(input)
		input = append(wire.AppendHeader(input, wire.Header{Kind: k}), payload...)
		wire.PutLength(input, at)
	}
	add(wire.KindReplicated, []byte{0})
	add(wire.KindReplicate, (&wire.Replicate{Digest: record.Digest{1}}).Append(nil))
	add(wire.KindReplicate, (&wire.Replicate{Namespace: 200, Digest: record.Digest{9}}).Append(nil))
	add(wire.KindRedis, (&wire.Request{Digest: record.Digest{2}}).Append(nil))
	add(wire.KindReply, (&wire.Reply{Bins: make([]byte, 100)}).Append(nil))
	add(wire.KindReplicate, make([]byte, 10))
	add(wire.KindPut, make([]byte, 20))
	add(wire.KindGet, (&wire.Request{Digest: record.Digest{3}}).Append(nil))
	add(wire.KindReplicate, (&wire.Replicate{Digest: record.Digest{4}}).Append(nil))

	// The input may end anywhere.
	want := []record.Digest{{1}, {2}, {3}, {4}}
	s := &Session{Class: framing.Replication}
	for end := range len(input) + 1 {
		n.PrefetchRequests(s, [][]byte{input[:end:end]})
		if len(s.digests) > len(want) || !slices.Equal(s.digests, want[:len(s.digests)]) {
			t.Fatalf("prefetched %v from %d bytes, want a prefix of %v", s.digests, end, want)
		}
	}
	if !slices.Equal(s.digests, want) {
		t.Errorf("prefetched %v, want %v", s.digests, want)
	}
}

func TestFramesShareAClockReadingOnlyBriefly(t *testing.T) {
	h := startAlone(t)
	s := &Session{Class: framing.Replication}

	s.sharedClock(&h.node.lease)
	h.node.HandleInputDrained(s)
	h.now = h.now.Add(time.Minute)
	if got := s.sharedClock(&h.node.lease).Mono; got != h.now {
		t.Errorf("the first frame after a wait has the time %v, want %v", got, h.now)
	}

	h.now = h.now.Add(time.Minute)
	for range recordsPerClockRead - 1 {
		s.sharedClock(&h.node.lease)
	}
	if got := s.sharedClock(&h.node.lease).Mono; got != h.now {
		t.Errorf("frame %d of a burst has the time %v, want %v", recordsPerClockRead+1, got, h.now)
	}
}
