package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/workloads/expect"
)

// edit applies pairs of old and new text to the configuration file of node n. In the new text, # is replaced
// by the node number.
func (r *region) edit(t *testing.T, n int, pairs ...string) {
	t.Helper()
	path := filepath.Join(r.dir, fmt.Sprintf("node%d.yaml", n+1))
	b, err := os.ReadFile(path)
	text := string(b)
	for i := 0; err == nil && i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			err = fmt.Errorf("%s does not contain %q", path, pairs[i])
		}
		text = strings.Replace(text, pairs[i], strings.ReplaceAll(pairs[i+1], "#", fmt.Sprint(n+1)), 1)
	}
	if err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// Edits that add a namespace whose name sorts before all others.
const (
	namespacesKey = "\nnamespaces:\n"
	withArchive   = namespacesKey + "  - {name: archive, device: archive#.dev, device-size: 16MiB, write-block-size: 128KiB}\n"
)

// TestNamespacesChangeByRollingRestart adds two namespaces and removes one, under load, in two
// clusters with XDR in both directions. Clients of the current version, of the previous release
// and of Aerospike stay connected.
func TestNamespacesChangeByRollingRestart(t *testing.T) {
	testmark.Exhaustive(t)
	old, current := previousProgram(t, "node"), program("node")
	regions := newRegions(t, current, scratchDir(t), [2]int{3, 2})
	a, b := regions[0], regions[1]
	var gateway string
	for _, r := range []*region{b, a} {
		for n := range r.addrs {
			gateway = freeAddr(t)
			r.edit(t, n, "xdr:", "client-protocol: "+gateway+"\nxdr:")
			r.start(t, n, current)
		}
		r.awaitSettled(t)
	}
	a.await(t, 0, nil, "roster", "set", "--nodes", "all")
	a.mustRun(t, current, "put", "1", "v=1", "--namespace", "cache")
	connected := a.dial(t, "orders")
	writers := []*modelWriter{
		startCounters(t, a, "orders", "of-1"), startCounters(t, b, "orders", "of-2"), startCounters(t, a, "bank", "of-1"),
		startOldWriter(t, old, a, "orders"), startOldWriter(t, old, a, "bank"), startAerospikeWriter(t, gateway, "orders"),
	}
	for n := range a.addrs {
		a.edit(t, n, namespacesKey, withArchive+"  - {name: audit, consistency: strong}\n", "  - {name: cache}\n", "", "[orders]", "[archive, orders]")
		a.replace(t, n, current)
		if n == 0 { // the new namespace is usable on its first node
			writers = append(writers, startCounters(t, a, "archive", "of-1"))
			continue
		}
		b.edit(t, n-1, namespacesKey, withArchive)
		b.replace(t, n-1, current)
	}
	a.await(t, 0, nil, "roster", "set", "--namespace", "audit", "--nodes", "all")
	writers = append(writers, startCounters(t, a, "audit", "of-1"))
	wait(t, time.Second)
	for _, w := range writers {
		w.finish(t)
	}
	a.awaitShipped(t)
	b.awaitShipped(t)
	for _, w := range writers {
		w.check(t, "region 1", a.dial(t, w.namespace))
		if w.namespace == "orders" || w.namespace == "archive" {
			w.check(t, "region 2", b.dial(t, w.namespace))
		}
	}
	key := client.Key{Value: record.Int(1)}
	if _, err := connected.Get(t.Context(), key, client.WithNamespace("archive")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a connected client reads the added namespace: %v", err)
	}
	if _, err := connected.Get(t.Context(), key, client.WithNamespace("cache")); !errors.Is(err, client.ErrNoNamespace) {
		t.Errorf("a connected client reads the removed namespace: %v", err)
	}
}

