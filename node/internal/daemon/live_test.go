package daemon

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"headroom/node/client"
	"headroom/node/record"
)

func TestMetricsFollowChangedLimits(t *testing.T) {
	dir := t.TempDir()
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", DataDir: dir, Namespaces: []NamespaceConfig{{Name: "default", Available: true}}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Credentials: filepath.Join(dir, "certs", "client"),
		Timeout: patience, DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range int64(20) {
		if err := c.Put(t.Context(), client.Key{Value: record.Int(i)},
			[]record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 100<<10))}}); err != nil {
			t.Fatal(err)
		}
	}
	f := func(want ...string) {
		t.Helper()
		r, err := http.Get("http://" + n.HTTPAddr() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range want {
			if !strings.Contains(string(b), w+"\n") {
				t.Errorf("the metrics lack %s", w)
			}
		}
	}
	f(`headroom_capacity{namespace="default"} 0`, `headroom_eviction{namespace="default"} 0`)
	st := n.namespaces[0].store.Stats()
	limit := (st.IndexBytes + st.DataBytes) * 100 / 85 // writes stop at 90
	if err := n.Apply(Config{Namespaces: []NamespaceConfig{{Name: "default", MemoryLimit: limit, EvictUsed: 80}}}, nil); err != nil {
		t.Fatal(err)
	}
	f(`headroom_capacity{namespace="default"} 1`, `headroom_eviction{namespace="default"} 2`, `headroom_eviction_lru{namespace="default"} 0`)
}
