package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
)

// client submits one operation at a time to a target.
type client struct {
	t    *testing.T
	lane target.Lane
	ends chan target.Result
}

func newClient(t *testing.T, address string) *client {
	t.Helper()
	spec, err := drivers.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	to, err := drivers.Open(t.Context(), &spec, headroom.Config{})
	if err != nil {
		t.Fatal(err)
	}
	const inFlight = 16
	c := &client{t: t, ends: make(chan target.Result, inFlight)}
	c.lane, err = to.NewLane(inFlight, func(r *target.Result) {
		if !r.IsBatchItem {
			c.ends <- target.Result{Outcome: r.Outcome, Err: r.Err}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.lane.Close(), to.Close() })
	return c
}

func (c *client) submit(op target.Op) {
	c.t.Helper()
	if op.Timeout == 0 {
		op.Timeout = patience
	}
	if err := c.lane.Submit(&op); err != nil {
		c.t.Fatal(err)
	}
	c.lane.Flush()
}

func writeOp(key uint64) target.Op {
	return target.Op{Kind: target.Write, Key: key, Value: []byte("x")}
}

func (c *client) write(key uint64) target.Result {
	c.t.Helper()
	c.submit(writeOp(key))
	return <-c.ends
}

// replicated starts a primary and its replica.
func replicated(t *testing.T, product string) (primary, replica *server) {
	primary = startRedis(t, product, localhost)
	replica = startRedis(t, product, localhost, "replicaof 127.0.0.1 "+primary.port)
	await(t, "replication", func() bool { return strings.Contains(replica.cli("info", "replication"), "master_link_status:up") })
	return primary, replica
}

// startSentinel starts a Sentinel that never fails over by itself.
func startSentinel(t *testing.T, primary *server, config ...string) *server {
	return startRedis(t, primary.product, localhost, append([]string{"sentinel monitor main 127.0.0.1 " + primary.port + " 9"}, config...)...)
}

// point makes a Sentinel name another primary.
func (s *server) point(primary *server) {
	s.cli("sentinel", "remove", "main")
	s.cli("sentinel", "monitor", "main", primary.host, primary.port, "9")
}

// The old primary is not allowed to become a replica, so only the Sentinel can tell the client.
func TestAPlannedSentinelFailoverIsFollowed(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		primary, replica := replicated(t, product)
		primary.cli("acl", "setuser", "default", "-slaveof", "-replicaof")
		sentinel := startSentinel(t, primary)
		c := newClient(t, "redis://"+sentinel.addr()+"?sentinel=main")
		await(t, "the failover to start", func() bool { return sentinel.cli("sentinel", "failover", "main") == "OK" })
		await(t, "the promotion", func() bool { return strings.HasPrefix(replica.cli("role"), "master") })
		key := uint64(0)
		await(t, "a write to the new primary", func() bool {
			if key++; c.write(key).Outcome != target.OK {
				return false
			}
			return replica.cli("exists", fmt.Sprint("headroom:", key)) == "1" && primary.cli("exists", fmt.Sprint("headroom:", key)) == "0"
		})
	})
}

func TestWritesToADemotedPrimaryWaitForTheSentinel(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		primary, replica := replicated(t, product)
		sentinel := startSentinel(t, primary)
		c := newClient(t, "redis://"+sentinel.addr()+"?sentinel=main")
		primary.cli("failover")
		await(t, "the demotion", func() bool {
			return strings.HasPrefix(replica.cli("role"), "master") && strings.Contains(primary.cli("info", "replication"), "no-failover")
		})
		c.submit(target.Op{Kind: target.Write, Key: 9, Timeout: 300 * time.Millisecond})
		if r := <-c.ends; r.Outcome == target.OK {
			t.Error("a write succeeded without a primary")
		}
		primary.cli("config", "resetstat")
		c.submit(writeOp(1))
		c.submit(target.Op{Kind: target.BatchWrite, Keys: []uint64{2, 3}, Values: [][]byte{{2}, {3}}})
		await(t, "READONLY", func() bool { return strings.Contains(primary.cli("info", "errorstats"), "READONLY") })
		sentinel.point(replica)
		for range 2 {
			if r := <-c.ends; r.Outcome != target.OK {
				t.Errorf("outcome %d, %v", r.Outcome, r.Err)
			}
		}
		if n := replica.cli("exists", "headroom:1", "headroom:2", "headroom:3"); n != "3" {
			t.Errorf("the new primary has %s of 3 records", n)
		}
	})
}

func TestASentinelThatWasNotListedReportsTheFailover(t *testing.T) {
	t.Parallel()
	primary, next := startRedis(t, "redis", localhost), startRedis(t, "redis", localhost)
	other := startSentinel(t, primary)
	listed := startSentinel(t, primary, fmt.Sprintf("sentinel known-sentinel main 127.0.0.1 %s %s", other.port, other.cli("sentinel", "myid")))
	c := newClient(t, "redis://"+listed.addr()+"?sentinel=main")
	if err := errors.Join(listed.process.Signal(syscall.SIGSTOP), primary.process.Kill()); err != nil {
		t.Fatal(err)
	}
	await(t, "the primary to exit", func() bool { return primary.cli("ping") != "PONG" })
	c.submit(writeOp(1))
	other.point(next)
	if r := <-c.ends; r.Outcome != target.OK || next.keys() != 1 {
		t.Errorf("outcome %d, %v; the new primary has %d keys", r.Outcome, r.Err, next.keys())
	}
}

