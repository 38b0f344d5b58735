package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// discovering is a simulated socket on which QUIC runs path MTU discovery, because setting the
// Don't Fragment option seems to succeed.
type discovering struct{ net.PacketConn }

func (discovering) SyscallConn() (syscall.RawConn, error) { return acceptsOptions{}, nil }

type acceptsOptions struct{ syscall.RawConn }

func (acceptsOptions) Control(func(uintptr)) error { return nil }

// pair is two endpoints on a simulated network. Node 1 dials, and node 2 serves.
type pair struct {
	*network
	t        *testing.T
	one, two *Endpoint
	caller   *caller
	log      bytes.Buffer // of node 1
}

func inPair(t *testing.T, server Handler, f func(t *testing.T, p *pair)) {
	virtualtime.Test(t, func(t *testing.T) {
		p := &pair{network: newNetwork(), t: t, caller: newCaller()}
		p.one = listen(t, Config{Node: 1, Insecure: true, Cores: 8, Handler: p.caller.handler(), PacketConn: discovering{p.conn(1)},
			Log: slog.New(slog.NewTextHandler(&p.log, nil))})
		p.two = listen(t, Config{Node: 2, Insecure: true, Cores: 8, Handler: server, PacketConn: discovering{p.conn(2)}})
		defer p.sim.Close()
		defer p.one.Close()
		defer p.two.Close()
		f(t, p)
	})
}

// dial returns a connection whose packets have grown to the size of the link.
func (p *pair) dial(why connPurpose) *Conn {
	p.t.Helper()
	c, err := p.one.dial(p.t.Context(), p.addr(2).String(), why, 2, p.caller.handler())
	if err != nil {
		p.t.Fatal(err)
	}
	for range 30 {
		mustEcho(p.t, p.caller, c, "x")
		time.Sleep(20 * time.Millisecond) // of the bubble, as all sleeps in this file
	}
	return c
}

// lose drops the packets to a node that exceed a size.
func (p *pair) lose(to *Endpoint, size int) {
	drop := func(x simnet.Packet) bool { return x.To.String() == to.Addr().String() && len(x.Data) > size }
	p.drop.Store(&drop)
}

var threePackets = strings.Repeat("x", 4000)

func TestAConnectionIsReplacedWhenThePathMTUFalls(t *testing.T) {
	testmark.Slow(t)
	limits := map[connPurpose]time.Duration{{ClassClient, 0}: 2500 * time.Millisecond, {ClassBulk, 0}: 1500 * time.Millisecond,
		{ClassReplication, 0}: 1500 * time.Millisecond, {ClassReplication, 1}: 1500 * time.Millisecond}
	for why, limit := range limits {
		for _, lost := range []string{"requests", "responses"} {
			t.Run(fmt.Sprint(why, lost), func(t *testing.T) {
				inPair(t, echo(), func(t *testing.T, p *pair) {
					c, bystander := p.dial(why), p.dial(connPurpose{class: ClassControl})
					p.lose(map[string]*Endpoint{"requests": p.two, "responses": p.one}[lost], initialPacketSize)
					began := time.Now()
					if _, err := p.caller.call(c, []byte(threePackets)); !errors.Is(err, ErrHung) || time.Since(began) > limit {
						t.Fatalf("call ended with %v after %v, want ErrHung within %v", err, time.Since(began), limit)
					}
					mustEcho(t, p.caller, p.dial(why), threePackets)
					mustEcho(t, p.caller, bystander, "x")
					synctest.Wait()
					if !strings.Contains(p.log.String(), "path MTU fell") {
						t.Errorf("the log does not name the cause: %s", &p.log)
					}
					for _, e := range []*Endpoint{p.one, p.two} {
						if got := e.Hangs(); len(got) != 1 || got[0].Class != why.class || got[0].Count != 1 {
							t.Errorf("Hangs() of %v = %+v, want one of class %v", e.cfg.Node, got, why.class)
						}
					}
				})
			})
		}
	}
}

func TestAControlConnectionSurvivesTheSmallestPathMTU(t *testing.T) {
	firstByte := handler{frames: func(c *Conn, h wire.Header, payload []byte) { echo().frames(c, h, payload[:1]) }}
	inPair(t, firstByte, func(t *testing.T, p *pair) {
		c := p.dial(connPurpose{class: ClassControl})
		p.lose(p.two, initialPacketSize)
		if _, err := p.caller.call(c, []byte(threePackets)); err != nil {
			t.Error(err)
		}
	})
}

