package valkey

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/planner/store"
)

var (
	randomShapes = flag.Int("shapes", 0, "compare this many random key shapes with the installed servers")
	shapeSeed    = flag.Uint64("seed", 1, "seed of -shapes")
)

// process is a connection to a Valkey or Redis process that a test started.
type process struct {
	t   *testing.T
	in  *bufio.Reader
	out *bufio.Writer
}

func startProcess(t *testing.T, program string, args ...string) *process {
	t.Helper()
	testmark.Slow(t)
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip(program + " is not installed")
	}
	dir := t.TempDir()
	cmd := exec.Command(path, append(args, "--unixsocket", "s", "--bind", "127.0.0.1")...)
	cmd.Dir = dir
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	var conn net.Conn
	await(t, program+" listens", func() bool {
		conn, err = net.Dial("unix", filepath.Join(dir, "s"))
		return err == nil
	})
	t.Cleanup(func() { conn.Close() })
	return &process{t, bufio.NewReader(conn), bufio.NewWriter(conn)}
}

func startServer(t *testing.T, program string, cluster bool) *process {
	t.Helper()
	args := []string{"--port", "0", "--save", "", "--maxmemory", "1gb", "--hz", "100"}
	if cluster {
		args = append(args, "--cluster-enabled", "yes", "--port", freePort(t), "--cluster-port", freePort(t))
	}
	s := startProcess(t, program, args...)
	if cluster {
		s.do("CLUSTER", "ADDSLOTSRANGE", "0", strconv.Itoa(Slots-1))
		await(t, "the cluster is up", func() bool { return strings.Contains(s.do("CLUSTER", "INFO"), "cluster_state:ok") })
	}
	return s
}

func freePort(t *testing.T) string {
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	_, port, _ := net.SplitHostPort(addrs[0])
	return port
}

// freePortWithBus returns a port whose default cluster bus port is free too, because Redis 6 cannot choose another.
func freePortWithBus(t *testing.T) (port string) {
	await(t, "two ports are free", func() bool {
		port = freePort(t)
		n, _ := strconv.Atoi(port)
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", n+10000))
		return err == nil && l.Close() == nil
	})
	return port
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

func (p *process) send(args ...string) {
	fmt.Fprintf(p.out, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(p.out, "$%d\r\n%s\r\n", len(arg), arg)
	}
}

func (p *process) receive() string {
	p.out.Flush()
	line, err := p.in.ReadString('\n')
	if err != nil || line[0] == '-' {
		p.t.Fatalf("server response %q: %v", line, err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	if line[0] != '$' || n < 0 {
		return line
	}
	text := make([]byte, n+2)
	if _, err := io.ReadFull(p.in, text); err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

func (p *process) do(args ...string) string {
	p.send(args...)
	return p.receive()
}

func (p *process) info(field string) string {
	_, rest, _ := strings.Cut(p.do("INFO"), "\n"+field+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

func (p *process) usedMemory() float64 {
	used, _ := strconv.ParseFloat(p.info("used_memory"), 64)
	return used
}

// store returns the server's name and version. Valkey may be installed as redis-server.
func (p *process) store() *server {
	if version := p.info("valkey_version"); version != "" {
		return New(version).(*server)
	}
	return NewRedis(p.info("redis_version")).(*server)
}

// load stores the keys and returns the growth of used_memory.
func (p *process) load(k keyShape, keys int) float64 {
	const batch = 500
	p.do("SET", "warm", "up", "EX", "100") // the first call of a command allocates its statistics
	p.do("DEL", "warm")
	p.usedMemory()
	before, value := p.usedMemory(), strings.Repeat("v", k.valueBytes)
	// The reads complete the incremental rehashing of the tables, one step each.
	for _, command := range []string{"SET", "STRLEN"} {
		for first := 0; first < keys; first += batch {
			for i := first; i < min(first+batch, keys); i++ {
				switch name := fmt.Sprintf("%0*x", k.nameBytes, uint32(i)*2654435761); {
				case command == "STRLEN":
					p.send("STRLEN", name)
				case k.hasTTL:
					p.send("SET", name, value, "EX", "3600")
				default:
					p.send("SET", name, value)
				}
			}
			for range min(batch, keys-first) {
				p.receive()
			}
		}
	}
	return p.usedMemory() - before
}

// TestMemoryOfRealServers prints the rows of recordedMemory with -v.
func TestMemoryOfRealServers(t *testing.T) {
	shapes := []measurement{{key: keyShape{27, 61, true}, keys: 90_000}, {key: keyShape{70, 700, false}, keys: 45_000, cluster: true}}
	rng := rand.New(rand.NewPCG(*shapeSeed, 0))
	for i := range *randomShapes {
		k := keyShape{nameBytes: 8 + rng.IntN(8<<rng.IntN(6)), valueBytes: 1 + rng.IntN(16<<rng.IntN(10)), hasTTL: i&1 == 1}
		shapes = append(shapes, measurement{key: k, keys: min(20_000+rng.IntN(400_000), 200_000_000/(k.valueBytes+k.nameBytes)),
			cluster: i&2 == 2})
	}
	for _, program := range []string{"redis-server", "valkey-server"} {
		for i, m := range shapes {
			t.Run(fmt.Sprint(program, "/", i), func(t *testing.T) {
				s := startServer(t, program, false)
				if m.store = s.store(); !store.IsMemoryFormulaChecked(m.store) || !strings.HasPrefix(s.info("mem_allocator"), "jemalloc") {
					t.Skipf("the formulas are not checked for %s with %s", m.store.id.Title(), s.info("mem_allocator"))
				}
				if m.cluster {
					s = startServer(t, program, true)
				}
				m.bytes = s.load(m.key, m.keys)
				t.Logf("{%s, key{%d, %d, %v}, %d, %v, %.0f}, // %+.1f%%", m.store.id.Name, m.key.nameBytes, m.key.valueBytes, m.key.hasTTL, m.keys, m.cluster, m.bytes, 100*m.error())
				m.check(t)
			})
		}
	}
}
