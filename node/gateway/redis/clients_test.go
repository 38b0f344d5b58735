package redis_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/internal/daemon"
	"headroom/node/record"
)

func TestACommandBeyondALimitHasNoEffect(t *testing.T) {
	t.Parallel()
	c := dial(t, startCluster(t, 1, func(c *daemon.Config) { c.Namespaces[0].Available = true })[0].RedisAddr())
	large, tooLarge := strings.Repeat("x", 1_000_000), strings.Repeat("x", 8_500_000)
	c.expect(
		"multi -> +OK", "set a 1 -> +QUEUED", "set b 1 -> -UNSUPPORTED Headroom cannot run MULTI…", "exec -> -EXECABORT…",
		"multi -> +OK", "mset a 1 b 1 -> -UNSUPPORTED Headroom cannot run MULTI…", "exec -> -EXECABORT…",
		"multi -> +OK", "set a 1 -> +QUEUED", "flushdb -> -UNSUPPORTED Headroom does not allow…", "exec -> -EXECABORT…",
		"set a "+tooLarge+" -> -UNSUPPORTED too large…", "setrange a 8454144 x -> -UNSUPPORTED too large…",
		"msetnx a 1 b 1 -> -UNSUPPORTED Headroom runs MSETNX only with one key…", "x\r\n+OK -> -UNSUPPORTED unknown command 'x  +OK'…",
		"client tracking on -> -ERR unknown subcommand…", "cluster slots -> -ERR This instance…",
		"exists a b -> :0",
		"mset a "+large+" b "+tooLarge+" -> -INDOUBT the command may have been applied to only some keys: UNSUPPORTED too large…",
	)

	// These commands are merged at first, but only the one that is too large may fail.
	c.expect("append a y -> :1000001", "setrange a 8454143 z -> -UNSUPPORTED too large…", "get a -> $1000001 x…", "get a -> $1000001 x…")
	c.expect("multi -> +OK", "append a y -> +QUEUED", "setrange a 8454143 z -> +QUEUED", "exec -> *2 -UNSUPPORTED too large…", "strlen a -> :1000001")
	c.expect("mget a b a -> *3 $1000001 " + large + "y $-1 $1000001 " + large + "y")
}

// phpredis returns false for the code ERR, and raises an exception for a code that it does not know.
func TestOnlyAProbeForAFeatureGetsERR(t *testing.T) {
	t.Parallel()
	dial(t, startCluster(t, 1, nil)[0].RedisAddr()).expect(
		"sadd a 1 -> -UNSUPPORTED unknown command 'sadd'…", "watch a -> -UNSUPPORTED unknown command…",
		"config set maxmemory 1 -> -UNSUPPORTED unknown subcommand…",
		"MODULE list -> -ERR unknown command…", "sentinel masters -> -ERR unknown command…",
		"client maint_notifications on -> -ERR unknown subcommand…", "command docs -> -ERR unknown subcommand…",
	)
}

func dialSDK(t *testing.T, n *daemon.Node) *client.Client {
	sdk, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: patience, DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sdk.Close() })
	return sdk
}

// A restore that is delayed, or whose clock is behind, writes such records.
func TestARecordDoesNotOutliveItsKey(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, nil)[0]
	sdk, c := dialSDK(t, n), dial(t, n.RedisAddr())
	key := client.KeyOf(record.RedisSet(0), record.RedisDigest(0, []byte("a")))

	put := func(deadlineMS int64, options ...client.Option) (expiry uint32) {
		t.Helper()
		bins := []record.Bin{{Name: "e", Value: record.Int(deadlineMS)}, {Name: "s", Value: record.Bytes([]byte("v"))}}
		if err := sdk.Put(t.Context(), key, bins, options...); err != nil {
			t.Fatal(err)
		}
		r, _ := sdk.GetHeader(t.Context(), key) // the record may have expired
		return r.Expiry
	}

	for _, options := range [][]client.Option{{client.WithTTL(time.Hour)}, nil} {
		put(1000, options...)
		for _, line := range []string{"exists a -> :0", "ttl a -> :-2", "get a -> $-1", "del a -> :0"} {
			c.expect(line)
		}
	}

	const distant = 4_000_000_000
	if got := put(distant * 1000); got != distant+1 {
		t.Errorf("without a TTL, the record expires at %d, want %d", got, distant+1)
	}
	if got := put(distant*1000, client.WithTTL(time.Hour)); got == 0 || got >= distant {
		t.Errorf("with a TTL of an hour, the record expires at %d", got)
	}
}