// The end that loses its packets keeps receiving data, so only the other end can notice.
func TestAHangInOneDirectionIsFoundWhileTheOtherIsBusy(t *testing.T) {
	inPair(t, echo(), func(t *testing.T, p *pair) {
		c := p.dial(connPurpose{class: ClassReplication})
		back := p.two.filterConns(func(*Conn) bool { return true })[0]
		p.lose(p.two, initialPacketSize)
		_ = c.Send(appendFrame(nil, 0, flagReply, []byte(threePackets)))
		for began := time.Now(); back.Send(appendFrame(nil, 0, flagReply, nil)) == nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 1500*time.Millisecond {
				t.Fatal("the connection is still open")
			}
		}
		if !errors.Is(back.Err(), ErrHung) {
			t.Errorf("closed with %v, want ErrHung", back.Err())
		}
	})
}

func TestAClientNoticesAResponseThatStopsHalfway(t *testing.T) {
	var rest atomic.Value // a function that sends the second half
	inPair(t, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
		frame := appendFrame(nil, h.ID, flagReply, payload)
		half := min(len(frame), 100)
		_ = c.Send(frame[:half])
		if half < len(frame) {
			rest.Store(func() { _ = c.Send(frame[half:]) })
		}
	}}, func(t *testing.T, p *pair) {
		c := p.dial(connPurpose{class: ClassClient})
		_ = c.Send(appendFrame(nil, 0, 0, []byte(threePackets)))
		time.Sleep(10 * time.Millisecond)
		p.lose(p.one, initialPacketSize)
		rest.Load().(func())()
		time.Sleep(2500 * time.Millisecond)
		if !errors.Is(c.Err(), ErrHung) {
			t.Errorf("Err() = %v, want ErrHung", c.Err())
		}
	})
}

func TestASlowPeerKeepsItsConnection(t *testing.T) {
	reactions := map[string]func(respond func()){
		"its reader is blocked": func(respond func()) { time.Sleep(15 * time.Second); respond() },
		"it responds late":      func(respond func()) { time.AfterFunc(15*time.Second, respond) },
	}
	for name, react := range reactions {
		for _, class := range []Class{ClassClient, ClassReplication} {
			t.Run(fmt.Sprint(class, " ", name), func(t *testing.T) {
				inPair(t, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
					frame := appendFrame(nil, h.ID, flagReply, payload)
					if string(payload) == "slow" {
						react(func() { _ = c.Send(frame) })
					} else {
						_ = c.Send(frame)
					}
				}}, func(t *testing.T, p *pair) {
					c := p.dial(connPurpose{class: class})
					more := time.AfterFunc(5*time.Second, func() { _ = c.Send(appendFrame(nil, 0, 0, nil)) })
					defer more.Stop()
					mustEcho(t, p.caller, c, "slow")
					if n := p.one.Stats().Accepted.Load() + p.two.Stats().Accepted.Load(); n != 1 {
						t.Errorf("%d connections were accepted, want no probe", n)
					}
				})
			})
		}
	}
}

// delay holds back every packet for the time that by returns. The packets keep their order, as in a socket's buffer.
func (p *pair) delay(by func() time.Duration) {
	var mu sync.Mutex
	var held []simnet.Packet

	// Timers that expire together run in any order, so each one sends the oldest packet instead of its own.
	sendOldest := func() {
		mu.Lock()
		defer mu.Unlock()
		_ = p.PerfectRouter.SendPacket(held[0])
		held = held[1:]
	}
	hold := func(x simnet.Packet) bool {
		mu.Lock()
		defer mu.Unlock()
		held = append(held, x)
		time.AfterFunc(by(), sendOldest)
		return true
	}
	p.drop.Store(&hold)
}

func TestASlowNetworkOrAStarvedPeerCausesNoReconnect(t *testing.T) {
	var free time.Time
	conditions := map[string]func() time.Duration{
		"round trip of 1.4 s": func() time.Duration { return 700 * time.Millisecond },
		"round trip of 0.7 s": func() time.Duration { return 350 * time.Millisecond },
		"runs once in 2.5 s":  func() time.Duration { return pausedFor(2500 * time.Millisecond) },
		"40 packets a second": func() time.Duration {
			free = time.Now().Add(max(time.Until(free), 0) + 25*time.Millisecond)
			return time.Until(free)
		},
	}
	for name, by := range conditions {
		t.Run(name, func(t *testing.T) {
			inPair(t, echo(), func(t *testing.T, p *pair) {
				c := p.dial(connPurpose{class: ClassReplication})
				free = time.Now()
				p.delay(by)
				for range 5 {
					mustEcho(t, p.caller, c, strings.Repeat(threePackets, 10))
				}
				p.drop.Store(nil)
				time.Sleep(5 * time.Second) // for the delayed packets
			})
		})
	}
}

