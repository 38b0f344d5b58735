package trace

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"
)

// memoryInfo returns a reply to INFO for a server with a maxmemory of 1,000 MiB. Sizes are in MiB.
func memoryInfo(policy string, used, clients, evicted int) Reply {
	return Reply{Text: fmt.Sprintf("maxmemory:%d\r\nmaxmemory_policy:%s\r\nused_memory:%d\r\nmem_clients_normal:%d\r\nevicted_keys:%d\r\n",
		1000<<20, policy, used<<20, clients<<20, evicted)}
}

func TestACaptureKeepsItsBacklogWithinTheFreeMemory(t *testing.T) {
	// The server gives the first reply once, and the second from then on.
	f := func(first, later Reply, stops bool, wanted ...string) {
		t.Helper()
		s := &scriptedServer{lines: make(chan string, 100)}
		s.closed, s.close = context.WithCancel(t.Context())
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		readings := 0
		query := func(commands ...[]string) ([]Reply, error) {
			if commands[0][0] != "INFO" {
				return s.query(commands...)
			}
			if readings++; readings == 1 {
				return []Reply{first}, nil
			} else if readings == 3 {
				stop()
			}
			return []Reply{later}, nil
		}
		var risks []string
		started := func(list []string) {
			risks = list
			if first.Failed {
				stop()
			}
		}
		got, err := Capture(ctx, []Source{{Name: "s", Monitor: s, Query: query}},
			CaptureOptions{Duration: time.Minute, OnStarted: started, CheckSources: func() error { return nil }}, io.Discard)
		said := fmt.Sprint(err, risks, got.Warnings, got.Incomplete)
		if stops != (err != nil || got.Incomplete != nil) || len(wanted) == 0 && strings.Contains(said, "memory") {
			t.Errorf("want stopped = %v: %s", stops, said)
		}
		for _, want := range wanted {
			if !strings.Contains(said, want) {
				t.Errorf("want %q in: %s", want, said)
			}
		}
	}
	f(memoryInfo("noeviction", 900, 5, 0), memoryInfo("noeviction", 949, 54, 0), false)
	f(memoryInfo("noeviction", 900, 5, 0), memoryInfo("noeviction", 951, 56, 0), true, "grew by 51")
	f(memoryInfo("noeviction", 1000, 5, 0), Reply{}, true, "could make the server reject writes")
	f(memoryInfo("allkeys-lru", 1000, 5, 7), memoryInfo("allkeys-lru", 1000, 14, 107), false, "is at maxmemory", "evicted 100 keys")
	f(memoryInfo("allkeys-lru", 1000, 5, 7), memoryInfo("allkeys-lru", 1000, 16, 7), true, "grew by 11")
	f(Reply{Failed: true}, Reply{Failed: true}, false, "does not report the free memory")
}
