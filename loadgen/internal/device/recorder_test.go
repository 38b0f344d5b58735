package device

import (
	"context"
	"testing"

	"headroom/loadgen/pace"
)

func TestAnInterruptedTestDoesNotPass(t *testing.T) {
	for _, cause := range []error{nil, context.Canceled} {
		r := newRecorder(&Config{}, pace.NewClock())
		r.seconds, r.slices = 1, []Slice{{Seconds: 1, Passed: true}}
		if got := r.report(cause); got.Passed != (cause == nil) {
			t.Errorf("ended by %v: passed %t, %s", cause, got.Passed, got.Why)
		}
	}
}
