package e2e

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
)

// With four processors, a device has two read streams. Each must deliver every response to the right request.
// That includes the final responses, which no later response flushes out of the send buffer.
func TestConcurrentReadsFromADeviceReturnTheirOwnRecords(t *testing.T) {
	const records, clients, readersEach = 2400, 3, 50
	c, err := testbed.Start(t.Context(), testbed.Config{Nodes: 1, Binary: program("node"), Dir: scratchDir(t),
		DevicePathPrefix: new(string), GOMAXPROCS: 4,
		Flags: map[string]string{"replication-factor": "1", "device-size": "96MiB"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	value := func(n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%04d", n), 1+n*n%5000) }
	cl := dial(ctx, t, c)
	for n := range records { // 24 MB, of which the node keeps 2 MiB in memory
		if err := cl.Put(ctx, numberKey(t, n), []record.Bin{{Name: "v", Value: record.Bytes(value(n))}}); err != nil {
			t.Fatal(err)
		}
	}
	check := func(n int, r client.Record, err error) {
		want, _ := record.AppendBins(nil, []record.Bin{{Name: "v", Value: record.Bytes(value(n))}})
		if err != nil || !bytes.Equal(r.Bins, want) {
			t.Errorf("record %d: %d bytes, %v; want %d bytes that repeat its number", n, len(r.Bins), err, len(want))
		}
	}
	var wg sync.WaitGroup
	for range clients {
		cl := dial(ctx, t, c)
		for first := range readersEach {
			wg.Go(func() {
				var keys []client.Key
				for n := first; n < records; n += readersEach {
					keys = append(keys, numberKey(t, n))
					r, err := cl.Get(ctx, numberKey(t, n))
					check(n, r, err)
				}
				results, err := cl.BatchGet(ctx, keys[:4])
				if err != nil {
					t.Error(err)
				}
				for i := range results {
					check(first+i*readersEach, results[i].Record, results[i].Err)
				}
			})
		}
	}
	wg.Wait()
}
