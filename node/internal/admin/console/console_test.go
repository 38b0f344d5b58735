package console

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"headroom/node/health"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

func TestEveryNodeShowsItsCluster(t *testing.T) {
	dir := t.TempDir()
	n, err := daemon.Start(t.Context(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", DataDir: dir, Pages: New})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	get := func(path string, code int) string {
		t.Helper()
		r, err := http.Get("http://" + n.HTTPAddr() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != code {
			t.Fatalf("%s: %s, %v: %s", path, r.Status, err, b)
		}
		return string(b)
	}
	if text := get("/", 200); !strings.Contains(text, "</html>") || strings.Contains(strings.ReplaceAll(text, "http://www.w3.org/2000/svg", ""), "http") {
		t.Error("the page is not whole, or names something outside itself")
	}
	get("/none", 404)
	get("/healthz", 200)
	var c health.Cluster
	if err := json.Unmarshal([]byte(get("/cluster", 200)), &c); err != nil || c.Format != "headroom-cluster/1" ||
		len(c.Nodes) != 1 || c.Nodes[0].Node != "node3" || c.Nodes[0].Cores == 0 {
		t.Errorf("%+v, %v", c, err)
	}

	f := func(code int, want string, args ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		p := command.Program{Name: "headroom-node", Subcommands: Commands()}
		line := append(append([]string{"headroom-node"}, args...), "--addr", n.Addr(), "--credentials", dir+"/certs", "--timeout", "1m")
		got := p.Main(context.Background(), line, &out, &errs)
		if text := out.String() + errs.String(); got != code || !strings.Contains(text, want) {
			t.Errorf("%v: exit %d, %s; want %d and %q", args, got, text, code, want)
		}
	}
	f(0, "node3", "top")
	if _, err := n.Quiesce(true); err != nil {
		t.Fatal(err)
	}
	f(0, `"format":"headroom-cluster/1"`, "diagnose", "--for", "1s", "--json")
	f(2, "--for", "diagnose", "--for", "1ms")
}
