package program

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	node "headroom/node/server"
	"headroom/workloads/command"
)

func (s *server) url() string { return "redis://" + s.addr() }

// send runs commands, whose words are separated by spaces, on one new connection.
func (s *server) send(lines ...string) []redis.Reply {
	s.t.Helper()
	c, err := redis.Connect(s.t.Context(), &target.Spec{Addrs: []string{s.addr()}}, s.addr())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()

	var commands [][]string
	for _, line := range lines {
		commands = append(commands, strings.Split(line, " "))
	}
	replies, err := c.Do(commands...)
	if err != nil {
		s.t.Fatal(err)
	}
	return replies
}

// repeat runs a command n times, with a number in place of each #.
func (s *server) repeat(n int, line string) {
	for i := 0; i < n; {
		var lines []string
		for ; i < n && len(lines) < 5000; i++ {
			lines = append(lines, strings.ReplaceAll(line, "#", fmt.Sprint(i)))
		}
		s.send(lines...)
	}
}

// contents returns the strings and hash fields of databases 0 and 3, with their expiry times.
func (s *server) contents() map[string]string {
	all := map[string]string{}
	for _, choose := range []string{"select 0", "select 3"} {
		for _, key := range s.send(choose, "keys *")[1].Words() {
			r := s.send(choose, "get "+key, "pexpiretime "+key, "hgetall "+key)
			all[choose+" "+key] = r[1].Text + " " + r[2].Text
			for field := range slices.Chunk(r[3].Words(), 2) {
				all[choose+" "+key+" "+field[0]] = field[1]
			}
		}
	}
	return all
}

func wantSameContents(t *testing.T, source, to *server) {
	t.Helper()
	if want, got := source.contents(), to.contents(); !maps.Equal(want, got) {
		t.Errorf("-source +target:\n%.2000s", cmp.Diff(want, got))
	}
}

func startValkey(t *testing.T, config ...string) *server {
	return startRedis(t, "valkey", "127.0.0.1", config...)
}

// startRedisNode starts a Headroom node that serves the Redis protocol.
func startRedisNode(t *testing.T, isCluster bool) *server {
	return startRedisNodeWith(t, node.Config{RedisCluster: isCluster})
}

func startRedisNodeWith(t *testing.T, cfg node.Config) *server {
	cfg.Node, cfg.DataDir = 1, t.TempDir()
	cfg.Listen, cfg.RedisProtocol = "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })

	s := &server{t: t, product: "valkey"}
	s.host, s.port, _ = net.SplitHostPort(n.RedisAddr())
	await(t, "the node", func() bool { return s.cli("dbsize") == "0" && s.cli("del", "none") == "0" })
	return s
}

// copyRun is a running copy command.
type copyRun struct {
	t         *testing.T
	outPath   string
	interrupt func()
	done      sync.WaitGroup
	code      int
}

// ledgers has the path of each test's ledger.
var ledgers sync.Map

func ledgerOf(t *testing.T) string {
	path, _ := ledgers.LoadOrStore(t, filepath.Join(t.TempDir(), "state", "ledger"))
	return path.(string)
}

