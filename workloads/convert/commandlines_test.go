package convert

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"headroom/workloads"
	"headroom/workloads/expect"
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
		"count: 10000001\n", "connections: 200\npipeline: 1\nrequests: 2000000\n")
	checkScript(t, "memtier_benchmark --ratio=1:5 --multi-key-get 2 --expiry-range=5-9 -R --data-size-range 10-20",
		"SETEX memtier-{n1} {int:5..9} {value}", "MGET: 50\n  MGET-2: 25", "uniform(10B..20B)")
}

func TestMemtierPercentilesThatTheResultsLackGetOneWarning(t *testing.T) {
	for list, want := range map[string]int{"50,99,99.90,100": 0, "50,95": 1, "25,75,99.99": 1, "high": 1} {
		got := checkScript(t, "memtier_benchmark --print-percentiles "+list)
		if n := strings.Count(got, "--print-percentiles: warning: "); n != want {
			t.Errorf("%s: %d warnings, want %d:\n%s", list, n, want, got)
		}
	}
}

func TestEarlierLinesLoadTheData(t *testing.T) {
	got := checkScript(t, `#!/bin/sh
redis-cli -a hunter2 XGROUP CREATE s g '$' MKSTREAM
memtier_benchmark --ratio 1:0 --key-pattern P:P -n allkeys --key-minimum 1 --key-maximum 100 -c 5 -t 2 -d 7 > /dev/null 2>&1
./memtier_benchmark -c5 -t 2 --pipeline=3 --test-time 9 --rate-limiting 10 --key-prefix '' --key-maximum 9 --json-out r.json \
  --authenticate=hunter2 --command 'HSET "a b:{__key__}" __key__ __data__ {key}' --command-ratio 3 --command-key-pattern Z \
  --command MULTI --command "INCR c" --command-ratio 2 --command EXEC | tee log
`,
		`- command: "XGROUP CREATE s g $ MKSTREAM"`, "\"SET memtier-{n1} {filler:7B}\"\n    times: 100\n",
		"count: 100\n    first: 1\n    distribution: sequential", "count: 9\n    first: 1\n    repeat: 10\n    distribution: zipfian\n    exponent: 1\n",
		`HSET \"a b:{\"{n2}} {n2#2} {filler} \"\\{key}\"`, `transaction: ["MULTI", "INCR c", "INCR c", "EXEC"]`, "HSET: 75",
		"line 4, --json-out-file: warning: this output is not written", "connections: 10\npipeline: 3\nrate: 57.142857142857146/s\nduration: 9s\n")
	if strings.Contains(got, "hunter2") {
		t.Error("the result contains the password")
	}
}

func TestValkeyBenchmark(t *testing.T) {
	checkScript(t, "valkey-benchmark -q -t set,LRANGE_100,hget -r 500 -d 64 -P 16 --duration 3",
		`SET: "SET key:{n1} {value}"`, "count: 500\n    digits: 12", "duration: 3s\n    name: \"LRANGE_FILL\"", `mix: "LRANGE_100:100"`,
		"test hget: not converted", "connections: 50\npipeline: 16\nduration: 9s\n")
	checkScript(t, "redis-benchmark -r 9 -- 2 sadd s __rand_int__ ';' set k:__rand_1st__ __rand_1st__-__data__",
		`["sadd s {n1}", "sadd s {n1#2}", "set k:{n1#3} {n1#3}-{filler}"]`)
	checkScript(t, "valkey-benchmark flushall", "use: --overwrite, because FLUSHALL")
	checkScript(t, "valkey-benchmark", "XADD mystream * myfield {filler}", "GET key:__rand_int__", "ZADD myzset 0 element",
		"requests: 2200000\n")
	checkScript(t, "valkey-benchmark -r 9 -t zadd", "ZADD myzset {n1} element:{n1#2}")
	checkScript(t, "valkey-benchmark -n 10 --rps 8 -- set a b ';' get a", "rate: 8/s\nrequests: 5\n")
}

func TestKeysWithATagShareTheirSlot(t *testing.T) {
	c, err := Script("s", "valkey-benchmark --cluster -r 9 -- mset 'a:{tag}:__rand_int__' x 'b:{tag}:__rand_int__' y")
	if err != nil || !c.Workload.Commands[0].SingleSlot() {
		t.Errorf("the keys may be in different slots: %v", err)
	}
	checkScript(t, "valkey-benchmark --cluster -r 9 get 'a{tag}:__rand_int__'", "get a{{tag}}:{n2}", "count: 16384", "total-connections: 50")
	checkScript(t, "valkey-benchmark --cluster -r 100000000 -t lpush,mset", "LPUSH mylist:{{tag}} ", "count: 40\n", "{n2#10} {filler}\"")
	checkScript(t, "valkey-benchmark get 'a{tag}'", `get a\"\\{tag}\"`, "\nconnections: 50")
}

