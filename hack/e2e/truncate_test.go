package e2e

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// TestATruncateIsAPointInTimeAndOutlivesItsNode fills a set with counters and truncates it with an Aerospike
// client. It then kills the node that acknowledged the truncate, and immediately increments 200 counters.
func TestATruncateIsAPointInTimeAndOutlivesItsNode(t *testing.T) {
	testmark.Exhaustive(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	nodes, addrs, gateway := threeNodesOneGateway(t)
	awaitRedundancy := func() {
		for ctx.Err() == nil {
			out, _ := runCommand(t, time.Minute, program("node"), "status", "--addr", addrs[1], "--insecure")
			if strings.Contains(out, ", full redundancy") && strings.Count(out, " up\n") == len(addrs) {
				return
			}
			wait(t, 200*time.Millisecond)
		}
		t.Fatal("no cluster with full redundancy")
	}
	awaitRedundancy()
	cl, err := client.Dial(ctx, client.Config{Seeds: addrs[1:], Insecure: true, Timeout: settleLimit})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	const counters, increments = 200_000, 200
	key := func(i int) client.Key { return client.Key{Set: "counters", Value: record.Int(int64(i))} }
	add := func(first, step int, by int64) {
		for i := first; i < counters && !t.Failed(); i += step {
			if _, err := cl.Operate(ctx, key(i), []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(by)}}); err != nil {
				t.Errorf("counter %d: %v", i, err)
			}
		}
	}
	atOnce := func(step int, by int64) {
		var wg sync.WaitGroup
		for i := range increments {
			wg.Go(func() { add(i, step, by) })
		}
		wg.Wait()
	}
	atOnce(increments, 100)
	awaitRedundancy()

	truncateCounters(t, gateway)
	if err := nodes[0].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	for len(cl.Members()) == len(addrs) && ctx.Err() == nil { // an increment sent to the dead node would be in doubt
		wait(t, 10*time.Millisecond)
	}
	atOnce(counters, 1)
	found := map[record.Digest]bool{}
	err = cl.Scan(ctx, "counters", func(r client.Record) error {
		found[r.Digest] = true
		if v, _ := r.Get("v"); v != record.Int(1) {
			return fmt.Errorf("a counter is %v, want 1", v)
		}
		return nil
	})
	if err != nil || len(found) != increments {
		t.Errorf("a scan finds %d counters (%v), want %d", len(found), err, increments)
	}
}

// threeNodesOneGateway starts a cluster whose first node accepts Aerospike clients.
func threeNodesOneGateway(t *testing.T) (nodes []*exec.Cmd, addrs []string, gateway string) {
	t.Helper()
	dir, addrs, gateway := scratchDir(t), []string{freeAddr(t), freeAddr(t), freeAddr(t)}, freeAddr(t)
	for i, addr := range addrs {
		args := []string{"run", "--node-id", fmt.Sprint(i + 1), "--listen", addr, "--http", "off",
			"--insecure", "--seed", strings.Join(addrs, ","), "--data-dir", filepath.Join(dir, fmt.Sprint(i))}
		if i == 0 {
			args = append(args, "--client-protocol", gateway)
		}
		n := exec.Command(program("node"), args...)
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Process.Kill(); _ = n.Wait() })
		nodes = append(nodes, n)
	}
	return nodes, addrs, gateway
}

func truncateCounters(t *testing.T, gateway string) {
	t.Helper()
	host, port, _ := net.SplitHostPort(gateway)
	number, _ := strconv.Atoi(port)
	conn, asErr := as.NewConnection(as.NewClientPolicy(), as.NewHost(host, number))
	if asErr != nil {
		t.Fatal(asErr)
	}
	defer conn.Close()
	const truncate = "truncate:namespace=default;set=counters"
	began := time.Now()
	if answer, err := conn.RequestInfo(truncate); err != nil || answer[truncate] != "ok" {
		t.Fatalf("truncate: %v, %v", answer, err)
	}
	t.Logf("the truncate took %v", time.Since(began))
}
