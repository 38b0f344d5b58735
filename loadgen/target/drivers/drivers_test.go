package drivers

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/internal/stream"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/workloads/expect"
)

func dialStream(t *testing.T, proto, addr string, connections int) target.Target {
	t.Helper()
	spec, err := Parse(fmt.Sprintf("%s://%s?connections=%d", schemeOf(proto), addr, connections))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	to, err := Open(ctx, &spec, headroom.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return to
}

var protos = []string{"redis", "memcached", "memcached 1.4"}

// schemeOf is the kind of target of a fake server.
func schemeOf(proto string) string {
	scheme, _, _ := strings.Cut(proto, " ")
	return scheme
}

func TestEveryKindWorksOnAFakeServer(t *testing.T) {
	for _, proto := range protos {
		to := dialStream(t, proto, newFakeServer(t, proto).l.Addr().String(), 1)
		targettest.CheckKinds(t, to)
		targettest.CheckBursts(t, to)
	}
}

// TestEveryKindWorksOnRealServers needs redis-server and memcached.
func TestEveryKindWorksOnRealServers(t *testing.T) {
	for _, proto := range []string{"redis", "memcached"} {
		t.Run(proto, func(t *testing.T) { targettest.CheckKinds(t, dialStream(t, proto, realServer(t, proto), 2)) })
	}
}

// realServer starts a server of Debian's package on a free port.
func realServer(t *testing.T, proto string) string {
	t.Helper()
	testmark.Slow(t)
	program := map[string]string{"redis": "redis-server", "memcached": "memcached"}[proto]
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("%s is not installed: apt-get install %s", program, program)
	}
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	addr := addrs[0]
	_, port, _ := net.SplitHostPort(addr)
	args := []string{"--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no", "--dir", t.TempDir()}
	if proto == "memcached" {
		args = []string{"-l", "127.0.0.1", "-p", port, "-U", "0", "-u", "nobody"}
	}
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if c, err := net.Dial("tcp", addr); err == nil {
			c.Close()
			return addr
		}
		<-time.After(20 * time.Millisecond)
	}
	t.Fatalf("%s does not listen on %s", program, addr)
	return ""
}

func TestPipelinedRepliesFindTheirRequests(t *testing.T) {
	for _, proto := range protos {
		d := targettest.NewRecorder(t, dialStream(t, proto, newFakeServer(t, proto).l.Addr().String(), 3), 100)
		const n = 5000
		for i := range uint64(2 * n) {
			op := target.Op{Kind: target.Write, Key: i % n, Value: strconv.AppendUint(nil, i%n, 10), Token: i, Timeout: time.Minute}
			if i >= n {
				op.Kind = target.Read
			}
			if i == n {
				d.Flush()
				for k := range uint64(n) { // writes and reads of a key may take different connections
					d.Await(t, k)
				}
			}
			for d.Submit(&op) == target.ErrFull {
				d.Flush()
				<-d.Completed
			}
		}
		d.Flush()
		for i := uint64(n); i < 2*n; i++ {
			if r := d.Await(t, i); r.Outcome != target.OK || string(r.Value) != strconv.FormatUint(i-n, 10) {
				t.Fatalf("%s: read of %d gave %d %q %v", proto, i-n, r.Outcome, r.Value, r.Err)
			}
		}
	}
}

func TestABrokenConnectionLeavesWritesInDoubtAndIsReplaced(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		d := targettest.NewRecorder(t, dialStream(t, proto, s.l.Addr().String(), 1), 10)
		d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("a"), Token: 1})
		s.stall()
		for token, kind := range map[uint64]target.Kind{2: target.Read, 3: target.Write, 4: target.Delete} {
			if err := d.Submit(&target.Op{Kind: kind, Key: 1, Value: []byte("b"), Token: token, Timeout: time.Minute}); err != nil {
				t.Fatal(err)
			}
		}
		d.Flush()
		s.cut()
		for token, want := range map[uint64]target.Outcome{2: target.Failed, 3: target.InDoubt, 4: target.InDoubt} {
			if r := d.Await(t, token); r.Outcome != want || r.Err == nil {
				t.Errorf("%s: operation %d ended as %d, %v, want %d", proto, token, r.Outcome, r.Err, want)
			}
		}
		s.release()
		if r := d.Do(t, target.Op{Kind: target.Write, Key: 5, Value: []byte("c"), Token: 9}); r.Outcome != target.OK {
			t.Errorf("%s: after the cut: %d %v", proto, r.Outcome, r.Err)
		}
	}
}

