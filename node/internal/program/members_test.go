package program

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"headroom/hack/testmark"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/daemon"
)

// nodeCommandLines has a command line for each subcommand with --timeout, and its exit code and a part of its output
// when it reaches a healthy single node. DIR is a new directory, and BACKUP is a backup.
var nodeCommandLines = []commandCase{
	{"status", 0, "node1 in cluster"},
	{"links", 3, "no XDR links"},
	{"safe-to-stop", anyVerdict, "safe to stop"},
	{"quiesce --unless-alone", 0, "no other node"},
	{"unquiesce", 0, "was not quiesced"},
	{"remove 1", 1, "would stay"},
	{"add 1", 0, "node1 is a member"},
	{"set log-level=info --all", 0, "node1 set"},
	{"reload --all", 0, "node1 reloaded"},
	{"revive --namespace default", 0, "nothing to revive"},
	{"resolve --namespace other --merge", 1, "namespace"},
	{"truncate --namespace other --all-sets", 1, "no namespace"},
	{"roster", 0, "1 of 1 votes"},
	{"roster set --nodes all", 0, "1 of 1 votes"},
	{"certs revoke --name ada", 0, "node1"},
	{"diagnose --for 1s --json", anyVerdict, `"state":"serving"`},
	{"top", 0, "serving"},
	{"get 1", 3, "there is no record"},
	{"put 2 v=1", 0, "written"},
	{"delete 3", 3, "there is no record"},
	{"scan", 0, ""},
	{"backup --out DIR", 0, "records"},
	{"restore BACKUP", 0, "records written"},
}

type commandCase struct {
	line string
	code int
	says string
}

// hangLimit only guards against a hang.
const hangLimit = 2 * time.Minute

// anyVerdict stands for the exit codes 0 and 3.
const anyVerdict = -1

// check runs the command line with further flags, and returns its output.
func (c commandCase) check(t *testing.T, flags string) string {
	t.Helper()
	var out bytes.Buffer
	code := dispatch(strings.Fields(c.line+" "+flags), &out, &out)
	if c.code == anyVerdict && (code == 0 || code == 3) {
		code = anyVerdict
	}
	if code != c.code || !strings.Contains(out.String(), c.says) {
		t.Errorf("%s: exit code %d, want %d and %q:\n%s", c.line, code, c.code, c.says, &out)
	}
	return out.String()
}

// slowLink forwards TCP connections to a node. It drops all datagrams.
type slowLink struct {
	addr    string
	delay   atomic.Int64 // for each of the node's first two writes on a connection, which complete the handshake
	allowed atomic.Int64 // the number of further connections that get a response
	ignored atomic.Int64 // the number of connections that get no response before those
}

func newSlowLink(t *testing.T, to string) *slowLink {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	l := &slowLink{addr: ln.Addr().String()}
	l.allowed.Store(1 << 30)

	udp, err := net.ListenPacket("udp", l.addr)
	if err != nil {
		return newSlowLink(t, to) // the UDP port is in use
	}
	t.Cleanup(func() { udp.Close() })

	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go l.forward(c, to)
		}
	}()
	return l
}

// forward serves one connection until either side closes it, which makes a copy fail.
func (l *slowLink) forward(client net.Conn, to string) {
	defer client.Close()
	if l.ignored.Add(-1) >= 0 || l.allowed.Add(-1) < 0 {
		_, _ = io.Copy(io.Discard, client)
		return
	}
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(node, client)
		node.Close()
	}()

	buf := make([]byte, 64<<10)
	for range 2 {
		n, _ := node.Read(buf)
		time.Sleep(time.Duration(l.delay.Load()))
		_, _ = client.Write(buf[:n])
	}
	_, _ = io.Copy(client, node)
}

// startMember starts a node with further configuration, and waits until it serves in a view of id members.
func startMember(t *testing.T, id int, dir, config string) *daemon.Node {
	t.Helper()
	n := startNode(t, write(t, fmt.Sprintf("node-id: %d\nlisten: 127.0.0.1:0\nhttp: off\ndata-dir: %s\n%s", id, dir, config)))
	awaitMembers(t, n, id)
	return n
}

func awaitMembers(t *testing.T, n *daemon.Node, want int) {
	t.Helper()
	for end := time.Now().Add(hangLimit); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if s := n.Status(); s.State == "serving" && len(s.Members) == want {
			return
		}
	}
	t.Fatalf("%v does not serve with %d members", n.ID(), want)
}

func TestEveryCommandWithATimeoutIsListed(t *testing.T) {
	for _, sub := range program().Subcommands {
		f := pflag.NewFlagSet(sub.Name, pflag.ContinueOnError)
		sub.Setup(f)
		listed := slices.ContainsFunc(nodeCommandLines, func(c commandCase) bool { return strings.HasPrefix(c.line+" ", sub.Name+" ") })
		if f.Lookup("timeout") != nil && !listed {
			t.Errorf("nodeCommandLines lacks %s", sub.Name)
		}
	}
}

