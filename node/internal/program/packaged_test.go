package program

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
)

// runPackaged runs a command line on a machine whose packaged configuration is at path.
func runPackaged(path, line string) (out string, code int) {
	p := program()
	p.Subcommands = withPackagedDefaults(path, slices.Concat(nodeCommands(), certsCommands()))
	var b strings.Builder
	code = p.Main(context.Background(), strings.Fields("headroom-node "+line), &b, &b)
	return b.String(), code
}

func TestCommandsFindThePackagedNode(t *testing.T) {
	w := newWorkspace(t)
	w.mustRun("certs init")
	w.mustRun("certs node --node-id 1 --out node1")
	credentials, _ := filepath.Abs("node1")

	for _, keys := range []string{"credentials: " + credentials, "insecure: true", "# development credentials"} {
		config := fmt.Sprintf("node-id: 1\nhttp: off\ndata-dir: %s\n%s\n", t.TempDir(), keys)
		n := startNode(t, write(t, config+"listen: 127.0.0.1:0\n"))
		f := func(config, line string, wantCode int, want string) {
			t.Helper()
			if out, code := runPackaged(write(t, config), line); code != wantCode || !strings.Contains(out, want) {
				t.Errorf("%s: exit code %d and %q, want %d and %q, with\n%s", line, code, out, wantCode, want, config)
			}
		}

		listen := "listen: " + n.Addr() + "\n"
		f(config+listen, "status --timeout 1m", 0, "node1 in cluster")
		f(config+listen, "reload --timeout 1m", 0, "node1 reloaded")
		f(config+strings.Replace(listen, "127.0.0.1", "0.0.0.0", 1), "status --timeout 1m", 0, "node1 in cluster")
		f(config+"listen: 127.0.0.1:1\n", "status --timeout 1m --addr "+n.Addr(), 0, "node1 in cluster")
		f("typo: 1\n"+config+listen, "status --timeout 1m", 0, "node1 in cluster")
		f("typo: 1\n"+config+listen, "check", 2, `unknown key "typo"`)
		f("typo: 1\n", "check --rack 1", 0, "valid")
		f("data-dir: "+t.TempDir(), "safe-to-stop", 1, "has never run")
		f("data-dir: "+t.TempDir(), "certs revoke --name eve node1", 0, "revoked in node1")
		f(config+listen, "status --credentials nowhere", 1, "no credentials in nowhere")

		// The credentials of a development node in the working directory come first.
		os.MkdirAll("headroom-data/certs", 0o700)
		f(config+listen, "status", 1, "no credentials in headroom-data/certs")
		os.RemoveAll("headroom-data")
	}
}

func TestCheckByRootTriesTheFilesAsTheServiceUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	t.Chdir(dir)
	os.Chmod(filepath.Dir(dir), 0o755)
	os.Chmod(dir, 0o755)
	w := workspace{t}
	w.mustRun("certs init")
	w.mustRun("certs node --node-id 1 --out node1")
	w.write("users", "app:secret\n")
	w.write("node.yaml", "")
	os.Mkdir("data", 0o755)
	os.Mkdir("flash", 0o755)

	service := account{name: "service", uid: 65534, gid: 65534}
	cfg := daemon.Config{
		Credentials: "node1", DataDir: dir + "/data", RedisProtocol: "127.0.0.1:0", ClientProtocolUsers: "users",
		Namespaces: []daemon.NamespaceConfig{{Name: "a", Devices: []string{dir + "/flash/a.dev"}}},
	}
	for _, path := range strings.Fields("node.yaml users node1 node1/node.key node1/secret flash data") {
		if err := daemon.Check(cfg); err != nil {
			t.Fatalf("as root: %v", err)
		}
		if err := service.checkAccess("node.yaml", cfg); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("got %v, want an error about %s", err, path)
		}
		os.Chown(path, service.uid, service.gid)
	}
	if err := service.checkAccess("node.yaml", cfg); err != nil {
		t.Error(err)
	}
}

func TestCheckRejectsPlaceholders(t *testing.T) {
	w := newWorkspace(t)
	for _, flags := range []string{
		"--device DEVICE", "--device a.dev,DEVICE2", "--device /dev/DEVICE", "--device <device>", "--device /mnt/${DISK}/a", "--data-dir DIR",
		"--credentials DIR", "--seed HOST:4300", "--listen <address>:4300",
	} {
		for _, verb := range []string{"check ", "run "} {
			if out, code := w.run(verb + flags); code != 2 || !strings.Contains(out, "is a placeholder") {
				t.Fatalf("%s: exit code %d: %s", verb+flags, code, out)
			}
		}
	}

	// The flag adds to the file's devices, so it does not replace a placeholder.
	w.write("node.yaml", "namespaces: [{name: a, device: DEVICE}]")
	if out, code := w.run("check --config node.yaml --device a.dev"); code != 2 {
		t.Errorf("exit code %d: %s", code, out)
	}
	w.mustRun("check --device ./DEVICE,SSD1 --data-dir DATA")

	// A file of that name may hold records.
	w.write("DEVICE", "")
	w.mustRun("check --config node.yaml")

	w.write("plan.yaml", "{\n  \"format\": \"headroom-plan/1\"\n}")
	if out, _ := w.run("check --config plan.yaml"); !strings.Contains(out, "headroom-node init plan.yaml") {
		t.Errorf("a plan as the configuration: %s", out)
	}
}

