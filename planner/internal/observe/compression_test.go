package observe

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/compression"
	"headroom/node/record"
	"headroom/node/server"
	"headroom/planner/requirements"
)

const valueMarker = "confidential"

// order returns a JSON record whose field names compress only with a dictionary.
func order(i int) string {
	r := rand.New(rand.NewPCG(uint64(i), 1))
	return fmt.Sprintf(`{"customer":"%016x","classification":"%s","shipping_method":"standard","payment_token":"%016x%016x",`+
		`"warehouse":"north-%d","gift_wrapping":false,"total_cents":%d}`, r.Uint64(), valueMarker, r.Uint64(), r.Uint64(), r.IntN(9), r.IntN(1e5))
}

func orderKey(i int) string { return fmt.Sprint("order:", i) }

// ratioOfOrders returns the ratio of the node's codec for orders.
func ratioOfOrders() float64 {
	var bodies [][]byte
	for i := range 1200 {
		bodies = append(bodies, recordBody("", orderKey(i), "v", order(i)))
	}
	ratio, _ := compression.Ratio(bodies)
	return ratio
}

func (r *realRedis) loadOrders(n int, command ...string) {
	r.Helper()
	var commands [][]string
	for i := range n {
		commands = append(commands, append(append([]string{command[0], orderKey(i)}, command[1:]...), order(i)))
	}
	if _, err := r.admin.Do(commands...); err != nil {
		r.Fatal(err)
	}
}

func (r *realRedis) observedRatio(url string) float64 {
	r.Helper()
	needs, text := r.observe(url)
	if strings.Contains(text, valueMarker) || needs.Namespaces[0].Compression != "" {
		r.Errorf("the file has a value, or switches compression on:\n%s", text)
	}
	return needs.Namespaces[0].DictionaryRatio.P50
}

func TestTheRatioOfRedisValuesIsMeasured(t *testing.T) {
	r, want := startRedis(t, "valkey-server"), ratioOfOrders()
	url := "redis://" + r.addr
	r.loadOrders(100, "SET")
	near(t, "the ratio of too few values", r.observedRatio(url), 0, 0)
	r.loadOrders(2000, "SET")
	near(t, "the ratio of strings", r.observedRatio(url), want, 0.05)
	near(t, "the ratio without access", r.observedRatio(r.urlWithout("getrange")), 0, 0)
	near(t, "the ratio with keys that are drawn repeatedly", r.observedRatio(r.urlWithout("scan")), want, 0.05)

	// One key that does not compress holds half of the data.
	noise := make([]byte, 2000*len(orderKey(1000)+order(0)))
	rand.NewChaCha8([32]byte{}).Read(noise)
	r.do("SET", "image", string(noise))
	near(t, "the ratio with a large key", r.observedRatio(url), 2/(1+1/want), 0.05)

	r.reset()
	r.loadOrders(2000, "HSET", "v")
	near(t, "the ratio of hashes", r.observedRatio(url), want, 0.05)
}

func TestEveryPartOfLongValuesCounts(t *testing.T) {
	r := startRedis(t, "valkey-server")
	const records, partBytes = 1000, 7500
	noise := rand.NewChaCha8([32]byte{})
	var sample valueSample
	for i := range records { // each value has a header that compresses to almost nothing, and a rest that does not compress
		value := make([]byte, 4*partBytes)
		noise.Read(value[partBytes:])
		r.do("SET", orderKey(i), string(value))
		sample.Add(recordBody("", orderKey(i), "v", string(value)), float64(len(value)))
	}
	near(t, "the ratio of strings", r.observedRatio("redis://"+r.addr), 4.0/3, 0.15)
	e, _ := sample.estimate()
	near(t, "the ratio of whole records", e.Ratio, 4.0/3, 0.15)
}

func TestSampledValuesDoNotCountAsUsed(t *testing.T) {
	r := startRedis(t, "valkey-server", "--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0")
	r.loadOrders(200, "SET")
	frequency := func() string {
		replies, err := r.admin.Do([]string{"OBJECT", "FREQ", orderKey(7)})
		if err != nil || replies[0].Err != nil {
			t.Fatal(err, replies)
		}
		return replies[0].Text
	}
	before := frequency()
	if ratio := r.observedRatio("redis://" + r.addr); ratio < 1.5 || frequency() != before {
		t.Errorf("ratio %v; the access frequency went from %s to %s", ratio, before, frequency())
	}
}

func TestTheRatioOfMemcachedValuesIsMeasured(t *testing.T) {
	addr := startServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-o", "no_lru_maintainer")
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	in := bufio.NewReader(c)
	describe := func() string {
		fmt.Fprintf(c, "me %s\r\n", orderKey(999))
		line, _ := in.ReadString('\n') // an empty line fails the test
		return line
	}
	for i := range 1000 {
		fmt.Fprintf(c, "set %s 0 0 %d noreply\r\n%s\r\n", orderKey(i), len(order(i)), order(i))
	}
	describe()
	n, _ := observeServer(t, "memcached://"+addr)
	near(t, "ratio", n.DictionaryRatio.P50, ratioOfOrders(), 0.1)
	wantText(t, describe(), "fetch=no")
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
		bins := []record.Bin{{Name: "v", Value: record.String(order(i))}}
		if err := c.Put(t.Context(), client.Key{Value: record.String(orderKey(i))}, bins, client.WithStoredKey()); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func TestTheRatioOfScannedRecordsIsMeasured(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	node := startNodeWithOrders(t, server.NamespaceConfig{Name: "default"})
	for _, url := range []string{"quic://" + node.Addr(), "aerospike://" + node.GatewayAddr() + "/default"} {
		n, _ := observeServer(t, url)
		near(t, url+": ratio", n.DictionaryRatio.P50, ratioOfOrders(), 0.05)
		if n.Compression == requirements.Dictionary {
			t.Errorf("%s: compression is on", url)
		}
	}
}

func TestACompressedNamespaceKeepsItsOriginalSizes(t *testing.T) {
	testmark.NoRace(t)
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	node, want := startNodeWithOrders(t, server.NamespaceConfig{Name: "default", Compression: true}), ratioOfOrders()
	await(t, "the records are compressed", func() bool { return node.Status().Namespaces[0].CompressionRatio > 0.96*want })
	n, _ := observeServer(t, "quic://"+node.Addr())
	near(t, "value size", bytesOf(n), float64(len(order(0))), 0.05)
	near(t, "ratio", n.DictionaryRatio.P50, node.Status().Namespaces[0].CompressionRatio, 0.15)
	if n.Compression != requirements.Dictionary {
		t.Errorf("compression is %q", n.Compression)
	}
	n, _ = observeServer(t, "aerospike://"+node.GatewayAddr()+"/default")
	near(t, "the ratio of sizes that are scaled to the stored bytes", n.DictionaryRatio.P50, 0, 0)
}
