package program

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"headroom/loadgen/result"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// runMemtier runs a line of memtier_benchmark with four clients, which the lanes share unevenly.
func runMemtier(t *testing.T, s *server, wantCode int, options string) (*result.Summary, string) {
	t.Helper()
	return runLine(t, wantCode, "--lanes 3 --", fmt.Sprintf("memtier_benchmark -s %s -p %s -t 2 -c 2 %s", s.host, s.port, options))
}

func TestALineFindsTheKeysOfEarlierLines(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"redis", "memcache_text", "memcache_binary"} {
		t.Run(protocol, func(t *testing.T) {
			var s *server
			scheme, setOther := "memcached://", "set headroom:memtier-3000 0 0 1\r\nx\r\n"
			if protocol == "redis" {
				s = startRedis(t, "redis", localhost)
				scheme, setOther = "redis://", "set headroom:memtier-3000 x\r\n"
			} else {
				s = startMemcached(t)
			}
			conn, err := net.Dial("tcp", s.addr())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprint(conn, setOther)
			await(t, "the other key", func() bool { return s.keys() == 1 })

			f := func(options string, wantKeys int) {
				t.Helper()
				m, _ := runMemtier(t, s, command.ExitOK, "-P "+protocol+" "+options)
				expect.Equal(t, options+": misses and errors", m.All.NotFound+m.All.Count-m.All.OK, 0)
				expect.Equal(t, options+": keys, without the manifest and the other key", s.keys()-2, wantKeys)
			}
			f("--ratio 1:0 --key-pattern P:P -n allkeys --key-maximum 999 --expiry-range 5000-6000", 1000)
			f("--ratio 1:0 --key-pattern P:P -n allkeys --key-minimum 500 --key-maximum 1999", 2000)
			f("-n 220 --key-maximum 1999 --distinct-client-seed", 2000)
			if protocol != "memcache_binary" {
				f("-n 20 --key-maximum 1999 --multi-key-get 4", 2000)
			}

			_, out := runMemtier(t, s, command.ExitFailed, "-n 1 --key-maximum 3000 -P "+protocol)
			if !strings.Contains(out, `such as "headroom:memtier-3000"`) {
				t.Errorf("a wider range took over other data:\n%s", out)
			}
			runProgram(t.Context(), "clean", "--target", scheme+s.addr())
			expect.Equal(t, "keys after clean", s.keys(), 1)
		})
	}
}

func TestTheLinesProtocolAppliesToTheUsersTarget(t *testing.T) {
	for address, added := range map[string]string{
		"memcached://h": "?protocol=binary", "memcached://h?connections=2": "&protocol=binary",
		"memcached://h?protocol=text": "", "redis://h": "", "": "",
	} {
		expect.Equal(t, address, withDialect(address, "binary"), address+added)
	}
}

func TestMemcachedRejectsKeysThatWouldEndACommand(t *testing.T) {
	t.Parallel()
	target := "memcached://" + startMemcached(t).addr()
	for _, key := range []string{`"a\r\nflush_all"`, `"a b"`, strings.Repeat("k", 240) + "{key}"} {
		checkRefused(t, "memcached takes 1 to 250 bytes", "", "mix: {a: 100}\ncommands:\n  a: GET "+key+"\n", "--target", target)
	}
}

// The expected numbers are those that memtier_benchmark (commit 2f74d61) left on a server.
func TestMemtierLinesHaveTheEffectOfTheOriginal(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	f := func(options string, wantKeys int, op string, wantCount int64) {
		t.Helper()
		s.cli("flushall")
		m, _ := runMemtier(t, s, command.ExitOK, options)
		expect.Equal(t, options+": keys", s.keys()-1, wantKeys)
		expect.Equal(t, options+": "+op, m.Operations[op].OK, wantCount)
	}
	f("-n 110", 10, "GET", 400)
	f("-n 110 --distinct-client-seed --data-offset 5", 40, "GETRANGE", 400)
	f("-n 30 --ratio 1:0 --wait-ratio 1:1 --num-slaves 0-1 --wait-timeout 1-1", 20, "WAIT", 40)
	f("-n 100 --ratio 1:1 --key-pattern P:P --key-maximum 199", 200, "SET", 200)
	f("-n 60 --ratio 1:0 --key-pattern S:S --key-maximum 100 --data-size-range 4-204 --data-size-pattern S", 60, "SET", 240)
	expect.Equal(t, "size of key 50", s.cli("strlen", "headroom:memtier-50"), "104")
}