// startCopy does not wait for clients that it cannot see, unless args has --watch.
func startCopy(t *testing.T, args ...string) *copyRun {
	args = append(args, "--ledger", ledgerOf(t))
	if !slices.Contains(args, "--watch") {
		args = append(args, "--watch", "0s")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	r := &copyRun{t: t, outPath: tempFile(t, ""), interrupt: cancel}
	out, err := os.Create(r.outPath)
	if err != nil {
		t.Fatal(err)
	}
	r.done.Go(func() {
		defer out.Close()
		r.code = newProgram().Main(ctx, append([]string{"headroom-loadgen", "copy"}, args...), out, out)
	})
	t.Cleanup(func() {
		r.done.Wait()
		t.Logf("copy %s:\n%.3000s", args, r.output())
	})
	return r
}

func (r *copyRun) output() string {
	text, _ := os.ReadFile(r.outPath)
	return string(text)
}

func (r *copyRun) isCaughtUp() bool {
	text := r.output()
	return strings.LastIndex(text, "Caught up") > strings.LastIndex(text, "keys again")
}

func (r *copyRun) awaitCaughtUp() {
	r.t.Helper()
	await(r.t, "the copy to catch up", r.isCaughtUp)
}

// want waits for the exit. Values in these tests contain the word "secret".
func (r *copyRun) want(code int, texts ...string) {
	r.t.Helper()
	r.done.Wait()
	if r.code != code {
		r.t.Errorf("exit code %d, want %d", r.code, code)
	}
	if strings.Contains(r.output(), "secret") {
		r.t.Error("the output has a value or a password")
	}
	for _, text := range texts {
		if !strings.Contains(r.output(), text) {
			r.t.Errorf("the output lacks %q", text)
		}
	}
}

func TestCopyMovesWholeKeysAndNamesTheOthers(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t, "databases 20"), startRedisNode(t, true)
	old.repeat(25000, "hset prices sku# "+strings.Repeat("secret", 60))
	old.repeat(60000, "hset wide # 1")
	old.send("set \xff\r\n{a} \x00secret ex 9999", "set  ", "setrange fits 1000000 x", "rpush queue secret", "setrange report 20000000 x",
		"setrange almost 8454128 x", "select 3", "hset cart a secret b ", "expire cart 9999", "select 17", "set far secret")
	changes := func() string { return serverinfo.ParseRedis(old.cli("info"))["rdb_changes_since_last_save"] }
	before := changes()

	startCopy(t, old.url(), to.url()).want(command.ExitTargetMissed, "5 equal", "5 left behind, 0 differing",
		`"prices" in database 0: it is larger`, `"report" in database 0: it is larger`, `"queue" in database 0: its type is list`,
		`"almost" in database 0: the target rejects it`, `"far" in database 17: the target lacks`)
	if changes() != before {
		t.Error("the copy changed the source")
	}

	if got := to.cli("hlen", "wide") + " " + to.cli("exists", "prices"); got != "60000 0" {
		t.Errorf("the node has %s fields of the two large hashes, want 60000 0", got)
	}

	// The way back keeps what was left behind.
	to.send("del wide", "select 3", "hdel cart a", "set new secret")
	startCopy(t, to.url(), old.url(), "--overwrite").want(command.ExitOK, "2 written, 1 deleted", `kept on the target: "queue"`,
		`kept on the target: "almost" in database 0: an earlier copy left it behind`)
	if got := old.send("del prices queue report almost", "select 17", "get far"); got[0].Text != "4" || got[2].Text != "secret" {
		t.Errorf("the way back deleted keys that were left behind: %v", got)
	}
	wantSameContents(t, to, old)
}

func TestSeveralSourcesShareATarget(t *testing.T) {
	t.Parallel()
	shop, blog, to := startValkey(t), startValkey(t), startRedisNode(t, false)
	shop.send("mset cart:1 secret page:1 shop", "select 3", "set job secret")
	blog.send("mset post:1 secret page:1 blog")

	startCopy(t, shop.url()+"/0", to.url(), "--match", "cart:*").want(command.ExitOK, "1 written")
	startCopy(t, blog.url(), to.url()+"/0", "--match", "post:*", "--overwrite").want(command.ExitOK, "1 written, 0 deleted")
	startCopy(t, blog.url()+"/0", to.url()+"/3", "--match", "page:*").want(command.ExitOK, "1 written")

	want := map[string]string{"select 0 cart:1": "secret -1", "select 0 post:1": "secret -1", "select 3 page:1": "blog -1"}
	if diff := cmp.Diff(want, to.contents()); diff != "" {
		t.Error(diff)
	}
}

func TestCopyNoticesAnotherCopyIntoItsScope(t *testing.T) {
	t.Parallel()
	shop, blog, to := startValkey(t), startValkey(t), startRedisNode(t, false)
	shop.send("select 3", "set cart secret")
	blog.send("select 3", "set cart other")

	run := startCopy(t, shop.url(), to.url(), "--follow")
	run.awaitCaughtUp()
	startCopy(t, blog.url(), to.url(), "--overwrite").want(command.ExitOK, "1 written, 0 deleted")
	run.interrupt()
	run.want(command.ExitTargetMissed, `"cart" in database 3: it was changed or deleted only there`)
}