func TestFlushAllKeepsTheRecordsOfOtherClients(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, nil)[0]
	sdk := dialSDK(t, n)
	own := client.Key{Value: record.Int(7)}
	if err := sdk.Put(t.Context(), own, []record.Bin{{Name: "v", Value: record.Int(1)}}); err != nil {
		t.Fatal(err)
	}

	c := dial(t, n.RedisAddr())
	c.expect("set a 0 -> +OK", "select 15 -> +OK", "setex a 1000 text -> +OK", "dbsize -> :1")
	if got := c.do("info keyspace"); !strings.HasSuffix(got, "db0:keys=1,expires=0,avg_ttl=0\r\ndb15:keys=1,expires=1,avg_ttl=0\r\n") {
		t.Errorf("INFO = %q", got)
	}
	r, err := sdk.Get(t.Context(), client.KeyOf(record.RedisSet(15), record.RedisDigest(15, []byte("a"))))
	if err != nil {
		t.Fatal(err)
	}
	if v, _ := r.Get("s"); v != record.Bytes([]byte("text")) {
		t.Errorf("the SDK reads %v", v)
	}

	c.expect("flushall -> +OK", "get a -> $-1", "reset -> +RESET", "del a -> :0", "scan 0 -> *2 $1 0 *0")
	if _, err := sdk.Get(t.Context(), own); err != nil {
		t.Error(err)
	}
}

func TestKeysExpireWithMillisecondPrecision(t *testing.T) {
	t.Parallel()
	for _, strong := range []bool{false, true} {
		c := dial(t, startCluster(t, 1, func(c *daemon.Config) {
			c.Namespaces[0].Strong = strong
			c.Namespaces[0].ReplicationFactor = 1
		})[0].RedisAddr())
		eventually(t, "the namespace serves", func() bool { return c.do("get a") == "$-1" })

		for _, line := range []string{"get a -> $-1", "exists a -> :0", "del a -> :0", "incr a -> :1", "keys * -> *0", "set a 1 nx -> +OK"} {
			c.expect("set a 5 px 1 -> +OK")
			time.Sleep(5 * time.Millisecond)
			c.expect(line)
		}
	}
}

func TestAnMSETAcrossKeysFollowsTheRuleOfMULTIWithStrongConsistency(t *testing.T) {
	t.Parallel()
	f := func(isPerKey bool, lines ...string) {
		t.Helper()
		c := dial(t, startCluster(t, 1, func(c *daemon.Config) {
			c.Namespaces[0].Strong, c.RedisMultiPerKey = true, isPerKey
		})[0].RedisAddr())
		eventually(t, "the namespace serves", func() bool { return c.do("get a") == "$-1" })
		c.expect(lines...)
	}
	f(false, "mset a 1 b 1 -> -UNSUPPORTED Headroom cannot run MSET atomically across keys; the node setting redis-multi: per-key…",
		"exists a b -> :0", "mset a 1 -> +OK", "mset a 2 a 3 -> +OK", "get a -> $1 3",
		"multi -> +OK", "mset a 1 b 1 -> -UNSUPPORTED Headroom cannot run MULTI…", "exec -> -EXECABORT…")
	f(true, "mset a 1 b 2 -> +OK", "mget a b -> *2 $1 1 $1 2")
}

func TestOnlyAUserWhoHasLoggedInIsServed(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("default:one\napp:two\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	addr := startCluster(t, 1, func(c *daemon.Config) { c.ClientProtocolUsers = users })[0].RedisAddr()

	dial(t, addr).expect(
		"get a -> -NOAUTH…", "info -> -NOAUTH…", "multi -> -NOAUTH…", "hello 3 -> -NOAUTH…",
		"auth two -> -WRONGPASS…", "auth nobody  -> -WRONGPASS…", "hello 3 auth app one -> -WRONGPASS…", "flushall -> -NOAUTH…",
		"auth one -> +OK", "get a -> $-1", "reset -> +RESET", "get a -> -NOAUTH…",
		"hello 3 auth app two setname me -> %7…", "get a -> _", "client getname -> $2 me",
	)

	for _, input := range []string{"*1\r\n$9000\r\n" + strings.Repeat("x", 5000), "POST / HTTP/1.1\r\nauth one\r\n", "*x\r\n"} {
		c := dial(t, addr)
		c.SetDeadline(time.Now().Add(patience))
		io.WriteString(c, input)
		if got, _ := io.ReadAll(c); !strings.HasPrefix(string(got), "-ERR Protocol error") || strings.Count(string(got), "\n") != 1 {
			t.Errorf("%.20q gets %q, want one error and the end of the connection", input, got)
		}
	}
}

func TestUnsafeSettingsAreRejected(t *testing.T) {
	for want, cfg := range map[string]daemon.Config{
		"set client-protocol-tls": {RedisProtocol: "0.0.0.0:0"},
		"require logins":          {RedisProtocol: "0.0.0.0:0", ClientProtocolTLS: "true"},
		"require redis-protocol":  {RedisCluster: true},
		"redis-namespace must":    {RedisProtocol: "127.0.0.1:0", Namespaces: []daemon.NamespaceConfig{{Name: "a"}, {Name: "b"}}},
	} {
		if err := daemon.Check(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
