package program

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/node/record"
	"headroom/workloads/expect"
)

// commandOp returns an operation on the slot of the hash tag {t}. Semicolons separate its commands.
func commandOp(commands string) target.Op {
	op := target.Op{Kind: target.Command, Key: uint64(record.RedisSlot([]byte("t")))}
	for command := range strings.SplitSeq(commands, ";") {
		words := strings.Fields(command)
		op.Value = stream.AppendRESPHeader(op.Value, '*', len(words))
		for _, w := range words {
			op.Value = stream.AppendBulk(op.Value, w)
		}
		op.NumCommands++
	}
	return op
}

func TestEachCommandRunsOnceWhileItsSlotMigrates(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		to, from := clusterNode(t, product, localhost), clusterNode(t, product, localhost)
		joinCluster(t, to, from)
		slot := from.cli("cluster", "keyslot", "t")
		expect.Equal(t, "the first owner's reply", from.cli("set", "{t}old", "0"), "OK")
		to.cli("cluster", "setslot", slot, "importing", from.cli("cluster", "myid"))
		from.cli("cluster", "setslot", slot, "migrating", to.cli("cluster", "myid"))

		c := newClient(t, "redis://"+from.addr())
		f := func(commands string, want target.Outcome) {
			t.Helper()
			c.submit(commandOp(commands))
			if r := <-c.ends; r.Outcome != want {
				t.Errorf("%s: outcome %d, %v, want %d", commands, r.Outcome, r.Err, want)
			}
		}
		f("INCR {t}new; EXPIRE {t}new 600", target.OK)
		f("INCR {t}old; INCR {t}new; INCR {t}old; INCR {t}new", target.OK)
		f("MULTI; INCR {t}new; INCR {t}new; EXEC", target.OK)
		f("WATCH {t}new; multi; INCR {t}new; EXEC", target.OK)
		f("WATCH {t}new; MULTI; GET {t}none; EXEC", target.NotFound)
		f(strings.Repeat("INCR {t}new;", 254)+"INCR {t}new", target.OK)

		to.cli("acl", "setuser", "default", "-asking")
		c.submit(commandOp("GET {t}new; GET {t}new"))
		if r := <-c.ends; !strings.Contains(fmt.Sprint(r.Err), "asking") {
			t.Errorf("the error %v does not name the denied command", r.Err)
		}
		to.cli("acl", "setuser", "default", "+asking")

		// Keys on both nodes get TRYAGAIN until the migration ends.
		overdue := commandOp("INCR {t}old; MGET {t}old {t}new")
		overdue.Timeout = 300 * time.Millisecond
		c.submit(overdue)
		expect.Equal(t, "the outcome of a half-executed operation", (<-c.ends).Outcome, target.InDoubt)
		c.submit(commandOp("INCR {t}old; MGET {t}old {t}new"))
		c.submit(commandOp("MULTI; INCR {t}old; INCR {t}new; EXEC"))
		await(t, "the first INCR", func() bool { return from.cli("get", "{t}old") == "4" })
		from.cli("migrate", to.host, to.port, "{t}old", "0", "60000")
		from.cli("cluster", "setslot", slot, "node", to.cli("cluster", "myid"))
		to.cli("cluster", "setslot", slot, "node", to.cli("cluster", "myid"))
		for range 2 {
			if r := <-c.ends; r.Outcome != target.OK {
				t.Errorf("outcome %d, %v after the migration", r.Outcome, r.Err)
			}
		}
		expect.Equal(t, "the counters", to.cli("mget", "{t}old", "{t}new"), "5\n262")
	})
}

const scriptWorkload = `records: 100
load:
  - SCRIPT LOAD "return 1"
  - CONFIG SET lfu-log-factor 7
commands: {hit: "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 1 k:{key}"}
mix: {hit: 100}
`

func TestLoadStepsWithoutKeysReachEveryPrimary(t *testing.T) {
	t.Parallel()
	nodes := []*server{clusterNode(t, "valkey", localhost), clusterNode(t, "valkey", localhost), clusterNode(t, "valkey", localhost)}
	joinCluster(t, nodes...)
	run, output := runCommands(t, nodes[0].addr(), scriptWorkload, "--overwrite")
	checkCalls(t, run, output, map[string]string{"hit": "evalsha"}, nodes...)
	for _, s := range nodes {
		expect.Equal(t, "the setting of "+s.addr(), s.cli("config", "get", "lfu-log-factor"), "lfu-log-factor\n7")
	}
}

// A promoted replica and a restarted server have no scripts, and a token may have been renewed since the last login.
func TestANewConnectionHasTheScriptsAndTheCurrentPassword(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost, "user app on >first ~* +@all")
	token := tempFile(t, "first\n")
	done := make(chan string)
	go func() {
		_, _, stderr := runProgram(t.Context(), "run", tempFile(t, "version: 1\nname: w\n"+scriptWorkload), "redis://app@"+s.addr(),
			"--target-password-file", token, "--overwrite", "--rate", "100/s", "--duration", "1h", "--out", t.TempDir()+"/run")
		done <- stderr
	}()
	t.Cleanup(func() { t.Log(<-done) })

	awaitSuccess := func(when string) {
		t.Helper()
		await(t, "a successful EVALSHA "+when, func() bool {
			s.cli("config", "resetstat")
			<-time.After(50 * time.Millisecond)
			stats := s.cli("info", "commandstats", "errorstats")
			return strings.Contains(stats, "cmdstat_evalsha") && !strings.Contains(stats, "NOSCRIPT")
		})
	}
	awaitSuccess("at the start")
	s.cli("script", "flush")
	awaitSuccess("after SCRIPT FLUSH")

	if err := os.WriteFile(token, []byte("second\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.cli("acl", "setuser", "app", "resetpass", ">second")
	s.cli("client", "kill", "user", "app")
	awaitSuccess("with the new token")
}

func TestASentinelThatJoinsLaterReportsTheFailover(t *testing.T) {
	t.Parallel()
	primary, next := startRedis(t, "valkey", localhost), startRedis(t, "valkey", localhost)
	first := startSentinel(t, primary)
	c := newClient(t, "redis://"+first.addr()+"?sentinel=main")
	second := startSentinel(t, primary)
	await(t, "the client to poll the new Sentinel", func() bool {
		return strings.Contains(second.cli("client", "list"), "get-master-addr-by-name")
	})

	second.point(next)
	await(t, "a write to the new primary", func() bool { return c.write(1).Outcome == target.OK && next.keys() == 1 })
}
