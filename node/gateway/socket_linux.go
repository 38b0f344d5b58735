package gateway

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket is the TCP socket of a polled connection. The runtime's poller does not know
// of it, nor of the loop, as it would wake a thread for each request besides.
type socket struct {
	loop  *loop
	slot  int32
	owned atomic.Bool   // by a goroutine or the loop
	ready chan struct{} // capacity 1: something happened while a goroutine owned it

	mu sync.Mutex // guards fd against its end
	fd int        // -1: closed
}

// poller watches the polled connections, in some loops.
type poller struct {
	loops []*loop
	next  atomic.Uint32
	wg    sync.WaitGroup
}

// loop is one goroutine that watches connections and answers what lies in memory.
type loop struct {
	g  *Gateway
	fd int // of the epoll instance
	// end is an eventfd that ends the loop.
	end int
	in  [largeRead]byte
	w   *worker

	mu    sync.Mutex // guards all below
	conns []*conn    // by slot
	free  []int32
}

func newPoller(g *Gateway) (*poller, error) {
	p := &poller{}
	// One for two processors: the requests that come together are answered together, and
	// what answers them has to run, too.
	for range (runtime.GOMAXPROCS(0) + 1) / 2 {
		l, err := newLoop(g)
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

func newLoop(g *Gateway) (*loop, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	end, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err == nil {
		err = unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, end, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: theEnd})
	}
	if err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("eventfd", err)
	}
	return &loop{g: g, fd: fd, end: end, w: newWorker(g)}, nil
}

// theEnd is what events have as their slot when the loop is to end.
const theEnd = -1

func (p *poller) close() {
	if p == nil {
		return
	}
	for _, l := range p.loops {
		_, _ = unix.Write(l.end, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an eventfd takes 8 bytes
	}
	p.wg.Wait()
	for _, l := range p.loops {
		l.mu.Lock()
		left := slices.Clone(l.conns)
		l.mu.Unlock()
		for _, c := range left {
			if c != nil && c.sock.take() {
				c.close(net.ErrClosed)
			}
		}
	}
}

// free gives the loops' descriptors back, when nobody can use them any more.
func (p *poller) free() {
	if p == nil {
		return
	}
	for _, l := range p.loops {
		unix.Close(l.end)
		unix.Close(l.fd)
	}
}

// adopt takes the socket of nc over and begins to watch it.
func (p *poller) adopt(c *conn, nc net.Conn) error {
	defer nc.Close() // its descriptor; the socket lives on in a second one
	raw, err := nc.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	fd := -1
	if cerr := raw.Control(func(from uintptr) { fd, err = unix.FcntlInt(from, unix.F_DUPFD_CLOEXEC, 0) }); cerr != nil || err != nil {
		return errors.Join(cerr, err)
	}
	if !c.g.cfg.Files.AdmitsFD(uintptr(fd)) { // the duplicate may be above the ceiling
		unix.Close(fd)
		return unix.EMFILE
	}
	l := p.loops[int(p.next.Add(1))%len(p.loops)]
	c.sock.loop, c.sock.fd, c.sock.ready = l, fd, make(chan struct{}, 1)
	l.mu.Lock()
	if n := len(l.free); n > 0 {
		c.sock.slot, l.free = l.free[n-1], l.free[:n-1]
		l.conns[c.sock.slot] = c
	} else {
		c.sock.slot = int32(len(l.conns))
		l.conns = append(l.conns, c)
	}
	l.mu.Unlock()
	if !l.g.add(c) {
		c.sock.close()
		return net.ErrClosed
	}
	e := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: c.sock.slot}
	if err = unix.EpollCtl(l.fd, unix.EPOLL_CTL_ADD, fd, &e); err != nil || l.g.closing() && c.sock.take() {
		c.close(err)
	}
	return err
}

// tries is how often the loop looks for requests before it sleeps: for some 10 µs, which
// is what it takes to wake it, most of it paid by the client.
const tries = 32

// run serves the loop's connections until the loop is to end.
func (l *loop) run() {
	events := make([]unix.EpollEvent, 128)
	conns := make([]*conn, len(events))
	for {
		n := 0
		for try := 0; n == 0 && try < tries; try++ {
			n = ready(l.fd, events)
		}
		if n == 0 {
			n, _ = unix.EpollWait(l.fd, events, -1) // an error is a signal
		}
		l.mu.Lock()
		for i := range max(n, 0) {
			slot := events[i].Fd
			if slot == theEnd {
				l.mu.Unlock()
				return
			}
			conns[i] = l.conns[slot] // nil: closed meanwhile
		}
		l.mu.Unlock()
		for i := range max(n, 0) {
			if c := conns[i]; c != nil {
				l.happened(c, events[i].Events)
			}
			conns[i] = nil
		}
	}
}

// happened serves a connection on which something happened, or tells the goroutine that
// has it.
func (l *loop) happened(c *conn, events uint32) {
	if !c.sock.take() {
		return
	}
	if events&^unix.EPOLLOUT == 0 { // there is room to write, which nobody waits for
		c.sock.owned.Store(false)
		return
	}
	for l.serve(c, events) {
	}
}

