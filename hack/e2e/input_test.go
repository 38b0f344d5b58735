package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
)

// TestBadInputIsRefusedAndTheNodesGoOn gives a two-node cluster several kinds of bad input, and checks after
// each that both nodes still serve requests.
func TestBadInputIsRefusedAndTheNodesGoOn(t *testing.T) {
	b := &badInputTest{dir: scratchDir(t)}
	var err error
	b.c, err = testbed.Start(t.Context(), testbed.Config{Nodes: 2, Binary: program("node"), Dir: filepath.Join(b.dir, "cluster")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.c.Close() })
	for name, f := range map[string]func(*testing.T){
		"a second node with the same id": b.testDuplicateID, "a port in use": b.testPortInUse, "a wrong cluster certificate": b.testWrongCertificate,
		"a config with a typo": b.testTypo, "an unknown namespace": b.testUnknownNamespace, "garbage datagrams": b.testGarbage,
		"a record that is too big": b.testTooBig, "an address beyond loopback without certificates": b.testNoCertificates,
	} {
		t.Run(name, func(t *testing.T) {
			f(t)
			b.checkStillServing(t)
		})
	}
}

type badInputTest struct {
	dir       string
	c         *testbed.Cluster
	numWrites int64 // number of writes so far
}

// run runs "headroom-node run" with additional flags until it exits, and returns its output and exit code.
func (b *badInputTest) run(t *testing.T, args ...string) (string, int) {
	t.Helper()
	data := filepath.Join(b.dir, "extra-"+strconv.FormatInt(rand.Int64(), 36))
	return runCommand(t, time.Minute, program("node"), append([]string{"run", "--http", "off", "--data-dir", data}, args...)...)
}

// wantFailureWith fails the test unless the exit code is nonzero and the output contains every string in want.
func wantFailureWith(t *testing.T, out string, code int, want ...string) {
	t.Helper()
	t.Logf("exit code %d: %s", code, strings.TrimSpace(out))
	if code == 0 {
		t.Error("exit code 0, want an error")
	}
	for _, w := range want {
		if !strings.Contains(out, w) {
			t.Errorf("the error does not say %q", w)
		}
	}
}

// settleLimit is the time that two CPU-starved nodes may need to agree on a view again. A long limit hides no
// bug, because damage from bad input would be permanent.
const settleLimit = 2 * time.Minute

// awaitSettled waits until both nodes are serving in a view of two members. On timeout, it fails the test with the
// status of a node that is not.
func (b *badInputTest) awaitSettled(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		wrong := ""
		for _, addr := range b.c.Addrs() {
			if s := b.status(t, addr); s.State != "serving" || len(s.Members) != 2 {
				wrong = fmt.Sprintf("%s is %s with %d members (%s), want serving with 2", s.Node, s.State, len(s.Members), s.Problem)
			}
		}
		if wrong == "" {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal(wrong)
		case <-tick.C:
		}
	}
}

// checkStillServing checks that both nodes are in one view and serve reads and writes. On a machine that is busy with
// other tests, the nodes may lose their view temporarily. That is not under test, so they get settleLimit to
// recover.
func (b *badInputTest) checkStillServing(t *testing.T) {
	t.Helper()
	b.awaitSettled(t)
	c := dial(t.Context(), t, b.c)
	for range 64 { // enough keys that each node is master of some
		b.numWrites++
		key := client.Key{Value: record.Int(b.numWrites)}
		if err := c.Put(t.Context(), key, []record.Bin{{Name: "n", Value: record.Int(b.numWrites)}}); err != nil {
			t.Fatal("put:", err)
		}
		r, err := c.Get(t.Context(), key)
		if err != nil {
			t.Fatal("get:", err)
		}
		if v, _ := r.Get("n"); !v.Equal(record.Int(b.numWrites)) {
			t.Fatalf("read %v, wrote %d", v, b.numWrites)
		}
	}
	b.awaitSettled(t)
}

