package member

import (
	"errors"
	"testing"

	"github.com/klauspost/compress/s2"

	"headroom/node/wire"
)

func TestACompressedBatchExpandsToAtMostOneFrame(t *testing.T) {
	if got, err := expandBatch(s2.EncodeSnappy(nil, make([]byte, wire.MaxPayload))); err != nil || len(got) != wire.MaxPayload {
		t.Errorf("the largest payload expands to %d bytes and %v", len(got), err)
	}
	if _, err := expandBatch(s2.EncodeSnappy(nil, make([]byte, wire.MaxPayload+1))); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("a larger payload gives the error %v, want wire.ErrFrame", err)
	}
}