// startAerospikeWriter writes through the gateway. The client retries, as it finds a restarted
// node only when it next polls the cluster.
func startAerospikeWriter(t *testing.T, addr, namespace string) *modelWriter {
	t.Helper()
	host, port, _ := net.SplitHostPort(addr)
	number, _ := strconv.Atoi(port)
	c, err := as.NewClient(host, number)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	p := as.NewWritePolicy(0, 0)
	p.SendKey, p.TotalTimeout, p.MaxRetries, p.SleepBetweenRetries = true, generousDeadline, 100, 100*time.Millisecond
	w := &modelWriter{namespace: namespace, set: "aerospike"}
	w.run(t, func() error {
		n := int64(w.operations)
		w.want[n] = n
		key, _ := as.NewKey(namespace, w.set, n)
		if err := c.Put(p, key, as.BinMap{"n": n}); err != nil {
			return err
		}
		return nil
	}, func() error { return nil })
	return w
}

// twoNodes starts the second region with two nodes of the given binary, and writes one record. The first
// region, its XDR destination, stays down.
func twoNodes(t *testing.T, path string) *region {
	t.Helper()
	r := newRegions(t, path, scratchDir(t), [2]int{1, 2})[1]
	r.start(t, 0, path)
	r.start(t, 1, path)
	r.awaitSettled(t)
	r.mustRun(t, path, "put", "1", "balance=100", "--namespace", "orders")
	return r
}

// outputContains returns a predicate that reports whether an output contains text.
func outputContains(text string) func(string) bool {
	return func(out string) bool { return strings.Contains(out, text) }
}

// checkJoinRejected runs node n, which must exit with an error that contains why.
func (r *region) checkJoinRejected(t *testing.T, n int, why string) {
	t.Helper()
	r.start(t, n, program("node"))
	cmd := r.procs[n]
	r.procs[n] = nil
	hung := time.AfterFunc(generousDeadline, func() { cmd.Process.Kill() })
	defer hung.Stop()
	cmd.Wait()
	log, _ := os.ReadFile(filepath.Join(r.dir, fmt.Sprintf("node%d.log", n+1)))
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	if last := lines[len(lines)-1]; cmd.ProcessState.ExitCode() != 1 || !strings.Contains(last, why) {
		t.Errorf("exit code %d after %q, want 1 and %q", cmd.ProcessState.ExitCode(), last, why)
	}
}

func TestANodeWithConflictingSettingsRefusesToJoin(t *testing.T) {
	r := twoNodes(t, program("node"))
	for n := range r.addrs { // a node may join an AP namespace with either consistency
		r.edit(t, n, "{name: orders,", "{name: orders, consistency: strong,", ", namespaces: [orders]", "")
		r.replace(t, n, program("node"))
	}
	r.await(t, 0, outputContains("strong: available"), "status")

	r.stop(t, 1)
	r.edit(t, 1, ", consistency: strong, device: orders2.dev, device-size: 16MiB, write-block-size: 128KiB", "", "data2", "other2")
	r.checkJoinRejected(t, 1, `namespace "orders" has consistency available here and strong on node1`)
	r.await(t, 0, outputContains(`"balance":100`), "get", "1", "--namespace", "orders")
}

func TestTheFirstNodeBackWaitsForTheLastOneOut(t *testing.T) {
	node := program("node")
	r := twoNodes(t, node)
	r.stop(t, 1)
	r.mustRun(t, node, "put", "1", "balance=0", "--namespace", "orders")
	r.stop(t, 0)
	r.start(t, 1, node)
	r.await(t, 1, outputContains("node1 may have newer records"), "status")
	get := expect.LastFlags(slices.Concat([]string{"get", "1", "--namespace", "orders"}, r.flags(1), []string{"--timeout", "2s"}))
	if out, code := runCommand(t, redundancyTimeout, node, get...); code != 1 {
		t.Errorf("exit code %d, want 1, because node 2 must not serve what it had handed over: %s", code, out)
	}
	r.await(t, 1, nil, "revive", "--namespace", "orders")
	r.await(t, 1, outputContains(`"balance":100`), "get", "1", "--namespace", "orders")
	r.start(t, 0, node) // the node returns after all, and the later write wins
	r.awaitSettled(t)
	r.await(t, 1, outputContains(`"balance":0`), "get", "1", "--namespace", "orders")
}
