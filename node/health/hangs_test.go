package health

import (
	"strings"
	"testing"

	"headroom/node/server"
)

func TestHangEvidence(t *testing.T) {
	f := func(d server.StatusDevice, want string) {
		t.Helper()
		if got := HangEvidence(&d); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("HangEvidence(%+v) = %q, want %q", d, got, want)
		}
	}
	f(server.StatusDevice{RecentHangs: 1, Hangs: 9, UnflushedMS: 1900}, "")
	f(server.StatusDevice{RecentHangs: 2, Hangs: 9}, "9 times")
	f(server.StatusDevice{UnflushedMS: 2100}, "for 2.1 s")
	f(server.StatusDevice{RecentHangs: 3, UnflushedMS: 9000, Error: "stuck"}, "") // a failed device has its own finding
}
