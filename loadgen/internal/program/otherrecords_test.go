package program

import (
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	nodeserver "headroom/node/server"
	"headroom/workloads/command"
)

// startRedisNodes starts a Headroom cluster whose nodes serve all keys to Redis clients, without cluster mode.
func startRedisNodes(t *testing.T, count int) (servers []*server) {
	var nodes []*nodeserver.Node
	var seeds []string
	for id := range cluster.NodeID(count) {
		n, err := nodeserver.Start(t.Context(), nodeserver.Config{Node: id + 1, Listen: "127.0.0.1:0", HTTP: "off", Seeds: seeds,
			RedisProtocol: "127.0.0.1:0", Insecure: true, HeartbeatInterval: 500 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes, seeds = append(nodes, n), append(seeds, n.Addr())

		s := &server{t: t, product: "valkey"}
		s.host, s.port, _ = net.SplitHostPort(n.RedisAddr())
		servers = append(servers, s)
	}

	for i, n := range nodes {
		await(t, "a cluster of all nodes", func() bool {
			s := n.Status()
			return len(s.Members) == count && s.Namespaces[0].IncompleteReplicas == 0 && servers[i].send("dbsize")[0].Text == "0"
		})
	}
	return servers
}

func TestOtherRecordsAreCountedOnAllNodesBehindOneAddress(t *testing.T) {
	testmark.Slow(t)
	nodes := startRedisNodes(t, 2)
	nodes[0].repeat(100, "set other# 1")

	// From the second load on, the generator's own records outnumber those that one node masters.
	for _, args := range []string{
		"--set records=1000 " + nodes[0].url(),
		"--set records=1100 " + nodes[0].url(),
		"--set records=1200 " + nodes[0].url() + "," + nodes[1].addr(),
	} {
		checkCommand(t, "load ycsb-b --deadline 1m "+args, command.ExitOK, "the target holds 100 other records")
	}
}

func TestTheSuggestedCleanCommandLogsInAsTheUserOfTheAddress(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("password", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startValkey(t)
	s.send("acl setuser app on >secret ~* +@all")

	_, stdout, stderr := runProgram(t.Context(), strings.Fields("run ycsb-c redis://app@"+s.addr()+
		" --target-password-file password --rate 50/s --duration 1s --warmup 0s --deadline 1m --set records=10 -o out")...)
	_, hint, found := strings.Cut(stdout+stderr, "remove them with: headroom-loadgen ")
	if !found {
		t.Fatalf("the run suggests no command:\n%s%s", stdout, stderr)
	}
	line, _, _ := strings.Cut(hint, "\n")
	checkCommand(t, line, command.ExitOK, "removed 10 records")
}
