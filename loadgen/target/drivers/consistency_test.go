package drivers

import (
	"fmt"
	"strings"
	"testing"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
)

// Headroom rejects an MSET of several keys in a strong-consistency namespace.
func TestABatchAvoidsMSETInAStrongNamespace(t *testing.T) {
	s := newFakeServer(t, "redis")
	const info = "headroom_strong_consistency:1\r\n"
	s.mu.Lock()
	s.cluster = func(words []string) string {
		return map[string]string{"INFO": fmt.Sprintf("$%d\r\n%s\r\n", len(info), info), "MSET": "-UNSUPPORTED\r\n"}[words[0]]
	}
	s.mu.Unlock()

	targettest.CheckKinds(t, dialStream(t, "redis", s.l.Addr().String(), 1))
}

func TestARedisTargetPromisesWhatItsServersReport(t *testing.T) {
	bulk := func(fields string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(fields), fields) }
	valkey := bulk("# Server\r\nserver_name:valkey\r\n")
	ap := bulk("# Server\r\nserver_name:headroom\r\nheadroom_strong_consistency:0\r\n")
	strong := strings.Replace(ap, ":0", ":1", 1)

	f := func(want bool, infoReplies ...string) {
		t.Helper()
		var addrs []string
		for _, reply := range infoReplies {
			s := newFakeServer(t, "redis")
			s.mu.Lock()
			s.cluster = func(words []string) string { return map[string]string{"INFO": reply}[words[0]] }
			s.mu.Unlock()
			addrs = append(addrs, s.l.Addr().String())
		}

		to := dialStream(t, "redis", strings.Join(addrs, ","), 1)
		defer to.Close()
		if got := to.(target.Linearizable).Linearizable(); got != want {
			t.Errorf("Linearizable = %v for %q, want %v", got, infoReplies, want)
		}
	}

	f(true, valkey)
	f(true, "-NOPERM no INFO\r\n")
	f(true, strong)
	f(true, strong, strong)

	f(false, ap)
	f(false, valkey, valkey)
	f(false, strong, ap)
	f(false, valkey, strong)
}