// A primary that hangs causes no error before the deadline, which here never comes.
func TestAClusterFailoverIsFollowedWhileThePrimaryHangs(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		primary, replica := clusterNode(t, product, localhost), clusterNode(t, product, localhost)
		joinCluster(t, primary)
		replica.meet(primary)
		await(t, "the replica", func() bool { return replica.cli("cluster", "replicate", primary.cli("cluster", "myid")) == "OK" })
		await(t, "replication", func() bool {
			primary.cli("set", "offset", "1") // CLUSTER SLOTS omits a replica without data
			return strings.Contains(primary.cli("cluster", "slots"), replica.port) && strings.Contains(replica.cli("info", "replication"), "master_link_status:up")
		})
		c := newClient(t, "redis://"+primary.addr())
		c.write(1)
		if err := primary.process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		defer primary.process.Kill() // ends the requests that it holds
		c.submit(target.Op{Kind: target.Read, Timeout: time.Hour})
		replica.cli("cluster", "failover", "takeover")
		polled := regexp.MustCompile(`cluster\|slots:calls=([4-9]|\d\d)`) // more often than the first connection explains
		await(t, "requests for the slots", func() bool { return polled.MatchString(replica.cli("info", "commandstats")) })
		key := uint64(1)
		await(t, "a write to the new primary", func() bool {
			key++
			c.submit(target.Op{Kind: target.Write, Key: key, Timeout: time.Second})
			return (<-c.ends).Outcome == target.OK
		})
	})
}

// A managed service moves its DNS name or load balancer, and leaves the old connections open.
func TestAMovedEndpointIsFollowed(t *testing.T) {
	t.Parallel()
	primary, replica := replicated(t, "redis")
	var backend atomic.Pointer[server]
	backend.Store(primary)
	c := newClient(t, "redis://"+forward(t, &backend))
	c.write(1)
	primary.cli("failover")
	await(t, "the demotion", func() bool { return strings.HasPrefix(primary.cli("set", "a", "b"), "READONLY") })
	backend.Store(replica)
	await(t, "a write to succeed", func() bool { return c.write(2).Outcome == target.OK })
}

// forward starts a TCP load balancer that sends each new connection to the current backend.
func forward(t *testing.T, backend *atomic.Pointer[server]) (addr string) {
	l, err := net.Listen("tcp", localhost+":0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", backend.Load().addr())
			if err != nil {
				in.Close()
				continue
			}
			wg.Go(func() { _, _ = io.Copy(out, in); out.Close() })
			wg.Go(func() { _, _ = io.Copy(in, out); in.Close() })
		}
	})
	return l.Addr().String()
}

func TestAWriteThatAProxyTimesOutIsInDoubt(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	c := newClient(t, "redis://"+startTwemproxy(t, "  timeout: 5000\n", s).addr())
	s.cli("client", "pause", "600000", "write")
	if r := c.write(1); r.Outcome != target.InDoubt || !strings.Contains(r.Err.Error(), "timed out") {
		t.Errorf("outcome %d, %v; want in doubt, with the proxy's words", r.Outcome, r.Err)
	}
}

// failCapture calls failover while a capture records address, and requires an incomplete trace with
// the read that came before. With stop set, it ends the capture right after the failover.
func failCapture(t *testing.T, address string, primary *server, stop bool, failover func()) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "capture.csv")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	started, done := make(chan struct{}), make(chan int, 1)
	stderr := &watched{text: "recording", stop: sync.OnceFunc(func() { close(started) })}
	go func() {
		done <- newProgram().Main(ctx, []string{"headroom-loadgen", "capture", address, "--duration", "1h", "-o", file}, io.Discard, stderr)
	}()
	select {
	case <-started:
	case <-done:
		t.Fatal(stderr)
	}
	primary.cli("get", "a")
	failover()
	if stop {
		cancel()
	}
	code := <-done
	rows, _ := os.ReadFile(file)
	if code != 1 || errors.Is(ctx.Err(), context.DeadlineExceeded) ||
		!strings.Contains(string(rows), ",get,") || !strings.Contains(string(rows), ",total,incomplete,") {
		t.Errorf("exit %d, %v\n%s%s", code, ctx.Err(), stderr, rows)
	}
}

// No connection is closed in any of these cases.
func TestACaptureReportsAChangeOfThePrimaries(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		first, second := startRedis(t, product, localhost), startRedis(t, product, localhost)
		sentinel := startSentinel(t, first)
		for _, stop := range []bool{false, true} {
			sentinel.point(first)
			failCapture(t, "redis://"+sentinel.addr()+"?sentinel=main", first, stop, func() { sentinel.point(second) })
		}
		failCapture(t, "redis://"+first.addr(), first, true, func() { first.cli("replicaof", localhost, second.port) })

		old, added := clusterNode(t, product, localhost), clusterNode(t, product, localhost)
		joinCluster(t, old)
		added.meet(old)
		id := added.cli("cluster", "myid")
		await(t, "the new node", func() bool { return strings.Contains(old.cli("cluster", "nodes"), id) })
		failCapture(t, "redis://"+old.addr(), old, true, func() {
			await(t, "the slot to move", func() bool { return old.cli("cluster", "setslot", "0", "node", id) == "OK" })
		})
	})
}
