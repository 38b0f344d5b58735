package headroom

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/planner/requirements"
	"headroom/workloads/expect"

	"headroom/hack/testmark"
	"headroom/loadgen/target/headroom"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/health"
	"headroom/node/record"
	"headroom/node/server"
	"headroom/node/status"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/aerospike"
	"headroom/planner/internal/observe/observetest"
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
		size := observetest.SkewedSize(r, i)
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
	testmark.Slow(t)
	for name, ns := range map[string]server.NamespaceConfig{
		"memory": {Name: "default"},
		"device": {Name: "default", Devices: []string{filepath.Join(t.TempDir(), "a.dev")}, DeviceSize: 128 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, c, want := startNode(t, ns)
			for _, url := range []string{"quic://" + node.Addr(), "aerospike://" + node.GatewayAddr() + "/default"} {
				n, text := observeServer(t, url)
				observetest.WantNear(t, url+": records", n.Records.P50, 40_000, 0)
				observetest.WantNear(t, url+": bytes", observetest.TotalBytes(n), want, 0.05)
				observetest.WantNear(t, url+": ttl", n.TTL.P50, 3600, 0.1)
				if n.Bins.P50 != 5 || n.BinNameBytes.P50 != 7 || n.SetNameBytes.P50 != 8 ||
					n.StoredKeyBytes.P50 != 36 || n.Flash != (name == "device") {
					t.Errorf("%s: %+v, want 5 bins with names of 7 bytes, a set of 8 and a key of 36", url, n)
				}
				observetest.WantText(t, text, "bool+bytes+float+int+map 100 %")
			}
			testKindsOfWrites(t, node, c)
		})
	}
}

