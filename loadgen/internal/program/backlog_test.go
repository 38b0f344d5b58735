package program

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"headroom/loadgen/serverinfo"
)

func TestACaptureReportsTheEvictionsThatItCauses(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		s := start()
		stat := func(name string) float64 { return serverinfo.ParseRedis(s.do("INFO").Text).Number(name) }
		write := func(keys int) { // a script's commands are all in the backlog before the server sends any
			script := fmt.Sprintf(`local v=string.rep('\200',20000) for i=1,%d do redis.call('set','key:'..i,v) end`, keys)
			if r, err := s.Do([]string{"EVAL", script, "0"}, []string{"GET", "none"}); err != nil || r[0].Err != nil {
				t.Error(err, r)
			}
		}
		write(500)
		s.do("CONFIG SET maxmemory-policy allkeys-lru; CONFIG SET maxmemory %.0f", 1.05*stat("used_memory"))
		write(50)
		if stat("evicted_keys") > 0 {
			t.Fatal("the server evicts without a capture")
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		stderr := &watched{text: "recording", stop: func() {
			if ctx.Err() == nil {
				write(50)
				stop()
			}
		}}
		newProgram().Main(ctx, []string{"headroom-loadgen", "capture", s.url(), "--duration", "1h", "-o", "-"}, io.Discard, stderr)
		if want := fmt.Sprintf("evicted %.0f keys", stat("evicted_keys")); !strings.Contains(stderr.String(), want) {
			t.Errorf("want %q in:\n%s", want, stderr)
		}
	})
}
