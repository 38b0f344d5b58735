package redis_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

var aofDatabases = []string{"0", "3", "15"}

// writeHistory makes Valkey log each form of write that an application of strings and hashes causes.
func writeHistory(valkey *conn, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	for round := range 60 {
		here, there := "select "+aofDatabases[r.IntN(3)], "select "+aofDatabases[r.IntN(3)]
		key := fmt.Sprintf("k%d:%d", seed, round)
		valkey.pipeline(
			here, "multi", "incr "+key, "expire "+key+" 9999", there, "hincrbyfloat h"+key+" f 0.1", "setex s"+key+" 9999 v", "exec",
			"eval redis.call('incrbyfloat',KEYS[1],1.5);redis.call('pexpire',KEYS[1],9999999) 1 lua"+key,
			"eval redis.call('getset',KEYS[1],1);redis.call('select',3);redis.call('getex',KEYS[1],'ex',9999) 1 lua"+key,
			"set x 1 px 1", "set y 1 px 1", "mget x y", "del x y",
			here, fmt.Sprintf("hset wide %s-1 v %[1]s-2 v %[1]s-3 v %[1]s-4 v", key),
		)
		for range 20 {
			valkey.do(expand(r, "C"))
		}
	}
}

// contents returns every key with its value and expiry.
func contents(c *conn) (lines []string) {
	for _, database := range aofDatabases {
		c.do("select " + database)
		words := strings.Split(c.do("keys *"), " ")
		for i := 2; i < len(words); i += 2 {
			key := words[i]
			lines = append(lines, fmt.Sprintf("%s %q: %q", database, key, c.pipeline("get "+key, "hgetall "+key, "pexpiretime "+key)))
		}
	}
	slices.Sort(lines)
	return lines
}

func TestAnAppendOnlyFileCopiesSeveralDatabases(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	valkey := startValkey(t)
	n := startCluster(t, 1, func(c *daemon.Config) { c.RedisMultiPerKey = true })[0]
	node := dial(t, n.RedisAddr())

	writeHistory(valkey, 1)
	valkey.expect("config set aof-use-rdb-preamble no auto-aof-rewrite-percentage 0 aof-timestamp-enabled yes appendonly yes -> +OK")
	eventually(t, "the base file is written", func() bool {
		info := valkey.do("info persistence")
		return strings.Contains(info, "aof_rewrite_in_progress:0") && strings.Contains(info, "aof_rewrite_scheduled:0")
	})
	writeHistory(valkey, 2)
	valkey.pipeline("select 15", "flushdb")
	writeHistory(valkey, 3)
	valkey.expect("config set appendonly no -> +OK")

	dir := strings.SplitN(valkey.do("config get dir"), " ", 5)[4]
	files, _ := filepath.Glob(filepath.Join(dir, "appendonlydir", "*.aof")) // the base file sorts first
	host, port, _ := net.SplitHostPort(n.RedisAddr())
	for _, name := range files {
		file, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()

		pipe := exec.CommandContext(t.Context(), "valkey-cli", "-h", host, "-p", port, "--pipe", "--pipe-timeout", "0")
		pipe.Stdin = file
		if out, err := pipe.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %.500s", filepath.Base(name), err, out)
		}
	}

	got, want := contents(node), contents(valkey)
	if len(files) != 2 || len(want) < 500 || len(got) != len(want) {
		t.Fatalf("%d files gave %d keys, and Valkey has %d", len(files), len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("the node has %s, and Valkey %s", got[i], want[i])
		}
	}
}

func TestSelectInATransaction(t *testing.T) {
	t.Parallel()
	dial(t, startCluster(t, 1, nil)[0].RedisAddr()).expect(
		"multi -> +OK", "select 1 -> +QUEUED", "incr a -> +QUEUED", "incr a -> +QUEUED", "exec -> *3 +OK :1 :2", "get a -> $1 2",
		"multi -> +OK", "select 2 -> +QUEUED", "discard -> +OK", "get a -> $1 2",
		"multi -> +OK", "incr a -> +QUEUED", "select 2 -> +QUEUED", "incr a -> -…", "exec -> -EXECABORT…",
		"multi -> +OK", "select 16 -> -ERR DB index is out of range", "incr a -> +QUEUED", "exec -> -EXECABORT…",
		"get a -> $1 2", "select 0 -> +OK", "get a -> $-1",
	)
}