func TestCommandsHonourTheirTimeout(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	n := startMember(t, 1, dir, "")
	flags := func(addr, timeout string) string {
		return fmt.Sprintf("--addr %s --credentials %s/certs --timeout %s", addr, dir, timeout)
	}
	commandCase{"backup --out " + backup, 0, ""}.check(t, flags(n.Addr(), "2m"))

	// forEachCommand runs all commands at once, each over a link of its own.
	forEachCommand := func(t *testing.T, f func(commandCase, *slowLink)) {
		var wg sync.WaitGroup
		for _, c := range nodeCommandLines {
			c.line = strings.NewReplacer("DIR", t.TempDir(), "BACKUP", backup).Replace(c.line)
			link := newSlowLink(t, n.Addr())
			wg.Go(func() { f(c, link) })
		}
		wg.Wait()
	}

	t.Run("no response", func(t *testing.T) {
		forEachCommand(t, func(c commandCase, link *slowLink) {
			link.allowed.Store(0)
			commandCase{c.line, 1, "did not respond within 500ms"}.check(t, flags(link.addr, "500ms"))
			if attempts := -link.allowed.Load(); attempts > 1 {
				t.Errorf("%s waited for its timeout %d times", c.line, attempts)
			}
		})
	})

	// Both the outage and each later handshake take longer than the transport waits for one response.
	t.Run("an outage and a slow link", func(t *testing.T) {
		forEachCommand(t, func(c commandCase, link *slowLink) {
			link.ignored.Store(1)
			link.delay.Store(int64(1600 * time.Millisecond))
			if out := c.check(t, flags(link.addr, "2m")); strings.Contains(out, "not respond") {
				t.Errorf("%s: %s", c.line, out)
			}
		})
	})

	t.Run("only the first response", func(t *testing.T) {
		link := newSlowLink(t, n.Addr())
		for _, line := range []string{"diagnose --for 1s", "top"} {
			link.allowed.Store(1)
			var out bytes.Buffer
			code := dispatch(strings.Fields(line+" "+flags(link.addr, "1s")), &out, &out)
			if code == 0 || !strings.Contains(out.String(), "respond") {
				t.Errorf("%s: exit code %d:\n%s", line, code, &out)
			}
		}
	})
}

func TestCommandsNameTheNodesThatTheyMissed(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	first := startMember(t, 1, dir, "")
	joining := fmt.Sprintf("seeds: [%s]\ncredentials: %s/certs\n", first.Addr(), dir)
	second := startMember(t, 2, t.TempDir(), joining)
	awaitMembers(t, first, 2)
	flags := fmt.Sprintf("--addr %s --credentials %s/certs --timeout 2m", first.Addr(), dir)

	t.Run("the members are asked at once", func(t *testing.T) {
		a := adminFlags{Flags: &adminclient.Flags{Addr: first.Addr(), Credentials: dir + "/certs", Timeout: hangLimit}}
		meet := make(chan struct{})
		err := a.forEachNode(io.Discard, func(*adminFlags, string, io.Writer) error {
			select {
			case meet <- struct{}{}:
			case <-meet:
			case <-time.After(hangLimit):
				t.Error("one member waits for the other")
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})

	t.Run("a node has left the view", func(t *testing.T) {
		second.Close()
		awaitMembers(t, first, 1)
		for _, c := range []commandCase{
			{"set log-level=info migrate-rate=1MiB/s --all", 1, "node1 set migrate-rate"},
			{"reload --all", 1, "node1 reloaded"},
			{"links", 1, "not reached"},
			{"certs revoke --name ada", 0, "warning: node2"},
			{"diagnose --for 1s", 3, "node2 does not respond"},
			{"top", 0, "node2 does not respond"},
		} {
			if out := c.check(t, flags); !strings.Contains(out, "node2") {
				t.Errorf("%s does not name node2:\n%s", c.line, out)
			}
		}
	})
}

func TestCommandsNameAMemberThatDoesNotRespond(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()

	// The nodes trust each other, but only node1 trusts the new authority that has signed the client's certificate.
	dir := t.TempDir()
	for _, line := range []string{
		"certs init --ca DIR/old",
		"certs rotate --ca DIR/old --out DIR/new",
		"certs node --ca DIR/old --node-id 1 --out DIR/node1",
		"certs node --ca DIR/old --node-id 2 --out DIR/node2",
		"certs client --ca DIR/new --name admin --out DIR/admin",
	} {
		commandCase{line: strings.ReplaceAll(line, "DIR", dir)}.check(t, "")
	}
	if err := os.Rename(dir+"/new/ca.crt", dir+"/node1/ca.crt"); err != nil {
		t.Fatal(err)
	}
	first := startMember(t, 1, t.TempDir(), "credentials: "+dir+"/node1")
	startMember(t, 2, t.TempDir(), fmt.Sprintf("seeds: [%s]\ncredentials: %s/node2", first.Addr(), dir))
	awaitMembers(t, first, 2)
	flags := fmt.Sprintf("--addr %s --timeout 2m --credentials %s", first.Addr(), dir)
	commandCase{"quiesce --wait 2m", 0, "safe to stop"}.check(t, flags+"/node1")

	for _, c := range []commandCase{
		{"safe-to-stop", 3, "not safe to stop: node2 did not respond"},
		{"quiesce --wait 1ms", 3, "node2 did not respond"},
		{"set log-level=info --all", 1, "node2: "},
		{"reload --all", 1, "node2: "},
		{"links", 1, "node2: "},
		{"certs revoke --name ada", 1, "node2: "},
		{"diagnose --for 1s", 3, "not respond"},
		{"top", 0, "not respond"},
	} {
		c.check(t, flags+"/admin")
	}
}
