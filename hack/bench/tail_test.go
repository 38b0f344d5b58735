package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// serveReplies starts a server that answers each GET and SET with a fixed reply, one byte at a time, after a delay.
func serveReplies(t *testing.T, get, set string, delay time.Duration) (addr string) {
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
			reply := map[string]string{"GET": get, "SET": set}[lines.Text()]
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

func offerTo(addr string, flags map[string]string) (times tailTimes, err error) {
	b := &bench{options: &options{seed: 1}, ctx: context.Background()}
	err = b.try(func() {
		// The seed gives about 200 requests, four for each connection, which are all due at once.
		times = b.dialTailClient(addr, redisDataSet{records: 10, valueBytes: 3, flags: flags}).offer(2e6, 100*time.Microsecond)
	})
	return times, err
}

func TestTailClientCountsTheWaitBehindEarlierRequests(t *testing.T) {
	times, err := offerTo(serveReplies(t, "$3\r\na\nc\r\n", "+OK\r\n", 5*time.Millisecond), nil)
	if err != nil {
		t.Fatal(err)
	}
	if sent, got := times.lag.TotalCount(), times.response.TotalCount(); sent != got || sent < 150 || sent > 250 {
		t.Errorf("%d responses to %d requests, want about 200 of each", got, sent)
	}
	if p99 := percentileMS(times.response, 99); p99 < 14 {
		t.Errorf("p99 = %v ms, want at least that of the third request on a connection", p99)
	}
}

func TestTailClientChecksReplies(t *testing.T) {
	f := func(get, set string, flags map[string]string, wantErr string) {
		t.Helper()
		_, err := offerTo(serveReplies(t, get, set, 0), flags)
		if !strings.Contains(fmt.Sprint(err), wantErr) {
			t.Errorf("replies %q and %q: got %v, want %s", get, set, err, wantErr)
		}
	}
	f("$3\r\nabc\r\n", "-BUSY\r\n", nil, "BUSY")
	f("$2\r\nab\r\n", "+OK\r\n", nil, "$2")
	f("$-1\r\n", "+OK\r\n", nil, "$-1")
	f("$-1\r\n", "+OK\r\n", map[string]string{"evict-policy": "lru"}, "<nil>")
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
