package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// Machines 1 and 2 form one cluster, and machines 3 and 4 another. Each cluster has its own CA and its own
// client, and replicates its changes to the other through XDR.
const (
	linkedKeys    = 20_000
	linkedRate    = 2500 // writes per second to each cluster
	linkedWorkers = 16
)

// linkCluster is one of the two clusters, with its client.
type linkCluster struct {
	m      *machines
	number int
	nodes  []int
	c      *client.Client

	mu    sync.Mutex        // guards last
	last  map[int]linkWrite // by key: the last write that was acknowledged, or is in doubt
	acked atomic.Int64
	slow  atomic.Int64 // longest write latency, in milliseconds
}

type linkWrite struct {
	value   string
	began   time.Time
	ended   time.Time
	remove  bool
	inDoubt bool
}

func (c *linkCluster) dir(name string) string {
	return filepath.Join(c.m.dir, fmt.Sprintf("cluster%d", c.number), name)
}

// start starts a node of the cluster.
func (c *linkCluster) start(t *testing.T, n int) *exec.Cmd {
	t.Helper()
	log, err := os.OpenFile(c.dir(fmt.Sprintf("node%d.log", n)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command("ip", "netns", "exec", c.m.name(n), program("node"), "run", "--config", c.dir(fmt.Sprintf("node%d.yaml", n)))
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir(""), log, log
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c.m.procs = append(c.m.procs, cmd)
	return cmd
}

// startXDRClusters starts two clusters that replicate to each other.
func startXDRClusters(t *testing.T) (m *machines, clusters [2]*linkCluster) {
	m = newMachines(t, splitTestNodes)
	run := func(dir string, args ...string) {
		t.Helper()
		cmd := exec.Command(program("node"), args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("headroom-node %v: %v\n%s", args, err, out)
		}
	}
	for i := range clusters {
		x := &linkCluster{
			m:      m,
			number: i + 1,
			nodes:  []int{2*i + 1, 2*i + 2},
			last:   map[int]linkWrite{},
		}
		clusters[i] = x
		if err := os.Mkdir(x.dir(""), 0o700); err != nil {
			t.Fatal(err)
		}
		run(x.dir(""), "certs", "init")
		run(x.dir(""), "certs", "client", "--name", "e2e", "--out", "client")
		run(x.dir(""), "certs", "link", "--cluster-number", fmt.Sprint(2-i), "--out", "from-the-other")
	}
	for i, x := range clusters {
		other := clusters[1-i]
		for _, n := range x.nodes {
			run(x.dir(""), "certs", "node", "--node-id", fmt.Sprint(n-2*i), "--out", fmt.Sprintf("node%d", n))
			own := fmt.Sprintf(`cluster-name: cluster%d
listen: %s:%d
seeds: [%s:%d]
credentials: node%d
data-dir: data%d
heartbeat-interval: %s
`, x.number, addrOf(n), port, addrOf(x.nodes[0]), port, n, n, slowHeartbeats)
			links := fmt.Sprintf(`cluster-number: %d
xdr:
  - {name: other, seeds: ["%s:%d"], credentials: %s}
xdr-accept:
  - cluster-number: %d
`, x.number, addrOf(other.nodes[0]), port, other.dir("from-the-other"), other.number)
			if err := os.WriteFile(x.dir(fmt.Sprintf("node%d.yaml", n)), []byte(own+links), 0o600); err != nil {
				t.Fatal(err)
			}
			x.start(t, n)
		}
	}
	for i, x := range clusters {
		ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
		defer cancel()
		c, err := client.Dial(ctx, client.Config{Seeds: m.seeds(x.nodes...), Credentials: x.dir("client"), PacketConn: m.socket(t, m.clientA()+i),
			Timeout: settleLimit, DialTimeout: settleLimit})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		x.c = c
	}
	return m, clusters
}

func linkedKey(i int) client.Key { return client.Key{Set: "linked", Value: record.Int(int64(i))} }

// write starts workers that write and delete keys at a steady rate until ctx ends. The workers of one cluster
// use disjoint keys, but both clusters write the same keys.
func (c *linkCluster) write(ctx context.Context, wg *sync.WaitGroup) {
	for w := range linkedWorkers {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(uint64(c.number), uint64(w)))
			tick := time.NewTicker(time.Second * linkedWorkers / linkedRate)
			defer tick.Stop()
			for seq := 0; ; seq++ {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				c.writeOne(r.IntN(linkedKeys/linkedWorkers)*linkedWorkers+w, fmt.Sprintf("%d-%d-%d", c.number, w, seq), r.IntN(10) == 0)
			}
		})
	}
}