func TestCopyNoticesWhatTheTargetLosesBeforeTheSwitch(t *testing.T) {
	t.Parallel()
	old := startValkey(t)
	old.send("mset a secret b secret", "select 3", "set c secret")

	for _, to := range []*server{startValkey(t), startRedisNode(t, true)} {
		run := startCopy(t, old.url(), to.url(), "--follow")
		run.awaitCaughtUp()
		old.send("incr visits", "select 3", "incr visits") // one round for two databases
		to.send("select 3", "flushdb")
		await(t, "the repair", func() bool { return to.send("select 3", "exists c")[1].Text == "1" && run.isCaughtUp() })

		to.send("del a")
		run.interrupt()
		run.want(command.ExitTargetMissed, `"a" in database 0: it was changed or deleted only there`)
		to.send("set a secret")
		wantSameContents(t, old, to)
	}
}

func TestGoingBackDeletesOnlyWhatAClientDeleted(t *testing.T) {
	t.Parallel()
	for _, to := range []*server{startValkey(t), startRedisNode(t, false)} {
		old := startValkey(t)
		old.send("mset cart:1 secret cart:2 secret cart:3 secret job:1 secret")
		startCopy(t, old.url(), to.url(), "--match", "cart:*").want(command.ExitOK)

		to.send("del cart:1")
		startCopy(t, to.url(), old.url(), "--overwrite").want(command.ExitTargetMissed, " 1 deleted", `kept on the target: "job:1"`)
		startCopy(t, to.url(), old.url(), "--overwrite", "--match", "cart:*").want(command.ExitOK, " 0 deleted")

		to.send("flushdb", "set cart:2 secret")
		startCopy(t, to.url(), old.url(), "--overwrite", "--match", "cart:*").want(command.ExitTargetMissed, " 0 deleted", `"cart:3"`)
	}
}

func TestGoingBackKeepsNewerWritesOnTheOldServer(t *testing.T) {
	t.Parallel()
	for _, old := range []*server{startValkey(t), startRedisNode(t, false)} {
		to := startRedisNode(t, false)
		old.send("set session old", "set invoice 100000", "set both secret", "set ttl secret", "hset order state open")
		startCopy(t, old.url()+"/0", to.url()+"/0").want(command.ExitOK)

		to.send("set session new", "set both node", "expire ttl 9999")
		old.send("incrby invoice 57", "hset order state paid", "set both job", "set late job")
		startCopy(t, to.url(), "redis://localhost:"+old.port, "--overwrite").want(command.ExitTargetMissed, "2 written, 0 deleted",
			"own version of 4 keys", `"both" in database 0: it has changed on both sides`)

		got := strings.Fields(old.cli("mget", "session", "invoice", "both", "late") + " " + old.cli("hget", "order", "state"))
		if diff := cmp.Diff([]string{"new", "100057", "job", "job", "paid"}, got); diff != "" {
			t.Error(diff)
		}
	}

	file, err := os.ReadFile(ledgerOf(t))
	if err != nil || bytes.Contains(file, []byte("secret")) || bytes.Contains(file, []byte("session")) {
		t.Errorf("the ledger has a value or the name of a key, or is unreadable: %v", err)
	}
	if info, _ := os.Stat(ledgerOf(t)); info.Mode().Perm() != 0o600 {
		t.Errorf("the ledger has the mode %v", info.Mode())
	}
}

func TestGoingBackWithoutALedgerReplacesNothingUnlessTheUserTrustsTheSource(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startRedisNode(t, false)
	old.send("set order paid")
	to.send("set order open", "set new secret")

	startCopy(t, to.url(), old.url(), "--overwrite").want(command.ExitTargetMissed, "1 written", `"order"`, "--trust-source")
	startCopy(t, to.url(), old.url(), "--overwrite", "--trust-source").want(command.ExitOK, "1 written")
}

