package e2e

import (
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
)

// cacheCluster is a cluster of two nodes whose namespace holds some 5,000 records before it evicts.
type cacheCluster struct {
	*testbed.Cluster
	t       *testing.T
	db      *client.Client
	written int
}

func startCache(t *testing.T, binary string, device *string) *cacheCluster {
	t.Helper()
	flags := map[string]string{"replication-factor": "2", "memory-limit": "8MiB", "evict-used": "50"}
	if device != nil {
		flags["device-size"], flags["memory-limit"], flags["commit-to-device"] = "64MiB", "2560KiB", "true"
	}
	c, err := testbed.Start(t.Context(), testbed.Config{Nodes: 2, Binary: binary, DevicePathPrefix: device, Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &cacheCluster{Cluster: c, t: t, db: dial(t.Context(), t, c)}
}

// insert writes n new records. After each 1,000 it waits for eviction to catch up, so that the
// result does not depend on the speed of the machine.
func (c *cacheCluster) insert(n int) {
	c.t.Helper()
	bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 500))}}
	for end := c.written + n; c.written < end; {
		batch := make([]client.KeyBins, 250)
		for i := range batch {
			batch[i] = client.KeyBins{Key: numberKey(c.t, c.written), Bins: bins}
			c.written++
		}
		results, err := c.db.BatchPut(c.t.Context(), batch, client.WithTTL(24*time.Hour))
		for i := 0; err == nil && i < len(results); i++ {
			err = results[i].Err
		}
		if err != nil {
			c.t.Fatalf("after %d records: %v", c.written, err)
		}
		if c.written%1000 == 0 {
			c.await("usage below the threshold", func(s *cacheStatus) bool { return s.Namespaces[0].UsedPct <= 50 })
		}
	}
}

type cacheStatus struct {
	Redundant  bool
	Members    []struct{}
	Namespaces []struct {
		UsedPct float64 `json:"used_pct"`
	}
}

// await waits until ok holds for the status of both nodes.
func (c *cacheCluster) await(what string, ok func(s *cacheStatus) bool) {
	c.t.Helper()
	deadline := time.Now().Add(settleLimit)
	for _, name := range c.Names() {
		for {
			var s cacheStatus
			resp, err := http.Get("http://" + c.HTTPAddr(name) + "/status")
			if err == nil {
				err = errors.Join(json.NewDecoder(resp.Body).Decode(&s), resp.Body.Close())
			}
			if err == nil && len(s.Namespaces) > 0 && ok(&s) {
				break
			}
			if time.Now().After(deadline) {
				c.t.Fatalf("no %s on %s: %+v, %v", what, name, s, err)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// restart ends nodes with the given action, starts them again, and waits for redundancy.
func (c *cacheCluster) restart(end testbed.Action, names ...string) {
	c.t.Helper()
	for _, action := range []testbed.Action{end, testbed.Restart} {
		for _, name := range names {
			if _, err := c.Inject(c.t.Context(), testbed.Fault{Action: action, Node: name}, nil); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	c.await("redundancy", func(s *cacheStatus) bool { return s.Redundant && len(s.Members) == 2 })
}

// size returns the number of records that can be read.
func (c *cacheCluster) size() (n int) {
	c.t.Helper()
	if err := c.db.Scan(c.t.Context(), "", func(client.Record) error { n++; return nil }); err != nil {
		c.t.Fatal(err)
	}
	return n
}

func (c *cacheCluster) wantSize(when string, about int) {
	c.t.Helper()
	if n := c.size(); n < about*8/10 || n > about*12/10 || about < 2000 {
		c.t.Errorf("%s, the cache holds %d of %d records, want about %d as before", when, n, c.written, about)
	}
}

func TestACacheOnFlashKeepsItsSizeAcrossACrash(t *testing.T) {
	c := startCache(t, program("node"), new(string))
	c.insert(12000)
	full := c.size()
	c.insert(30000) // more than the memory limit has room for
	c.wantSize("after more inserts", full)
	c.restart(testbed.Kill, c.Names()...)
	c.await("usage below the threshold", func(s *cacheStatus) bool { return s.Namespaces[0].UsedPct <= 50 })
	c.wantSize("after a crash of all nodes", full)
	c.insert(5000)
	c.wantSize("after further inserts", full)
}

func TestAFullCacheTakesWritesDuringAnUpgrade(t *testing.T) {
	testmark.Exhaustive(t)
	u := &upgradeTest{link: filepath.Join(scratchDir(t), "headroom-node")}
	u.install(t, previousProgram(t, "node"))
	c := startCache(t, u.link, nil)
	c.insert(4000)
	u.install(t, program("node"))
	c.restart(testbed.Term, "node1")
	c.insert(4000)
	c.restart(testbed.Term, "node2")
	c.insert(2000)
	full := c.size()
	c.insert(30000)
	c.wantSize("after the upgrade", full)
}
