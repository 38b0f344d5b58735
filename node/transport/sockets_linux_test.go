package transport

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"
)

// listenLarge starts an endpoint with four sockets.
func listenLarge(t *testing.T, cfg Config) *Endpoint {
	t.Helper()
	cfg.Cores = 16
	e := listen(t, cfg)
	if len(e.sockets) != 4 {
		t.Skip("this kernel cannot steer packets to several sockets")
	}
	return e
}

// misdirect makes the kernel deliver all datagrams to one socket.
func misdirect(t *testing.T, e *Endpoint, socket int) {
	t.Helper()
	program := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: uint32(socket)}}
	if err := setOption(e.pc.(*groConn).raw, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &program)
	}); err != nil {
		t.Fatal(err)
	}
}

func TestEverySocketCarriesConnectionsOnTheSamePort(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", ":0"} {
		dir, k := devDir(t, 1, 2), newCaller()
		cfgs := [2]Config{nodeConfig(t, dir, 1, k.echoing()), nodeConfig(t, dir, 2, k.echoing())}
		cfgs[0].Addr = addr
		one, two := listenLarge(t, cfgs[0]), listenLarge(t, cfgs[1])
		used := map[*udpSocket]bool{}
		for len(used) < len(one.sockets)+len(two.sockets) { // the accepting socket is random
			to := net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: one.Addr().(*net.UDPAddr).Port}
			c, err := two.Dial(testContext(t), to.String(), ClassReplication, 1)
			if err != nil {
				t.Fatal(err)
			}
			mustEcho(t, k, c, "steered")
			used[c.carrier.(quicCarrier).socket] = true
			for _, c := range one.filterConns(func(*Conn) bool { return true }) {
				used[c.carrier.(quicCarrier).socket] = true
				if c.Peer().Addr.(*net.UDPAddr).Port != two.Addr().(*net.UDPAddr).Port {
					t.Fatalf("a connection comes from %v, want the port of %v", c.Peer().Addr, two.Addr())
				}
			}
		}
	}
}

func TestASecondNodeCannotJoinThePort(t *testing.T) {
	dir := devDir(t, 1, 2)
	second := nodeConfig(t, dir, 2, handler{})
	second.Addr, second.Protocol = listenLarge(t, nodeConfig(t, dir, 1, handler{})).Addr().String(), QUIC
	for _, second.Cores = range []int{1, 16} {
		e, err := Listen(second)
		if err == nil {
			e.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("Listen with %d cores = %v, want EADDRINUSE", second.Cores, err)
		}
	}
}

func TestHeartbeatsArriveOnEverySocket(t *testing.T) {
	dir, heard := devDir(t, 1, 2), make(chan byte, 1)
	cfg := nodeConfig(t, dir, 1, handler{})
	cfg.OnHeartbeat = func(payload []byte, _ net.Addr) { heard <- payload[0] }
	one, two := listenLarge(t, cfg), listen(t, nodeConfig(t, dir, 2, handler{}))
	for i := range len(one.sockets) + 1 {
		if i > 0 { // the first heartbeat is steered as usual
			misdirect(t, one, i-1)
		}
		if err := two.SendHeartbeat(1, one.Addr().String(), []byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
		if got := receive(t, heard, "heartbeat"); got != byte(i) {
			t.Errorf("heard %d, want %d", got, i)
		}
	}
}

func TestAPacketOnTheWrongSocketResetsNoConnection(t *testing.T) {
	dir, k := devDir(t, 1, 2), newCaller()
	one, two := listenLarge(t, nodeConfig(t, dir, 1, echo())), listen(t, nodeConfig(t, dir, 2, k.handler()))
	c, err := two.Dial(testContext(t), one.Addr().String(), ClassReplication, 1)
	if err != nil {
		t.Fatal(err)
	}
	mustEcho(t, k, c, "before")
	right := one.filterConns(func(*Conn) bool { return true })[0].carrier.(quicCarrier).socket.pc.(*groConn).slot
	misdirect(t, one, (right.index+1)%right.count)
	sent := func() uint64 { return c.carrier.(quicCarrier).conn.ConnectionStats().PacketsSent }
	before := sent()
	if err := c.Send(appendFrame(nil, 0, flagReply, make([]byte, 500))); err != nil {
		t.Fatal(err)
	}
	eventually(t, "retransmissions", func() bool { return sent() >= before+4 || c.Err() != nil })
	if err := steerByConnectionID(one.pc.(*groConn).raw, right.count); err != nil {
		t.Fatal(err)
	}
	mustEcho(t, k, c, "after")
}

func TestARestartWithAnotherSizeResetsOldConnections(t *testing.T) {
	dir := devDir(t, 1, 2)
	cfg := nodeConfig(t, dir, 1, handler{})
	cfg.Protocol = QUIC
	small, two := listen(t, cfg), listenLarge(t, nodeConfig(t, dir, 2, handler{}))
	cfg.Addr = small.Addr().String()
	c, err := two.Dial(testContext(t), cfg.Addr, ClassControl, 1)
	if err != nil {
		t.Fatal(err)
	}
	small.pc.Close() // as when the process is killed
	listenLarge(t, cfg)
	// A reset has a random connection ID, so it reaches a random socket. Only the right one knows it.
	eventually(t, "the end of the connection", func() bool {
		c.Send(appendFrame(nil, 1, 0, make([]byte, 100)))
		time.Sleep(time.Millisecond)
		return c.Err() != nil
	})
	if reset := new(quic.StatelessResetError); !errors.As(c.Err(), &reset) {
		t.Errorf("the connection ended with %v, want a stateless reset", c.Err())
	}
}