func TestATrustedSourceReplacesOnlyKeysThatAreUnchangedOnTheTarget(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t)
	old.send("mset cart 1 order open lost 1")
	startCopy(t, old.url(), to.url()).want(command.ExitOK)

	to.send("swapdb 0 1", "mset cart 2 order open")
	old.send("set order paid")
	startCopy(t, to.url()+"/0", old.url(), "--overwrite").want(command.ExitTargetMissed, "0 written, 0 deleted", "own version of 3 keys")
	startCopy(t, to.url()+"/0", old.url(), "--overwrite", "--trust-source").want(command.ExitTargetMissed, "1 written, 0 deleted")
	if got := old.cli("mget", "cart", "order", "lost"); got != "2\npaid\n1" {
		t.Errorf("the old server has %q", got)
	}
}

func TestAWriteOfACopyIsConditional(t *testing.T) {
	t.Parallel()
	for _, to := range []*server{startValkey(t), startRedisNode(t, false)} {
		old := startValkey(t)
		old.send("mset text 1 ttl 1 free 1", "hset field a 1", "hset added a 1")

		// These writes arrive after the copy has read the target.
		var once sync.Once
		var isArmed atomic.Bool
		relay := startRelay(t, to.addr(), func(request []byte) []byte {
			if isArmed.Load() && bytes.Contains(request, []byte("LOAD")) {
				once.Do(func() { to.send("set text 3", "set created 3", "expire ttl 9999", "hset field a 3", "hset added b 3") })
			}
			return request
		})
		startCopy(t, old.url(), relay).want(command.ExitOK)

		old.send("mset text 2 ttl 2 free 2 created 2", "hset field a 2", "hset added a 2")
		isArmed.Store(true)
		startCopy(t, old.url(), relay, "--overwrite").want(command.ExitTargetMissed, "1 written", "own version of 5 keys")
	}
}

// startRelay forwards connections to addr, and passes the data of both directions through edit.
func startRelay(t *testing.T, addr string, edit func([]byte) []byte) (url string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	forward := func(to, from net.Conn) {
		defer to.Close()
		buf := make([]byte, 1<<20)
		for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
			_, _ = to.Write(edit(buf[:n])) // the opposite direction notices a closed connection
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			if server, err := net.Dial("tcp", addr); err == nil {
				go forward(server, client)
				go forward(client, server)
			}
		}
	}()
	return "redis://" + l.Addr().String()
}

func TestCopyFindsAllKeysInItsScope(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t, "databases 40"), startValkey(t, "databases 40")
	old.send("mset a:1 1 b:1 1 c:1 1", "select 39", "set a:2 1")

	hidesDatabases := startRelay(t, old.addr(), func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\ndb"), []byte("\nxx")) })
	startCopy(t, hidesDatabases, to.url(), "--match", "a:*", "--match", "b:*").want(command.ExitOK, "3 written")

	old.send("acl setuser limited on >secret ~* &* +@all -select")
	startCopy(t, "redis://limited:secret@"+old.addr(), to.url()).want(command.ExitFailed, "keys in database 39")
}

func TestCopyNeedsAReplicaThatHearsFromItsPrimary(t *testing.T) {
	t.Parallel()
	primary, to := startValkey(t, "repl-ping-replica-period 1"), startValkey(t)
	replica := startValkey(t, "replicaof 127.0.0.1 "+primary.port)
	primary.send("set a 1")
	await(t, "the replica", func() bool { return replica.keys() == 1 })
	startCopy(t, replica.url(), to.url()).want(command.ExitOK, "1 written")

	primary.send("acl setuser default -psync -sync", "client kill type replica", "set b 1")
	await(t, "the link to break", func() bool { return strings.Contains(replica.cli("info"), "master_link_status:down") })
	startCopy(t, replica.url(), to.url()).want(command.ExitFailed, "it is a replica")
}

func TestCopyWaitsForAWriterThatItCannotSee(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t, `rename-command CLIENT ""`), startValkey(t)
	old.send("set orders 1")

	run := startCopy(t, old.url(), to.url(), "--watch", "4s")
	await(t, "the quiet period", func() bool { return strings.Contains(run.output(), "Watching") })
	old.send("incr orders")
	run.want(command.ExitTargetMissed, `differs: "orders"`)
}

