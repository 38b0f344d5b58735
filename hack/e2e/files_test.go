package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/record"
)

// Every listener receives more connections than the node's file descriptor limit. The loss of a node then
// forces the others to write a new view to disk.
func TestIdleConnectionsLeaveANodeItsFileDescriptors(t *testing.T) {
	testmark.Exhaustive(t)
	const limit, records = 128, 200
	dir := scratchDir(t)
	limited := filepath.Join(dir, "limited")
	if err := os.WriteFile(limited, fmt.Appendf(nil, "#!/bin/sh\nulimit -n %d\nexec '%s' \"$@\"\n", limit, program("node")), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := testbed.Start(ctx, testbed.Config{Nodes: 3, Binary: limited, Dir: filepath.Join(dir, "cluster"),
		Flags: map[string]string{"replication-factor": "2", "client-protocol": "127.0.0.1:0"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	cl := dial(ctx, t, c)
	for n := range records {
		if err := cl.Put(ctx, numberKey(t, n), []record.Bin{{Name: "v", Value: record.Int(1)}}); err != nil {
			t.Fatal(err)
		}
	}
	for i, name := range c.Names()[:2] {
		for _, addr := range []string{gatewayOf(t, c, i), c.Addrs()[i], c.HTTPAddr(name)} {
			for range limit {
				conn, err := net.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
			}
		}
	}
	if _, err := c.Inject(ctx, testbed.Fault{Action: testbed.Kill, Node: "node3"}, nil); err != nil {
		t.Fatal(err)
	}
	late := dial(ctx, t, c) // over QUIC, which needs no descriptor
	for n := range records {
		if _, err := late.Get(ctx, numberKey(t, n)); err != nil {
			t.Fatalf("record %d: %v", n, err)
		}
	}
	for name, log := range c.Logs(1 << 20) {
		if strings.Contains(string(log), "too many open files") {
			t.Errorf("%s ran out of descriptors:\n%s", name, log)
		}
	}
	poll(t, "diagnose reports the shortage", func() error {
		for range limit { // the finding lasts only for a minute
			if conn, err := net.Dial("tcp", c.Addrs()[0]); err == nil {
				defer conn.Close()
			}
		}
		out, _ := runCommand(t, time.Minute, program("node"), "diagnose", "--addr", c.Addrs()[0], "--credentials", c.CredentialsDir())
		if !strings.Contains(out, "open files is "+strconv.Itoa(limit)) {
			return fmt.Errorf("diagnose prints:\n%s", out)
		}
		return nil
	})
}

// gatewayOf returns the address at which node i serves Aerospike clients.
func gatewayOf(t *testing.T, c *testbed.Cluster, i int) string {
	t.Helper()
	out, _ := runCommand(t, time.Minute, program("node"), "status", "--json", "--addr", c.Addrs()[i], "--credentials", c.CredentialsDir())
	var s struct {
		ClientProtocol struct{ Addr string } `json:"client_protocol"`
	}
	if err := json.Unmarshal([]byte(out), &s); err != nil || s.ClientProtocol.Addr == "" {
		t.Fatalf("the status has no client protocol: %v\n%s", err, out)
	}
	return s.ClientProtocol.Addr
}