func TestATrialStartIsNamedAsTheCauseOfAnotherID(t *testing.T) {
	w := newWorkspace(t)
	startNode(t, write(t, "listen: 127.0.0.1:0\nhttp: off\ndata-dir: data\n"))
	w.mustRun("certs init")
	w.mustRun("certs node --node-id 1 --out node1")
	if out, code := w.run("check --data-dir data --credentials node1"); code != 2 || !strings.Contains(out, "trial start") || strings.Contains(out, "node-id") {
		t.Errorf("exit code %d: %s", code, out)
	}
}

func TestRenewalKeepsTheNamesThatClientsVerify(t *testing.T) {
	w := newWorkspace(t)
	w.mustRun("certs init")
	w.mustRun("certs node --node-id 1 --out node1 --hosts db1,127.0.0.1")
	const config = "listen: 127.0.0.1:0\nhttp: off\ndata-dir: data\ncredentials: node1\nredis-protocol: 127.0.0.1:0\nclient-protocol-tls: true\n"
	n := startNode(t, write(t, config))

	// install copies credentials over the node's, and reloads it. It reports whether a client then verifies the new certificate.
	install := func(dir string) (out string, isServed bool) {
		t.Helper()
		for _, name := range []string{"ca.crt", "node.crt", "node.key"} {
			text, _ := os.ReadFile(filepath.Join(dir, name))
			w.write("node1/"+name, string(text))
		}
		out, _ = w.run("reload --timeout 1m --credentials node1 --addr " + n.Addr())
		creds := w.credentials(dir)
		conn, err := tls.Dial("tcp", n.Status().RedisProtocol.Addr, &tls.Config{RootCAs: creds.Roots, ServerName: "db1"})
		if err != nil {
			t.Fatalf("after %s, a client fails: %v", dir, err)
		}
		defer conn.Close()
		return out, conn.ConnectionState().PeerCertificates[0].Equal(creds.Certificate.Leaf)
	}

	w.mustRun("certs node --node-id 1 --out renewed")
	if out, isServed := install("renewed"); !isServed {
		t.Errorf("reload has not loaded the certificate: %s", out)
	}

	w.mustRun("certs rotate --out new-ca")
	w.mustRun("certs node --ca new-ca --node-id 1 --out rotated")
	if got := certs.HostsOf(w.credentials("rotated").Certificate.Leaf); !slices.Equal(got, []string{"db1", "127.0.0.1"}) {
		t.Errorf("after a rotation, the certificate names %v", got)
	}
	if out := w.mustRun("certs node --node-id 1 --out fewer --hosts DB1"); !strings.Contains(out, "also named 127.0.0.1,") {
		t.Errorf("no warning about the dropped name: %s", out)
	}

	// The authority of an older release has no record of the names.
	os.RemoveAll("headroom-ca/hosts")
	if out := w.mustRun("certs node --node-id 1 --out nameless"); !strings.Contains(out, "need --hosts") {
		t.Errorf("no note about the names: %s", out)
	}
	if out, isServed := install("nameless"); isServed || !strings.Contains(out, "--hosts db1,127.0.0.1") {
		t.Errorf("the node has not kept its certificate: %s", out)
	}
	if out := w.mustRun("check --config " + write(t, config)); !strings.Contains(out, "names no host") {
		t.Errorf("check does not warn: %s", out)
	}
}

func TestCheckRejectsPathsThatTheUnitHides(t *testing.T) {
	unit := filepath.Join(t.TempDir(), "unit")
	os.WriteFile(unit, []byte(deployed(t, "headroom-node.service")), 0o600)
	f := func(cfg daemon.Config, wantValid bool) {
		t.Helper()
		if err := checkSandbox(cfg, unit); (err == nil) != wantValid {
			t.Errorf("%+v: %v, want valid: %v", cfg, err, wantValid)
		}
	}

	atHome := daemon.Config{Namespaces: []daemon.NamespaceConfig{{Devices: []string{"/home/a.dev"}}}}
	f(atHome, false)
	f(daemon.Config{DataDir: "/etc/data"}, false)
	f(daemon.Config{Credentials: "/run/user/node1"}, false)
	f(daemon.Config{Credentials: "/etc/headroom/credentials", DataDir: "/var/lib/headroom"}, true)

	os.Mkdir(unit+".d", 0o700)
	os.WriteFile(unit+".d/override.conf", []byte("[Service]\nProtectHome=no\n"), 0o600)
	f(atHome, true)
}
