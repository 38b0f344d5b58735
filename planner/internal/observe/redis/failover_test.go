package redis

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/probe"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func TestObstaclesToTheFailoverOfACluster(t *testing.T) {
	f := func(want string, shards int, replacements ...string) {
		t.Helper()
		text := "empty h:9@9 master - 0 0 0 connected\n"
		for i := range shards {
			text += fmt.Sprintf("p%d h:1@%[1]d master - 0 0 1 connected %[1]d\nr%[1]d h:2@%[1]d slave p%[1]d 0 0 1 connected\n", i)
		}
		var seen observe.Observation
		checkClusterFailover(&seen, probe.ParseClusterNodes(strings.NewReplacer(replacements...).Replace(text)))
		expect.Equal(t, fmt.Sprint(shards, replacements), requirements.JoinList(seen.CurrentCluster.Faults), want)
	}
	f("", 3)
	f("no-quorum", 1)
	f("no-quorum", 2)
	f("no-quorum", 4, "@0 master", "@0 master,fail")
	f("", 5, "@0 master", "@0 master,fail")
	f("no-candidate", 3, "slave p0", "slave p1")
	f("no-candidate", 3, "slave p0", "slave,nofailover p0")
	f("open-slot", 3, "0 connected\n", "0 connected [1-<-p1]\n")
}

func TestObstaclesToTheFailoverOfASentinel(t *testing.T) {
	f := func(want string, quorum int, settings ...string) {
		t.Helper()
		r := startRedis(t, "redis-server", "--repl-diskless-sync", "no")
		r.do("SET", "a", "1")
		host, port, _ := net.SplitHostPort(r.addr)
		replica := startRedis(t, "redis-server", append([]string{"--replicaof", host, port}, settings...)...)
		replica.awaitReply("master_link_status:up", "INFO")

		config := filepath.Join(t.TempDir(), "sentinel.conf")
		if err := os.WriteFile(config, fmt.Appendln(nil, "sentinel monitor main", host, port, quorum), 0o600); err != nil {
			t.Fatal(err)
		}
		addr := observetest.StartServer(t, "redis-server", config, "--sentinel", "--bind", "127.0.0.1", "--port", "PORT")
		sentinel := connectTo(t, addr).admin
		observetest.Await(t, "the Sentinel has read the replica's INFO", func() bool {
			replies, err := sentinel.Do([]string{"SENTINEL", "REPLICAS", "main"})
			return err == nil && strings.Contains(fmt.Sprint(replies[0].Words()), "master-link-status ok")
		})
		got := r.wantFaults("redis://"+addr+"?sentinel=main", want)
		hidesSettings := slices.Contains(settings, "CONFIG")
		expect.Equal(t, "the failover is unchecked", got.CurrentCluster.IsUnknown(requirements.UnknownFailover), hidesSettings)
		if want != "" {
			return
		}

		// At the primary's own address, a Sentinel shows only as a subscriber, which this user cannot identify.
		r.awaitReply("pubsub_channels:1", "INFO")
		for _, s := range []*realRedis{r, replica} {
			s.do("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@all", "-pubsub", "-client")
		}
		for _, login := range []string{"", "reader:secret@"} {
			got = r.wantFaults("redis://"+login+r.addr, "")
			expect.Equal(t, login+"the failover is unchecked", got.CurrentCluster.IsUnknown(requirements.UnknownFailover), true)
		}
	}
	f("", 1)
	f("no-candidate, no-quorum, writable-replica", 2, "--replica-priority", "0", "--replica-read-only", "no")
	f("promotion-rejected, replica-differs, writes-would-stop", 1, "--min-replicas-to-write", "1", "--rename-command", "CONFIG", "")
	f("promotion-rejected, replica-differs", 1, "--user", "default", "on", "nopass", "~*", "&*", "+@all", "-slaveof")
}
