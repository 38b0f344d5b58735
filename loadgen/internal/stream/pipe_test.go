package stream

import (
	"bufio"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"headroom/loadgen/target"
)

// echoProtocol sends one byte per request, and expects it back.
type echoProtocol struct{ Protocol }

func (echoProtocol) NewCodec() Codec                      { return echoProtocol{} }
func (echoProtocol) CheckTTL(time.Duration) error         { return nil }
func (echoProtocol) Handshake(*bufio.ReadWriter) error    { return nil }
func (echoProtocol) Encode(b []byte, _ *target.Op) []byte { return append(b, 0) }

func (echoProtocol) Decode(in *bufio.Reader, _ target.Kind, _ int, buf []byte, r *target.Result, _ func(*target.Result)) ([]byte, error) {
	_, err := in.ReadByte()
	r.Outcome = target.OK
	return buf, err
}

// startEchoServer starts a server that calls onRead with the size of each read, and the connection's total so far.
func startEchoServer(t *testing.T, onRead func(n, total int)) *Server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		buf, total := make([]byte, 1024), 0
		for n, err := c.Read(buf); err == nil; n, err = c.Read(buf) {
			total += n
			onRead(n, total)
			_, _ = c.Write(buf[:n])
		}
	}
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go serve(c)
		}
	}()
	return &Server{Spec: &target.Spec{Addrs: []string{listener.Addr().String()}}, Protocol: echoProtocol{}}
}

func TestNoConnectionExceedsItsPipelineOrReconnectInterval(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		pool := target.Pool{Connections: 1 + rng.IntN(5), Pipeline: 1 + rng.IntN(6), ReconnectInterval: 1 + rng.IntN(20)}
		s := startEchoServer(t, func(n, total int) {
			if n > pool.Pipeline || total > pool.ReconnectInterval {
				t.Errorf("%+v: a connection carried %d requests at once and %d in all", pool, n, total)
			}
		})
		const requests = 200
		completed := make(chan struct{}, requests)
		l := s.newLane(pool, requests, func(r *target.Result) {
			if r.Outcome != target.OK {
				t.Errorf("%+v: %v", pool, r.Err)
			}
			completed <- struct{}{}
		})
		for range requests {
			for l.Submit(&target.Op{Kind: target.Write, Timeout: time.Minute}) == target.ErrFull {
				l.Flush()
				<-completed
			}
			if rng.IntN(4) == 0 {
				l.Flush()
			}
		}
		l.Close()
		if u := l.Usage(); u.Requests != requests || u.Opened > int64(requests/pool.ReconnectInterval+pool.Connections) {
			t.Errorf("%+v: %+v", pool, u)
		}
	}
}

func TestIdleConnectionsRunNoTimer(t *testing.T) {
	s := startEchoServer(t, func(int, int) {})
	completed := make(chan struct{}, 1)
	l := s.newLane(target.Pool{Connections: 3, Pipeline: 1}, 3, func(*target.Result) { completed <- struct{}{} })
	defer l.Close()
	if err := l.AwaitConnections(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := l.Submit(&target.Op{Kind: target.Read, Timeout: 50 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	l.Flush()
	<-completed
	for _, p := range l.pipes {
		isIdle := func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.timerAt == never && !p.timer.Stop()
		}
		for began := time.Now(); !isIdle(); <-time.After(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("an idle connection keeps its timer running")
			}
		}
	}
}

// demotedProtocol is like echoProtocol, but its first connection leads to a replica.
type demotedProtocol struct {
	echoProtocol
	logins *atomic.Int64
}

func (p demotedProtocol) NewCodec() Codec                   { return p }
func (p demotedProtocol) Handshake(*bufio.ReadWriter) error { p.logins.Add(1); return nil }

func (p demotedProtocol) Decode(in *bufio.Reader, _ target.Kind, _ int, buf []byte, r *target.Result,
	_ func(*target.Result)) ([]byte, error) {
	r.Outcome = target.OK
	if p.logins.Load() == 1 {
		r.Outcome, r.Err = target.Failed, ErrReadOnly
	}
	_, err := in.ReadByte()
	return buf, err
}

func TestAConnectionThatIsNeverIdleLeavesADemotedPrimary(t *testing.T) {
	var received atomic.Int64
	s := startEchoServer(t, func(n, _ int) { received.Add(int64(n)) })
	s.Protocol = demotedProtocol{logins: new(atomic.Int64)}

	// Each completion sends the next request, so one of the two is always in flight.
	var l *serverLane
	var completed atomic.Int64
	var hasRecovered atomic.Bool
	send := func() {
		_ = l.Submit(&target.Op{Kind: target.Write, Timeout: time.Minute})
		l.Flush()
	}
	l = s.newLane(target.Pool{Connections: 1, Pipeline: 2}, 2, func(r *target.Result) {
		completed.Add(1)
		if r.Outcome == target.InDoubt {
			t.Errorf("a write is in doubt: %v", r.Err)
		}
		if r.Outcome == target.OK {
			hasRecovered.Store(true)
		} else {
			time.Sleep(time.Millisecond) // saves CPU time
			send()
		}
	})
	send()
	send()

	for began := time.Now(); !hasRecovered.Load() && time.Since(began) < 20*time.Second; {
		time.Sleep(10 * time.Millisecond)
	}
	l.Close()
	if !hasRecovered.Load() || received.Load() != completed.Load() {
		t.Errorf("recovered: %v; the server got %d requests for %d operations", hasRecovered.Load(), received.Load(), completed.Load())
	}
}
