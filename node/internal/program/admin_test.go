package program

import (
	"bytes"
	"context"
	"encoding/json"
	"headroom/node/status"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/spf13/pflag"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

// running starts a node in this process and returns its address and the
// directory of its credentials.
func running(t *testing.T) (addr, credentials string) {
	t.Helper()
	dir := t.TempDir()
	return startNode(t, write(t, "node-id: 3\nlisten: 127.0.0.1:0\nhttp: off\nmigrate-rate: 1MiB/s\ndata-dir: "+dir)).Addr(), dir + "/certs"
}

// startNode starts a node from a configuration file.
func startNode(t *testing.T, path string) *daemon.Node {
	t.Helper()
	f := pflag.NewFlagSet("run", pflag.ContinueOnError)
	g := addConfigFlags(f)
	if err := f.Parse([]string{"--config", path}); err != nil {
		t.Fatal(err)
	}
	cfg, level, err := g.buildConfig()
	if err != nil {
		t.Fatal(err)
	}
	l := newLiveConfig(g, cfg, level)
	cfg.Admin = l.handleAdmin
	cfg.PendingRestart = l.pendingRestart
	n, err := daemon.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { l.watchConfigFile(t.Context(), n) })
	t.Cleanup(func() { wg.Wait(); n.Close() })
	return n
}

func TestCommandsAgainstARunningNode(t *testing.T) {
	addr, credentials := running(t)
	f := func(code int, want string, args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		got := dispatch(append(args, "--addr", addr, "--credentials", credentials, "--timeout", "1m"), &out, &errs)
		if text := out.String() + errs.String(); got != code || !strings.Contains(text, want) {
			t.Errorf("%v: exit %d, %s; want %d and %q", args, got, text, code, want)
		}
		return out.String()
	}
	f(0, "no other node", "quiesce", "--unless-alone", "--wait", "1h")
	f(0, "node3 quiesced", "quiesce")
	f(0, "already", "quiesce")
	f(0, "node3 in cluster", "status")
	var s status.Status
	if err := json.Unmarshal([]byte(f(0, `"quiesced": true`, "status", "--json")), &s); err != nil || !s.Quiesced {
		t.Errorf("status --json: %v, quiesced %v", err, s.Quiesced)
	}
	f(0, "no longer quiesced", "unquiesce")
	f(0, `"done":"was not quiesced"`, "unquiesce", "--json")
	f(0, "node3 set migrate-rate to 5MiB/s until it restarts", "set", "migrate-rate=5MiB/s", "log-level=debug")
	f(0, "node3 set default.memory-limit to 2GiB", "set", "memory-limit=2GiB", "--namespace", "default", "--all")
	f(0, "not in the configuration file: default.memory-limit=2GiB", "status")
	if err := json.Unmarshal([]byte(f(0, `"migrate-rate": "5MiB/s"`, "status", "--json")), &s); err != nil || s.Devices[0].SizeBytes != 2<<30 {
		t.Errorf("%v, a limit of %d bytes", err, s.Devices[0].SizeBytes)
	}
	f(0, "node3 set memory-limit to 3GiB", "set", "memory-limit=3GiB")
	if out := f(0, "not in the configuration file: memory-limit=3GiB", "status"); strings.Contains(out, "2GiB") {
		t.Errorf("a setting that does not hold is told: %s", out)
	}
	f(1, "cannot be changed at runtime", "set", "rack=3")
	f(1, "memory-limit", "set", "memory-limit=much")
	f(1, `no namespace "orders"`, "set", "memory-limit=1GiB", "--namespace", "orders")
	f(1, "is too small", "set", "memory-limit=1KiB")
	f(0, "node3 reloaded its configuration\n", "reload")
	if out := f(0, "node3 in cluster", "status"); strings.Contains(out, "not in the configuration file") {
		t.Errorf("after reload: %s", out)
	}
	f(2, "is not a flag", "quiesce", "node3")
	f(1, `unknown namespace "orders"; this node has default`, "revive", "--namespace", "orders")
	f(2, "needs --namespace", "revive")
	f(2, "either --merge or --drop", "resolve", "--namespace", "default")
	f(2, "either --merge or --drop", "resolve", "--namespace", "default", "--merge", "--drop")
	f(1, `unknown namespace "orders"`, "resolve", "--namespace", "orders", "--drop")
	f(0, "node3 has set aside no replicas of default", "resolve", "--namespace", "default", "--merge")
	f(2, "want a number with a unit", "quiesce", "--wait", "-1s")
	f(2, "unknown flag", "unquiesce", "--wait", "1s")
}

