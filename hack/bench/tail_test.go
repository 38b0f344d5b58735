package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// serveReplies starts a server that answers each GET with a fixed reply, one byte at a time, after a delay.
func serveReplies(t *testing.T, get string, delay time.Duration) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})

	serve := func(conn net.Conn) {
		defer conn.Close()
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			reply := map[string]string{"GET": get}[lines.Text()]
			if reply != "" {
				time.Sleep(delay)
			}
			for i := range len(reply) {
				_, _ = conn.Write([]byte{reply[i]}) // the client may have failed
			}
		}
	}
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() { serve(conn) })
		}
	})
	return l.Addr().String()
}

func offerTo(addr string) (times *hdrhistogram.Histogram, err error) {
	b := &bench{options: &options{seed: 1}, ctx: context.Background()}
	err = b.try(func() {
		// The seed gives about 200 requests, four for each connection, which are all due at once.
		times = b.dialReferenceClient(addr, redisDataSet{records: 10, valueBytes: 3}).offer(2e6, 100*time.Microsecond)
	})
	return times, err
}

func TestReferenceClientCountsTheWaitBehindEarlierRequests(t *testing.T) {
	times, err := offerTo(serveReplies(t, "$3\r\na\nc\r\n", 5*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	if got := times.TotalCount(); got < 150 || got > 250 {
		t.Errorf("%d responses, want about 200", got)
	}
	if p99 := percentileMS(times, 99); p99 < 14 {
		t.Errorf("p99 = %v ms, want at least that of the third request on a connection", p99)
	}
}

func TestReferenceClientChecksReplies(t *testing.T) {
	for reply, want := range map[string]string{"-BUSY\r\n": "BUSY", "$2\r\nab\r\n": "$2", "$-1\r\n": "$-1", "-LOADING the data set\r\n": "LOADING"} {
		if _, err := offerTo(serveReplies(t, reply, 0)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("reply %q: got %v, want %s", reply, err, want)
		}
	}
}

func TestAGeneratorPassesOnlyIfItMatchesAQuietReference(t *testing.T) {
	f := func(generator, reference tailRound, want bool) {
		t.Helper()
		b := &bench{ctx: context.Background()}
		err := b.try(func() { b.recordLatencyRatios([]tailRound{generator}, []tailRound{reference}) })
		if got := err == nil && !slices.ContainsFunc(b.results, (*result).failsRun); got != want {
			t.Errorf("generator %+v against %+v: passed = %v, want %v", generator, reference, got, want)
		}
	}
	quiet := tailRound{p50: 0.05, p99: 0.15}
	noisy := tailRound{p50: 0.05, p99: 5}
	f(quiet, quiet, true)
	f(noisy, quiet, false)
	f(tailRound{p50: 0.14, p99: 0.15}, quiet, false)
	f(quiet, noisy, false)

	fast := tailRound{p50: 0.028, p99: 0.2}
	f(fast, fast, true)
	f(tailRound{p50: 0.028, p99: 0.6}, fast, false)
}

func TestSpoiledRoundsAreDiscarded(t *testing.T) {
	spoiled := []tailRound{{p99: 50, lag: 0.3}, {p99: 60, stealPct: 2}, {p99: 70, missedTask: true}}
	server := &redisServer{bench: &bench{}}
	side := &tailSide{redisServer: server, rounds: append(spoiled, tailRound{p99: 3}, tailRound{p99: 5})}
	baseline := &tailSide{redisServer: server, rounds: []tailRound{{p99: 1}, {p99: 1}, {p99: 1}, {p99: 1}, {p99: 1, lag: 1}}}

	f := func(cell any, want string) {
		t.Helper()
		if got := fmt.Sprint(cell); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	const p99Column, discardedColumn = 3, 8
	f(side.row()[p99Column], "4 (3 to 5)")
	f(side.row()[discardedColumn], "3 of 5, 1 without the task")

	side.compareWith(baseline)
	f(server.results[0].values, "3")

	side.rounds = spoiled
	f(side.row()[p99Column], "not measured")
}
