package probe_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/probe"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
)

// server is a Valkey process.
type server struct {
	t             *testing.T
	addr, busPort string
	cmd           *exec.Cmd
}

func start(t *testing.T, config string, args ...string) *server {
	t.Helper()
	testmark.Slow(t)
	path, err := exec.LookPath("valkey-server")
	if err != nil {
		t.Skip("valkey-server is not installed")
	}
	addrs, free, err := testbed.FreeAddrs(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)

	s := &server{t: t, addr: addrs[0]}
	_, s.busPort, _ = net.SplitHostPort(addrs[1])
	file := filepath.Join(t.TempDir(), "server.conf")
	config = fmt.Sprintf("bind 127.0.0.1\nport %s\ncluster-port %s\nsave \"\"\nrepl-diskless-sync-delay 0\n%s\n", s.port(), s.busPort, config)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	s.cmd = exec.Command(path, append([]string{file}, args...)...)
	s.cmd.Dir = filepath.Dir(file)
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.kill)
	s.do("PING")
	return s
}

func (s *server) port() string { return s.addr[strings.LastIndexByte(s.addr, ':')+1:] }

func (s *server) kill() {
	s.cmd.Process.Kill()
	s.cmd.Wait()
}

// do repeats a command until it succeeds.
func (s *server) do(format string, args ...any) (text string) {
	s.t.Helper()
	await(s.t, func() error {
		c, err := redis.Connect(s.t.Context(), &target.Spec{Addrs: []string{s.addr}, AcceptFailing: true}, s.addr)
		if err != nil {
			return err
		}
		defer c.Close()
		replies, err := c.DoAll(strings.Fields(fmt.Sprintf(format, args...)))
		if err == nil {
			text = replies[0].Text
		}
		return err
	})
	return text
}

func await(t *testing.T, check func() error) {
	t.Helper()
	end := time.Now().Add(time.Minute)
	for err := check(); err != nil; err = check() {
		if time.Now().After(end) {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func open(t *testing.T, url string) *probe.RedisProbe {
	t.Helper()
	spec, err := drivers.Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	p, err := probe.OpenRedis(t.Context(), &spec, probe.RedisOptions{Config: []string{"maxmemory"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// awaitLayout waits for a snapshot with the given topology and servers. Each is described as in describe.
func awaitLayout(t *testing.T, p *probe.RedisProbe, topology probe.Topology, want ...string) (r *probe.Redis) {
	t.Helper()
	slices.Sort(want)
	await(t, func() error {
		r = p.Read(t.Context())
		var got []string
		for _, s := range r.Servers {
			got = append(got, describe(s))
		}
		slices.Sort(got)
		if r.Topology != topology || !slices.Equal(got, want) {
			return fmt.Errorf("got %q %q, want %q %q", r.Topology, got, topology, want)
		}
		return nil
	})
	return r
}

func describe(s *probe.RedisServer) string {
	text := s.Addr + " " + string(s.Role)
	if s.Err != nil {
		text += "down"
	}
	if s.IsLinkUp {
		text += " of " + s.Primary
	}
	if s.IsServing {
		text += ", serving"
	}
	return text
}

func TestAPrimaryAndItsReplicaAreFoundFromEither(t *testing.T) {
	t.Parallel()
	primary := start(t, "maxmemory 1gb\nuser narrow on >secret ~* +@read")
	replica := start(t, "replicaof localhost "+primary.port())
	primary.do("MSET a 1 b 2")

	p := open(t, "redis://"+primary.addr)
	r := awaitLayout(t, p, probe.TopologyStandalone, primary.addr+" primary, serving", replica.addr+" replica of "+primary.addr)
	s, two := r.Servers[0], probe.Count{Value: 2, Known: true}
	if s.Keys() != two {
		t.Errorf("INFO has %+v keys, want %+v", s.Keys(), two)
	}
	if got := s.Config["maxmemory"]; got != "1073741824" {
		t.Errorf("maxmemory is %q", got)
	}

	alias := "localhost:" + primary.port()
	awaitLayout(t, open(t, "redis://"+replica.addr), probe.TopologyStandalone, alias+" primary", replica.addr+" replica of "+alias+", serving")

	s = open(t, "redis://narrow:secret@"+primary.addr).Read(t.Context()).Servers[0]
	if s.InfoErr == nil || s.Keys().Known || s.Evicted.Known || s.UsedMemory.Known || s.Role != probe.RolePrimary {
		t.Errorf("without INFO, only the role should be known: %+v", s)
	}

	primary.kill()
	replica.do("REPLICAOF NO ONE")
	awaitLayout(t, p, probe.TopologyStandalone, primary.addr+" down, serving", replica.addr+" primary")
}

func TestAFailoverBySentinelIsSeen(t *testing.T) {
	t.Parallel()
	primary := start(t, "")
	replica := start(t, "replicaof 127.0.0.1 "+primary.port())
	awaitLayout(t, open(t, "redis://"+primary.addr), probe.TopologyStandalone,
		primary.addr+" primary, serving", replica.addr+" replica of "+primary.addr)
	sentinel := start(t, "sentinel monitor m 127.0.0.1 "+primary.port()+" 1", "--sentinel")

	p := open(t, "redis://"+sentinel.addr+"?sentinel=m")
	awaitLayout(t, p, probe.TopologySentinel, primary.addr+" primary, serving", replica.addr+" replica of "+primary.addr)
	sentinel.do("SENTINEL FAILOVER m")
	primary.kill()
	awaitLayout(t, p, probe.TopologySentinel, primary.addr+" down", replica.addr+" primary, serving")
}

func TestAFailoverInAClusterIsSeenAfterTheSeedHasDied(t *testing.T) {
	t.Parallel()
	primary, replica := start(t, "cluster-enabled yes"), start(t, "cluster-enabled yes")
	primary.do("CLUSTER ADDSLOTSRANGE 0 16383")
	replica.do("CLUSTER MEET 127.0.0.1 %s %s", primary.port(), primary.busPort)
	replica.do("CLUSTER REPLICATE %s", primary.do("CLUSTER MYID"))

	p := open(t, "redis://"+primary.addr)
	awaitLayout(t, p, probe.TopologyCluster, primary.addr+" primary, serving", replica.addr+" replica of "+primary.addr)
	primary.kill()
	replica.do("CLUSTER FAILOVER TAKEOVER")
	awaitLayout(t, p, probe.TopologyCluster, primary.addr+" down", replica.addr+" primary, serving")
}
