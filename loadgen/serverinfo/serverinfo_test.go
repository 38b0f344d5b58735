package serverinfo

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAReplyHasFieldsAndDatabases(t *testing.T) {
	f := ParseRedis("# Server\r\nheadroom_addr:[::1]:4300\r\nevicted_keys:0\r\ndbfilename:a\r\n7:x\r\n\r\n# Keyspace\r\ndb12:keys=5,expires=1\r\n")
	if got := f["headroom_addr"]; got != "[::1]:4300" {
		t.Errorf("a value with colons is %q", got)
	}
	for name, want := range map[string]bool{"evicted_keys": true, "dbfilename": false, "absent": false} {
		if n, ok := f.Int(name); n != 0 || ok != want {
			t.Errorf("Int(%q) = %d, %t; want 0, %t", name, n, ok, want)
		}
	}
	if diff := cmp.Diff(map[int]Table{12: {"keys": "5", "expires": "1"}}, f.Databases()); diff != "" {
		t.Error(diff)
	}
}