func TestLinesWorkAsPeoplePasteThem(t *testing.T) {
	const options = " -s db -p 7 -c 3 -n 5"
	want, _ := Script("s", "memtier_benchmark"+options)
	for _, line := range []string{
		"$ memtier_benchmark" + options, "root@host:~# ./memtier_benchmark" + options, "A=b sudo time memtier_benchmark.exe" + options,
		"[root@db redis-stable]# memtier_benchmark" + options, "mac:~ me$ memtier_benchmark" + options, "~ > memtier_benchmark" + options,
		"> docker run hub/redis:<tag> memtier_benchmark" + options,
		"nohup taskset -c 0-3 /usr/bin/memtier_benchmark" + options + " > log 2>&1 &\n",
		"docker run --rm --name memtier_benchmark --network host redislabs/memtier_benchmark:2.1" + options,
		"kubectl exec -it pod -- memtier_benchmark -s db \\ \r\n\u00a0-p 7 \u2014clients=3 -o <your file> -n 5",
	} {
		got, err := Script("s", line)
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		expect.Equal(t, line+": IsScript", IsScript(line), true)
		expect.Equal(t, line+": workload", string(got.Workload.YAML()), string(want.Workload.YAML()))
		expect.Equal(t, line+": target", got.Flags["target"], "redis://db:7")
	}
	if IsScript("echo memtier_benchmark") {
		t.Error("echo counts as a wrapper")
	}
	if _, err := Script("s", strings.Repeat("redis-benchmark\n", 5000)); err == nil || !strings.Contains(err.Error(), "at most 65536") {
		t.Errorf("a long script: %v", err)
	}
}

func TestTheLastLineGivesTheFlagsOfRun(t *testing.T) {
	for line, want := range map[string]map[string]string{
		"redis-cli -p 1 set a b\nredis-benchmark":              {"target": "redis://127.0.0.1:6379"},
		"memtier_benchmark -P memcache_binary -p 7 -a me:--p":  {"target": "memcached://me:--p@127.0.0.1:7?protocol=binary"},
		"valkey-benchmark -u redis://h -p 7 --dbnum 2 --rps 5": {"target": "redis://h:7/2", "arrivals": "constant"},
		"valkey-benchmark -k 0 -P 4":                           {"target": "redis://127.0.0.1:6379", "reconnect-interval": "4"},
		"memtier_benchmark -P resp3":                           {"target": "redis://127.0.0.1:6379?protocol=resp3"},
		"valkey-benchmark -3 -s /run/v.sock":                   {"target": "redis+unix:///run/v.sock?db=0&protocol=resp3"},
		"valkey-benchmark -u redis://h:7 -a p":                 {"target": "redis://:p@h:7"},
		"memtier_benchmark -s ::1 -a me:p@ss --select-db 2":    {"target": "redis://me:p%40ss@[::1]:6379/2"},
		"valkey-benchmark -s /run/v.sock -a a:b":               {"target": "redis+unix://:a%3Ab@/run/v.sock?db=0"},
		"valkey-benchmark -u rediss://h:1 --rfr no -k 0":       {"target": "rediss://h:1", "reconnect-interval": "1"},
		"valkey-benchmark -h h --tls --cacert ca --rfr yes":    {"target": "redis://h:6379", "target-tls": "true", "target-ca": "ca", "read-from": "replica"},
	} {
		if got, err := Script("s", line); err != nil || !maps.Equal(got.Flags, want) {
			t.Errorf("%q: got %v, %v, want %v", line, got.Flags, err, want)
		}
	}
}

