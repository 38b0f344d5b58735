package e2e

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/workloads"
)

// occupiedServer is a running server with little memory that holds a user's data.
type occupiedServer struct {
	flags   []string                 // flags that select the server as the target
	scans   bool                     // whether it supports the scans of ycsb-e
	dump    func() map[string]string // returns all of its data
	collide func()                   // stores the user's data under the generator's key 7
}

const userRecords = 500

func userValue(i int) string { return fmt.Sprintf("user value %0200d", i) }

// lookalikeKeys are user keys that resemble the generator's keys.
var lookalikeKeys = []string{"7", "headroom", "headroom:", "headroom:config", "headroom:007", "headroom:7:x", "headroom2:7"}

// startOwnServer starts an installed server on a free port and returns its address.
func startOwnServer(t *testing.T, name string, args ...string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skip(name + " is not installed")
	}
	addr := freeAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	server := exec.Command(path, append(args, port)...)
	server.Dir = scratchDir(t)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	for range 600 {
		if c, err := net.Dial("tcp", addr); err == nil {
			c.Close()
			break
		}
		wait(t, 100*time.Millisecond)
	}
	return addr
}

func occupiedRedis(t *testing.T) occupiedServer {
	addr := startOwnServer(t, "redis-server", "--bind", "127.0.0.1", "--save", "", "--maxmemory", "16mb", "--maxmemory-policy", "allkeys-lru", "--port")
	consoles, err := redis.OpenConsoles(t.Context(), &target.Spec{Scheme: "redis", Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { consoles[0].Close() })
	do := func(words ...string) *redis.Reply {
		replies, err := consoles[0].Do(words)
		if err != nil || replies[0].Err != nil {
			t.Fatal(words, err, replies)
		}
		return &replies[0]
	}
	for i := range userRecords {
		do("SET", fmt.Sprint("user:", i), userValue(i))
	}
	for _, key := range lookalikeKeys {
		do("SET", key, "1")
	}
	return occupiedServer{flags: []string{"--target", "redis://" + addr}, collide: func() { do("DEL", "headroom:7"); do("HSET", "headroom:7", "name", "Ada") },
		dump: func() map[string]string {
			all := map[string]string{}
			for _, key := range do("KEYS", "*").Words() {
				all[key] = do("DUMP", key).Text + do("TTL", key).Text
			}
			return all
		}}
}

func occupiedMemcached(t *testing.T) occupiedServer {
	addr := startOwnServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-U", "0", "-m", "32", "-p")
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	in := bufio.NewReader(conn)
	do := func(request, end string) (reply string) {
		_, err := io.WriteString(conn, request+"\r\n")
		for line := ""; err == nil && line != end+"\r\n"; reply += line {
			line, err = in.ReadString('\n')
		}
		if err != nil {
			t.Fatal(err)
		}
		return reply
	}
	var keys []string
	set := func(key, value string) {
		keys = append(keys, key)
		do(fmt.Sprintf("set %s 0 0 %d\r\n%s", key, len(value), value), "STORED")
	}
	for i := range userRecords {
		set(fmt.Sprint("user:", i), strings.Repeat(userValue(i), 5)[:1000]) // in the slab class of the generator's values
	}
	for _, key := range lookalikeKeys {
		set(key, "1")
	}
	return occupiedServer{flags: []string{"--target", "memcached://" + addr}, collide: func() { set("headroom:7", "Ada") },
		dump: func() map[string]string {
			_, items, _ := strings.Cut(do("stats", "END"), "STAT curr_items ")
			all := map[string]string{"number of items": strings.Fields(items)[0]}
			for _, key := range keys {
				all[key] = do("get "+key, "END")
			}
			return all
		}}
}

// occupiedNode starts a Headroom node that is reached natively or by the Aerospike protocol.
func occupiedNode(t *testing.T, aerospike bool) occupiedServer {
	gateway := freeAddr(t)
	cluster, err := testbed.Start(t.Context(), testbed.Config{Nodes: 1, Binary: program("node"), Dir: scratchDir(t),
		Flags: map[string]string{"client-protocol": gateway, "memory-limit": "16MiB"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	c := dial(t.Context(), t, cluster)
	put := func(set string, key record.Value, value string) {
		if err := c.Put(t.Context(), client.Key{Set: set, Value: key},
			[]record.Bin{{Name: "v", Value: record.Bytes([]byte(value))}}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range userRecords {
		put([]string{"", "users", "shard0"}[i%3], record.Int(int64(i/3)), userValue(i))
	}
	put("headroom", record.String("7"), "1")
	s := occupiedServer{flags: []string{"--target", cluster.Addrs()[0], "--credentials", cluster.CredentialsDir()}, scans: true,
		collide: func() { put("headroom", record.Int(7), "Ada") },
		dump: func() map[string]string {
			all := map[string]string{}
			err := c.Scan(t.Context(), "", func(r client.Record) error {
				all[fmt.Sprint(r.Set, r.Digest)] = fmt.Sprint(r.Generation, r.Expiry, string(r.Bins))
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return all
		}}
	if aerospike {
		s.flags = []string{"--target", "aerospike://" + gateway + "/default"}
	}
	return s
}

// onOccupiedServers runs test against each kind of server.
func onOccupiedServers(t *testing.T, test func(*testing.T, occupiedServer)) {
	for name, start := range map[string]func(*testing.T) occupiedServer{"redis": occupiedRedis, "memcached": occupiedMemcached,
		"headroom":  func(t *testing.T) occupiedServer { return occupiedNode(t, false) },
		"aerospike": func(t *testing.T) occupiedServer { return occupiedNode(t, true) }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

// loadgen runs a headroom-loadgen command line against the server. It checks that the output contains want,
// and that the command fails if and only if fails is set. Exit code 3 counts as success, because a busy
// machine may limit the generator.
func (s *occupiedServer) loadgen(t *testing.T, fails bool, want, line string) {
	t.Helper()
	out, code := runCommand(t, 3*time.Minute, program("loadgen"), append(strings.Fields(line), s.flags...)...)
	if (code != 0 && code != 3) != fails || !strings.Contains(out, want) {
		t.Fatalf("%s: exit code %d, want %q in:\n%s", line, code, want, out)
	}
}

// checkHolds checks that the server holds exactly the given data.
func (s *occupiedServer) checkHolds(t *testing.T, want map[string]string) {
	t.Helper()
	if got := s.dump(); !maps.Equal(got, want) || len(want) < userRecords {
		n := len(got)
		maps.DeleteFunc(got, func(key, value string) bool { return want[key] == value })
		keys := slices.Sorted(maps.Keys(got))
		t.Fatalf("the server holds %d records, want exactly the original %d; new or changed: %q", n, len(want), keys[:min(len(keys), 10)])
	}
}

const shortRunFlags = " --rate 300/s --warmup 0s --duration 1s --deadline 20s --replace --out "

func TestEveryWorkloadAndCleanLeaveTheOriginalData(t *testing.T) {
	onOccupiedServers(t, func(t *testing.T, s occupiedServer) {
		original, dir := s.dump(), filepath.Join(scratchDir(t), "run")
		for _, name := range workloads.ShippedNames() {
			if w, _ := workloads.Load(name); name == "ycsb-e" && !s.scans || !w.UsesRecords() {
				continue
			}
			s.loadgen(t, false, "remove them with: headroom-loadgen clean --target", "run "+name+" --set records=300"+shortRunFlags+dir)
			run, err := result.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			checkAuditClean(t, run.Summary.Audit)
		}
		checkRecomputable(t, dir)
		s.loadgen(t, false, "removed", "clean")
		s.checkHolds(t, original)
	})
}

func TestLoadIsReusedAndOtherDataUnderItsKeysIsKept(t *testing.T) {
	onOccupiedServers(t, func(t *testing.T, s occupiedServer) {
		run := "run ycsb-a --no-load --set records=300" + shortRunFlags + filepath.Join(scratchDir(t), "run")
		s.loadgen(t, true, "holds no data set", run)
		s.loadgen(t, false, "300 were written", "load ycsb-c --set records=300")
		s.loadgen(t, false, "; 0 were written", "load ycsb-c --set records=300")
		s.loadgen(t, false, "reusing 300 records", run)
		s.loadgen(t, true, "value-size is 1000B, the workload has 100B", run+" --set value-size=100B")
		s.loadgen(t, false, "removed 300 records", "clean")
		s.collide()
		original := s.dump()
		s.loadgen(t, true, "--overwrite", "load ycsb-c --set records=300")
		s.loadgen(t, false, "300 were written", "load ycsb-c --set records=300 --set value-size=8B --key-space other")
		s.loadgen(t, false, "300 were written", "load ycsb-c --set records=900 --key-space other --shard 1/3")
		s.loadgen(t, false, "kept 1 keys", "clean ycsb-c --set records=300")
		s.loadgen(t, false, "shard1", "clean ycsb-c --set records=300 --key-space other")
		s.checkHolds(t, original)
	})
}

func TestALoadThatWouldFillTheServerIsRefusedOrStopped(t *testing.T) {
	onOccupiedServers(t, func(t *testing.T, s occupiedServer) {
		original, out := s.dump(), " --out "+filepath.Join(scratchDir(t), "run")
		s.loadgen(t, true, "--ignore-capacity", "run ycsb-c --set records=50k"+shortRunFlags+filepath.Join(scratchDir(t), "run"))
		s.checkHolds(t, original)
		s.loadgen(t, true, "refusing to write", "run ycsb-d --set records=100 --rate 10k/s --duration 10m"+out)
		// A closed loop has no fixed rate, so its number of inserts cannot be predicted.
		s.loadgen(t, true, "stopped to protect", "run ycsb-d --set records=10 --set value-size=32KiB --set mix=touch:99.5,insert:0.5 --closed 16 --think 1ms "+
			"--warmup 0s --duration 150s --deadline 20s"+out)
		s.loadgen(t, false, "removed", "clean")
		s.checkHolds(t, original)
	})
}