func TestOnlyMemtierDrawsTheSameKeysInEachRun(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	runMemtier(t, s, command.ExitOK, "-n 50 --ratio 1:0")
	m, _ := runMemtier(t, s, command.ExitOK, "-n 50")
	expect.Equal(t, "misses of memtier_benchmark", m.All.NotFound, 0)

	line := fmt.Sprintf("redis-benchmark -h %s -p %s -c 1 -n 50 -r 100000000 -t ", s.host, s.port)
	runLine(t, command.ExitOK, "--", line+"set")
	if m, _ = runLine(t, command.ExitOK, "--", line+"get"); m.All.NotFound < 45 {
		t.Errorf("only %d of 50 reads missed", m.All.NotFound)
	}
}

func TestALineThatCannotRunNamesItsToolAndWhatToDo(t *testing.T) {
	for line, want := range map[string]string{
		"bin/ycsb.sh run redis -P workloada -p redis.password=secret": "of ycsb cannot be run: add its -p properties",
		"asbench -k 100 -P secret":                                    "of asbench cannot be run: write its options",
		"docker run aerospike/tools asbench -k 100 -P secret":         "of asbench cannot be run",
		"sudo fio --name=secret":                                      "device --import-fio",
		"/opt/keydb-benchmark -a secret":                              "write redis-benchmark",
		"PASSWORD=secret /usr/bin/mutilate --save=secret":             `"mutilate" is not memtier_benchmark`,
	} {
		words := strings.Fields(line)
		forms := [][]string{{"convert", line}, {"convert", tempFile(t, "#!/bin/sh\n"+line+"\n")}, append([]string{"convert", "--"}, words...),
			{"run", "--target", "null", line}, append([]string{"run", "--target", "null", "--"}, words...)}
		if !strings.Contains(line, "mutilate") { // without --, only a known name shows that the flags are a tool's
			forms = append(forms, append([]string{"run", "--target", "null"}, words...))
		}
		for _, args := range forms {
			code, _, stderr := runProgram(t.Context(), args...)
			if code != command.ExitUsage || !strings.Contains(stderr, want) || strings.Contains(stderr, "secret") {
				t.Errorf("%q: exit %d, want %q without the password: %s", args, code, want, stderr)
			}
		}
	}
}

// Each command must get as far as connecting, for which the test's listener ends it.
func TestEveryCommandWithATargetAcceptsABareAddress(t *testing.T) {
	t.Parallel()
	for _, sub := range newProgram().Subcommands {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		sub.Setup(flags)
		if flags.Lookup("target") == nil && !strings.Contains(sub.Args, "TARGET") && sub.Args != "SERVER" {
			continue
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, connected := context.WithCancel(t.Context())
		go func() {
			if conn, err := listener.Accept(); err == nil {
				connected()
				conn.Close()
			}
		}()

		args := []string{sub.Name}
		for i := range max(strings.Count(sub.Args, "TARGET"), 1) {
			args = append(args, fmt.Sprintf("redis://%s/%d", listener.Addr(), i))
		}
		if flags.Lookup("out") != nil {
			args = append(args, "--out", filepath.Join(t.TempDir(), "out.csv"))
		}
		if strings.HasPrefix(sub.RequiredFlags, "--slo") {
			args = append(args, "--slo", "p99=1s")
		}
		if _, _, stderr := runProgram(ctx, args...); ctx.Err() == nil {
			t.Errorf("%v did not connect: %s", args, stderr)
		}
		connected()
		listener.Close()
	}
}
