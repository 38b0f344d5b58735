package transport

import (
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"golang.org/x/sys/unix"

	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// flagSlow marks a frame that is not quick.
const flagSlow = 2

// loopHandler is a handler whose clients may join a loop.
type loopHandler struct{ handler }

func (loopHandler) IsNonblocking(h wire.Header) bool { return h.Flags != flagSlow }
func (loopHandler) Preview(*Conn, [][]byte)          {}

// loopRig is a node whose Handler is a loopHandler.
type loopRig struct {
	*testing.T
	node   *Endpoint
	dialer *Dialer
	opened chan *Conn
}

func newLoopRig(t *testing.T, hd handler, budget *inflight.Budget) *loopRig {
	return newLoopRigWith(t, hd, func(cfg *Config) { cfg.Budget = budget })
}

func newLoopRigWith(t *testing.T, hd handler, configure func(*Config)) *loopRig {
	dir, r := devDir(t, 1), &loopRig{T: t, opened: make(chan *Conn, 1)}
	hd.opened = func(c *Conn) { r.opened <- c }
	cfg := nodeConfig(t, dir, 1, loopHandler{hd})
	configure(&cfg)
	r.node, r.dialer = listen(t, cfg), newDialer(t, dir, TCP)
	return r
}

// useOneLoop makes all connections of a node share one loop.
func useOneLoop(t *testing.T) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// join returns both ends of a new connection, once it is in a loop.
func (r *loopRig) join(hd Handler) (client, node *Conn) {
	client, err := r.dialer.Dial(testContext(r), r.node.Addr().String(), hd)
	if err != nil {
		r.Fatal(err)
	}
	node = receive(r, r.opened, "connection")
	waitForLoop(r.T, node)
	return client, node
}

// waitForLoop makes an accepted connection idle, until it has joined a loop.
func waitForLoop(t *testing.T, c *Conn) {
	eventually(t, "a loop", func() bool {
		c.idle.isIdle.Store(false)
		c.checkIdle()
		return isInLoop(c)
	})
}

func isInLoop(c *Conn) bool {
	c.sock.desc.mu.Lock()
	defer c.sock.desc.mu.Unlock()
	return c.sock.desc.loop != nil
}

func TestAClientIsInALoopOnlyWhileItsRequestsAreLight(t *testing.T) {
	r, k := newLoopRig(t, echo(), nil), newCaller()
	client, node := r.join(k.handler())
	send := func(frames []byte) func() {
		return func() {
			if err := client.Send(frames); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, heavy := range map[string]func(){
		"a large frame": func() { mustEcho(t, k, client, strings.Repeat("x", smallBufferSize)) },
		"a slow frame":  send(appendFrame(nil, 0, flagSlow, nil)),
		"a pipeline":    send([]byte(strings.Repeat(string(appendFrame(nil, 0, 0, nil)), maxLightFrames+1))),
	} {
		heavy()
		eventually(t, "a goroutine after "+name, func() bool { return !isInLoop(node) })
		eventually(t, "a loop after "+name, func() bool {
			for range lightReadsToJoin {
				mustEcho(t, k, client, "light")
			}
			return isInLoop(node) && !node.idle.isIdle.Load()
		})
	}
}

func TestClientsAreSpreadEvenlyOverOneLoopForEachCore(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	for cores, want := range map[int][]int{0: {3, 3}, 1: {6}, 3: {2, 2, 2}} {
		r := newLoopRigWith(t, echo(), func(cfg *Config) { cfg.Cores = cores })
		clients := map[*eventLoop]int{}
		for range 6 {
			_, node := r.join(handler{})
			node.sock.desc.mu.Lock()
			clients[node.sock.desc.loop]++
			node.sock.desc.mu.Unlock()
		}
		if got := slices.Collect(maps.Values(clients)); !slices.Equal(got, want) {
			t.Errorf("Cores = %d: clients per loop = %v, want %v", cores, got, want)
		}
	}
}

func TestAClientInALoopKeepsNoGrownBuffer(t *testing.T) {
	grown := make(chan weak.Pointer[byte], 1)
	r, k := newLoopRig(t, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
		if h.Length > 0 {
			grown <- weak.Make(&c.sock.in.buf[0])
		}
		echo().frames(c, h, payload)
	}}, nil), newCaller()
	client, node := r.join(k.handler())
	mustEcho(t, k, client, strings.Repeat("x", 100<<10))
	buffer := receive(t, grown, "large frame")
	waitForLoop(t, node)
	eventually(t, "the release of the buffer", func() bool {
		runtime.GC()
		return buffer.Value() == nil
	})
}

func TestARequestThatTurnsOutSlowEndsItsConnectionsTimeInALoop(t *testing.T) {
	r := newLoopRig(t, handler{frames: func(*Conn, wire.Header, []byte) { time.Sleep(2 * maxLightTime) }}, nil)
	client, node := r.join(handler{})
	if err := client.Send(appendFrame(nil, 1, 0, nil)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a goroutine", func() bool { return !isInLoop(node) })
}

func TestABlockedHandlerDoesNotDelayTheOtherClientsOfALoop(t *testing.T) {
	useOneLoop(t)
	blocked, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	r := newLoopRig(t, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
		if h.Flags == flagSlow {
			close(blocked)
			<-release
		}
		echo().frames(c, h, payload)
	}}, nil)
	k := newCaller()
	slow, _ := r.join(handler{})
	other, _ := r.join(k.handler())
	if err := slow.Send(appendFrame(appendFrame(nil, 1, 0, nil), 2, flagSlow, nil)); err != nil {
		t.Fatal(err)
	}
	receive(t, blocked, "slow frame")
	mustEcho(t, k, other, "served")
}

