package redis_test

import (
	"flag"
	"math/rand/v2"
	"net"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/internal/daemon"
	"headroom/node/redis"
)

var pipelines = flag.Int("pipelines", 200, "the number of seeded pipelines that are compared with Valkey")

func startValkey(t *testing.T) *conn {
	t.Helper()
	if version, _ := exec.Command("valkey-server", "--version").Output(); !strings.Contains(string(version), " v=9.") {
		t.Skip("needs valkey-server 9")
	}
	if runtime.GOARCH != "amd64" {
		t.Skip("Valkey's floats have another precision here")
	}
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)

	// Only a listpack keeps the order of a hash's fields.
	host, port, _ := net.SplitHostPort(addrs[0])
	cmd := exec.CommandContext(t.Context(), "valkey-server", "--bind", host, "--port", port, "--save", "", "--dir", t.TempDir(),
		"--hash-max-listpack-value", "100000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed

	eventually(t, "Valkey listens", func() bool {
		c, err := net.Dial("tcp", addrs[0])
		return err == nil && c.Close() == nil
	})
	return dial(t, addrs[0])
}

// grammar maps a placeholder to its alternatives. Replies must not depend on the time, so only the key R gets a
// relative expiry, and no command reports that key's.
var grammar = map[string]string{
	"C": "get A|mget A A A|strlen A|getrange A N N|substr A N N|set A V|set A V O|set A V O O|SeT A V O O O|mset A V A V|setnx A V|" +
		"msetnx A V|" +
		"setex R D V|psetex R D V|set R V ex D|getex R px D|expire R D|pexpire R D nx|getset A V|getdel A|getex A|getex A O|getex A O O|" +
		"delifeq A V|append A V|setrange A S V|incr A|decr A|incrby A N|decrby A N|incrbyfloat A V|" +
		"hget A F|hmget A F F F|hgetall A|hkeys A|hvals A|hlen A|hexists A F|hstrlen A F|hscan A 0|hscan A 0 match P|" +
		"hscan A 0 count N novalues|hscan A x|hset A F V|hset A F V F V F V|hset A F V F|hmset A F V|hsetnx A F V|hdel A F F|" +
		"hincrby A F N|hincrbyfloat A F V|exists A A|touch A|type A|ttl none|pttl none|expiretime K|pexpiretime K|del A|del A A|unlink A A|" +
		"expireat K T|expireat K T G|pexpireat K M G G|persist A|ping|ping V|echo V|get|hget A",
	"A": "K|K|K|R",
	"K": "a|b|{a}c|key\r\n\x00|",
	"F": "f|g||a-rather-long-field-name|[x]",
	"V": "N|N|x||1.5|0.1|-0.2|3e3|1e-20|1e30|inf|nan|0x10|1_0|.5|5.|1e5000|\xff\r\n",
	"N": "0|1|-1|2|-3|10|-100|007|+1|-0|x|9223372036854775807|-9223372036854775808|9223372036854775808",
	"S": "0|1|7|-1|x",
	"D": "100000000|0|-1|x|9223372036854775807",
	"T": "4000000000|4000000001|9999999999|1|0|-5|x|9223372036854775807",
	"M": "4000000000000|4000000000499|4000000000500|1|0|x",
	"O": "nx|XX|get|keepttl|persist|ifeq V|exat T|pxat M|bad",
	"G": "nx|xx|GT|lt|bad",
	"P": `*|?|a*|*e*e|[a-f]|[^f]*|\[x*|[|**|[g-a]|*\`,
}

func expand(r *rand.Rand, text string) string { return expandWith(grammar, r, text) }

func expandWith(grammar map[string]string, r *rand.Rand, text string) string {
	words := strings.Split(text, " ")
	for i, w := range words {
		if rule, ok := grammar[w]; ok {
			alternatives := strings.Split(rule, "|")
			words[i] = expandWith(grammar, r, alternatives[r.IntN(len(alternatives))])
		}
	}
	return strings.Join(words, " ")
}

func randomCommand(r *rand.Rand) string {
	if r.IntN(4) == 0 {
		return randomScript(r)
	}
	return expand(r, "C")
}

func randomPipeline(r *rand.Rand) (commands []string) {
	for range 1 + r.IntN(1<<r.IntN(9)) {
		switch r.IntN(40) {
		case 0:
			commands = append(commands, []string{"select 0", "select 15", "select 16", "exec", "discard"}[r.IntN(5)])
		case 1, 2:
			commands = append(commands, "multi")
			for range r.IntN(6) {
				commands = append(commands, randomCommand(r))
			}
			commands = append(commands, []string{"exec", "exec", "discard"}[r.IntN(3)])
		default:
			commands = append(commands, randomCommand(r))
		}
	}
	return commands
}

func TestTheGrammarHasEveryCommandWithAKey(t *testing.T) {
	for _, c := range redis.Commands {
		if c.HasKeys() && !strings.Contains("|"+grammar["C"], "|"+c.Name+" ") {
			t.Errorf("%s is never compared with Valkey", c.Name)
		}
	}
}

func TestRandomPipelinesGetValkeysReplies(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, size int, change func(*daemon.Config)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			valkey := startValkey(t)
			nodes := startCluster(t, size, func(c *daemon.Config) {
				c.RedisMultiPerKey = true
				change(c)
			})
			node := dial(t, nodes[0].RedisAddr())

			for seed := range uint64(*pipelines) {
				comparePipeline(t, seed, node, valkey)
			}
		})
	}
	f("one node", 1, func(*daemon.Config) {})
	if !testing.Short() {
		f("devices", 3, onDevice)
		f("strong", 3, func(c *daemon.Config) { c.Namespaces[0].Strong = true })
	}
}

func comparePipeline(t *testing.T, seed uint64, node, valkey *conn) {
	r := rand.New(rand.NewPCG(seed, 0))
	commands := append([]string{[]string{"hello 2", "hello 3"}[seed%2]}, randomPipeline(r)...)
	if seed%100 == 50 {
		commands = append(commands, "flushdb", "set a 1")
	}
	if seed%25 == 0 {
		commands = append(commands, "dbsize", expand(r, "keys P"))
	}

	got, want := node.pipeline(commands...), valkey.pipeline(commands...)
	sorted := func(s string) []string { return slices.Sorted(strings.SplitSeq(s, " ")) }
	for i := 1; i < len(commands); i++ {
		sameKeys := strings.HasPrefix(commands[i], "keys") && slices.Equal(sorted(got[i]), sorted(want[i]))
		if withoutLuaMessages(got[i]) != withoutLuaMessages(want[i]) && !sameKeys {
			t.Fatalf("seed %d: the last of %q = %q, but Valkey replies %q", seed, commands[max(i-7, 0):i+1], got[i], want[i])
		}
	}
}
