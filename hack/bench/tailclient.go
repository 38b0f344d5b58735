package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	tailConnections = 50
	// closedLoop is the rate at which a connection sends its next request as soon as it has no other in flight.
	closedLoop = 0
)

// A tailClient sends equal shares of GETs and SETs for uniform keys. It polls its sockets and never sleeps, because
// the wake-up of a thread can take longer than a server's response. It therefore needs a core of its own.
type tailClient struct {
	data        redisDataSet
	allowMisses bool
	conns       []*tailConn
	random      *rand.Rand
	valueHeader []byte // the start of a value in the protocol
	value       string // the rest of a SET's value in the protocol
}

type tailConn struct {
	fd      uintptr
	pending []tailRequest // the requests without a reply, oldest first
	in, out []byte        // the bytes that have yet to be parsed, and to be sent
}

type tailRequest struct {
	due   time.Duration // the intended start
	isSet bool
}

// tailTimes holds the response times of a load, and the delays of its requests in the client, in nanoseconds. Both count
// from the intended start.
type tailTimes struct{ response, lag *hdrhistogram.Histogram }

// dialTailClient returns a client whose connections stay open until the current scope ends.
func (b *bench) dialTailClient(addr string, data redisDataSet) *tailClient {
	c := &tailClient{
		data:        data,
		allowMisses: data.flags["evict-policy"] != "",
		random:      rand.New(rand.NewPCG(b.seed, 0)),
		valueHeader: fmt.Appendf(nil, "$%d\r\n", data.valueBytes),
		value:       strings.Repeat("x", data.valueBytes) + "\r\n",
	}
	for range tailConnections {
		conn := must(net.Dial("tcp", addr)).(*net.TCPConn)
		b.cleanup(func() { conn.Close() })
		check(must(conn.SyscallConn()).Control(func(fd uintptr) {
			c.conns = append(c.conns, &tailConn{fd: fd, in: make([]byte, 0, 64<<10)})
		}))
	}
	return c
}

// offer sends requests as a Poisson process with the given rate per second, and waits for all replies.
func (c *tailClient) offer(rate float64, d time.Duration) tailTimes {
	times := tailTimes{hdrhistogram.New(1, int64(waitTimeout), 3), hdrhistogram.New(1, int64(waitTimeout), 3)}
	var due time.Duration
	sent := int64(0)

	began := time.Now()
	for turn := 0; due < d || times.response.TotalCount() < sent; turn++ {
		now := time.Since(began)
		if now > d+waitTimeout {
			failf("%d requests got no reply", sent-times.response.TotalCount())
		}

		conn := c.conns[turn%len(c.conns)]
		switch {
		case rate == closedLoop && len(conn.pending) == 0 && due < d:
			due = now
			c.send(conn, due)
			sent++
		case rate != closedLoop && due <= now && due < d:
			check(times.lag.RecordValue(int64(now - due)))
			c.send(c.conns[sent%tailConnections], due)
			sent++
			due += time.Duration(c.random.ExpFloat64() / rate * float64(time.Second))
		}

		if len(conn.pending) > 0 {
			conn.flush()
			for _, q := range conn.pending[:c.receive(conn)] {
				check(times.response.RecordValue(int64(time.Since(began) - q.due)))
				conn.pending = conn.pending[1:]
			}
		}
	}
	return times
}

// send sends a random request with the key names of valkey-benchmark.
func (c *tailClient) send(conn *tailConn, due time.Duration) {
	q := tailRequest{due: due, isSet: c.random.IntN(2) == 0}
	key := c.random.IntN(c.data.records)
	if q.isSet {
		conn.out = fmt.Appendf(conn.out, "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n%s%s", key, c.valueHeader, c.value)
	} else {
		conn.out = fmt.Appendf(conn.out, "*2\r\n$3\r\nGET\r\n$16\r\nkey:%012d\r\n", key)
	}
	conn.pending = append(conn.pending, q)
	conn.flush()
}

func (conn *tailConn) flush() {
	if len(conn.out) > 0 {
		conn.out = slices.Delete(conn.out, 0, transfer(syscall.SYS_WRITE, conn.fd, conn.out))
	}
}

// receive reads once, and returns the number of complete replies. An unexpected reply fails the case.
func (c *tailClient) receive(conn *tailConn) (replies int) {
	in := conn.in[:len(conn.in)+transfer(syscall.SYS_READ, conn.fd, conn.in[len(conn.in):cap(conn.in)])]
	parsed := 0
	for _, q := range conn.pending {
		line := in[parsed:][:bytes.IndexByte(in[parsed:], '\n')+1]
		size := len(line)
		switch {
		case size == 0: // incomplete
		case q.isSet && string(line) == "+OK\r\n":
		case !q.isSet && c.allowMisses && string(line) == "$-1\r\n":
		case !q.isSet && bytes.Equal(line, c.valueHeader):
			size += len(c.value)
		default:
			failf("unexpected reply %q", line)
		}
		if size == 0 || parsed+size > len(in) {
			break
		}
		parsed += size
		replies++
	}
	conn.in = slices.Delete(in, 0, parsed)
	return replies
}

// transfer reads or writes without waiting, and returns the number of bytes. It bypasses Go's scheduler, whose monitor
// thread would otherwise keep interrupting the client.
func transfer(call, fd uintptr, p []byte) int {
	n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	switch {
	case errno == syscall.EAGAIN:
		return 0
	case errno != 0:
		check(errno)
	case n == 0:
		failf("the server has closed a connection")
	}
	return int(n)
}

func percentileMS(h *hdrhistogram.Histogram, percentile float64) float64 {
	return milliseconds(time.Duration(h.ValueAtPercentile(percentile)))
}
