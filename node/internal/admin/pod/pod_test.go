package pod

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/node/transport/certs"
)

// newConfig returns the third pod of a cluster, on a machine in zone b.
func newConfig(t *testing.T) Config {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/nodes/m1" || r.Header.Get("Authorization") != "Bearer abc" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprintf(w, `{"metadata":{"labels":{%q:"b"}}}`, ZoneLabel)
	}))
	t.Cleanup(api.Close)
	in, out := t.TempDir(), t.TempDir()
	c := Config{Name: "my-db-2", CADir: filepath.Join(in, "ca"), Credentials: filepath.Join(out, "certs"), ConfigPath: filepath.Join(in, "node.yaml"),
		OutputPath: filepath.Join(out, "node.yaml"), Zones: []string{"a", "b"}, Machine: "m1",
		APIServerAddr: api.Listener.Addr().String(), ServiceAccount: in}
	for name, data := range map[string][]byte{"token": []byte("abc\n"), "node.yaml": []byte("cluster-name: shop"),
		"ca.crt": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})} {
		if err := os.WriteFile(filepath.Join(in, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := certs.InitCA(c.CADir); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestPrepareWritesOnlyTheNodesOwnKeyAndItsRack(t *testing.T) {
	c := newConfig(t)
	for range 2 {
		if id, rack, err := Prepare(t.Context(), c); id != 3 || rack != 2 || err != nil {
			t.Fatalf("Prepare = %v, %d, %v; want node3 and rack 2", id, rack, err)
		}
	}
	if creds, err := certs.Load(c.Credentials); err != nil || creds.Identity.Node != 3 {
		t.Errorf("credentials of %v: %v", creds.Identity, err)
	}
	if keys, _ := filepath.Glob(filepath.Join(c.Credentials, "*.key")); !slices.Equal(keys, []string{filepath.Join(c.Credentials, "node.key")}) {
		t.Errorf("keys %q, want only node.key", keys)
	}
	if text, _ := os.ReadFile(c.OutputPath); string(text) != "cluster-name: shop\nrack: 2\n" {
		t.Errorf("configuration %q", text)
	}
}

func TestPrepareExplainsFailures(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"StatefulSet":             func(c *Config) { c.Name = "headroom-x" },
		`zone="b", want one of a`: func(c *Config) { c.Zones = []string{"a"} },
		"permission to get nodes": func(c *Config) { c.Machine = "m2" },
	} {
		c := newConfig(t)
		change(&c)
		if _, _, err := Prepare(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