func TestAStallEndsOperationsAtTheirDeadlineAndLateRepliesAreDropped(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		d := targettest.NewRecorder(t, dialStream(t, proto, s.l.Addr().String(), 1), 4)
		d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("old"), Token: 1})
		s.stall()
		d.Submit(&target.Op{Kind: target.Write, Key: 1, Value: []byte("new"), Token: 2, Timeout: 50 * time.Millisecond})
		d.Submit(&target.Op{Kind: target.Read, Key: 1, Token: 3, Timeout: 50 * time.Millisecond})
		d.Flush()
		// A connection that is closed for its silence ends them too, but with another error.
		w, r := d.Await(t, 2), d.Await(t, 3)
		if w.Outcome != target.InDoubt || r.Outcome != target.Failed || !strings.Contains(fmt.Sprint(r.Err), "within the deadline") {
			t.Errorf("%s: write ended as %d, read as %d, %v", proto, w.Outcome, r.Outcome, r.Err)
		}
		s.release()
		if r := d.Do(t, target.Op{Kind: target.Read, Key: 1, Token: 4}); r.Outcome != target.OK || string(r.Value) != "new" {
			t.Errorf("%s: after the stall: %d %q %v", proto, r.Outcome, r.Value, r.Err)
		}
	}
}

func TestWhatWasNeverSentIsNotInDoubt(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		to := dialStream(t, proto, s.l.Addr().String(), 1)
		d := targettest.NewRecorder(t, to, 4)
		d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("a"), Token: 1})
		s.l.Close()
		s.cut()
		for i := uint64(2); ; i++ { // until the loss is noticed an operation may be in doubt
			r := d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("b"), Token: i, Timeout: 100 * time.Millisecond})
			if r.Outcome == target.Failed && r.Err != nil {
				break
			}
			if i > 20 {
				t.Fatalf("%s: with the server gone a write ends as %d, %v", proto, r.Outcome, r.Err)
			}
		}
	}
}

func TestReplyThatMakesNoSenseCostsTheConnectionOnly(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		d := targettest.NewRecorder(t, dialStream(t, proto, s.l.Addr().String(), 1), 4)
		d.Do(t, target.Op{Kind: target.Delete, Key: 2, Token: 9}) // the connection is there
		s.mu.Lock()
		s.junk = true
		s.mu.Unlock()
		if r := d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("a"), Token: 1}); r.Outcome != target.InDoubt {
			t.Errorf("%s: %d %v", proto, r.Outcome, r.Err)
		}
		if r := d.Do(t, target.Op{Kind: target.Read, Key: 1, Token: 2}); r.Outcome != target.OK || string(r.Value) != "a" {
			t.Errorf("%s: afterwards: %d %q %v", proto, r.Outcome, r.Value, r.Err)
		}
	}
}

func TestAnotherServerBehindTheAddressIsNamed(t *testing.T) {
	for proto, other := range map[string]string{"redis": "memcached", "memcached": "redis"} {
		s := newFakeServer(t, other)
		spec, _ := Parse(proto + "://" + s.l.Addr().String())
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := Open(ctx, &spec, headroom.Config{}); err == nil {
			t.Errorf("%s: connected to a %s", proto, s.proto)
		}
	}
}

func TestNothingIsAllocatedPerPipelinedOperation(t *testing.T) {
	s := newFakeServer(t, "redis") // it allocates: only Submit and Flush are measured, with the replies held
	to := dialStream(t, "redis", s.l.Addr().String(), 1)
	l, err := to.NewLane(4000, func(*target.Result) {})
	if err != nil {
		t.Fatal(err)
	}
	op := target.Op{Kind: target.Write, Value: make([]byte, 100), Timeout: time.Minute}
	for range 1000 { // the buffers grow
		op.Key++
		l.Submit(&op)
	}
	s.stall()
	got := testing.AllocsPerRun(1000, func() { op.Key++; l.Submit(&op) })
	s.release()
	if got > 0.1 {
		t.Errorf("%v allocations per operation", got)
	}
	l.Close()
}