func TestCopyFromAndBackToKvrocks(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	old, to := &server{t: t, product: "valkey", host: "127.0.0.1", port: freePort(t)}, startRedisNode(t, false)
	old.start("kvrocks", "-c", tempFile(t, fmt.Sprintf("bind 127.0.0.1\nport %s\ndir %s\n", old.port, t.TempDir())))
	old.send("mset a secret b secret", "hset c f secret")

	startCopy(t, old.url()+"/3", to.url()).want(command.ExitFailed, "ignores SELECT")
	startCopy(t, old.url(), to.url()).want(command.ExitOK, "Copy: 3 written")
	to.send("del a", "hset c f new")
	startCopy(t, to.url(), old.url(), "--overwrite").want(command.ExitOK, "1 written, 1 deleted")
}

func TestCopyEvictsNoKeysOfOtherApplications(t *testing.T) {
	t.Parallel()
	old := startValkey(t)
	old.repeat(8000, "setrange page:# 4000 x")

	cache := node.Config{Namespaces: []node.NamespaceConfig{{Name: "cache", MemoryLimit: 32 << 20, EvictLRU: true}}}
	for _, to := range []*server{startValkey(t, "maxmemory 8mb", "maxmemory-policy allkeys-lru"), startRedisNodeWith(t, cache)} {
		to.repeat(2000, "set session:# secret")
		startCopy(t, old.url(), to.url(), "--match", "page:*").want(command.ExitFailed, "is about to evict records")
		if stats := to.cli("info", "stats"); !strings.Contains(stats, "evicted_keys:0") {
			t.Errorf("the target has evicted keys:\n%s", stats)
		}
	}
}

func TestCopyStopsWhenAFullSourceEvicts(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t, "maxmemory 8mb", "maxmemory-policy allkeys-lru"), startValkey(t)
	old.repeat(3000, "setrange page:# 4000 x")
	before := old.keys()

	// Even a new connection may cause an eviction, so the copy may or may not have to stop.
	run := startCopy(t, old.url(), to.url())
	run.done.Wait()
	if run.code != command.ExitOK {
		run.want(command.ExitFailed, "the source: stopped")
	}
	if after := old.keys(); after < before*95/100 {
		t.Errorf("the source has %d of its %d keys", after, before)
	}
}

func TestCopyBetweenNodes(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	from, to := startRedisNode(t, false), startRedisNode(t, false)
	from.send("set a secret")
	startCopy(t, from.url(), to.url()).want(command.ExitOK, "1 written")
	startCopy(t, from.url()+"/0", from.url()+"/1").want(command.ExitFailed, "the same server")
	startCopy(t, from.url(), from.url(), "--check").want(command.ExitFailed, "the same server")

	startCopy(t, from.url(), to.url(), "--check").want(command.ExitOK, "1 equal")
}

func TestCopyLeavesHashesWithFieldTTLsBehind(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t)
	if old.send("hset plain a 1", "hset tokens a 1 b 2", "hexpire tokens 9999 fields 1 b", "set text 1")[2].Err != nil {
		t.Skip("needs Valkey 9")
	}
	startCopy(t, old.url(), to.url()).want(command.ExitTargetMissed, "2 written", `"tokens" in database 0: its fields have TTLs`)
}

func TestCopyReadsAHugeHashOnlyIfItsSizeIsUnknown(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t)
	old.send("hset huge a "+strings.Repeat("x", 34<<20), "acl setuser limited on >secret ~* +@all -memory")
	startCopy(t, old.url(), to.url()).want(command.ExitTargetMissed, "0 written", "it is larger")
	if strings.Contains(old.cli("info", "commandstats"), "hgetall") {
		t.Error("the copy read the hash")
	}
	startCopy(t, "redis://limited:secret@"+old.addr(), to.url()).want(command.ExitTargetMissed, "0 written", "it is larger")
}

func TestTheCheckOfACopyTellsExpiryFromLoss(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startRedisNode(t, false)
	old.send("mset lost secret value secret ttl secret", "hset hash a secret b secret", "select 3", "set stays secret")
	old.repeat(3000, "set session:# secret px #1")
	startCopy(t, old.url(), to.url()).want(command.ExitOK, " 0 differing")

	to.send("del lost", "set value secret2", "expire ttl 9999", "hdel hash b", "select 3", "set extra secret")
	startCopy(t, old.url(), to.url(), "--check").want(command.ExitTargetMissed, " 5 differing", `"lost" in database 0: it is missing`,
		`"value" in database 0: the values`, `"ttl" in database 0: the expiry`, `"hash"`, `"extra" in database 3: it is only on`)
	startCopy(t, old.url(), to.url(), "--overwrite").want(command.ExitTargetMissed, "0 written, 0 deleted", "own version of 5 keys")

	os.Remove(ledgerOf(t))
	startCopy(t, old.url(), to.url(), "--overwrite").want(command.ExitTargetMissed, "4 written, 0 deleted", "own version of 1 key")
}

