package gateway

import (
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// poller distributes the polled connections over several event loops.
type poller struct {
	loops []*eventLoop
	next  atomic.Uint32
	wg    sync.WaitGroup
}

func newPoller(ls *Listener) (*poller, error) {
	p := &poller{}
	// One loop per two processors lets each loop batch the requests that arrive together, and
	// leaves CPU time for the rest of the node.
	for range (runtime.GOMAXPROCS(0) + 1) / 2 {
		l, err := newEventLoop(ls)
		if err != nil {
			p.free()
			return nil, err
		}
		p.loops = append(p.loops, l)
	}
	for _, l := range p.loops {
		p.wg.Go(l.run)
	}
	return p, nil
}

// unpark makes the loops pass their parked connections to goroutines, in which a Handler can time out.
func (p *poller) unpark() {
	if p == nil {
		return
	}
	for _, l := range p.loops {
		if l.numParked.Load() > 0 {
			l.mustUnpark.Store(true)
			l.wake()
		}
	}
}

// close waits for the loops to stop, and closes the connections that no goroutine serves. The Listener must be closing.
func (p *poller) close() {
	if p == nil {
		return
	}
	for _, l := range p.loops {
		l.wake()
	}
	p.wg.Wait()
	for _, l := range p.loops {
		for _, c := range l.openConns() {
			if c.sock.takeOwnership() {
				c.close(net.ErrClosed)
			}
		}
	}
}

// free closes the loops' descriptors. No goroutine may use them any more.
func (p *poller) free() {
	if p == nil {
		return
	}
	for _, l := range p.loops {
		unix.Close(l.wakeFD)
		l.epoll.Close()
	}
}

// adopt takes over the socket of nc and begins to poll it.
func (p *poller) adopt(c *Conn, nc net.Conn) error {
	defer nc.Close() // the duplicated descriptor keeps the socket open
	raw, err := nc.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	fd := -1
	if cerr := raw.Control(func(from uintptr) { fd, err = unix.FcntlInt(from, unix.F_DUPFD_CLOEXEC, 0) }); cerr != nil || err != nil {
		return errors.Join(cerr, err)
	}
	if !c.listener.cfg.FDGuard.AdmitsFD(uintptr(fd)) { // the new descriptor may exceed the limit on open files
		unix.Close(fd)
		return unix.EMFILE
	}
	l := p.loops[int(p.next.Add(1))%len(p.loops)]
	c.sock.loop = l
	c.sock.fd = fd
	c.sock.ready = make(chan struct{}, 1)
	l.mu.Lock()
	if n := len(l.freeSlots); n > 0 {
		c.sock.slot, l.freeSlots = l.freeSlots[n-1], l.freeSlots[:n-1]
		l.conns[c.sock.slot] = c
	} else {
		c.sock.slot = int32(len(l.conns))
		l.conns = append(l.conns, c)
	}
	l.mu.Unlock()
	if !l.listener.addConn(c) {
		c.sock.close()
		return net.ErrClosed
	}
	e := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: c.sock.slot}
	if err = unix.EpollCtl(l.fd, unix.EPOLL_CTL_ADD, fd, &e); err != nil || l.listener.IsClosing() && c.sock.takeOwnership() {
		c.close(err)
	}
	return err
}
