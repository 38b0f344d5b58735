package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"headroom/node/client"
	"headroom/node/record"
)

// The archives of kind "redis" hold two copies of a node with storedRedisKeys and crowdedRecords. The copy "killed" is
// recovered by a scan. The copy "ended" was stopped cleanly, and has a saved index.

// storedRedisKey is a key, the commands that wrote it, and its expected state.
type storedRedisKey struct {
	db       int
	name     string
	commands [][]any // without the key, which is the first argument of each

	value    any   // a string, the fields of a hash, or nil if the key is gone
	expiryMS int64 // the Unix time, or zero
}

func storedRedisKeys() []storedRedisKey {
	const farMS = 3_500_000_000_123 // in 2080, and not a whole second
	binaryText, large := "\x00\xff\r\n größe", strings.Repeat("0123456789", 6000)
	type fields = map[string]string

	return []storedRedisKey{
		{name: "string", commands: [][]any{{"SET", "old"}, {"SET", "hello"}}, value: "hello"},
		{name: "string", db: 15, commands: [][]any{{"SET", "last database"}}, value: "last database"},
		{name: "", commands: [][]any{{"SET", ""}}, value: ""},
		{name: binaryText, commands: [][]any{{"SET", binaryText}}, value: binaryText},
		{name: "{tag}large", commands: [][]any{{"SET", large}, {"APPEND", "!"}}, value: large + "!"},
		{name: "padded", commands: [][]any{{"SETRANGE", 2, "x"}}, value: "\x00\x00x"},
		{name: "counter", commands: [][]any{{"INCRBY", 500}, {"DECR"}}, value: "499"},
		{name: "float", commands: [][]any{{"INCRBYFLOAT", "-2.5"}}, value: "-2.5"},
		{name: "lock", commands: [][]any{{"SET", "owner", "NX", "PXAT", farMS}}, value: "owner", expiryMS: farMS},
		{name: "persisted", commands: [][]any{{"SET", "v", "EX", 3600}, {"PERSIST"}}, value: "v"},
		{name: "hash", commands: [][]any{{"HSET", "a", 1, "", "", binaryText, large, "gone", 1}, {"HINCRBY", "a", 2}, {"HDEL", "gone"}},
			value: fields{"a": "3", "": "", binaryText: large}},
		{name: "session", db: 1, commands: [][]any{{"HSET", "user", "ada"}, {"PEXPIREAT", farMS}}, value: fields{"user": "ada"}, expiryMS: farMS},
		{name: "retyped", commands: [][]any{{"HSET", "a", 1}, {"SET", "v"}}, value: "v"},
		{name: "deleted", commands: [][]any{{"SET", "v"}, {"DEL"}}},
		{name: "emptied", commands: [][]any{{"HSET", "a", 1}, {"HDEL", "a"}}},
		{name: "expired", commands: [][]any{{"SET", "v"}, {"PEXPIRE", 1}}},
		{name: "flushed", db: flushedDatabase, commands: [][]any{{"SET", "v"}}},
	}
}

const (
	flushedDatabase = 2

	// crowdedRecords is the number of records that share one partition, so that its index has several pages.
	crowdedRecords = 1000
)

func crowdedRecord(i int) storedRecord {
	var d record.Digest
	binary.BigEndian.PutUint64(d[4:], uint64(i+1)*0x9e3779b97f4a7c15) // the first bytes select the partition
	return storedRecord{
		key:     client.KeyOf("crowded", d),
		bins:    []record.Bin{{Name: "v", Value: record.String(strings.Repeat("v", i%100))}},
		writes:  1,
		expires: i%3 == 0,
		deleted: i%17 == 0,
	}
}

func TestStoredRedisKeysAndPagedIndexesOpen(t *testing.T) {
	forEachArchive(t, "redis", writeRedis, func(t *testing.T, dir string) {
		for name, wantWarm := range map[string]bool{"killed": false, "ended": true} {
			t.Run(name, func(t *testing.T) {
				checkStoredRedis(t, program("node"), filepath.Join(dir, name), wantWarm)
				checkStoredRedis(t, program("node"), filepath.Join(dir, name), true) // opens what the first start has written
			})
		}
	})
}

