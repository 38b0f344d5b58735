package observe

import (
	"bufio"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store/memcached"
)

// startServer runs an installed program on a loopback port, for which PORT stands in its
// arguments. It skips the test if the program is missing.
func startServer(t *testing.T, program string, args ...string) (addr string) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a real server: run make test FULL=1")
	}
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip(program + " is not installed")
	}
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	cmd := exec.Command(path)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.ReplaceAll(arg, "PORT", port))
	}
	cmd.Dir = t.TempDir()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait(); free() })
	await(t, program+" listens", func() bool {
		c, err := net.Dial("tcp", addrs[0])
		return err == nil && c.Close() == nil
	})
	return addrs[0]
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

func specOf(t *testing.T, url string) target.Spec {
	t.Helper()
	spec, err := drivers.Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

// observeServer observes a server, and returns the first namespace and the text of the file.
func observeServer(t *testing.T, url string) (*requirements.Namespace, string) {
	t.Helper()
	seen, err := Run(t.Context(), Config{Target: specOf(t, url), Headroom: headroom.Config{Insecure: true}, Watch: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	text := string(seen.Requirements(time.Now()))
	t.Log(text)
	return &parsedRequirements(t, seen).Namespaces[0], text
}

func totalBytes(n *requirements.Namespace) float64 { return n.Records.P50 * bytesOf(n) }

// skewedSize returns a log-normal size around 200 bytes, or for one record in 2,000 about 400 kB.
func skewedSize(r *rand.Rand, i int) int {
	if i%2000 == 7 {
		return 200_000 + r.IntN(400_000)
	}
	return 1 + int(200*math.Exp(r.NormFloat64()))
}

func TestMemcachedWithSkewedContents(t *testing.T) {
	for name, option := range map[string]string{"listing": "-v", "no listing": "-X"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := startServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-m", "256", "-o", "no_lru_maintainer", option)
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			out, r, want := bufio.NewWriter(c), rand.New(rand.NewPCG(1, 2)), 0
			for i := range 30_000 {
				size := skewedSize(r, i)
				want += size
				fmt.Fprintf(out, "set session:%012d 0 3600 %d noreply\r\n%s\r\n", i, size, strings.Repeat("x", size))
			}
			out.WriteString("version\r\n")
			out.Flush()
			if _, err := bufio.NewReader(c).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			n, text := observeServer(t, "memcached://"+addr)
			near(t, "records", n.Records.P50, 30_000, 0)
			near(t, "bytes", totalBytes(n), float64(want), 0.06)
			if option == "-X" {
				wantText(t, text, "does not list its items", "TTLs are not measured")
				return
			}
			near(t, "key bytes", n.Key.P50, 20, 0)
			near(t, "ttl", n.TTL.P50, 3600, 0.05)
		})
	}
}

func TestMemcachedWithLargeItems(t *testing.T) {
	addr := startServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-m", "64", "-I", "4m",
		"-o", "no_lru_maintainer")
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const items, size = 10, 1_200_000
	in := bufio.NewReader(c)
	for i := range items {
		fmt.Fprintf(c, "set key%d 0 0 %d\r\n%s\r\n", i, size, strings.Repeat("x", size))
		if line, err := in.ReadString('\n'); line != "STORED\r\n" {
			t.Fatal(line, err)
		}
	}
	n, text := observeServer(t, "memcached://"+addr)
	wantText(t, text, "max-item-size: 4194304B", "large-values")
	wantText(t, text, "replication-factor: [1, 2]") // memcached needs 1, and the other stores need 2
	near(t, "bytes", totalBytes(n), items*size, 0.001)
	// The server keeps each item in two chunks of 512 KiB, and the rest in one of the six chunks of a page.
	memory := 0.0
	for _, s := range n.Sizes(func(v *model.Triple) float64 { return v.P50 }) {
		memory += n.Records.P50 * s.Share * memcached.New("").RecordSize(model.Record{Key: 4, Value: int(s.Bytes)}, 0).Memory
	}
	near(t, "planned memory", memory, items*(1+1.0/6)*(1<<20), 0.001)
}
