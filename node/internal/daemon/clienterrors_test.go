package daemon

import (
	"encoding/hex"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/node/client"
	"headroom/node/record"
)

func withRedisAndHTTP(c *Config) {
	c.RedisProtocol = "127.0.0.1:0"
	c.HTTP = "127.0.0.1:0"
}

// sendRedis sends inline commands on a new connection, and returns all that the node replies.
func sendRedis(t *testing.T, n *Node, commands string) string {
	t.Helper()
	c, err := net.Dial("tcp", n.RedisAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, commands+"\nquit\n")
	replies, err := io.ReadAll(c)
	if err != nil {
		t.Fatal(err)
	}
	return string(replies)
}

func scrapeMetrics(t *testing.T, n *Node) string {
	t.Helper()
	r, err := http.Get("http://" + n.HTTPAddr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body)
	return string(text)
}

// wantErrors checks a protocol's counters that are not zero. It ignores the retries of a client while the node starts.
func wantErrors(t *testing.T, n *Node, protocol string, want ...string) {
	t.Helper()
	var got []string
	series := regexp.MustCompile(`headroom_client_errors_total\{kind="(\w+)",protocol="` + protocol + `"\} ([1-9]\d*)`)
	for _, m := range series.FindAllStringSubmatch(scrapeMetrics(t, n), -1) {
		if m[1] != "unavailable" && m[1] != "redirected" {
			got = append(got, m[1]+"="+m[2])
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("errors of %s: %v, want %v", protocol, got, want)
	}
}

func TestErrorRepliesOfAllProtocolsAreCounted(t *testing.T) {
	n, own, other := twoDoors(t, withRedisAndHTTP)
	awaitServing(t, n)
	ctx, key := t.Context(), client.Key{Value: record.Int(1)}
	if err := own.Put(ctx, key, []record.Bin{{Name: "s", Value: record.String("x")}}); err != nil {
		t.Fatal(err)
	}

	own.Get(ctx, client.Key{Value: record.Int(2)})
	own.Operate(ctx, key, []record.Op{{Kind: record.OpCount, Bin: "s", Value: record.Int(1)}})
	own.Operate(ctx, key, []record.Op{{Kind: record.OpIfAbsent}, {Kind: record.OpWrite, Bin: "s", Value: record.Int(1)}})
	wantErrors(t, n, "headroom", "condition_failed=1", "wrong_type=1")

	present, _ := as.NewKey("default", "", 1)
	absent, _ := as.NewKey("default", "", 2)
	add := as.AddOp(as.NewBin("s", 1))
	other.Get(nil, absent)
	other.Operate(nil, present, add)
	other.Operate(nil, present, as.ListAppendOp("l", 1))
	other.BatchOperate(nil, []as.BatchRecordIfc{
		as.NewBatchWrite(nil, present, add), as.NewBatchWrite(nil, present, as.ListAppendOp("l", 1)), as.NewBatchRead(nil, absent, nil),
	})
	other.Truncate(nil, "unknown", "", nil)
	wantErrors(t, n, "aerospike", "bad_request=3", "wrong_type=2")

	sendRedis(t, n, "set a x\nget b\nnosuch a\nhget a f\nhset a f 1\nauth bob x\nselect 99\nmulti\nincr a\nping a b\nexec\nmulti\nget\nexec")
	sendRedis(t, n, "get b\n*x\r")
	wantErrors(t, n, "redis", "bad_request=7", "wrong_login=1", "wrong_type=2")

	info := strings.ReplaceAll(sendRedis(t, n, "info"), "\r\n", " ")
	for _, want := range []string{
		"total_error_replies:10 ", "errorstat_ERR:count=5 errorstat_UNSUPPORTED:count=1 ",
		"errorstat_EXECABORT:count=1 errorstat_WRONGTYPE:count=2 errorstat_WRONGPASS:count=1",
	} {
		if !strings.Contains(info, want) {
			t.Errorf("INFO lacks %q: %s", want, info)
		}
	}
	if got := n.Status().RedisProtocol.BadLogins; got != 1 {
		t.Errorf("the status has %d wrong logins, want 1", got)
	}
}

func TestBatchItemsAreCountedUnlessTheyOnlyOverflowTheFrame(t *testing.T) {
	n, own, _ := twoDoors(t, func(c *Config) {
		withRedisAndHTTP(c)
		c.Namespaces = []NamespaceConfig{{Name: "default", MemoryLimit: 16 << 20}}
	})
	var keys []client.Key
	var records []client.KeyBins
	for i := range int64(4) {
		keys = append(keys, client.Key{Value: record.Int(i)})
		records = append(records, client.KeyBins{Key: keys[i], Bins: []record.Bin{{Name: "b", Value: record.Int(1)}}})
		if err := own.Put(t.Context(), keys[i], []record.Bin{{Name: "b", Value: record.String(strings.Repeat("x", 600_000))}}); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := own.BatchGet(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
	wantErrors(t, n, "headroom")

	n.namespaces[0].store.SetMemoryLimit(1 << 20)
	own.BatchPut(t.Context(), records)
	wantErrors(t, n, "headroom", "out_of_space=4")
}

func TestHotKeysAndLatencyAreSampledInAllProtocols(t *testing.T) {
	const requests = 640 // 20 samples
	theirs, _ := as.NewKey("default", "", 1)
	digest, redisDigest := hex.EncodeToString(theirs.Digest()), record.RedisDigest(0, []byte("a"))

	f := func(name, wantDigest string, isTimed bool, send func(n *Node, own *client.Client, other *as.Client)) {
		n, own, other := twoDoors(t, withRedisAndHTTP)
		awaitServing(t, n)
		send(n, own, other)

		if hot := n.vitals().Hottest; len(hot) != 1 || hot[0].Digest != wantDigest || hot[0].Requests < 5 {
			t.Errorf("%s: the hottest records are %+v, want about 20 samples of %s", name, hot, wantDigest)
		}
		if got := n.Status().Namespaces[0].ReadLatency.Samples; (got > 0) != isTimed {
			t.Errorf("%s: %d latency samples", name, got)
		}
	}
	f("Headroom batch", digest, false, func(_ *Node, own *client.Client, _ *as.Client) {
		own.BatchGet(t.Context(), slices.Repeat([]client.Key{{Value: record.Int(1)}}, requests))
	})
	f("Aerospike batch", digest, false, func(_ *Node, _ *client.Client, other *as.Client) {
		other.BatchGet(nil, slices.Repeat([]*as.Key{theirs}, requests))
	})
	f("Aerospike", digest, true, func(_ *Node, _ *client.Client, other *as.Client) {
		for range requests {
			other.Get(nil, theirs)
		}
	})
	f("Redis", hex.EncodeToString(redisDigest[:]), true, func(n *Node, _ *client.Client, _ *as.Client) {
		sendRedis(t, n, strings.Repeat("get a\nping\n", requests))
	})
}