// countResends returns how often the cluster's client has sent a request again.
func (c *linkCluster) countResends() (n uint64) {
	for _, node := range c.c.Stats().Nodes {
		n += node.Retries + node.Failovers
	}
	return n
}

func (c *linkCluster) writeOne(key int, value string, remove bool) {
	w := linkWrite{value: value, remove: remove, began: time.Now()}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	var err error
	if remove {
		// A resent delete succeeds even if it finds no record. It then stores no tombstone, so it may have had no effect.
		before := c.countResends()
		err = c.c.Delete(ctx, linkedKey(key))
		w.inDoubt = c.countResends() != before
	} else {
		err = c.c.Put(ctx, linkedKey(key), []record.Bin{{Name: "v", Value: record.String(value)}})
	}
	w.ended = time.Now()
	c.slow.Store(max(c.slow.Load(), w.ended.Sub(w.began).Milliseconds()))
	if errors.Is(err, client.ErrNotFound) {
		return
	}
	w.inDoubt = w.inDoubt || err != nil
	c.mu.Lock()
	c.last[key] = w
	c.mu.Unlock()
	if err == nil {
		c.acked.Add(1)
	}
}

// read returns the cluster's value for a key, or "" if the record does not exist.
func (c *linkCluster) read(t *testing.T, key int) string {
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	r, err := c.c.Get(ctx, linkedKey(key))
	if errors.Is(err, client.ErrNotFound) {
		return ""
	}
	if err != nil {
		t.Fatalf("cluster%d: key %d: %v", c.number, key, err)
	}
	v, _ := r.Get("v")
	s, _ := v.Str()
	return s
}

type linksStatus map[string][]struct {
	State      string `json:"state"`
	Why        string `json:"why"`
	LagMS      int64  `json:"lag_ms"`
	Namespaces []struct {
		Waiting  int    `json:"waiting"`
		Behind   int    `json:"partitions_behind"`
		Shipped  uint64 `json:"shipped"`
		Compared uint64 `json:"partitions_compared"`
	} `json:"namespaces"`
}

// links queries the state of a cluster's XDR links through the node on machine from. It also returns the
// largest lag, and whether every link is in the state "current".
func (c *linkCluster) links(t *testing.T, from int) (l linksStatus, lagMS int64, current bool) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", c.m.name(from), program("node"),
		"links", "--json", "--addr", fmt.Sprintf("%s:%d", addrOf(from), port), "--credentials", c.dir("client"))
	out, err := cmd.Output()
	if err != nil || json.Unmarshal(out, &l) != nil {
		return l, 0, false
	}
	current = len(l) > 0
	for _, node := range l {
		for _, x := range node {
			lagMS = max(lagMS, x.LagMS)
			current = current && x.State == "current"
		}
	}
	return l, lagMS, current
}

// awaitBacklog waits until every change made before the call has been shipped, and returns how long
// that took. Unlike awaitCurrent, it does not require a slow machine to keep up with a running load.
func awaitBacklog(t *testing.T, clusters [2]*linkCluster) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		waited := time.Since(began)
		a, lagA, _ := clusters[0].links(t, 1)
		b, lagB, _ := clusters[1].links(t, 3)
		if len(a) == 2 && len(b) == 2 && max(lagA, lagB) < waited.Milliseconds() {
			return waited
		}
		if waited > settleLimit {
			t.Fatalf("changes older than %v have not been shipped: %+v and %+v", settleLimit, a, b)
		}
		wait(t, 200*time.Millisecond)
	}
}

// awaitCurrent waits until nothing is left to ship, and returns how long that took.
func awaitCurrent(t *testing.T, clusters [2]*linkCluster) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		a, lagA, okA := clusters[0].links(t, 1)
		b, lagB, okB := clusters[1].links(t, 3)
		if okA && okB && lagA+lagB < 1000 {
			return time.Since(began)
		}
		if time.Since(began) > settleLimit {
			t.Fatalf("the links are not current after %v: %+v and %+v", settleLimit, a, b)
		}
		wait(t, 200*time.Millisecond)
	}
}