// pausedFor returns the time until a process runs again that runs for 20 ms in each period.
func pausedFor(period time.Duration) time.Duration {
	phase := time.Duration(time.Now().UnixNano()) % period
	if phase < 20*time.Millisecond {
		return 0
	}
	return period - phase
}

func TestAPeerIsUnreachableWhileNoHandshakeSucceeds(t *testing.T) {
	inPair(t, echo(), func(t *testing.T, p *pair) {
		m := NewMesh(p.one)
		m.SetPeers(map[cluster.NodeID]string{2: p.addr(2).String()})
		expect := func(when string, after time.Duration, want bool) {
			t.Helper()
			time.Sleep(after)
			if m.CanReach(2) != want {
				t.Errorf("CanReach() = %v %s", !want, when)
			}
		}
		expect("at first", time.Second, true)
		p.lose(p.two, 1000)
		m.Conn(2, ClassBulk)
		expect("when a migration cannot connect", 4*time.Second, false)
		p.drop.Store(nil)
		expect("after the repair", 3*time.Second, true)
		p.lose(p.two, 1000)
		c := m.Conn(2, ClassControl)
		_ = c.Send(appendFrame(nil, 0, 0, []byte(threePackets)))
		expect("while a connection is stalled", time.Second, false)
		expect("after the limit", 20*time.Second, false)
		if c.Err() == nil {
			t.Error("the stalled connection is still open")
		}
	})
}

func TestKeepalivesEndWithTheTraffic(t *testing.T) {
	inPair(t, echo(), func(t *testing.T, p *pair) {
		for class, want := range map[Class]uint64{ClassClient: 0, ClassReplication: 1} {
			c := p.dial(connPurpose{class: class})
			time.Sleep(time.Second)
			before := c.traffic()
			mustEcho(t, p.caller, c, "x")
			time.Sleep(time.Second)
			busy := c.traffic()
			time.Sleep(3 * time.Second)
			if c.traffic() != busy || busy == before || c.Err() != nil {
				t.Errorf("%v: traffic went from %v to %v while idle, error %v", class, busy, c.traffic(), c.Err())
			}
			for _, back := range p.two.filterConns(func(c *Conn) bool { return c.peer.Class == class }) {
				if got := back.progress.keepaliveReads.Load(); min(got, 1) != want {
					t.Errorf("%v: node 2 has received %d keepalives", class, got)
				}
			}
		}
	})
}

// A proxy that stops forwarding still acknowledges TCP segments, so the kernel notices nothing.
func TestATCPConnectionThatHangsIsClosed(t *testing.T) {
	testmark.Slow(t)
	dir := devDir(t, 1)
	e, k := listen(t, nodeConfig(t, dir, 1, echo())), newCaller()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var hangs atomic.Bool
	go func() {
		for mute := &hangs; ; mute = new(atomic.Bool) { // only the first connection hangs
			front, err := ln.Accept()
			if err != nil {
				return
			}
			go forward(front, e.Addr().String(), mute)
		}
	}()
	c, err := newDialer(t, dir, TCP).Dial(testContext(t), ln.Addr().String(), k.handler())
	if err != nil {
		t.Fatal(err)
	}
	mustEcho(t, k, c, "x")
	time.Sleep(2 * watchdog.TickInterval) // lets the watcher rest, so that the next request must wake it
	hangs.Store(true)
	if _, err := k.call(c, []byte("x")); !errors.Is(err, errHungPeerReachable) {
		t.Errorf("call ended with %v, want %v", err, errHungPeerReachable)
	}
}

// forward connects front with addr, and discards the responses while mute is set.
func forward(front net.Conn, addr string, mute *atomic.Bool) {
	defer front.Close()
	back, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(back, front)
		back.Close()
	}()
	for b := make([]byte, 4096); ; {
		n, err := back.Read(b)
		if err != nil {
			return
		}
		if !mute.Load() {
			_, _ = front.Write(b[:n])
		}
	}
}
