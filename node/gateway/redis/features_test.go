package redis_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/admin/backup"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// writeSamples writes keys of each type to two databases. It returns a function that checks them on a node.
func writeSamples(t *testing.T, n *daemon.Node) (check func(*daemon.Node)) {
	expiryMS := fmt.Sprint(time.Now().Add(time.Hour).Unix()*1000 + 123)
	dial(t, n.RedisAddr()).expect(
		"set {tag}text hello pxat "+expiryMS+" -> +OK", "incrby count 7 -> :7", "set expired x px 1 -> +OK",
		"select 3 -> +OK", "hset hash a-long-name-of-a-field 1 b 2 -> :2", "pexpireat hash "+expiryMS+" -> :1",
	)
	time.Sleep(5 * time.Millisecond)

	return func(n *daemon.Node) {
		t.Helper()
		c := dial(t, n.RedisAddr())
		eventually(t, "the keys have arrived", func() bool {
			replies := c.pipeline("exists {tag}text count", "select 3", "pexpiretime hash", "select 0")
			return replies[0] == ":2" && !strings.HasPrefix(replies[2], ":-")
		})
		c.expect(
			"get {tag}text -> $5 hello", "pexpiretime {tag}text -> :"+expiryMS,
			"incr count -> :8", "pttl count -> :-1", "exists expired hash -> :0", "select 3 -> +OK",
			"hmget hash a-long-name-of-a-field b -> *2 $1 1 $1 2", "pexpiretime hash -> :"+expiryMS, "keys * -> *1 $4 hash",
		)
	}
}

func TestABackupRestoresKeysWithTheirExactExpiry(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	run := func(n *daemon.Node, args ...string) {
		var out strings.Builder
		p := command.Program{Name: "headroom-node", Subcommands: backup.Commands()}
		args = append(args, "--addr", n.Addr(), "--insecure", "--timeout", "3m", "--rate", "0")
		if code := p.Main(t.Context(), append([]string{p.Name}, args...), &out, &out); code != 0 {
			t.Fatalf("%v: exit code %d: %s", args, code, &out)
		}
	}
	source := startCluster(t, 1, nil)[0]
	destination := startCluster(t, 1, onDevice)[0]
	check := writeSamples(t, source)

	dir := filepath.Join(t.TempDir(), "backup")
	run(source, "backup", "--out", dir)
	run(destination, "restore", dir)
	check(destination)
}

func TestXDRShipsKeysAndDeletes(t *testing.T) {
	t.Parallel()
	destination := startCluster(t, 1, func(c *daemon.Config) {
		c.Number = 2
		c.Accepts = []daemon.AcceptConfig{{Cluster: 1}}
	})[0]
	source := startCluster(t, 1, func(c *daemon.Config) {
		c.Number = 1
		c.Links = []daemon.LinkConfig{{Name: "two", Seeds: []string{destination.Addr()}}}
	})[0]
	check := writeSamples(t, source)
	check(destination)

	dial(t, source.RedisAddr()).expect("del {tag}text -> :1")
	c := dial(t, destination.RedisAddr())
	eventually(t, "the delete has arrived", func() bool { return c.do("exists {tag}text") == ":0" })
}

func TestCommandsWorkOnCompressedKeys(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	const value = `{"payment_status":"authorized","shipping_method":"standard-ground","currency":"EUR"}`
	expiryMS := fmt.Sprint(time.Now().Add(time.Hour).Unix()*1000 + 123)
	for _, device := range []bool{false, true} {
		n := startCluster(t, 1, func(c *daemon.Config) {
			c.Namespaces[0].Compression = true
			if device {
				onDevice(c)
			}
		})[0]
		c := dial(t, n.RedisAddr())

		var writes []string
		for i := range 1100 { // enough for a dictionary
			writes = append(writes, fmt.Sprintf("set order%d %s pxat %s -> +OK", i, value, expiryMS))
		}
		c.expect(writes...)
		eventually(t, "the keys are compressed", func() bool {
			s := n.Status().Namespaces[0]
			return s.CompressionRatio > 1.5 && !s.Compressing
		})

		c.expect(fmt.Sprintf("get order1 -> $%d %s", len(value), value), fmt.Sprint("append order2 ! -> :", len(value)+1))
		c.expect("getrange order2 -2 -1 -> $2 }!", "pexpiretime order2 -> :"+expiryMS, "keys order7 -> *1 $6 order7")
	}
}

func TestClientsConnectOverTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n, err := daemon.Start(t.Context(), daemon.Config{
		Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir, RedisProtocol: "127.0.0.1:0", ClientProtocolTLS: "true",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	ca, err := os.ReadFile(filepath.Join(dir, "certs", "client", "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	encrypted, err := tls.Dial("tcp", n.RedisAddr(), &tls.Config{RootCAs: roots})
	if err != nil {
		t.Fatal(err)
	}
	defer encrypted.Close()

	c := &conn{encrypted, t, bufio.NewReader(encrypted)}
	eventually(t, "the node serves", func() bool { return c.do("get a") == "$-1" })
	large := strings.Repeat("x", 100_000) // spans several TLS records
	c.expect("set a "+large+" px 3600123 -> +OK", "get a -> $100000 "+large, "persist a -> :1")

	plain := dial(t, n.RedisAddr())
	plain.SetDeadline(time.Now().Add(patience))
	fmt.Fprint(plain, "PING\r\n")
	if reply, _ := plain.r.ReadString('\n'); strings.Contains(reply, "PONG") {
		t.Error("the node serves a client without TLS")
	}
}

func TestAFullNamespaceStillServesReadsAndDeletes(t *testing.T) {
	testmark.Slow(t)
	for name, limit := range map[string]func(*daemon.Config){
		"memory": func(c *daemon.Config) { c.Namespaces[0].MemoryLimit = 16 << 20 },
		"device": func(c *daemon.Config) {
			onDevice(c)
			c.Namespaces[0].DeviceSize = 16 << 20
			c.Namespaces[0].WriteBlock = 128 << 10
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := dial(t, startCluster(t, 1, limit)[0].RedisAddr())
			value := strings.Repeat("x", 60_000)

			stored := 0
			for stored < 1000 && c.do(fmt.Sprintf("set k%d %s", stored, value)) == "+OK" {
				stored++
			}
			c.expect("set new "+value+" -> -OOM…", "hset hash f "+value+" -> -OOM…", "exists new hash -> :0")

			// A rejected write must not fail the commands that are merged with it.
			c.expect("append k0 "+value+value[:10_000]+" -> -OOM…", "get k0 -> $60000 "+value)
			for i := range stored {
				c.expect(fmt.Sprintf("del k%d -> :1", i))
			}
			eventually(t, "writes resume", func() bool { return c.do("set new "+value) == "+OK" })
		})
	}
}