// checkConverged reads every key from both clusters, which must return the same value. That value must be the last
// write to one of the clusters, unless a last write is in doubt. If the two writes did not overlap in time,
// the later one must have won.
func checkConverged(t *testing.T, clusters [2]*linkCluster) {
	t.Helper()
	a, b := clusters[0], clusters[1]
	keys := maps.Clone(a.last)
	maps.Copy(keys, b.last)
	differ, lost := 0, 0
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		va, vb := a.read(t, key), b.read(t, key)
		if va != vb {
			if differ++; differ < 5 {
				t.Logf("key %d: cluster1 has %q, cluster2 has %q", key, va, vb)
			}
			continue
		}
		if !explainedByWrites(va, a.last[key], b.last[key]) {
			if lost++; lost < 5 {
				t.Logf("key %d is %q; the last writes were %+v and %+v", key, va, a.last[key], b.last[key])
			}
		}
	}
	t.Logf("%d keys read at both clusters: %d differ, %d lost", len(keys), differ, lost)
	if differ+lost > 0 {
		t.Errorf("%d keys differ, %d acknowledged writes are lost", differ, lost)
	}
}

func explainedByWrites(v string, a, b linkWrite) bool {
	if a.inDoubt || b.inDoubt {
		return true
	}
	is := func(w linkWrite) bool { return !w.began.IsZero() && (w.remove && v == "" || !w.remove && v == w.value) }
	const slack = 20 * time.Millisecond // small, because all timestamps come from one machine's clock
	switch {
	case is(a) && is(b):
		return true
	case is(a):
		return b.began.Before(a.ended.Add(slack))
	case is(b):
		return a.began.Before(b.ended.Add(slack))
	}
	return false
}

func TestTwoClustersKeepEachOtherUpToDate(t *testing.T) {
	testmark.Exhaustive(t)
	m, clusters := startXDRClusters(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs in %s", m.dir)
		}
	})
	awaitCurrent(t, clusters)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	began := time.Now()
	for _, x := range clusters {
		x.write(ctx, &wg)
	}
	t.Logf("lag of a record, measured from outside: %s", clusters[0].measureLag(t, clusters[1], 8*time.Second))
	m.attachToSide(t, "right")
	wait(t, 15*time.Second)
	_, lag, _ := clusters[0].links(t, 1)
	m.attachToSide(t, "left")
	t.Logf("cut for 15 s: lag %d ms before it was healed, backlog shipped after %v", lag, awaitBacklog(t, clusters))
	victim := m.procs[3]
	if err := syscall.Kill(-victim.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = victim.Wait() // it was killed
	wait(t, 3*time.Second)
	clusters[1].start(t, 4)
	wait(t, 3*time.Second)
	stop()
	wg.Wait()
	t.Logf("node killed and started again: current after %v", awaitCurrent(t, clusters))
	for _, x := range clusters {
		t.Logf("cluster%d: %d writes acknowledged, %.0f a second, the longest took %d ms", x.number, x.acked.Load(), float64(x.acked.Load())/time.Since(began).Seconds(), x.slow.Load())
	}
	checkConverged(t, clusters)
}

// measureLag measures the replication lag for the duration last, by writing marker records to c and polling for them
// in the other cluster. It returns the percentiles as text.
func (c *linkCluster) measureLag(t *testing.T, there *linkCluster, last time.Duration) string {
	t.Helper()
	var all []time.Duration
	for end := time.Now().Add(last); time.Now().Before(end); {
		key, value := linkedKeys+len(all)%50, fmt.Sprintf("marker-%d", len(all))
		c.writeOne(key, value, false)
		acked := time.Now()
		for there.read(t, key) != value {
			if time.Since(acked) > settleLimit {
				t.Fatalf("%s did not reach the other cluster within %v", value, settleLimit)
			}
			wait(t, time.Millisecond)
		}
		all = append(all, time.Since(acked))
		wait(t, 20*time.Millisecond)
	}
	slices.Sort(all)
	return fmt.Sprintf("p50 %v, p99 %v, max %v of %d", all[len(all)/2], all[len(all)*99/100], all[len(all)-1], len(all))
}
