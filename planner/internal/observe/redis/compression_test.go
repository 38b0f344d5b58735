package redis

import (
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
)

func (r *realRedis) loadOrders(n int, command ...string) {
	r.Helper()
	var commands [][]string
	for i := range n {
		commands = append(commands, append(append([]string{command[0], observetest.OrderKey(i)}, command[1:]...), observetest.OrderJSON(i)))
	}
	if _, err := r.admin.Do(commands...); err != nil {
		r.Fatal(err)
	}
}

func (r *realRedis) observedRatio(url string) float64 {
	r.Helper()
	needs, text := r.observe(url)
	if strings.Contains(text, observetest.ValueMarker) || needs.Namespaces[0].Compression != "" {
		r.Errorf("the file has a value, or switches compression on:\n%s", text)
	}
	return needs.Namespaces[0].DictionaryRatio.P50
}

func TestTheRatioOfRedisValuesIsMeasured(t *testing.T) {
	r, want := startRedis(t, "valkey-server"), observetest.OrderCompressionRatio()
	url := "redis://" + r.addr
	r.loadOrders(100, "SET")
	observetest.WantNear(t, "the ratio of too few values", r.observedRatio(url), 0, 0)
	r.loadOrders(2000, "SET")
	observetest.WantNear(t, "the ratio of strings", r.observedRatio(url), want, 0.05)
	observetest.WantNear(t, "the ratio without access", r.observedRatio(r.urlWithout("getrange")), 0, 0)
	observetest.WantNear(t, "the ratio with keys that are drawn repeatedly", r.observedRatio(r.urlWithout("scan")), want, 0.05)

	// One key that does not compress holds half of the data.
	noise := make([]byte, 2000*len(observetest.OrderKey(1000)+observetest.OrderJSON(0)))
	rand.NewChaCha8([32]byte{}).Read(noise)
	r.do("SET", "image", string(noise))
	observetest.WantNear(t, "the ratio with a large key", r.observedRatio(url), 2/(1+1/want), 0.05)

	r.reset()
	r.loadOrders(2000, "HSET", "v")
	observetest.WantNear(t, "the ratio of hashes", r.observedRatio(url), want, 0.05)
}

func TestEveryPartOfLongValuesCounts(t *testing.T) {
	r := startRedis(t, "valkey-server")
	const records, partBytes = 1000, 7500
	noise := rand.NewChaCha8([32]byte{})
	var sample observe.ValueSample
	for i := range records { // each value has a header that compresses to almost nothing, and a rest that does not compress
		value := make([]byte, 4*partBytes)
		noise.Read(value[partBytes:])
		r.do("SET", observetest.OrderKey(i), string(value))
		sample.Add(observe.RecordBody("", observetest.OrderKey(i), "v", string(value)), float64(len(value)))
	}
	observetest.WantNear(t, "the ratio of strings", r.observedRatio("redis://"+r.addr), 4.0/3, 0.15)
	e, _ := sample.Estimate()
	observetest.WantNear(t, "the ratio of whole records", e.Ratio, 4.0/3, 0.15)
}

func TestSampledValuesDoNotCountAsUsed(t *testing.T) {
	r := startRedis(t, "valkey-server", "--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0")
	r.loadOrders(200, "SET")
	frequency := func() string {
		replies, err := r.admin.Do([]string{"OBJECT", "FREQ", observetest.OrderKey(7)})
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