// The bad record makes package tls write an alert while the flusher waits for the client.
func TestAClientThatDoesNotReadDoesNotDelayTheOtherClientsOfALoop(t *testing.T) {
	useOneLoop(t)
	var once sync.Once
	stopped, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	r, k := newLoopRig(t, echo(), nil), newCaller()
	deaf, node := r.join(handler{frames: func(*Conn, wire.Header, []byte) {
		once.Do(func() { close(stopped) })
		<-release
	}})
	other, _ := r.join(k.handler())
	err := node.sock.desc.control(func(fd uintptr) error { return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, 4<<10) })
	if err = errors.Join(err, deaf.sock.SetReadBuffer(4<<10)); err != nil {
		t.Fatal(err)
	}
	if err := node.Send(appendFrame(nil, 1, flagReply, nil)); err != nil {
		t.Fatal(err)
	}
	receive(t, stopped, "first frame")
	eventually(t, "a blocked flusher", func() bool {
		_ = node.Send(appendFrame(nil, 1, flagReply, make([]byte, 512<<10))) // fails while the buffer is full
		node.sock.mu.Lock()
		defer node.sock.mu.Unlock()
		_, isBacklogged := node.Backlogged()
		return node.sock.waiting && isBacklogged
	})
	mustEcho(t, k, other, "served")
	if _, err := deaf.sock.TCPConn.Write(append([]byte{23, 3, 3, 0, 32}, make([]byte, 32)...)); err != nil {
		t.Fatal(err)
	}
	receive(t, node.Done(), "end of the connection")
	if errors.Is(node.Err(), ErrStalled) {
		t.Errorf("the loop waited until %v", node.Err())
	}
	mustEcho(t, k, other, "still served")
}

func TestAClientWaitsForTheBudgetOutsideItsLoop(t *testing.T) {
	budget := inflight.New(1 << 20)
	r, k := newLoopRig(t, echo(), budget), newCaller()
	client, node := r.join(k.handler())
	budget.Add(2 << 20)
	var wg sync.WaitGroup
	wg.Go(func() { mustEcho(t, k, client, "late") })
	eventually(t, "a paused reader", node.progress.paused.Load)
	if isInLoop(node) {
		t.Error("the loop waits")
	}
	budget.Add(-2 << 20)
	wg.Wait()
}

