package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/node/client"
)

// region is one of two clusters on loopback that replicate the namespace "orders" to each
// other (XDR). Each node can run a different program.
type region struct {
	dir    string
	number int // cluster-number: 1 or 2
	addrs  []string
	procs  []*exec.Cmd // nil: the node is stopped
	tool   string      // the program with which await runs commands; empty: the current one
}

// regionTimeout only guards against a hang. A restart takes seconds, but rebalancing yields to other work, so
// it can take minutes on a busy machine.
const regionTimeout = 5 * time.Minute

// regionNamespaces holds the namespace configuration of each region, with # as a placeholder for the node
// number. Region 2 has fewer namespaces, so "orders" has a different position in the two lists.
var regionNamespaces = [2]string{`
  - {name: bank, consistency: strong, commit-to-device: true, device: bank#.dev, device-size: 16MiB, write-block-size: 128KiB}
  - {name: cache}
  - {name: orders, device: orders#.dev, device-size: 16MiB, write-block-size: 128KiB}
`, `
  - {name: orders, device: orders#.dev, device-size: 16MiB, write-block-size: 128KiB}
`}

// newRegions writes certificates and configurations below dir, with the given program. It
// starts no node.
func newRegions(t *testing.T, tool, dir string, nodes [2]int) (regions [2]*region) {
	t.Helper()
	for i := range regions {
		r := &region{dir: filepath.Join(dir, fmt.Sprintf("region%d", i+1)), number: i + 1, procs: make([]*exec.Cmd, nodes[i])}
		regions[i] = r
		if err := os.MkdirAll(r.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		r.runCerts(t, tool, "init")
		r.runCerts(t, tool, "client", "--name", "e2e", "--out", "client")
		r.runCerts(t, tool, "link", "--cluster-number", fmt.Sprint(2-i), "--out", "link")
		for n := range nodes[i] {
			r.runCerts(t, tool, "node", "--node-id", fmt.Sprint(n+1), "--out", fmt.Sprintf("certs%d", n+1))
			r.addrs = append(r.addrs, freeAddr(t))
		}
		t.Cleanup(r.kill)
	}
	for i, r := range regions {
		for n := range r.addrs {
			r.configure(t, n, regions[1-i])
		}
	}
	return regions
}

// newPlainRegion is like newRegions, but configures one cluster of three nodes without XDR, at a loopback address. In the
// namespaces, # is replaced by the node number.
func newPlainRegion(t *testing.T, tool, dir, host string, namespaces ...string) *region {
	r := &region{dir: filepath.Join(dir, "region1"), number: 1, procs: make([]*exec.Cmd, 3)}
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for range r.procs {
		r.addrs = append(r.addrs, strings.Replace(freeAddr(t), "127.0.0.1", host, 1))
	}
	t.Cleanup(r.kill)
	r.runCerts(t, tool, "init")
	r.runCerts(t, tool, "client", "--name", "e2e", "--out", "client")

	for n, addr := range r.addrs {
		r.runCerts(t, tool, "node", "--node-id", fmt.Sprint(n+1), "--out", fmt.Sprint("certs", n+1))
		text := fmt.Sprintf(`listen: %s
http: "off"
seeds: ["%s"]
credentials: certs#
data-dir: data#
heartbeat-interval: %s
namespaces: [%s]
`, addr, strings.Join(r.addrs, `", "`), slowHeartbeats, strings.Join(namespaces, ", "))
		text = strings.ReplaceAll(text, "#", fmt.Sprint(n+1))
		if err := os.WriteFile(filepath.Join(r.dir, fmt.Sprintf("node%d.yaml", n+1)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func (r *region) runCerts(t *testing.T, tool string, args ...string) {
	t.Helper()
	cmd := exec.Command(tool, append([]string{"certs"}, args...)...)
	cmd.Dir = r.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("certs %v: %v\n%s", args, err, out)
	}
}

func (r *region) configure(t *testing.T, n int, other *region) {
	t.Helper()
	list := func(addrs []string) string { return `["` + strings.Join(addrs, `", "`) + `"]` }
	text := fmt.Sprintf(`cluster-name: region%[1]d
cluster-number: %[1]d
node-id: %[2]d
listen: %[3]s
http: "off"
seeds: %[4]s
credentials: certs%[2]d
data-dir: data%[2]d
heartbeat-interval: 500ms # a busy machine must not look like a failed node
xdr:
  - {name: other, seeds: %[5]s, credentials: %[6]s, namespaces: [orders]}
xdr-accept:
  - cluster-number: %[7]d
namespaces:`, r.number, n+1, r.addrs[n], list(r.addrs), list(other.addrs), filepath.Join(other.dir, "link"), other.number)
	text += strings.ReplaceAll(regionNamespaces[r.number-1], "#", fmt.Sprint(n+1))
	if err := os.WriteFile(filepath.Join(r.dir, fmt.Sprintf("node%d.yaml", n+1)), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// start runs a program as node n, counted from 0.
func (r *region) start(t *testing.T, n int, path string) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(r.dir, fmt.Sprintf("node%d.log", n+1)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	fmt.Fprintln(log, "--- starting", path)
	cmd := exec.Command(path, "run", "--config", fmt.Sprintf("node%d.yaml", n+1))
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.dir, log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.procs[n] = cmd
}

// startAll runs a program as every node, and waits until the cluster has settled.
func (r *region) startAll(t *testing.T, path string) {
	t.Helper()
	for n := range r.addrs {
		r.start(t, n, path)
	}
	r.awaitSettled(t)
}

// stop shuts node n down gracefully.
func (r *region) stop(t *testing.T, n int) {
	t.Helper()
	cmd := r.procs[n]
	r.procs[n] = nil
	hung := time.AfterFunc(regionTimeout, func() { cmd.Process.Kill() })
	defer hung.Stop()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("region %d, node %d did not shut down in order: %v", r.number, n+1, err)
	}
}

// kill kills all nodes together.
func (r *region) kill() {
	for _, cmd := range r.procs {
		if cmd != nil {
			cmd.Process.Kill()
		}
	}
	for n, cmd := range r.procs {
		if cmd != nil {
			cmd.Wait()
			r.procs[n] = nil
		}
	}
}

// flags returns the flags with which a command reaches node n.
func (r *region) flags(n int) []string {
	return []string{"--addr", r.addrs[n], "--credentials", filepath.Join(r.dir, "client"), "--timeout", generousDeadline.String()}
}

// mustRun runs a command of tool against the first node and returns its output.
func (r *region) mustRun(t *testing.T, tool string, args ...string) string {
	t.Helper()
	out, code := runCommand(t, regionTimeout, tool, append(args, r.flags(0)...)...)
	if code != 0 {
		t.Fatalf("region %d: %s %v: exit code %d:\n%s", r.number, tool, args, code, out)
	}
	return out
}

// await repeats a command against node n until it succeeds with an output that ok accepts.
// A nil ok accepts any output.
func (r *region) await(t *testing.T, n int, ok func(out string) bool, args ...string) {
	t.Helper()
	for end := time.Now().Add(regionTimeout); ; wait(t, 200*time.Millisecond) {
		out, code := runCommand(t, regionTimeout, cmp.Or(r.tool, program("node")), append(args, r.flags(n)...)...)
		if code == 0 && (ok == nil || ok(out)) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("region %d, node %d: %v after %v:\n%s", r.number, n+1, args, regionTimeout, out)
		}
	}
}

// awaitSettled waits until all nodes are serving in one cluster and have no pending migrations.
func (r *region) awaitSettled(t *testing.T) {
	t.Helper()
	for n := range r.addrs {
		r.await(t, n, func(out string) bool {
			s, err := parseStatus(out)
			settled := err == nil && s.State == "serving" && len(s.Members) == len(r.addrs)
			for _, ns := range s.Namespaces {
				settled = settled && ns.Migrations.PartitionsLeft == 0
			}
			return settled
		}, "status", "--json")
	}
}

// awaitShipped waits until the link of every node is current and has nothing queued.
func (r *region) awaitShipped(t *testing.T) {
	t.Helper()
	r.await(t, 0, func(out string) bool {
		var nodes linksStatus
		shipped := json.Unmarshal([]byte(out), &nodes) == nil && len(nodes) == len(r.addrs)
		for _, links := range nodes {
			shipped = shipped && len(links) == 1 && links[0].State == "current" && links[0].LagMS < 1000
			for _, l := range links {
				for _, ns := range l.Namespaces {
					shipped = shipped && ns.Waiting+ns.Behind == 0
				}
			}
		}
		return shipped
	}, "links", "--json")
}

func (r *region) dial(t *testing.T, namespace string) *client.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), generousDeadline)
	defer cancel()
	c, err := client.Dial(ctx, client.Config{
		Seeds:       r.addrs,
		Credentials: filepath.Join(r.dir, "client"),
		Namespace:   namespace,
		Timeout:     generousDeadline,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// restoreAlone restores backups of "orders" into a new single node and returns a client of it.
func restoreAlone(t *testing.T, backups ...string) *client.Client {
	t.Helper()
	r := newRegions(t, program("node"), scratchDir(t), [2]int{1, 1})[1]
	r.start(t, 0, program("node"))
	r.awaitSettled(t)
	r.mustRun(t, program("node"), append([]string{"restore", "--rate", "0"}, backups...)...)
	return r.dial(t, "orders")
}
