// Command sdkbench is the closed loop with which hack/bench measures the SDK without the load
// generator. It is also built against the commit that --base names.
//
// It prints one line when the measurement starts, and the records per second when it ends. It exits
// at the first failed operation.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/wire"
)

const batchSize = 64

// closedLoop holds the keys and bins of the workload, and counts the records that have been read or written.
type closedLoop struct {
	keys         []client.Key
	bins         []record.Bin
	numCompleted atomic.Int64
}

func main() {
	mode := flag.String("mode", "get", "get, put, batch-get or batch-put")
	seed := flag.String("seed", "", "`HOST:PORT` of a node")
	credentials := flag.String("credentials", "", "`DIR` of a client's certificates")
	inFlight := flag.Int("in-flight", 64, "requests in flight")
	clients := flag.Int("clients", 1, "clients with connections of their own")
	records := flag.Int("records", 100_000, "records, which are written first")
	size := flag.Int("value-size", 100, "bytes of a value")
	duration := flag.Duration("duration", 2*time.Second, "measured time")
	flag.Parse()

	l := &closedLoop{bins: []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, *size))}}}
	for i := range *records {
		l.keys = append(l.keys, must(client.NewKey("", record.Int(int64(i)))))
	}

	var all []*client.Client
	cfg := client.Config{Seeds: []string{*seed}, Credentials: *credentials, Timeout: time.Minute}
	for range *clients {
		all = append(all, must(client.Dial(context.Background(), cfg)))
	}

	list := make([]client.KeyBins, 0, batchSize)
	for i, k := range l.keys {
		list = append(list, client.KeyBins{Key: k, Bins: l.bins})
		if len(list) == batchSize || i == len(l.keys)-1 {
			l.countResults(all[0].BatchPut(context.Background(), list))
			list = list[:0]
		}
	}

	run := map[string]func(*client.Client){"get": l.runGets, "put": l.runPuts, "batch-get": l.runBatchGets, "batch-put": l.runBatchPuts}[*mode]
	if run == nil {
		log.Fatalf("unknown mode %q", *mode)
	}
	for i := range *inFlight {
		go run(all[i%len(all)])
	}

	time.Sleep(*duration / 4) // the warm-up
	fmt.Println("measuring")
	began, before := time.Now(), l.numCompleted.Load()
	time.Sleep(*duration)
	fmt.Println(float64(l.numCompleted.Load()-before) / time.Since(began).Seconds())
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (l *closedLoop) randomKey() client.Key { return l.keys[rand.IntN(len(l.keys))] }

func (l *closedLoop) runGets(c *client.Client) {
	l.submitRepeatedly(c, &client.Call{Kind: wire.KindGet})
}

func (l *closedLoop) runPuts(c *client.Client) {
	l.submitRepeatedly(c, &client.Call{Kind: wire.KindPut, Body: must(record.AppendBody(nil, "", record.Value{}, l.bins))})
}

// submitRepeatedly submits call, and submits it again with another key whenever it completes.
func (l *closedLoop) submitRepeatedly(c *client.Client, call *client.Call) {
	call.Done = func(call *client.Call) {
		check(call.Err)
		l.numCompleted.Add(1)
		key := l.randomKey()
		call.Digest = must(key.Digest())
		check(c.Submit(call))
	}
	call.Done(call) // submits the first request
}

func (l *closedLoop) runBatchGets(c *client.Client) {
	for keys := make([]client.Key, batchSize); ; {
		for i := range keys {
			keys[i] = l.randomKey()
		}
		l.countResults(c.BatchGet(context.Background(), keys))
	}
}

func (l *closedLoop) runBatchPuts(c *client.Client) {
	for list := make([]client.KeyBins, batchSize); ; {
		for i := range list {
			list[i] = client.KeyBins{Key: l.randomKey(), Bins: l.bins}
		}
		l.countResults(c.BatchPut(context.Background(), list))
	}
}

func (l *closedLoop) countResults(results []client.Result, err error) {
	check(err)
	for i := range results {
		check(results[i].Err)
	}
	l.numCompleted.Add(int64(len(results)))
}
