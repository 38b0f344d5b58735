package convert

import (
	"slices"
	"strings"
	"testing"
)

// checkScript converts a script and checks that the workload and its notes contain each text in want.
func checkScript(t *testing.T, script string, want ...string) string {
	t.Helper()
	w, notes, err := File("bench.sh", []byte(script))
	if err != nil {
		t.Fatal(err)
	}
	got := string(YAML("bench.sh", w, notes))
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("%q is missing from:\n%s", text, got)
		}
	}
	return got
}

func TestMemtierDefaults(t *testing.T) {
	checkScript(t, "memtier_benchmark", "value-size: 32B", "SET: 9.090909\n  GET: 90.909091", `SET: "SET memtier-{n1} {filler}"`,
		"count: 10000001\n", "use: --connections 200 --pipeline 1\n", "not after 2000000 requests")
	checkScript(t, "memtier_benchmark --ratio=1:5 --multi-key-get 2 --expiry-range=5-9 -R --data-size-range 10-20",
		"SETEX memtier-{n1} {int:5..9} {value}", "MGET: 50\n  MGET-2: 25", "uniform(10B..20B)")
}

func TestEarlierLinesLoadTheData(t *testing.T) {
	got := checkScript(t, `#!/bin/sh
redis-cli -a hunter2 XGROUP CREATE s g '$' MKSTREAM
memtier_benchmark --ratio 1:0 --key-pattern P:P -n allkeys --key-minimum 1 --key-maximum 100 -c 5 -t 2 -d 7 > /dev/null 2>&1
./memtier_benchmark -c5 -t 2 --pipeline=3 --test-time 9 --rate-limiting 10 --key-prefix '' --key-maximum 9 --wait-ratio 1:1 \
  --authenticate=hunter2 --command 'HSET "a b:{__key__}" __key__ __data__ {key}' --command-ratio 3 --command-key-pattern Z \
  --command MULTI --command "INCR c" --command-ratio 2 --command EXEC | tee log
`,
		`- command: "XGROUP CREATE s g $ MKSTREAM"`, "\"SET memtier-{n1} {filler:7B}\"\n    times: 100\n",
		"count: 100\n    first: 1\n    distribution: sequential", "count: 10\n    distribution: zipfian\n    exponent: 1\n",
		`HSET \"a b:{\"{n2}} {n2#2} {filler} \"\\{key}\"`, `transaction: ["MULTI", "INCR c", "INCR c", "EXEC"]`, "HSET: 75",
		"line 4, --wait-ratio: not converted", "--connections 10 --pipeline 3 --duration 9s --rate 100/s")
	if strings.Contains(got, "hunter2") {
		t.Error("the result contains the password")
	}
}

func TestValkeyBenchmark(t *testing.T) {
	checkScript(t, "valkey-benchmark -q -t set,LRANGE_100,fcall -r 500 -d 64 -P 16 --duration 3",
		`SET: "SET key:{n1} {filler}"`, "count: 500\n    digits: 12", "duration: 3s\n    name: \"LRANGE_FILL\"", `mix: "LRANGE_100:100"`,
		"test fcall: not converted", "--connections 50 --pipeline 16\n")
	checkScript(t, "redis-benchmark -r 9 -- 2 sadd s __rand_int__ ';' set k:__rand_1st__ __rand_1st__-__data__",
		`["sadd s {n1}", "sadd s {n1#2}", "set k:{n1#3} {n1#3}-{filler}"]`)
	checkScript(t, "valkey-benchmark flushall", "use: --overwrite, because FLUSHALL")
	checkScript(t, "valkey-benchmark", "XADD mystream * myfield {filler}", "GET key:__rand_int__")
}

func TestKeysWithATagShareTheirSlot(t *testing.T) {
	w, _, err := Script("s", "valkey-benchmark --cluster -r 9 -- mset 'a:{tag}:__rand_int__' x 'b:{tag}:__rand_int__' y")
	if err != nil || !w.Commands[0].SingleSlot() {
		t.Errorf("the keys may be in different slots: %v", err)
	}
	checkScript(t, "valkey-benchmark --cluster -r 9 get 'a{tag}:__rand_int__'", "get a:{n1}")
}

func TestCommandLinesThatCannotBeConverted(t *testing.T) {
	for script, want := range map[string]string{
		"memtier_benchmark -P memcache_text":                              "need Redis or Valkey",
		"memtier_benchmark -c 0":                                          `-c "0": want a number`,
		"memtier_benchmark -d 5000000":                                    "-d: ",
		"memtier_benchmark --ratio 0:0":                                   "no commands",
		"memtier_benchmark --command 'SELECT 1'":                          "state of a connection",
		"memtier_benchmark --command 'GET k":                              "line 1: a quotation mark",
		"memtier_benchmark &\nmemtier_benchmark":                          "at the same time",
		"memtier_benchmark\nsleep 1":                                      `bench.sh:2: "sleep" is not`,
		"redis-cli set a b":                                               "followed by a line",
		"redis-cli eval \"redis.call('set','a',1)\" 0\nmemtier_benchmark": "does not declare",
	} {
		if _, _, err := File("bench.sh", []byte(script)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", script, err, want)
		}
	}
}

func FuzzScript(f *testing.F) {
	f.Add("valkey-benchmark -r 9 -- 2 sadd s __rand_int__ ';' ';' -1 x '{tag}'")
	f.Add("memtier_benchmark -n allkeys --key-pattern G:S --command")
	f.Fuzz(func(t *testing.T, script string) {
		w, notes, err := Script("s", script)
		if err == nil && !slices.ContainsFunc(notes, func(n Note) bool { return n.Key == "run" }) {
			t.Error("no flags for", w.MixText())
		}
	})
}