// checkStoredRedis starts a node, reads all keys and records, and stops it. wantWarm says whether the node must load
// its saved index: a scan would hide that it cannot.
func checkStoredRedis(t *testing.T, program, dir string, wantWarm bool) {
	addr := freeAddr(t)
	n := startSingleNode(t, program, dir, "--redis-protocol", addr)

	for i := range crowdedRecords {
		r := crowdedRecord(i)
		if err := r.check(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}

	keysByDatabase := map[int]int64{flushedDatabase: 0}
	for _, k := range storedRedisKeys() {
		k.check(t, dialRedisDatabase(t, addr, k.db))
		if k.value != nil {
			keysByDatabase[k.db]++
		}
	}
	for db, want := range keysByDatabase {
		if keys, err := dialRedisDatabase(t, addr, db).Keys(t.Context(), "*").Result(); err != nil || int64(len(keys)) != want {
			t.Errorf("database %d has the keys %q (%v), want %d", db, keys, err, want)
		}
	}

	n.stop(syscall.SIGTERM)
	if want := fmt.Sprint("warm=", wantWarm); !strings.Contains(n.log.String(), want) {
		t.Errorf("the log lacks %s:\n%s", want, &n.log)
	}
}

func (k *storedRedisKey) check(t *testing.T, c *goredis.Client) {
	var got any
	var err error
	if _, isHash := k.value.(map[string]string); isHash {
		got, err = c.HGetAll(t.Context(), k.name).Result()
	} else {
		got, err = c.Do(t.Context(), "GET", k.name).Result()
	}
	if err != nil && !errors.Is(err, goredis.Nil) || fmt.Sprint(got) != fmt.Sprint(k.value) {
		t.Errorf("key %q of database %d is %.60v (%v), want %.60v", k.name, k.db, got, err, k.value)
	}

	// The reply is negative for a key that is gone or has no expiry.
	if expiryMS, err := c.Do(t.Context(), "PEXPIRETIME", k.name).Int64(); err != nil || max(expiryMS, 0) != k.expiryMS {
		t.Errorf("key %q of database %d expires at %d (%v), want %d", k.name, k.db, expiryMS, err, k.expiryMS)
	}
}

func dialRedisDatabase(t *testing.T, addr string, db int) *goredis.Client {
	c := goredis.NewClient(&goredis.Options{Addr: addr, DB: db, ReadTimeout: time.Minute, MaxRetries: -1})
	t.Cleanup(func() { c.Close() })
	poll(t, "the node serves Redis clients", func() error { return c.DBSize(t.Context()).Err() })
	return c
}

// writeRedis makes a released node write an archive of kind "redis" to dir.
func writeRedis(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	killed, ended, addr := filepath.Join(dir, "killed"), filepath.Join(dir, "ended"), freeAddr(t)
	if err := os.Mkdir(killed, 0o700); err != nil {
		t.Fatal(err)
	}
	n := startSingleNode(t, old, killed, "--redis-protocol", addr)

	for _, k := range storedRedisKeys() {
		c := dialRedisDatabase(t, addr, k.db)
		for _, command := range k.commands {
			if err := c.Do(t.Context(), append([]any{command[0], k.name}, command[1:]...)...).Err(); err != nil {
				t.Fatalf("%s %q: %v", command[0], k.name, err)
			}
		}
	}
	if err := dialRedisDatabase(t, addr, flushedDatabase).FlushDB(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	for i := range crowdedRecords {
		r := crowdedRecord(i)
		if err := r.write(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}
	n.stop(syscall.SIGKILL)

	if err := os.CopyFS(ended, os.DirFS(killed)); err != nil {
		t.Fatal(err)
	}
	checkStoredRedis(t, old, ended, false)
}
