package storage

import "testing"

func TestTheEngineIsBusyUntilTheRecordsAreCompressed(t *testing.T) {
	s := newCompressedStore(t, nil, false)
	s.fill(0, 1)
	for more := true; more; {
		var err error
		if more, err = s.Compress(0); err != nil || s.Compression().Busy != more {
			t.Fatalf("Compress = %v, %v with %+v", more, err, s.Compression())
		}
	}
	s.check(2)
}