func TestCopyFollowsAnyHistory(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		old, to := startRedis(t, product, "127.0.0.1"), startValkey(t)
		random := rand.New(rand.NewPCG(1, uint64(len(product))))
		writes := []string{"set K V", "set K V ex 9999", "hset K V 1", "hset K f V", "hdel K f", "del K", "expire K 8888", "persist K",
			"rename K k1", "move K 3", "select 0", "select 3", "append K V"}
		write := func() {
			var lines []string
			for range 100 {
				fill := strings.NewReplacer("K", fmt.Sprint("k", random.IntN(60)), "V", fmt.Sprint("secret", random.IntN(9)))
				lines = append(lines, fill.Replace(writes[random.IntN(len(writes))]))
			}
			old.send(lines...)
		}

		old.send("set k0 1", "select 3", "set k0 1")

		run := startCopy(t, old.url(), to.url(), "--follow")
		run.awaitCaughtUp()
		for _, event := range []string{"client kill type pubsub", "client kill type normal"} {
			retries := strings.Count(run.output(), "keys again")
			write()
			old.send(event)
			await(t, "a comparison after "+event, func() bool {
				write()
				return strings.Count(run.output(), "keys again") > retries && run.isCaughtUp()
			})
		}

		write()
		run.interrupt()
		run.want(command.ExitOK, "broke")
		wantSameContents(t, old, to)
	})
}

func TestCopyFollowsKeysThatGetATTLGrowOrChangeTheirType(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startRedisNode(t, false)
	old.send("mset session secret grows 1 almost 1 retyped 1", "hset cart book 1 lamp 2", "hset shrinks a 1 b "+strings.Repeat("x", 9<<20))
	run := startCopy(t, old.url(), to.url(), "--follow")
	run.awaitCaughtUp()

	old.send("expire session 1800", "hset cart pen 3", "expire cart 1800", "hdel shrinks b",
		"setrange grows 9000000 x", "setrange almost 8454128 x", "del retyped", "sadd retyped 1", "select 3", "set first 1")
	run.interrupt()
	run.want(command.ExitTargetMissed, `"grows"`, `"almost"`, `"retyped"`, "except for 3 keys")

	old.send("del grows almost retyped")
	wantSameContents(t, old, to)
}

func TestCopyReportsAClientThatStillWrites(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t)

	worker, err := redis.Connect(t.Context(), &target.Spec{Addrs: []string{old.addr()}}, old.addr())
	if err != nil {
		t.Fatal(err)
	}
	defer worker.Close()
	work := func() {
		if _, err := worker.DoAll([]string{"client", "setname", "mailer"}, []string{"incr", "visits"}); err != nil {
			t.Fatal(err)
		}
	}

	run := startCopy(t, old.url(), to.url(), "--follow", "--watch", "10s")
	run.awaitCaughtUp()
	work()
	run.interrupt()
	await(t, "the final summary", func() bool {
		work()
		return strings.Contains(run.output()[strings.LastIndex(run.output(), "Caught up"):], "Check:")
	})
	run.want(command.ExitTargetMissed, "still writes", `(name "mailer"`)
}

