package redis_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/node/internal/daemon"
)

// startWithLogins starts a node, and returns its address and a function that changes its logins.
func startWithLogins(t *testing.T, text string) (addr string, change func(text string) (closed int, err error)) {
	path := filepath.Join(t.TempDir(), "users")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
			t.Fatal(err)
		}
	}

	write(text)
	n := startCluster(t, 1, func(c *daemon.Config) { c.ClientProtocolUsers = path })[0]
	return n.RedisAddr(), func(text string) (int, error) {
		write(text)
		return n.ReloadLogins(path)
	}
}

func TestARemovedPasswordEndsOnlyItsOwnConnections(t *testing.T) {
	t.Parallel()
	addr, change := startWithLogins(t, "app:old\napp:new\nbob:leaked\n")
	old, fresh, bob := dial(t, addr), dial(t, addr), dial(t, addr)
	old.expect("auth app old -> +OK")
	fresh.expect("auth app new -> +OK", "multi -> +OK", "incr a -> +QUEUED")
	bob.expect("auth bob leaked -> +OK")

	if _, err := change("app:new\nbob\n"); err == nil || !strings.Contains(err.Error(), "users:2") {
		t.Errorf("a broken file gives %v, want an error with the line", err)
	}
	old.expect("ping -> +PONG")

	if closed, err := change("app:new\n#bob:leaked\neve:x\n"); closed != 2 || err != nil {
		t.Errorf("closed %d connections, want 2; error %v", closed, err)
	}
	for _, c := range []*conn{old, bob} {
		c.SetDeadline(time.Now().Add(patience))
		if _, err := c.r.ReadByte(); err != io.EOF {
			t.Errorf("the connection of a removed password reads %v, want its end", err)
		}
	}
	fresh.expect("exec -> *1 :1")
	dial(t, addr).expect("auth app old -> -WRONGPASS…", "auth bob leaked -> -WRONGPASS…", "auth #bob leaked -> -WRONGPASS…", "auth eve x -> +OK")
}

func TestRestrictedUsersGetNOPERM(t *testing.T) {
	t.Parallel()
	addr, change := startWithLogins(t, "admin:x\napp:x\nreport:x\nno-flush app\nread-only report\n")
	app, report := dial(t, addr), dial(t, addr)
	app.expect("auth app x -> +OK", "set a 1 -> +OK", "flushall -> -NOPERM…", "flushdb async -> -NOPERM…")
	report.expect(
		"auth report x -> +OK", "set a 2 -> -NOPERM User report has no permissions to run the 'set' command",
		"del a b -> -NOPERM…", "getex a ex 1 -> -NOPERM…", "flushall -> -NOPERM…", "dbsize -> :1",
		"multi -> +OK", "incr a -> -NOPERM…", "exec -> -EXECABORT…", "multi -> +OK", "get a -> +QUEUED", "exec -> *1 $1 1",
	)

	const remove = "return\tredis.call('del',KEYS[1]) 1 a"
	report.expect("eval "+remove+" -> -NOPERM…", "eval_ro "+remove+" -> -ERR Write commands…", "script load return -> -NOPERM…")
	app.expect("script load return -> $40…", "script flush -> -NOPERM…")

	app.expect("multi -> +OK", "incr a -> +QUEUED")
	if _, err := change("admin:x\napp:x\nreport:x\nread-only app\n"); err != nil {
		t.Fatal(err)
	}
	app.expect("exec -> -NOPERM…", "get a -> $1 1", "auth admin x -> +OK", "flushdb -> +OK")
	report.expect("set a 2 -> +OK")
}