func testKindsOfWrites(t *testing.T, n *server.Node, c *client.Client) {
	key := client.Key{Value: record.Int(1)}
	for range 2 {
		if _, err := c.Operate(t.Context(), key, []record.Op{{Kind: record.OpAdd, Bin: "n", Value: record.Int(1)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if got := snapshotOf(n.Status(), "").Counts; got[observe.ClassWrite.Counter("default")] < 40_000 ||
		got[observe.ClassUpdate.Counter("default")] != 2 || got[observe.ClassRemove.Counter("default")] != 1 {
		t.Errorf("counts %v, want 40,000 writes, 2 updates and 1 delete", got)
	}
}

// startNodeWithOrders returns a node that stores 3,000 orders with their keys.
func startNodeWithOrders(t *testing.T, ns server.NamespaceConfig) *server.Node {
	n, err := server.Start(t.Context(), server.Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, ClientProtocol: "127.0.0.1:0",
		DataDir: t.TempDir(), Namespaces: []server.NamespaceConfig{ns}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range 3000 {
		bins := []record.Bin{{Name: "v", Value: record.String(observetest.OrderJSON(i))}}
		if err := c.Put(t.Context(), client.Key{Value: record.String(observetest.OrderKey(i))}, bins, client.WithStoredKey()); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func TestTheRatioOfScannedRecordsIsMeasured(t *testing.T) {
	testmark.Slow(t)
	node := startNodeWithOrders(t, server.NamespaceConfig{Name: "default"})
	for _, url := range []string{"quic://" + node.Addr(), "aerospike://" + node.GatewayAddr() + "/default"} {
		n, _ := observeServer(t, url)
		observetest.WantNear(t, url+": ratio", n.DictionaryRatio.P50, observetest.OrderCompressionRatio(), 0.05)
		if n.Compression == requirements.DictionaryCompression {
			t.Errorf("%s: compression is on", url)
		}
	}
}

func TestACompressedNamespaceKeepsItsOriginalSizes(t *testing.T) {
	testmark.Slow(t)
	node, want := startNodeWithOrders(t, server.NamespaceConfig{Name: "default", Compression: true}), observetest.OrderCompressionRatio()
	observetest.Await(t, "the records are compressed", func() bool { return node.Status().Namespaces[0].CompressionRatio > 0.96*want })
	n, _ := observeServer(t, "quic://"+node.Addr())
	observetest.WantNear(t, "value size", observetest.MeanValueBytes(n), float64(len(observetest.OrderJSON(0))), 0.05)
	observetest.WantNear(t, "ratio", n.DictionaryRatio.P50, node.Status().Namespaces[0].CompressionRatio, 0.15)
	if n.Compression != requirements.DictionaryCompression {
		t.Errorf("compression is %q", n.Compression)
	}
	n, _ = observeServer(t, "aerospike://"+node.GatewayAddr()+"/default")
	observetest.WantNear(t, "the ratio of sizes that are scaled to the stored bytes", n.DictionaryRatio.P50, 0, 0)
}

// TestNamespacesInMemoryAreToldFromThoseOnDevices, of which one may have several.
func TestNamespacesInMemoryAreToldFromThoseOnDevices(t *testing.T) {
	var s status.Status
	if err := json.Unmarshal([]byte(`{"devices":[{"path":"/dev/a","class":"nvme"},{"path":"/dev/b","class":"nvme"},{"path":"memory:hot","class":"dram"}]}`), &s); err != nil {
		t.Fatal(err)
	}
	if !onFlash(&s, "cold") || onFlash(&s, "hot") {
		t.Errorf("cold on flash: %v, hot: %v, want true, false", onFlash(&s, "cold"), onFlash(&s, "hot"))
	}
}

func TestStatusOfAHeadroomNode(t *testing.T) {
	s := &status.Status{Namespaces: []status.Namespace{
		{Name: "a", Reads: 90, Writes: 50, Updates: 7, Deletes: 3, Evicted: 2, Records: 40, MemoryBytes: 5, RecordBytes: 600, FilledPct: 25},
		{Name: "b", Evicted: 4, Records: 1, MemoryBytes: 1, FilledPct: 10},
	}}
	s.Process = status.Process{CPUS: 1.5, RSSBytes: 800, Cores: 4, MemoryBytes: 9e9}
	s.Network = status.Network{OwnSentBytes: 11, OwnReceivedBytes: 12}
	got := snapshotOf(s, "a")
	observetest.WantCounts(t, got.Counts, observe.Counts{observe.ClassRead.Counter("a"): 90, observe.ClassWrite.Counter("a"): 40,
		observe.ClassUpdate.Counter("a"): 7, observe.ClassRemove.Counter("a"): 3,
		observe.Evictions: 6,
		observe.CPUTime:   1.5, observe.BytesSent: 11, observe.BytesReceived: 12})
	expect.EqualSixDigits(t, "gauges", []float64{got.UsedBytes, got.LimitBytes, got.Keys, got.ResidentBytes}, []float64{600, 2400, 40, 800})
	other, seen := &status.Status{}, &observe.Observation{Namespaces: []observe.Namespace{{Name: "b"}, {Name: "a"}}}
	other.Process.Cores, other.Process.MemoryBytes = 8, 3e9
	expect.Equal(t, "fullest namespace", recordNodes(seen, []*status.Status{s, other}).Name, "a")
	expect.EqualSixDigits(t, "smallest node", []float64{seen.CurrentCluster.VCPU, seen.CurrentCluster.Memory}, []float64{4, 3e9})
}

func TestANodeWithoutALeaseOrQuorumIsUnavailable(t *testing.T) {
	for text, want := range map[string]string{
		`{"state":"serving","namespaces":[{},{"strong":{"open":true}}]}`: "[]",
		`{"state":"serving","namespaces":[{"strong":{"open":false}}]}`:   "[unavailable]",
		`{"state":"waiting","namespaces":[{}]}`:                          "[unavailable]",
	} {
		var s status.Status
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, text, fmt.Sprint(snapshotOf(&s, "").Faults), want)
	}
}

func TestRecordsAreCountedOnceAlthoughAMemberHoldsNoReplicas(t *testing.T) {
	copies := map[string]int{"node1": cluster.Partitions, "node2": cluster.Partitions / 2} // the device of node3 has failed
	statusOf := func(node string) *status.Status {
		return &status.Status{Node: node, Namespaces: []status.Namespace{{Name: "other"}, {Name: "a", RF: 3, Copies: copies}}}
	}
	expect.Equal(t, "all nodes", CopiesOn([]*status.Status{statusOf("node1"), statusOf("node2"), statusOf("node3")}, "a"), 1.5)
	expect.Equal(t, "without node1", CopiesOn([]*status.Status{statusOf("node2"), statusOf("node3")}, "a"), 0.5)
}

// observeServer observes a server, and returns the first namespace and the text of the file.
func observeServer(t *testing.T, url string) (*requirements.Namespace, string) {
	t.Helper()
	run := Observe
	if strings.HasPrefix(url, "aerospike:") {
		run = aerospike.Observe
	}
	seen, err := run(t.Context(), &observe.Config{Target: observetest.SpecOf(t, url), Headroom: headroom.Config{Insecure: true},
		WatchDuration: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return &observetest.ParsedRequirements(t, seen).Namespaces[0], string(seen.Requirements(time.Now()))
}

func TestLRUEvictionIsRecordedOnlyIfEveryNamespaceHasIt(t *testing.T) {
	for second, want := range map[string]string{"lru": requirements.LRUPolicy, "expiry": requirements.TTLPolicy} {
		node := &status.Status{Namespaces: []status.Namespace{{Name: "a"}, {Name: "b"}}}
		node.Namespaces[0].Limits.EvictUsedPct = 80
		node.Namespaces[0].Limits.EvictPolicy = "lru"
		node.Namespaces[1].Limits.EvictPolicy = second

		s := &observe.Observation{Namespaces: []observe.Namespace{{Name: "a"}, {Name: "b"}}}
		recordNodes(s, []*status.Status{node})
		expect.Equal(t, "policy beside a namespace with "+second, s.Settings.EvictionPolicy, want)
	}
}

func TestTheObserverFindsTheCredentialsOfTheQuickStart(t *testing.T) {
	t.Chdir(t.TempDir())
	n, err := server.Start(t.Context(), server.Config{Listen: "127.0.0.1:0", HTTP: "off", DataDir: "headroom-data"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	f := func(want string) {
		t.Helper()
		_, err := Observe(t.Context(), &observe.Config{Target: target.Spec{Scheme: "quic", Addrs: []string{n.Addr()}}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	f("there are no records") // both the poller and the sampling client have connected
	t.Chdir(t.TempDir())
	f("no credentials in headroom-data/certs")
}

func TestAWitnessIsNoServer(t *testing.T) {
	members := []status.Member{{Node: "a"}, {Node: "b"}, {Node: "c", Witness: true}}
	var round health.PollRound
	for _, m := range members {
		round.Responses = append(round.Responses, health.Response{Node: m.Node, Addr: m.Node, Status: &status.Status{Node: m.Node, Members: members}})
	}

	var seen observe.Observation
	watched := recordServers(&seen, &round)
	expect.Equal(t, "servers", seen.Servers.Value, 2)
	expect.Equal(t, "watched nodes", len(watched), 2)
	expect.Equal(t, "witness", seen.Readings().Redundancy.Witness, requirements.AlwaysWitness)
}
