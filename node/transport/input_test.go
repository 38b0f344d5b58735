package transport

import (
	"errors"
	"math/rand/v2"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"

	"headroom/node/wire"
)

// tcpPair returns the two ends of a loopback connection.
func tcpPair(t *testing.T) (near *socket, far net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if far, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	c, err := ln.Accept()
	if err == nil {
		near, err = newSocket(c.(*net.TCPConn), patience)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

// copyInPieces copies src to dst in writes of random lengths, which end within TLS records.
func copyInPieces(dst, src net.Conn, seed uint64) {
	defer dst.Close()
	r, b := rand.New(rand.NewPCG(seed, 0)), make([]byte, 1<<12)
	for {
		n, err := src.Read(b[:1+r.IntN(1<<r.IntN(13))])
		if _, writeErr := dst.Write(b[:n]); err != nil || writeErr != nil {
			return
		}
		runtime.Gosched()
	}
}

func TestFramesSurviveAnySegmentation(t *testing.T) {
	dir := devDir(t, 1)
	e := listen(t, nodeConfig(t, dir, 1, echo()))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		front, err := ln.Accept()
		if err != nil {
			return
		}
		if back, err := net.Dial("tcp", e.Addr().String()); err == nil {
			go copyInPieces(back, front, 1)
			copyInPieces(front, back, 2)
		}
	}()
	k := newCaller()
	c, err := newDialer(t, dir, TCP).Dial(testContext(t), ln.Addr().String(), k.handler())
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for seed := range uint64(4) {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(seed, 1))
			for range 100 {
				mustEcho(t, k, c, strings.Repeat("x", r.IntN(1<<r.IntN(17))))
			}
		})
	}
	wg.Wait()
}

func TestThePeerSeesACloseWhileTheHandlerIsBusy(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		dir, release, ended := devDir(t, 1), make(chan struct{}), make(chan error, 1)
		defer close(release)
		e := listen(t, nodeConfig(t, dir, 1, handler{frames: func(c *Conn, _ wire.Header, _ []byte) {
			c.Close(nil)
			<-release
		}}))
		c, err := newDialer(t, dir, p).Dial(testContext(t), e.Addr().String(), handler{closed: func(_ *Conn, err error) { ended <- err }})
		if err == nil {
			err = c.Send(appendFrame(nil, 1, 0, nil))
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := receive(t, ended, "end of the connection"); !errors.Is(err, ErrClosed) {
			t.Errorf("closed for %v, want ErrClosed", err)
		}
	})
}
