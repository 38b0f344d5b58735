package redis_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

// patience is the time after which a test counts as hung.
const patience = 3 * time.Minute

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}

// flushCluster checks the reply to a flush. A flush needs a view change, and is in doubt if that takes more than five
// seconds, as it can under the race detector. It is then repeated, as its error advises.
func flushCluster(t *testing.T, flush func() string, want string) {
	t.Helper()
	var got string
	eventually(t, "the cluster confirms the flush", func() bool {
		got = flush()
		return !strings.Contains(got, "did not confirm the truncation in time")
	})
	if got != want {
		t.Fatalf("flush = %s, want %s", got, want)
	}
}

// startCluster starts real nodes, and waits until their partitions have moved. change may be nil.
func startCluster(t *testing.T, size int, change func(*daemon.Config)) (nodes []*daemon.Node) {
	t.Helper()
	for range size {
		cfg := daemon.Config{
			Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, DataDir: t.TempDir(), RedisProtocol: "127.0.0.1:0",
			HeartbeatInterval: 300 * time.Millisecond, // a busy machine must not cause a failover
			Namespaces:        []daemon.NamespaceConfig{{Name: "default"}},
		}
		if nodes != nil {
			cfg.Seeds = []string{nodes[0].Addr()}
		}
		if change != nil {
			change(&cfg)
		}

		n, err := daemon.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
	}

	for _, n := range nodes {
		eventually(t, "all nodes have joined", func() bool { return len(n.Status().Members) == size })
	}
	for _, n := range nodes {
		c := dial(t, n.RedisAddr())
		eventually(t, "the node serves", func() bool {
			safe, _ := n.SafeToStop()
			return (safe || size == 1) && n.Status().State == "serving" && !strings.Contains(c.do("info"), "loading:1")
		})
	}
	return nodes
}

func onDevice(c *daemon.Config) {
	c.Namespaces[0].Devices = []string{filepath.Join(c.DataDir, "device")}
	c.Namespaces[0].DeviceSize = 256 << 20
}

// conn is a client that returns replies as they were sent.
type conn struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

func dial(t *testing.T, addr string) *conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &conn{c, t, bufio.NewReader(c)}
}

// pipeline sends commands, whose arguments are separated by single spaces, and returns their replies.
func (c *conn) pipeline(commands ...string) (replies []string) {
	c.t.Helper()
	var b []byte
	for _, command := range commands {
		args := strings.Split(command, " ")
		b = fmt.Appendf(b, "*%d\r\n", len(args))
		for _, a := range args {
			b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
		}
	}

	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(b); err != nil {
		c.t.Fatal(err)
	}
	for range commands {
		replies = append(replies, c.reply())
	}
	return replies
}

func (c *conn) do(command string) string { return c.pipeline(command)[0] }

// reply reads a reply, and joins its lines with spaces.
func (c *conn) reply() string {
	c.t.Helper()
	line, err := c.r.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	parts := []string{strings.TrimSuffix(line, "\r\n")}
	n, _ := strconv.Atoi(parts[0][1:])

	switch line[0] {
	case '%':
		n *= 2
		fallthrough
	case '*':
		for range n {
			parts = append(parts, c.reply())
		}
	case '$', '=':
		if n >= 0 {
			b := make([]byte, n+2)
			if _, err := io.ReadFull(c.r, b); err != nil {
				c.t.Fatal(err)
			}
			parts = append(parts, string(b[:n]))
		}
	}
	return strings.Join(parts, " ")
}

// expect sends lines of the form "COMMAND -> REPLY" as one pipeline. A reply that ends with "…" is a prefix.
func (c *conn) expect(lines ...string) {
	c.t.Helper()
	var commands, replies []string
	for _, line := range lines {
		command, reply, _ := strings.Cut(line, " -> ")
		commands, replies = append(commands, command), append(replies, reply)
	}

	for i, got := range c.pipeline(commands...) {
		want, isPrefix := strings.CutSuffix(replies[i], "…")
		if got != want && !(isPrefix && strings.HasPrefix(got, want)) {
			c.t.Errorf("%.60s = %.200s, want %.200s", commands[i], got, replies[i])
		}
	}
}

func TestANewNodeDeclinesCommandsUntilItHasFoundItsCluster(t *testing.T) {
	testmark.Slow(t)
	late, err := net.ListenPacket("udp", "127.0.0.1:0") // the address of a node that is not running yet
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	first := startCluster(t, 1, nil)[0]
	eventually(t, "the stock is written", func() bool { return strings.Contains(dial(t, first.RedisAddr()).do("set stock 500"), "OK") })

	start := func(cfg daemon.Config) *daemon.Node {
		cfg.HTTP, cfg.Insecure, cfg.HeartbeatInterval = "off", true, 300*time.Millisecond
		cfg.DataDir = t.TempDir()
		n, err := daemon.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n
	}
	fresh := start(daemon.Config{Listen: "127.0.0.1:0", RedisProtocol: "127.0.0.1:0", Seeds: []string{late.LocalAddr().String()}})
	eventually(t, "the new node has a view", func() bool { return fresh.Status().AwaitsSeeds })
	c := dial(t, fresh.RedisAddr())
	eventually(t, "its gateway knows the view", func() bool { return !strings.Contains(c.do("get stock"), "LOADING") })
	for _, command := range []string{"get stock", "decr stock", "set stock 0 nx", "scan 0", "flushall"} {
		if reply := c.do(command); !strings.HasPrefix(reply, "-UNAVAILABLE") {
			t.Errorf("%s: %q, want UNAVAILABLE", command, reply)
		}
	}

	late.Close()
	start(daemon.Config{Listen: late.LocalAddr().String(), RedisProtocol: "127.0.0.1:0", Seeds: []string{first.Addr()}})
	eventually(t, "the new node reads the stock", func() bool { return strings.Contains(c.do("get stock"), "500") })
}