// serve reads once, and answers what can be answered at once. It reports whether to go
// on reading.
func (l *loop) serve(c *conn, events uint32) (again bool) {
	had := copy(l.in[:], c.kept)
	n, err := read(c.sock.fd, l.in[had:])
	if n <= 0 {
		if err == unix.EAGAIN {
			c.sock.owned.Store(false)
			return false
		}
		c.close(io.EOF)
		return false
	}
	if err := c.fresh(); err != nil {
		c.close(err)
		return false
	}
	in, w := l.in[:had+n], l.w
	w.c = c
	rest, err := w.answer(in)
	if err == nil && len(w.out) > 0 {
		sent, werr := write(c.sock.fd, w.out)
		w.out = w.out[:copy(w.out, w.out[max(sent, 0):])]
		if werr != nil && werr != unix.EAGAIN {
			err = werr
		} else if len(w.out) > 0 {
			err = errWait
		}
	}
	full := had+n == len(l.in)
	switch {
	case err == errWait || err == nil && len(rest) > 0 && full:
		l.w = l.g.worker(nil)
		in = append(make([]byte, 0, max(smallRead, len(rest))), rest...)
		l.keep(c, nil)
		l.g.wg.Go(func() { c.run(w, in) })
		return false
	case err != nil:
		w.flushOnce()
		c.close(err)
		return false
	}
	l.keep(c, rest)
	if full || events&unix.EPOLLRDHUP != 0 {
		return true
	}
	c.sock.owned.Store(false)
	return false
}

// keep stores the beginning of a request until the rest of it comes.
func (l *loop) keep(c *conn, rest []byte) {
	if len(rest) == 0 && c.kept == nil {
		return
	}
	l.g.buffered.Add(int64(len(rest) - cap(c.kept)))
	if len(rest) == 0 {
		c.kept = nil
		c.stuck.Store(0)
		return
	}
	c.kept = append(make([]byte, 0, len(rest)), rest...)
	if c.stuck.Load() == 0 {
		c.stuck.Store(l.g.clock())
	}
}

// flushOnce sends what there is to say before a connection is closed.
func (w *worker) flushOnce() {
	_, _ = write(w.c.sock.fd, w.out)
	w.out = w.out[:0]
}

// take makes the caller the owner. If a goroutine owns the socket, it is told that
// something happened, and take reports false.
func (s *socket) take() bool {
	for !s.owned.CompareAndSwap(false, true) {
		select {
		case s.ready <- struct{}{}:
		default:
		}
		if s.owned.Load() {
			return false
		}
	}
	return true
}

// release gives the socket back to its loop. It reports false if something happened
// meanwhile, which the caller has to look after.
func (s *socket) release() bool {
	s.owned.Store(false)
	select {
	case <-s.ready:
	default:
		if !s.loop.g.closing() { // else no loop would look after it
			return true
		}
	}
	return !s.owned.CompareAndSwap(false, true)
}

// Read waits for bytes. Only a goroutine that owns the socket may call it.
func (s *socket) Read(b []byte) (int, error) {
	for {
		n, err := read(s.fd, b)
		switch {
		case n > 0:
			return n, nil
		case err == unix.EAGAIN:
			<-s.ready
		case err != nil:
			return 0, err
		default:
			return 0, io.EOF
		}
	}
}

// Write waits until all of b is on its way.
func (s *socket) Write(b []byte) (sent int, err error) {
	for sent < len(b) {
		n, err := write(s.fd, b[sent:])
		if n > 0 {
			sent += n
		} else if err == unix.EAGAIN {
			<-s.ready
		} else {
			return sent, err
		}
	}
	return sent, nil
}

// shut makes reads and writes fail. The loop hears of it, and tells who waits.
func (s *socket) shut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fd >= 0 {
		_ = unix.Shutdown(s.fd, unix.SHUT_RDWR) // fails if the client has gone
	}
}

func (s *socket) close() {
	s.loop.mu.Lock()
	s.loop.conns[s.slot] = nil
	s.loop.free = append(s.loop.free, s.slot)
	s.loop.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	unix.Close(s.fd)
	s.fd = -1
}

// age is how long ago the last bytes came.
func (s *socket) age() time.Duration {
	info, err := unix.GetsockoptTCPInfo(s.fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return time.Duration(info.Last_data_recv) * time.Millisecond
}

func (s *socket) local() string {
	a, err := unix.Getsockname(s.fd)
	if err != nil {
		return ""
	}
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return (&net.TCPAddr{IP: a.Addr[:], Port: a.Port}).String()
	case *unix.SockaddrInet6:
		return (&net.TCPAddr{IP: a.Addr[:], Port: a.Port}).String()
	}
	return ""
}

// These calls never wait, so the runtime need not hear of them.

func ready(epoll int, events []unix.EpollEvent) int {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

func read(fd int, b []byte) (int, error)  { return transfer(unix.SYS_READ, fd, b) }
func write(fd int, b []byte) (int, error) { return transfer(unix.SYS_WRITE, fd, b) }

func transfer(call uintptr, fd int, b []byte) (int, error) {
	for {
		n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		if errno == 0 {
			return int(n), nil
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}