func (b *badInputTest) status(t *testing.T, addr string) nodeStatus {
	t.Helper()
	out, code := runCommand(t, settleLimit, program("node"), "status", "--timeout", "10s", "--json", "--addr", addr, "--credentials", b.c.CredentialsDir())
	if code != 0 {
		t.Fatalf("status of %s: exit code %d: %s", addr, code, out)
	}
	s, err := parseStatus(out)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// freeAddr returns a loopback address with a free port, which is reserved for this test.
func freeAddr(t *testing.T) string {
	t.Helper()
	list, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	return list[0]
}

func (b *badInputTest) testPortInUse(t *testing.T) {
	addr := b.c.Addrs()[0]
	out, code := b.run(t, "--node-id", "7", "--listen", addr, "--credentials", b.c.CredentialsDir())
	wantFailureWith(t, out, code, addr, "in use")
}

func (b *badInputTest) testNoCertificates(t *testing.T) {
	_, port, err := net.SplitHostPort(freeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	out, code := b.run(t, "--node-id", "7", "--listen", "0.0.0.0:"+port, "--advertise", "127.0.0.1:"+port)
	wantFailureWith(t, out, code, "--insecure")
}

func (b *badInputTest) testTypo(t *testing.T) {
	path := filepath.Join(b.dir, "node.yaml")
	if err := os.WriteFile(path, []byte("node-id: 7\nclustername: e2e\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, code := b.run(t, "--config", path)
	wantFailureWith(t, out, code, path+":2:1", "clustername", "cluster-name")
	if code != 2 {
		t.Errorf("exit code %d, want 2: wrong usage", code)
	}
}

func (b *badInputTest) testUnknownNamespace(t *testing.T) {
	out, code := runCommand(t, time.Minute, program("loadgen"), "run", "ycsb-b", "--target", "quic://"+b.c.Addrs()[0], "--namespace", "nowhere",
		"--credentials", filepath.Join(b.c.CredentialsDir(), "client"), "--rate", "10/s", "--duration", "1s", "--out", filepath.Join(b.dir, "run"))
	wantFailureWith(t, out, code, "nowhere")
	err := dial(t.Context(), t, b.c).Put(t.Context(), client.Key{Value: record.Int(1)},
		[]record.Bin{{Name: "n", Value: record.Int(1)}}, client.WithNamespace("nowhere"))
	if !errors.Is(err, client.ErrNoNamespace) {
		t.Errorf("Put to an unknown namespace = %v, want %v", err, client.ErrNoNamespace)
	}
}

func (b *badInputTest) testTooBig(t *testing.T) {
	c := dial(t.Context(), t, b.c)
	err := c.Put(t.Context(), client.Key{Value: record.Int(1)}, []record.Bin{{Name: "n", Value: record.Bytes(make([]byte, record.MaxSize))}})
	if !errors.Is(err, client.ErrTooBig) {
		t.Errorf("Put of more than 8 MiB = %v, want %v", err, client.ErrTooBig)
	}
	err = c.Put(t.Context(), client.Key{Value: record.Int(1)}, []record.Bin{{Name: "sixteen-letters-", Value: record.Int(1)}})
	if err == nil {
		t.Error("a bin name of 16 bytes was accepted")
	}
	t.Log(err)
}

// extraNode is an additional node process whose log the test watches.
type extraNode struct {
	cmd  *exec.Cmd
	log  string
	addr string
}

func (b *badInputTest) startExtraNode(t *testing.T, args ...string) *extraNode {
	t.Helper()
	e := &extraNode{log: filepath.Join(b.dir, fmt.Sprintf("extra-%s.log", strings.ReplaceAll(t.Name(), "/", "-"))), addr: freeAddr(t)}
	log, err := os.Create(e.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	e.cmd = exec.Command(program("node"), append([]string{"run", "--listen", e.addr, "--seed", strings.Join(b.c.Addrs(), ","),
		"--cluster-name", "local", "--data-dir", e.log + ".data"}, args...)...)
	e.cmd.Stdout, e.cmd.Stderr = log, log
	if err := e.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		e.cmd.Process.Kill() // it may have exited already
		e.cmd.Wait()
	})
	return e
}

// awaitLog waits until the node's log contains one of the given strings.
func (e *extraNode) awaitLog(t *testing.T, any ...string) {
	t.Helper()
	var text []byte
	for began := time.Now(); time.Since(began) < settleLimit; {
		text, _ = os.ReadFile(e.log)
		for _, w := range any {
			if strings.Contains(string(text), w) {
				t.Logf("%s", text)
				return
			}
		}
		if err := rig.Sleep(t.Context(), 50*time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
	t.Errorf("the node does not say any of %q:\n%s", any, text)
}

func (b *badInputTest) testDuplicateID(t *testing.T) {
	e := b.startExtraNode(t, "--node-id", "2", "--credentials", b.c.CredentialsDir())
	e.awaitLog(t, "duplicate node id")
}

func (b *badInputTest) testWrongCertificate(t *testing.T) {
	before := b.droppedTotal(t)
	e := b.startExtraNode(t, "--node-id", "7") // without --credentials, it creates its own CA
	b.awaitDrops(t, before, "a node with a wrong certificate")
	out, code := runCommand(t, time.Minute, program("node"), "status", "--addr", b.c.Addrs()[0], "--credentials", filepath.Join(e.log+".data", "certs"))
	wantFailureWith(t, out, code, "certificate")
}

// testGarbage sends random datagrams of 1 to 1500 bytes. Some have a first byte that resembles a QUIC packet or a
// heartbeat.
func (b *badInputTest) testGarbage(t *testing.T) {
	before := b.droppedTotal(t)
	r := rand.New(rand.NewPCG(1, 2))
	for _, addr := range b.c.Addrs() {
		conn, err := net.Dial("udp", addr)
		if err != nil {
			t.Fatal(err)
		}
		for n := range 3000 {
			p := make([]byte, 1+n%1500)
			for i := range p {
				p[i] = byte(r.Uint32())
			}
			if n%3 == 1 {
				p[0] = 0xc3 // QUIC long header
			}
			if n%3 == 2 {
				p[0] &= 0x3f // neither a long nor a short QUIC header
			}
			conn.Write(p) // a datagram lost to a full socket buffer does not matter
		}
		conn.Close()
	}
	b.awaitDrops(t, before, "the garbage")
}

// awaitDrops waits until the nodes' headroom_dropped_total exceeds before.
func (b *badInputTest) awaitDrops(t *testing.T, before float64, what string) {
	t.Helper()
	for began := time.Now(); b.droppedTotal(t) <= before; wait(t, 100*time.Millisecond) {
		if time.Since(began) > settleLimit {
			t.Fatalf("headroom_dropped_total is %v still: nothing of %s was counted", before, what)
		}
	}
}

// droppedTotal returns the sum of headroom_dropped_total over all nodes.
func (b *badInputTest) droppedTotal(t *testing.T) (sum float64) {
	t.Helper()
	for _, name := range b.c.Names() {
		addr := b.c.HTTPAddr(name)
		resp, err := http.Get("http://" + addr + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range strings.Split(string(text), "\n") {
			if strings.HasPrefix(line, "headroom_dropped_total{") {
				v, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
				if err != nil {
					t.Fatal(err)
				}
				sum += v
				if v > 0 {
					t.Log(line)
				}
			}
		}
	}
	return sum
}
