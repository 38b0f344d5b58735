package keycopy

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/node/redis/resp"
)

// oldServer imitates a Redis 6 that has one key, and a clock of its own.
type oldServer struct {
	clockLead time.Duration
	expires   time.Time
}

func (s oldServer) start(t *testing.T) *target.Spec {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go s.serve(c)
		}
	}()
	return &target.Spec{Addrs: []string{l.Addr().String()}}
}

func (s oldServer) serve(c net.Conn) {
	defer c.Close()
	buf := make([]byte, 4096) // holds any pipeline for one key
	for n, err := c.Read(buf); err == nil; n, err = c.Read(buf) {
		now := time.Now().Add(s.clockLead)
		replies := map[string]any{
			"PING": "PONG", "INFO": "redis_version:6.2.0\r\nrole:master\r\ndb0:keys=1\r\n", "SCAN": resp.List{"0", resp.List{"k"}},
			"DBSIZE": 1, "TYPE": "string", "STRLEN": 1, "GET": "v", "PTTL": int(s.expires.Sub(now).Milliseconds()),
			"TIME": resp.List{fmt.Sprint(now.Unix()), fmt.Sprint(now.Nanosecond() / 1000)},
		}

		var out resp.Writer
		for rest := buf[:n]; len(rest) > 0; {
			var args [][]byte
			args, rest, _ = resp.Parse(nil, rest)
			if reply, ok := replies[string(args[0])]; ok {
				out.Value(reply)
			} else {
				out.Error("ERR not supported")
			}
		}
		_, _ = c.Write(out.Buf) // the next read reports any error
	}
}

type silentObserver struct{}

func (silentObserver) Progress(Status)            {}
func (silentObserver) Found(Finding, Key, string) {}
func (silentObserver) Repeating(string)           {}
func (silentObserver) Replacing(int)              {}
func (silentObserver) Waiting(time.Duration)      {}

func TestClocksAndRelativeExpiryTimes(t *testing.T) {
	expires := time.Now().Add(time.Hour)
	check := func(to oldServer) (Status, error) {
		source := oldServer{expires: expires}.start(t)
		return Run(t.Context(), Config{Source: source, Target: to.start(t), Ledger: filepath.Join(t.TempDir(), "ledger"), KeysPerSec: 1e6,
			CheckOnly: true, Observer: silentObserver{}})
	}

	if s, err := check(oldServer{-900 * time.Millisecond, expires.Add(500 * time.Millisecond)}); err != nil || s.Equal != 1 {
		t.Errorf("small differences: got %+v, %v, want an equal key", s, err)
	}
	if s, err := check(oldServer{0, expires.Add(2 * time.Second)}); err != nil || s.Found[Differs] != 1 {
		t.Errorf("a later expiry: got %+v, %v, want a differing key", s, err)
	}
	for _, lead := range []time.Duration{time.Minute, -time.Minute} {
		if _, err := check(oldServer{lead, expires}); !strings.Contains(fmt.Sprint(err), "clocks") {
			t.Errorf("a lead of %v: got %v, want an error about the clocks", lead, err)
		}
	}
}
