package storage

import (
	"bytes"
	"testing"
	"time"
)

func TestAppendCompressedReturnsTheStoredForm(t *testing.T) {
	onEachStorage(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Minute)
		d, body := numbered(0), orderText(1, 0, 500)
		s.put(0, body, nil)
		m, _ := s.Meta(&d)

		f := func(when string, original []byte) {
			t.Helper()
			got, ok := s.AppendCompressed([]byte("kept"), &d, m.Version, original)
			got, hasPrefix := bytes.CutPrefix(got, []byte("kept"))
			if !ok || !hasPrefix || len(got) > len(body)/2 {
				t.Fatalf("%s: %d bytes and %v, want at most %d after the prefix", when, len(got), ok, len(body)/2)
			}
			if expanded, err := s.Dictionary().Decompress(nil, got); err != nil || !bytes.Equal(expanded, body) {
				t.Errorf("%s: the result expands to %d other bytes, with the error %v", when, len(expanded), err)
			}
		}
		f("just after the write, which needs no second compression", nil)
		if s.media != nil {
			s.fill(1, 1)
			s.restart(true, nil)
			f("after the record has left the write buffer", body)
		}

		m.Version.Stamp++
		if _, ok := s.AppendCompressed(nil, &d, m.Version, body); ok {
			t.Error("another version is returned")
		}
	})
}
