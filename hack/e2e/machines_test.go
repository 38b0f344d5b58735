package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/node/client"
)

// machines is a set of network namespaces on one switch that can be partitioned in two. There is one
// namespace per node, and one for the client of each side.
type machines struct {
	dir   string
	tag   string
	nodes int
	flags []string // flags of every node
	procs []*exec.Cmd
}

const (
	splitTestNodes = 4
	port           = 4300
)

// clientA returns the machine of the client on the side of machines 1 and 2. clientB returns the machine of
// the client on the other side.
func (m *machines) clientA() int { return m.nodes + 1 }
func (m *machines) clientB() int { return m.nodes + 2 }

func addrOf(n int) string { return fmt.Sprintf("10.78.0.%d", n) }

func (m *machines) name(n int) string { return fmt.Sprintf("%s-%d", m.tag, n) }

// newMachines creates the network namespaces, or skips the test if it cannot. It leaves the host's network
// unchanged, and removes the namespaces when the test ends.
func newMachines(t *testing.T, nodes int, flags ...string) *machines {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("network namespaces need root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("needs ip (package iproute2)")
	}
	m := &machines{dir: scratchDir(t), tag: fmt.Sprintf("he%d", os.Getpid()), nodes: nodes, flags: flags}
	if out, err := exec.Command("ip", "netns", "add", m.tag+"-sw").CombinedOutput(); err != nil {
		t.Skipf("this machine forbids network namespaces: %s", out)
	}
	t.Cleanup(func() { m.remove() })
	for _, bridge := range []string{"left", "right"} {
		m.ip(t, "-n", m.tag+"-sw", "link", "add", bridge, "type", "bridge")
		m.ip(t, "-n", m.tag+"-sw", "link", "set", bridge, "up")
	}
	for n := 1; n <= m.clientB(); n++ {
		m.ip(t, "netns", "add", m.name(n))
		m.ip(t, "-n", m.name(n), "link", "add", "eth0", "type", "veth", "peer", "name", fmt.Sprintf("p%d", n), "netns", m.tag+"-sw")
		m.attach(t, n, "left")
		m.ip(t, "-n", m.name(n), "addr", "add", addrOf(n)+"/24", "dev", "eth0")
		m.ip(t, "-n", m.name(n), "link", "set", "lo", "up")
		m.ip(t, "-n", m.name(n), "link", "set", "eth0", "up")
	}
	return m
}

func (m *machines) ip(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %v: %v: %s", args, err, out)
	}
}

func (m *machines) attach(t *testing.T, n int, bridge string) {
	t.Helper()
	m.ip(t, "-n", m.tag+"-sw", "link", "set", fmt.Sprintf("p%d", n), "master", bridge, "up")
}

// attachToSide attaches machines 3 and higher, except clientA, to a bridge. The bridge "right" partitions the
// network, and "left" heals it.
func (m *machines) attachToSide(t *testing.T, bridge string) {
	t.Helper()
	for n := 3; n <= m.clientB(); n++ {
		if n != m.clientA() {
			m.attach(t, n, bridge)
		}
	}
}

// heal puts all machines on one bridge again. If late is positive, the network heals in two
// steps: machine 2 cannot reach machine 4 for at least that long, and until nodes 1, 3 and 4
// have formed a view. The test fails if they do not.
func (m *machines) heal(t *testing.T, late time.Duration) {
	t.Helper()
	way := func(what string) { m.ip(t, "-n", m.name(2), "route", what, "blackhole", addrOf(4)+"/32") }
	if late == 0 {
		m.attachToSide(t, "left")
		return
	}
	firstSteps := func() int { return strings.Count(m.logs(), "[node4 node3 node1]") }
	before := firstSteps() // the cluster may have passed through this view while it formed
	way("add")
	m.attachToSide(t, "left")
	wait(t, late)
	for deadline := time.Now().Add(settleLimit); firstSteps() == before; wait(t, 50*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("nodes 1, 3 and 4 formed no view without node 2, so the network did not heal in two steps%s", m.logs())
		}
	}
	way("del")
}

func (m *machines) remove() {
	for _, p := range m.procs {
		p.Process.Kill() // it may have exited already
		p.Wait()
	}
	for n := 1; n <= m.clientB(); n++ {
		exec.Command("ip", "netns", "del", m.name(n)).Run()
	}
	exec.Command("ip", "netns", "del", m.tag+"-sw").Run()
}