func TestLimitedAndRevokedCredentials(t *testing.T) {
	testmark.Slow(t)
	addr, credentials := running(t)
	dir := t.TempDir()
	f := func(code int, want string, args ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		got := dispatch(args, &out, &errs)
		if text := out.String() + errs.String(); got != code || !strings.Contains(text, want) {
			t.Errorf("%v: exit %d, %s; want %d and %q", args, got, text, code, want)
		}
	}
	ca, report, clerk := credentials+"/ca", dir+"/report", dir+"/clerk"
	f(0, report, "certs", "client", "--ca", ca, "--name", "report", "--out", report, "--read-only")
	f(0, clerk, "certs", "client", "--ca", ca, "--name", "clerk", "--out", clerk, "--namespace", "orders,users")
	f(2, "is empty", "certs", "client", "--ca", ca, "--name", "x", "--out", dir+"/x", "--namespace", "")
	f(2, "contain commas", "certs", "client", "--ca", ca, "--name", "x", "--out", dir+"/x", "--namespace", `""`)
	for _, own := range []string{report, clerk} {
		f(0, "node3 in cluster", "status", "--addr", addr, "--credentials", own)
		f(1, "credentials are restricted", "quiesce", "--addr", addr, "--credentials", own)
		f(1, "credentials are restricted", "set", "log-level=debug", "--addr", addr, "--credentials", own)
		f(1, "client: not allowed", "put", "7", "v=1", "--addr", addr, "--credentials", own)
	}
	f(0, "", "put", "7", "v=1", "--addr", addr, "--credentials", credentials)
	f(0, `"v"`, "get", "7", "--addr", addr, "--credentials", report)
	f(1, "client: not allowed", "get", "7", "--addr", addr, "--credentials", clerk)

	f(2, "needs --name or --serial", "certs", "revoke", credentials+"/node3")
	f(2, "hexadecimal", "certs", "revoke", "--serial", "xyz", credentials+"/node3")
	f(1, "not the credentials directory of a node", "certs", "revoke", "--name", "clerk", credentials)
	f(0, "client clerk revoked", "certs", "revoke", "--name", "clerk", credentials+"/node3")

	f(1, "credentials are restricted", "certs", "revoke", "--name", "ada", "--addr", addr, "--credentials", report)
	f(0, "node3 refuses client report", "certs", "revoke", "--name", "report", "--addr", addr, "--credentials", credentials)
	f(1, "revoked", "get", "7", "--addr", addr, "--credentials", report)
	f(0, "node3 no longer rejects client report", "certs", "revoke", "--name", "report", "--undo", "--addr", addr, "--credentials", credentials)
	f(0, `"v"`, "get", "7", "--addr", addr, "--credentials", report)
	f(1, "delete that line", "certs", "revoke", "--name", "clerk", "--undo", "--addr", addr, "--credentials", credentials)
	f(2, "delete the line", "certs", "revoke", "--name", "clerk", "--undo", credentials+"/node3")

	f(0, "refuses serial abc", "certs", "revoke", "--serial", "ABC", "--addr", addr, "--credentials", credentials)
	f(0, "covers the certificate: serial abc", "certs", "revoke", "--name", "report", "--undo", "--addr", addr, "--credentials", credentials)
	f(1, "credentials are restricted", "certs", "revoke", "--name", "report", "--addr", addr, "--credentials", report)
	f(0, "", "certs", "client", "--ca", ca, "--name", "boss", "--out", dir+"/boss")
	f(0, "node3 refuses client boss", "certs", "revoke", "--name", "boss", "--addr", addr, "--credentials", dir+"/boss")
	f(1, "revoked", "status", "--addr", addr, "--credentials", dir+"/boss")
}

// A command that comes while the cluster changes its View is given again.
func TestACommandOutlastsAChangeOfTheView(t *testing.T) {
	dir, requests := t.TempDir(), new(atomic.Int32)
	n, err := daemon.Start(context.Background(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir,
		Admin: func(_ *daemon.Node, verb, _ string) any {
			if n := requests.Add(1); verb == "later" && n < 3 {
				return daemon.Outcome{Error: "changing", Again: true}
			} else if verb == "never" {
				return daemon.Outcome{Error: "refused"}
			}
			return daemon.Outcome{Done: "is done"}
		}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	a := newAdminFlags(pflag.NewFlagSet("x", pflag.ContinueOnError))
	a.Addr, a.Credentials = n.Addr(), dir+"/certs"
	if o, err := a.send("later"); err != nil || o.Done != "is done" || requests.Load() != 3 {
		t.Errorf("%+v, %v after %d times; want it done the third time", o, err, requests.Load())
	}
	if _, err := a.send("never"); err == nil || requests.Load() != 4 {
		t.Errorf("%v after %d times; want a refusal the fourth time", err, requests.Load())
	}
}