func TestCommandLinesThatCannotBeConverted(t *testing.T) {
	for script, want := range map[string]string{
		"memtier_benchmark -P resp4":                                      "the generator speaks",
		"memtier_benchmark --slo p50=1us":                                 `unknown option "--slo"`,
		"memtier_benchmark --rat 1":                                       "--rate-limiting or --ratio",
		"memtier_benchmark --tls=no":                                      "takes no value",
		"memtier_benchmark -p":                                            "needs a value",
		"memtier_benchmark -n 1 --test-time 1":                            "mutually exclusive",
		"memtier_benchmark --cluster-mode --rate-limit 5":                 "the total --rate",
		"memtier_benchmark --clients-start 1":                             "not supported",
		"timeout 5 memtier_benchmark":                                     "not supported",
		"valkey-benchmark -l":                                             "needs an end",
		"valkey-benchmark --rfr all":                                      "want yes or no",
		"valkey-benchmark -t set,fcall":                                   "tests of functions",
		"valkey-benchmark lpush a b --slo p50=1us":                        "follows the command",
		"memtier_benchmark -c 0":                                          `-c "0": want a number`,
		"memtier_benchmark -d 9000000":                                    "-d: ",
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

func TestAnAbbreviationSelectsItsOptionOrIsRejected(t *testing.T) {
	for _, entry := range memtierOptions.entries() {
		for _, name := range namesOf(entry) {
			for n := len(name); n > 2; n-- {
				got, err := memtierOptions.find(name[:n])
				isOtherOption := slices.Contains(namesOf(got), name[:n]) && n < len(name)
				if got != entry && !isOtherOption && (err == nil || n == len(name)) {
					t.Errorf("%s selects %q, want %s", name[:n], got, entry)
				}
			}
		}
	}
	checkScript(t, "memtier_benchmark -t1 -c5 -Rd100 --rate-limit 10 --test 2", "rate: 50/s\nduration: 2s", "100B", "{value}")
}

func TestEachAppliedOptionChangesTheRun(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data.csv")
	err := os.WriteFile(data, []byte("dumpflags,time,exptime,nbytes,nsuffix,it_flags,clsid,nkey,key,data\n0,0,0,4,0,0,1,1,k,ab\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{
		"-u": "redis://h", "--ratio": "1:1", "--wait-ratio": "1:1", "--command": "PING", "--key-pattern": "S:S",
		"--command-key-pattern": "S", "--num-slaves": "1-2", "--wait-timeout": "1-2", "--data-size-range": "1-2",
		"--expiry-range": "1-2", "--data-size-list": "1:2", "--data-size-pattern": "S", "--rfr": "yes", "-k": "0",
		"memtier_benchmark-P": "memcache_text", "valkey-benchmark-t": "set", "--data-import": data,
	}
	prerequisites := map[string]string{
		"--command-ratio": "--command PING", "--command-key-pattern": "--command 'GET __key__'", "--user": "-a p",
		"--num-slaves": "--wait-ratio 1:1", "--wait-timeout": "--wait-ratio 1:1", "--data-size-pattern": "--data-size-range 1-9",
		"--key-stddev": "--key-pattern G:G", "--key-median": "--key-pattern G:G", "--key-zipf-exp": "--key-pattern Z:Z",
		"--sequential": "-r 9", "--generate-keys": "--data-import " + data,
	}
	effect := func(c Conversion) []any { return []any{c.Workload.SHA256(), c.Flags, c.RandomSeed} }

	for tool, table := range map[string]optionTable{"memtier_benchmark": memtierOptions, "valkey-benchmark": valkeyOptions} {
		for entry := range strings.FieldsSeq(table.applied) {
			name := namesOf(entry)[0]
			base := tool + " " + prerequisites[name]
			line := base + " " + name
			if strings.HasSuffix(entry, "=") {
				line += " " + cmp.Or(values[tool+name], values[name], "2")
			}

			without, _ := Script("s", base)
			with, err := Script("s", line)
			if (err != nil) != (name == "--tls-protocols") || err == nil && reflect.DeepEqual(effect(with), effect(without)) {
				t.Errorf("%s: the last option has no effect; error: %v", line, err)
			}
		}
	}
}

func TestGaussianKeysHaveTheStatedMedianAndDeviation(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		median, stddev := 400_000+r.IntN(200_000), 2+r.IntN(1<<r.IntN(16))
		c, err := Script("s", fmt.Sprint("memtier_benchmark --key-pattern G:G --key-min 1000 --key-max 999999 --key-median ", median, " --key-stddev ", stddev))
		if err != nil {
			t.Fatal(err)
		}

		k := c.Workload.KeySpaces[0]
		chooser, _ := k.Chooser(workloads.ChooserContext{})
		const draws = 10_000
		var mean, variance float64
		for range draws {
			z := (float64(chooser.Next(r, uint64(k.Count))) + 1000.5 - float64(median)) / float64(stddev)
			mean += z / draws
			variance += z * z / draws
		}
		if math.Abs(mean) > 0.05 || math.Abs(variance-1) > 0.08 {
			t.Errorf("median %d, deviation %d: the standardized keys have mean %.3f and variance %.3f", median, stddev, mean, variance)
		}
	}
}

func FuzzScript(f *testing.F) {
	f.Add("valkey-benchmark -r 9 -- 2 sadd s __rand_int__ ';' ';' -1 x '{tag}'")
	f.Add("memtier_benchmark -n allkeys --key-pattern G:S --command")
	f.Fuzz(func(t *testing.T, script string) {
		if c, err := Script("s", script); err == nil && c.Workload.Test.Pipeline == 0 {
			t.Error("no clients for", c.Workload.MixText())
		}
	})
}