// startNodes makes certificates and starts the nodes.
func (m *machines) startNodes(t *testing.T) {
	t.Helper()
	run := func(args ...string) {
		t.Helper()
		cmd := exec.Command(program("node"), args...)
		cmd.Dir = m.dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("headroom-node %v: %v\n%s", args, err, out)
		}
	}
	run("certs", "init")
	run("certs", "client", "--name", "e2e", "--out", "client")
	for n := 1; n <= m.nodes; n++ {
		run("certs", "node", "--node-id", fmt.Sprint(n), "--out", fmt.Sprintf("node%d", n))
		log, err := os.Create(filepath.Join(m.dir, fmt.Sprintf("node%d.log", n)))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		cmd := exec.Command("ip", "netns", "exec", m.name(n), program("node"), "run", "--node-id", fmt.Sprint(n),
			"--listen", fmt.Sprintf("%s:%d", addrOf(n), port), "--seed", fmt.Sprintf("%s:%d,%s:%d", addrOf(1), port, addrOf(3), port),
			"--credentials", fmt.Sprintf("node%d", n), "--data-dir", fmt.Sprintf("data%d", n), "--replication-factor", "2")
		cmd.Args = append(cmd.Args, m.flags...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = m.dir, log, log
		cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		m.procs = append(m.procs, cmd)
	}
}

// command runs a headroom-node subcommand on machine n, against that machine's node.
func (m *machines) command(t *testing.T, n int, args ...string) {
	t.Helper()
	line := append([]string{"netns", "exec", m.name(n), program("node")}, args...)
	line = append(line, "--addr", fmt.Sprintf("%s:%d", addrOf(n), port), "--credentials", filepath.Join(m.dir, "client"))
	if out, err := exec.CommandContext(t.Context(), "ip", line...).CombinedOutput(); err != nil {
		t.Fatalf("headroom-node %v: %v\n%s", args, err, out)
	}
}

// dial connects a client on a machine.
func (m *machines) dial(t *testing.T, name string, machine int, members ...int) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Seeds: m.seeds(members...), Credentials: filepath.Join(m.dir, "client"),
		Name: "e2e-" + name, PacketConn: m.socket(t, machine), Timeout: settleLimit, DialTimeout: settleLimit})
	if err != nil {
		t.Fatal(err, m.logs())
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// status returns the status of the node on machine n, queried from that machine.
func (m *machines) status(t *testing.T, n int) (nodeStatus, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", m.name(n), program("node"), "status", "--json",
		"--addr", fmt.Sprintf("%s:%d", addrOf(n), port), "--credentials", filepath.Join(m.dir, "client"))
	out, err := cmd.Output()
	if err != nil {
		return nodeStatus{}, err
	}
	var s nodeStatus
	return s, json.Unmarshal(out, &s)
}

// await waits until all nodes are in one view and have no pending migrations, in three consecutive polls.
func (m *machines) await(t *testing.T, limit time.Duration) {
	t.Helper()
	began := time.Now()
	why := ""
	for calm := 0; calm < 3; {
		if time.Since(began) > limit {
			t.Fatalf("the nodes did not settle within %v: %s", limit, why)
		}
		if why = m.whyUnsettled(t); why == "" {
			calm++
		} else {
			calm = 0
		}
		wait(t, 100*time.Millisecond)
	}
}

func (m *machines) whyUnsettled(t *testing.T) string {
	key := ""
	for n := 1; n <= m.nodes; n++ {
		s, err := m.status(t, n)
		switch {
		case err != nil:
			return fmt.Sprintf("node%d: %v", n, err)
		case len(s.Members) != m.nodes || key != "" && key != s.ViewKey || s.State != "serving":
			return fmt.Sprintf("node%d is %s in view %s of %d members", n, s.State, s.ViewKey, len(s.Members))
		case s.Namespaces[0].Migrations.PartitionsLeft > 0:
			return fmt.Sprintf("node%d has %d partitions left", n, s.Namespaces[0].Migrations.PartitionsLeft)
		}
		key = s.ViewKey
	}
	return ""
}

// conflicts sums conflicts_discarded over the nodes.
func (m *machines) conflicts(t *testing.T) (sum int64) {
	t.Helper()
	for n := 1; n <= m.nodes; n++ {
		s, err := m.status(t, n)
		if err != nil {
			t.Fatal(err)
		}
		sum += s.Namespaces[0].ConflictsDiscarded
	}
	return sum
}

// socket opens a UDP socket on machine n. A socket stays in the network namespace in which it was created,
// regardless of which thread uses it.
func (m *machines) socket(t *testing.T, n int) net.PacketConn {
	t.Helper()
	runtime.LockOSThread()
	home, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
	if err != nil {
		t.Fatal(err)
	}
	defer home.Close()
	there, err := os.Open(filepath.Join("/var/run/netns", m.name(n)))
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatalf("enter %s: %v", m.name(n), err)
	}
	conn, err := net.ListenPacket("udp4", addrOf(n)+":0")
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		t.Fatalf("leave %s: %v", m.name(n), back) // the thread stays locked and ends with the test
	}
	runtime.UnlockOSThread()
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func (m *machines) seeds(ids ...int) []string {
	var out []string
	for _, n := range ids {
		out = append(out, fmt.Sprintf("%s:%d", addrOf(n), port))
	}
	return out
}

func (m *machines) logs() string {
	var b strings.Builder
	for n := 1; n <= m.nodes; n++ {
		text, _ := os.ReadFile(filepath.Join(m.dir, fmt.Sprintf("node%d.log", n)))
		fmt.Fprintf(&b, "\n--- node%d\n%s", n, text)
	}
	return b.String()
}
