package e2e

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/client"
)

// Clients on all nodes read and write while a master is paused for a minute. Their timeout exceeds the pause,
// so the requests that they sent to that master are still pending when it resumes.
func TestAMasterThatStoodStillForAMinuteMisleadsNobody(t *testing.T) {
	testmark.Exhaustive(t)
	r := strongRig(t, rig.Config{Nodes: 3, Rate: 500})
	var sides []*strongSide
	keys, apart := make([]register, strongKeys), &atomic.Bool{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for i, addr := range r.Cluster.Addrs() {
		c, err := client.Dial(ctx, client.Config{Seeds: []string{addr}, Credentials: filepath.Join(r.Cluster.CredentialsDir(), "client"),
			DialTimeout: settleLimit})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		s := &strongSide{name: addr, c: c, timeout: 2 * time.Minute}
		sides = append(sides, s)
		for w := range 8 {
			wg.Go(func() { s.work(ctx, uint64(100*i+w), keys, apart) })
		}
	}
	wait(t, 2*time.Second)
	stop := injectFault(t, r, testbed.Stop, "node2")
	wait(t, 5*time.Second)
	apart.Store(true)
	wait(t, 50*time.Second)
	apart.Store(false)
	wait(t, 5*time.Second)
	cont := injectFault(t, r, testbed.Cont, "node2")
	awaitRedundancy(t, r)
	wait(t, 2*time.Second)
	cancel()
	wg.Wait()
	checkRegisters(t, sides, keys)
	for _, s := range sides {
		if s.writtenInPartition.Load() == 0 || s.readInPartition.Load() == 0 {
			t.Errorf("client of %s: nothing was written or read while node2 stood still", s.name)
		}
	}
	checkLinearizable(t, r, []rig.Fault{stop, cont})
}