func countOpenFiles(t *testing.T) int {
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// Whatever makes connections join and leave loops, each frame is handled once and in order, each connection is closed
// once, and neither a loop nor a descriptor is left.
func TestFramesKeepTheirOrderWhileConnectionsJoinAndLeaveLoops(t *testing.T) {
	const clients, bursts = 12, 150
	var closed, inLoop atomic.Int32
	r := newLoopRig(t, handler{
		frames: func(c *Conn, h wire.Header, payload []byte) {
			if last, _ := c.State.(uint64); h.ID != last+1 {
				t.Errorf("frame %d follows %d", h.ID, last)
			}
			c.State = h.ID
			if c.inLoop() {
				inLoop.Add(1)
			}
			echo().frames(c, h, payload)
		},
		closed: func(*Conn, error) { closed.Add(1) },
	}, inflight.New(64<<20))
	files := countOpenFiles(t)
	var nodes []*Conn // kept, so that the garbage collector closes no descriptor
	defer func() { runtime.KeepAlive(nodes) }()
	var wg sync.WaitGroup
	for seed := range uint64(clients) {
		replies := make(chan int, 2*maxLightFrames)
		client, node := r.join(handler{frames: func(_ *Conn, _ wire.Header, payload []byte) { replies <- len(payload) }})
		nodes = append(nodes, node)
		wg.Go(func() {
			random, id := rand.New(rand.NewPCG(seed, 0)), uint64(0)
			for range bursts {
				sizes := make([]int, 1+random.IntN(1+random.IntN(2*maxLightFrames)))
				for i := range sizes {
					id++
					sizes[i] = random.IntN(1 << random.IntN(1+random.IntN(19)))
					flags := flagSlow * uint8(random.IntN(20)/19)
					if err := client.Put(func(b []byte) []byte { return appendFrame(b, id, flags, make([]byte, sizes[i])) }); err != nil {
						t.Error(err)
					}
				}
				client.Flush()
				for _, want := range sizes {
					node.checkIdle()
					if got := receive(t, replies, "reply"); got != want {
						t.Errorf("seed %d: a reply of %d bytes, want %d", seed, got, want)
					}
				}
				node.checkIdle()
				node.checkIdle()
			}
			if seed%4 < 2 {
				waitForLoop(t, node)
			}
			[]*Conn{client, node}[seed%2].Close(nil)
		})
	}
	wg.Wait()
	if inLoop.Load() == 0 {
		t.Error("no frame was handled in a loop")
	}
	eventually(t, "no connection, loop or descriptor", func() bool {
		r.node.loops.mu.Lock()
		defer r.node.loops.mu.Unlock()
		return closed.Load() == clients && len(r.node.loops.list) == 0 && countOpenFiles(t) <= files
	})
}

func TestAClientStaysOnAGoroutineWhileDescriptorsAreShort(t *testing.T) {
	var checks atomic.Int64
	dir, opened, hd := devDir(t, 1), make(chan *Conn, 1), echo()
	hd.opened = func(c *Conn) { opened <- c }
	cfg := nodeConfig(t, dir, 1, loopHandler{hd})
	cfg.FDGuard = &fdlimit.Guard{Ceiling: func() uint64 {
		if checks.Add(1) == 1 { // admit the connection itself
			return math.MaxUint64
		}
		return 0
	}}
	k := newCaller()
	client, err := newDialer(t, dir, TCP).Dial(testContext(t), listen(t, cfg).Addr().String(), k.handler())
	if err != nil {
		t.Fatal(err)
	}
	node, before := receive(t, opened, "connection"), countOpenFiles(t)
	const attempts = 10
	eventually(t, "attempts to join a loop", func() bool {
		node.idle.isIdle.Store(false)
		node.checkIdle()
		return checks.Load() > attempts
	})
	mustEcho(t, k, client, "light")
	if grown := countOpenFiles(t) - before; isInLoop(node) || grown >= attempts/2 {
		t.Errorf("in a loop: %v; %d more open files after %d attempts to join", isInLoop(node), grown, attempts)
	}
}

// Events are edge-triggered, so an EOF that arrives with a request causes no event of its own.
func TestAClientThatHalfClosesWithItsLastRequestGetsAReadyResponse(t *testing.T) {
	for _, reader := range []string{"event loop", "goroutine"} {
		t.Run(reader, func(t *testing.T) {
			r := newLoopRig(t, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
				c.idle.isIdle.Store(true) // otherwise checkIdle would wake the reader later, and hide a missed EOF
				echo().frames(c, h, payload)
			}}, nil)
			responses := make(chan string, 1)
			client, err := r.dialer.Dial(testContext(t), r.node.Addr().String(), handler{
				frames: func(_ *Conn, _ wire.Header, payload []byte) { responses <- string(payload) },
			})
			if err != nil {
				t.Fatal(err)
			}
			node := receive(t, r.opened, "connection")
			if reader == "event loop" {
				waitForLoop(t, node)
			}

			// TCP_CORK holds the request back, so that it shares a segment with the FIN.
			err = client.sock.desc.control(func(fd uintptr) error {
				return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1)
			})
			err = errors.Join(err, client.Put(func(b []byte) []byte { return appendFrame(b, 1, 0, []byte("last")) }))
			client.Flush()
			if err = errors.Join(err, client.sock.CloseWrite()); err != nil {
				t.Fatal(err)
			}

			if got := receive(t, responses, "response"); got != "last" {
				t.Errorf("response = %q, want %q", got, "last")
			}
			receive(t, client.Done(), "end of the connection")
			if err := node.Err(); !errors.Is(err, ErrClosed) {
				t.Errorf("the node's end has the error %v, want %v", err, ErrClosed)
			}
		})
	}
}
