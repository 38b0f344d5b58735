package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/status"
	"headroom/node/transport"
)

// slowReportCase is a kind of slowness in a cluster of three, and what all nodes must report about it. Pauses are
// tested in package sim, because a whole node cannot be paused in virtual time.
type slowReportCase struct {
	slowCase
	replication int // the replication factor; zero means the default

	cause, state       string
	minDelay, maxDelay time.Duration // the bounds of the reported delay, which is accurate to a heartbeat interval
}

func slowReportCases() (list []slowReportCase) {
	const ms = time.Millisecond
	for _, kind := range []slowReportCase{
		{slowCase: slowCase{name: "delay", delayOut: 450 * ms}, cause: "network", minDelay: 350 * ms, maxDelay: 1100 * ms},
		{slowCase: slowCase{name: "fsync", syncTime: 400 * ms}, cause: "disk", minDelay: 400 * ms, maxDelay: 2500 * ms},
		{slowCase: slowCase{name: "device", deviceTime: 700 * ms}, cause: "disk", minDelay: 700 * ms, maxDelay: 3000 * ms},
	} {
		for _, state := range []string{status.SlowExcluded, status.SlowKept, status.SlowAll} {
			c := kind
			c.name, c.state = kind.name+"/"+state, state
			if state != status.SlowAll {
				c.node = 2
			}
			if state == status.SlowKept {
				c.replication = 1
			}
			list = append(list, c)
		}
	}

	// The node is silent for half of the time, and has to be told from a dead one.
	flapping := slowCase{name: "flapping link", node: 2, downFor: time.Second, upFor: time.Second}
	return append(list, slowReportCase{slowCase: flapping, cause: "network", state: status.SlowExcluded, maxDelay: 1500 * ms})
}

// inSlowCluster calls f when the slowness has lasted for a while.
func (c *slowReportCase) inSlowCluster(t *testing.T, f func(s *slowCluster)) {
	s := &slowCluster{slowCase: &c.slowCase, rand: rand.New(rand.NewPCG(1, 2))}
	dir := t.TempDir()
	configure := func(id byte, cfg *Config) {
		cfg.DataDir = filepath.Join(dir, cfg.Node.String())
		cfg.wrapDir = func(d disk.Dir) disk.Dir { return slowDir{d, s.sleeper(id, c.syncTime)} }
		ns := NamespaceConfig{Name: "default", MemoryLimit: 64 << 20, ReplicationFactor: c.replication}
		if c.deviceTime > 0 {
			device := slowDevice{disk.NewMemory("device", 8<<20, 4096), s.sleeper(id, c.deviceTime)}
			ns.Devices, ns.WriteBlock, ns.CommitToDevice = []string{"device"}, 128<<10, true
			ns.OpenDevice = func(string, int64) (disk.Device, error) { return device, nil }
		}
		cfg.Namespaces = []NamespaceConfig{ns}
	}

	inBubbleWith(t, 3, configure, func(b *bubble) {
		s.bubble = b
		b.fill(20)
		time.Sleep(2 * time.Second)

		s.began = time.Now()
		s.isSlow.Store(true)
		defer s.isSlow.Store(false)
		s.net.lose.Store(new(s.losePacket))
		defer s.net.lose.Store(nil)

		// A node notices a slow disk only when it uses it.
		if c.cause == status.SlowDisk {
			_, err := b.nodes[3].Quiesce(c.syncTime > 0)
			noError(t, err)
			for k := range 20 {
				go s.call(2*k, false)
			}
		}
		time.Sleep(12 * time.Second)
		f(s)
	})
}

func TestAllNodesNameTheSlowMemberAndTheCause(t *testing.T) {
	testmark.Slow(t)

	for _, c := range slowReportCases() {
		t.Run(c.name, func(t *testing.T) {
			c.inSlowCluster(t, func(s *slowCluster) {
				for id, n := range s.nodes {
					c.checkStatus(t, id, n)
				}
				c.checkDiagnosis(t, s, 1)
				if c.downFor == 0 {
					c.checkDiagnosis(t, s, 2)
				}
			})
		})
	}
}

func (c *slowReportCase) checkStatus(t *testing.T, id byte, n *Node) {
	s := n.Status()
	want := status.SlowMember{Node: "node2", Cause: c.cause, State: c.state}
	if c.state == status.SlowAll {
		want.Node = s.Node
	}
	if len(s.SlowMembers) != 1 {
		t.Errorf("%s lists the slow members %+v, want %+v", s.Node, s.SlowMembers, want)
		return
	}

	got := s.SlowMembers[0]
	if delay := time.Duration(got.DelayMS) * time.Millisecond; delay < c.minDelay || delay > c.maxDelay {
		t.Errorf("%s reports a delay of %v, want %v to %v", s.Node, delay, c.minDelay, c.maxDelay)
	}
	got.DelayMS, got.ReturnsInS = 0, 0
	if got != want {
		t.Errorf("%s reports %+v, want %+v", s.Node, got, want)
	}

	if isExcluded := c.state == status.SlowExcluded && id == c.node; (s.State == status.StateSlow) != isExcluded {
		t.Errorf("%s is in the state %s", s.Node, s.State)
	}
	metrics := scrapeAll(t, map[byte]*Node{id: n})
	series := fmt.Sprintf(`headroom_member_slow{instance="%d",cause=%q,member=%q,state=%q}`, id, c.cause, want.Node, c.state)
	if metrics[series] != 1 {
		t.Errorf("%s has no series %s", s.Node, series)
	}
	if absent := metrics[fmt.Sprintf(`headroom_members{instance="%d",state="absent"}`, id)]; absent > 0 && id != c.node {
		t.Errorf("%s counts %g absent members", s.Node, absent)
	}
}

// misleadingAdvice matches the findings that take a slow node for a dead one.
var misleadingAdvice = regexp.MustCompile(`remove|wipe|revive|start node|does not respond|clock|network partition`)

func (c *slowReportCase) checkDiagnosis(t *testing.T, s *slowCluster, through byte) {
	d, err := transport.NewDialer(transport.DialerConfig{Insecure: true, PacketConn: s.conns[10+through]})
	noError(t, err)
	p := poll.New(d, s.nodes[through].Addr(), 5*time.Second)
	defer p.Close()
	before := p.PollAll(context.Background())
	time.Sleep(time.Second)
	findings := health.Diagnose(before, p.PollAll(context.Background())).Findings

	want := map[string]string{
		status.SlowExcluded: "node2 is running, but is excluded because its %s is slow",
		status.SlowKept:     "the %s of node2 is slow and delays requests",
		status.SlowAll:      "the %s of every member is slow",
	}[c.state]
	if len(findings) == 0 || !regexp.MustCompile("(?i)"+fmt.Sprintf(want, c.cause)).MatchString(findings[0].Text) {
		t.Errorf("through node%d, the findings do not begin with %q: %+v", through, fmt.Sprintf(want, c.cause), findings)
	}
	for _, f := range findings {
		text := f.Text + " (" + f.Evidence + ") " + f.Remedy
		t.Log(text)
		if misleadingAdvice.MatchString(text) {
			t.Errorf("through node%d, a finding misleads: %s", through, text)
		}
	}
}

// recordSlowness records the metrics of the slowReportCase with the given name.
func recordSlowness(name string) func(*testing.T, *recording) {
	return func(t *testing.T, r *recording) {
		for _, c := range slowReportCases() {
			if c.name == name {
				c.inSlowCluster(t, func(s *slowCluster) { r.measure(t, s.nodes, func() { time.Sleep(2 * time.Second) }) })
			}
		}
	}
}
