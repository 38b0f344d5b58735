package observe

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/target/headroom"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/server"
)

// startNode starts a node with 40,000 records of five bins, more than one sample takes. One
// bin is a key-ordered map, and another has a skewed size.
func startNode(t *testing.T, ns server.NamespaceConfig) (n *server.Node, c *client.Client, valueBytes float64) {
	t.Helper()
	n, err := server.Start(t.Context(), server.Config{
		Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, ClientProtocol: "127.0.0.1:0",
		DataDir: t.TempDir(), Namespaces: []server.NamespaceConfig{ns},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	if c, err = client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: time.Minute}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ordered, r := []byte{0x82, 0xc7, 0, 1, 0xc0, 0xa2, 3, 'a', 1}, rand.New(rand.NewPCG(1, 2))
	var batch []client.KeyBins
	for i := range 40_000 {
		size := skewedSize(r, i)
		valueBytes += float64(size + len(ordered) + 8 + 8 + 1)
		batch = append(batch, client.KeyBins{Key: client.Key{Set: "profiles", Value: record.String(fmt.Sprintf("%036d", i))}, Bins: []record.Bin{
			{Name: "payload", Value: record.Bytes(make([]byte, size))}, {Name: "ordered", Value: record.Packed(record.KindMap, ordered)},
			{Name: "counter", Value: record.Int(1)}, {Name: "balance", Value: record.Float(1)}, {Name: "enabled", Value: record.Bool(true)}}})
		if len(batch) < 500 {
			continue
		}
		results, err := c.BatchPut(t.Context(), batch, client.WithStoredKey(), client.WithTTL(time.Hour))
		for _, r := range results {
			if r.Err != nil {
				err = r.Err
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		batch = nil
	}
	return n, c, valueBytes
}

func TestHeadroomWithSkewedContents(t *testing.T) {
	testmark.NoRace(t)
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	for name, ns := range map[string]server.NamespaceConfig{
		"memory": {Name: "default"},
		"device": {Name: "default", Devices: []string{filepath.Join(t.TempDir(), "a.dev")}, DeviceSize: 128 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, c, want := startNode(t, ns)
			for _, url := range []string{"quic://" + node.Addr(), "aerospike://" + node.GatewayAddr() + "/default"} {
				n, text := observeServer(t, url)
				near(t, url+": records", n.Records.P50, 40_000, 0)
				near(t, url+": bytes", totalBytes(n), want, 0.05)
				near(t, url+": ttl", n.TTL.P50, 3600, 0.1)
				if n.Bins.P50 != 5 || n.BinName.P50 != 7 || n.SetName.P50 != 8 || n.Key.P50 != 36 || n.Flash != (name == "device") {
					t.Errorf("%s: %+v, want 5 bins with names of 7 bytes, a set of 8 and a key of 36", url, n)
				}
				wantText(t, text, "bool+bytes+float+int+map 100 %")
			}
			testKindsOfWrites(t, node, c)
		})
	}
}

func testKindsOfWrites(t *testing.T, n *server.Node, c *client.Client) {
	statusClient, err := headroom.NewStatusClient(headroom.Config{Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	defer statusClient.Close()
	key := client.Key{Value: record.Int(1)}
	for range 2 {
		if _, err := c.Operate(t.Context(), key, []record.Op{{Kind: record.OpAdd, Bin: "n", Value: record.Int(1)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	s, err := fetchStatus(t.Context(), statusClient, n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	if got := s.snapshot("").counts; got[counter{"default", classWrite, ""}] < 40_000 ||
		got[counter{"default", classUpdate, ""}] != 2 || got[counter{"default", classRemove, ""}] != 1 {
		t.Errorf("counts %v, want 40,000 writes, 2 updates and 1 delete", got)
	}
}