func TestSpecsAreReadOrExplained(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		spec, err := Parse(text)
		got := fmt.Sprint(spec.Scheme, spec.Addrs, spec.Namespace, spec.DB, spec.Connections)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("Parse(%q) = %s, want %q", text, got, want)
		}
	}
	f("quic://a:1,b:2", "quic[a:1 b:2]")
	f("quic://a:1,quic://b:2", "quic[a:1 b:2]")
	f("redis://h:1/3?connections=5", "redis[h:1]3 5")
	f("redis://h", "[h:6379]")
	f("memcached://[::1]:11", "memcached[[::1]:11]")
	f("aerospike://h/test", "aerospike[h:3000]test")
	f("null", "null")
	f("null:", "null")
	f("aerospike://h:3000", "want a namespace")
	f("redis://h:1/x", "not a number")
	f("redis://h:1?conns=5", `unknown setting "conns"`)
	f("redis://h:1?connections=0", "want 1 to 4096")
	f("memcached://h:1/x", "nothing may follow")
	f("rediss://h:1", "redis[h:1]")
	f("REDIS://h:1", "redis[h:1]")
	f("h:1", "quic[h:1]")
	f("localhost:4300,[::1]:4300", "quic[localhost:4300 [::1]:4300]")
	f("redis://a,b:1,[::1]", "redis[a:6379 b:1 [::1]:6379]")
	f("memcached://a,b", "memcached[a:11211 b:11211]")
	f("valkey://h/2", "redis[h:6379]2")
	f("valkeys://h", "redis[h:6379]")
	f("quic://::1:4300", "in brackets")
	f("redis://::1", "in brackets")
	f("redis://u:a%zz@h", "write %25")
	f("tcp://h:1", "unknown kind of target")
	f("nul", "[quic://]HOST:PORT")
	f("quic://h", "not HOST:PORT")
	f("redis://h:99999", "not HOST:PORT")
}

func TestAnAerospikeThatIsNotThereIsAnErrorInTime(t *testing.T) {
	s := newFakeServer(t, "redis") // takes connections, speaks something else
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	began := time.Now()
	spec, err := Parse("aerospike://" + s.l.Addr().String() + "/test")
	if err != nil {
		t.Fatal(err)
	}
	s.l.Close()
	// The client's default limit of 30 s must not apply.
	if _, err = Open(ctx, &spec, headroom.Config{}); err == nil || time.Since(began) > 25*time.Second {
		t.Errorf("Open after %v: %v", time.Since(began), err)
	}
}

func TestDeviceSpecsSayWhatIsRight(t *testing.T) {
	s, err := Parse("device:emulated:nvme@20:/tmp/x?size=1MiB")
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "scheme", s.Scheme, "device")
	expect.Equal(t, "path", s.Device.Path, "emulated:nvme@20:/tmp/x")
	expect.Equal(t, "size", s.Device.Size, 1<<20)
	for _, text := range []string{"device:", "device:/x?size=lots", "device:/x?size=0B", "device:/x?blocks=3", "device://x"} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), "want") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestHashesAndExpiryOnRedis(t *testing.T) {
	addr := realServer(t, "redis")
	to := dialStream(t, "redis", addr, 1)
	targettest.CheckHashes(t, to)
	consoles, err := redis.OpenConsoles(t.Context(), &target.Spec{Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer consoles[0].Close()
	targettest.CheckExpiry(t, to, func(key uint64, kind target.Kind) bool {
		replies, err := consoles[0].Do([]string{"TTL", string(target.DefaultKeySpace.AppendName(nil, key, kind))})
		if err != nil || replies[0].Text == "-2" {
			t.Fatal(replies, err)
		}
		return replies[0].Text != "-1"
	})
	if _, err := consoles[0].Do([]string{"HSET", "headroom:20", "field0", "x", "name", strings.Repeat("x", stream.MaxReplyValueBytes+1)}); err != nil {
		t.Fatal(err)
	}
	d := targettest.NewRecorder(t, to, 4)
	if r := d.Do(t, target.Op{Kind: target.ReadHash, Key: 20, Timeout: time.Minute}); !r.ForeignData || r.Outcome != target.OK {
		t.Errorf("another program's hash: outcome %d, foreign %v, %v", r.Outcome, r.ForeignData, r.Err)
	}
	if r := d.Do(t, target.Op{Kind: target.Read, Key: 20, Token: 1, Timeout: time.Minute}); !r.WrongType() {
		t.Errorf("a hash read as a string: %v", r.Err)
	}
}

func TestMemcachedExpiresCountersAndRefusesHashes(t *testing.T) {
	to := dialStream(t, "memcached", realServer(t, "memcached"), 1)
	if err := to.(target.Refuser).CheckSupported(target.WriteFields); err == nil {
		t.Error("memcached accepts hashes")
	}
	f := targettest.NewOpChecker(t, to)
	f(target.Op{Kind: target.TouchCounter, Key: 1, TTL: time.Hour}, target.NotFound, "")
	f(target.Op{Kind: target.WriteCounter, Key: 1, TTL: time.Hour}, target.OK, "")
	f(target.Op{Kind: target.Operate, Key: 1}, target.OK, "2")
	f(target.Op{Kind: target.TouchCounter, Key: 1, TTL: time.Hour}, target.OK, "")
	f(target.Op{Kind: target.Read, Key: 1}, target.NotFound, "")
}