func TestCopyBetweenClustersSurvivesResharding(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	a, b := ca.node("redis", "127.0.0.1", "127.0.0.1"), ca.node("redis", "127.0.0.1", "127.0.0.1")
	c, d := clusterNode(t, "valkey", "127.0.0.1"), clusterNode(t, "valkey", "127.0.0.1")
	joinCluster(t, a, b)
	joinCluster(t, c, d)
	for _, s := range []*server{a, b} {
		s.cli(strings.Fields("acl setuser reader on >secret ~* &* +@read +@connection +info +time +subscribe " +
			"+cluster|slots +cluster|nodes")...)
	}
	a.cli("mset", "{b}1", "1", "{b}2", "2") // slot 3300
	b.cli("hset", "a", "f", "1")

	args := []string{"rediss://reader@" + a.addr(), c.url(), "--source-password-file", tempFile(t, "secret"), "--follow"}
	startCopy(t, args...).want(command.ExitFailed, "the source: ", "--source-ca")
	run := startCopy(t, append(args, "--source-ca", ca.file)...)
	run.awaitCaughtUp()

	b.cli("cluster", "setslot", "3300", "importing", a.cli("cluster", "myid"))
	a.cli("cluster", "setslot", "3300", "migrating", b.cli("cluster", "myid"))
	a.cli("migrate", b.host, b.port, "", "0", "60000", "keys", "{b}1", "{b}2")
	await(t, "the copy to notice", func() bool { return strings.Contains(run.output(), "is migrating a slot") })
	for _, s := range []*server{b, a} {
		s.cli("cluster", "setslot", "3300", "node", b.cli("cluster", "myid"))
	}
	run.awaitCaughtUp()

	b.cli("set", "{b}2", "new")
	run.interrupt()
	run.want(command.ExitOK, "3 equal")
	if got := c.cli("mget", "{b}1", "{b}2") + d.cli("hget", "a", "f"); got != "1\nnew1" {
		t.Errorf("the target has %q", got)
	}
}

func TestCopyRefusesWhatWouldLoseData(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t)
	to.send("select 3", "set theirs secret")
	startCopy(t, old.url(), to.url(), "--overwrite").want(command.ExitTargetMissed, " 0 deleted")

	old.send("set ours secret", "acl setuser limited on >secret ~* +@all -client|tracking")
	startCopy(t, old.url(), to.url()).want(command.ExitFailed, `other data, such as "theirs" in database 3`)
	startCopy(t, old.url(), "localhost:"+old.port, "--overwrite").want(command.ExitFailed, "the same server")
	startCopy(t, old.url()+"/0", old.url()+"/1", "--overwrite").want(command.ExitFailed, "the same server")
	startCopy(t, old.url()+"/3", to.url(), "--overwrite").want(command.ExitTargetMissed, " 0 deleted")
	startCopy(t, old.url()+"/99", to.url(), "--overwrite").want(command.ExitFailed, "the source: ", "database 99")
	startCopy(t, old.url(), to.url(), "--overwrite", "--match", "").want(command.ExitUsage, "--match")
	startCopy(t, old.url(), to.url(), "--overwrite", "--check").want(command.ExitUsage)
	startCopy(t, "redis://limited:secret@"+old.addr(), to.url(), "--overwrite", "--follow").want(command.ExitFailed, "without --follow")
	if diff := cmp.Diff(map[string]string{"select 3 theirs": "secret -1"}, to.contents()); diff != "" {
		t.Error(diff)
	}
}

func TestCopyResumesAndReportsAFullTarget(t *testing.T) {
	t.Parallel()
	old, to := startValkey(t), startValkey(t, "maxmemory 4mb")
	old.repeat(500, "setrange k# 10000 x")
	old.send("config set maxmemory 1") // a full source rejects transactions

	began := time.Now()
	run := startCopy(t, old.url(), to.url(), "--rate", "10/s")
	await(t, "a few keys", func() bool { return to.keys() > 1 })
	run.interrupt()
	run.want(command.ExitFailed, "to resume")
	if n, took := to.keys(), time.Since(began); float64(n) > 50+10*took.Seconds() {
		t.Errorf("%d keys in %v exceed the rate", n, took)
	}

	startCopy(t, old.url(), to.url()).want(command.ExitFailed, "is about to stop accepting writes")
	startCopy(t, old.url(), to.url(), "--ignore-capacity").want(command.ExitFailed, "the target: redis: OOM")
	to.send("config set maxmemory-policy allkeys-lru")
	startCopy(t, old.url(), to.url(), "--ignore-capacity").want(command.ExitTargetMissed, "has evicted")
	to.send("config set maxmemory 0")
	startCopy(t, old.url(), to.url()).want(command.ExitOK, "500 equal")
}
