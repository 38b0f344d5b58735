package memcached

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store/memcached"
	"headroom/workloads/expect"
)

func TestTheRatioOfMemcachedValuesIsMeasured(t *testing.T) {
	addr := observetest.StartServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-o", "no_lru_maintainer")
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	in := bufio.NewReader(c)
	describe := func() string {
		fmt.Fprintf(c, "me %s\r\n", observetest.OrderKey(999))
		line, _ := in.ReadString('\n') // an empty line fails the test
		return line
	}
	for i := range 1000 {
		fmt.Fprintf(c, "set %s 0 0 %d noreply\r\n%s\r\n", observetest.OrderKey(i), len(observetest.OrderJSON(i)), observetest.OrderJSON(i))
	}
	describe()
	n, _ := observeServer(t, "memcached://"+addr)
	observetest.WantNear(t, "ratio", n.DictionaryRatio.P50, observetest.OrderCompressionRatio(), 0.1)
	observetest.WantText(t, describe(), "fetch=no")
}

func TestMemcachedWithSkewedContents(t *testing.T) {
	for name, option := range map[string]string{"listing": "-v", "no listing": "-X"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := observetest.StartServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-m", "256", "-o", "no_lru_maintainer", option)
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			out, r, want := bufio.NewWriter(c), rand.New(rand.NewPCG(1, 2)), 0
			for i := range 30_000 {
				size := observetest.SkewedSize(r, i)
				want += size
				fmt.Fprintf(out, "set session:%012d 0 3600 %d noreply\r\n%s\r\n", i, size, strings.Repeat("x", size))
			}
			out.WriteString("version\r\n")
			out.Flush()
			if _, err := bufio.NewReader(c).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			n, text := observeServer(t, "memcached://"+addr)
			observetest.WantNear(t, "records", n.Records.P50, 30_000, 0)
			observetest.WantNear(t, "bytes", observetest.TotalBytes(n), float64(want), 0.06)
			if option == "-X" {
				observetest.WantText(t, text, "does not list its items", "TTLs are not measured")
				return
			}
			observetest.WantNear(t, "key bytes", n.StoredKeyBytes.P50, 20, 0)
			observetest.WantNear(t, "ttl", n.TTL.P50, 3600, 0.05)
		})
	}
}

func TestMemcachedWithLargeItems(t *testing.T) {
	addr := observetest.StartServer(t, "memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", "PORT", "-U", "0", "-m", "64", "-I", "4m",
		"-o", "no_lru_maintainer")
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const items, size = 10, 1_200_000
	in := bufio.NewReader(c)
	for i := range items {
		fmt.Fprintf(c, "set key%d 0 0 %d\r\n%s\r\n", i, size, strings.Repeat("x", size))
		if line, err := in.ReadString('\n'); line != "STORED\r\n" {
			t.Fatal(line, err)
		}
	}
	n, text := observeServer(t, "memcached://"+addr)
	observetest.WantText(t, text, "max-item-size: 4194304B")
	observetest.WantText(t, text, "replication-factor: [1, 2]") // memcached needs 1, and the other stores need 2
	observetest.WantNear(t, "bytes", observetest.TotalBytes(n), items*size, 0.001)
	// The server keeps each item in two chunks of 512 KiB, and the rest in one of the six chunks of a page.
	memory := 0.0
	for _, s := range n.Sizes(func(v *model.Estimate) float64 { return v.P50 }) {
		memory += n.Records.P50 * s.Share * memcached.New("").RecordSize(model.RecordShape{KeyBytes: 4, ValueBytes: int(s.Bytes)}, 0).Memory
	}
	observetest.WantNear(t, "planned memory", memory, items*(1+1.0/6)*(1<<20), 0.001)
}

func TestStatisticsOfMemcached(t *testing.T) {
	stats := observetest.ParseTable(`cmd_get:900 cmd_set:70 store_no_memory:5 incr_hits:1 incr_misses:2 decr_hits:4
		decr_misses:8 cmd_touch:16 delete_hits:30
		delete_misses:3 cmd_flush:6 rejected_connections:40 listen_disabled_num:4 get_hits:800 get_misses:100 evictions:1 bytes_read:12
		bytes_written:13 rusage_user:1.5 rusage_system:0.25 limit_maxbytes:5000 curr_items:14 bytes:1000 time:10000 uptime:600`)
	observetest.WantCounts(t, memcachedCounts(stats), observe.Counts{observe.ClassRead.Counter("memcached"): 900, observe.ClassWrite.Counter("memcached"): 75,
		observe.ClassUpdate.Counter("memcached"): 31,
		observe.ClassRemove.Counter("memcached"): 33, observe.RefusedConns: 44, observe.Hits: 800, observe.Misses: 100,
		observe.Evictions: 1, observe.Rejections: 5,
		observe.BytesReceived: 12, observe.BytesSent: 13, observe.CPUTime: 1.75})
	g := memcachedGauges(stats, serverinfo.Table{"1:used_chunks": "10", "1:chunk_size": "96", "2:used_chunks": "4",
		"2:chunk_size": "120"})
	expect.EqualSixDigits(t, "gauges", []float64{g.UsedBytes, g.LimitBytes, g.Keys, memcachedGauges(stats, nil).UsedBytes},
		[]float64{1440, 5000, 14, 1000})
	var got []float64
	items, _ := parseCacheDump([]string{"ITEM abc [300 b; 10090 s]", "END", "ITEM a [7 b; 9400 s]",
		"ITEM a [7 b; 9401 s]"}, stats)
	for _, it := range items {
		got = append(got, it.KeyBytes, it.ValueBytes, it.StoredBytes, it.TTL)
	}
	expect.EqualSixDigits(t, "items", got, []float64{3, 300, 59 + 303, 90, 1, 7, 67, 0, 1, 7, 67, 1}) // the start of the server means no expiry
}

// observeServer observes a server, and returns the first namespace and the text of the file.
func observeServer(t *testing.T, url string) (*requirements.Namespace, string) {
	t.Helper()
	seen, err := Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, url), WatchDuration: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return &observetest.ParsedRequirements(t, seen).Namespaces[0], string(seen.Requirements(time.Now()))
}

func TestItemsThatAreTooLargeAreRejectedWrites(t *testing.T) {
	observetest.WantCounts(t, memcachedCounts(observetest.ParseTable("cmd_set:100 store_no_memory:2 store_too_large:30")),
		observe.Counts{observe.Rejections: 2, observe.InvalidWrites: 30})
}
