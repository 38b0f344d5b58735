package gateway

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket is the TCP socket of a connection that an eventLoop polls. It is not registered with the Go runtime's poller.
type socket struct {
	loop   *eventLoop
	slot   int32         // the connection's index in eventLoop.conns
	hungUp atomic.Bool   // the client has closed its side, so no further event will come
	ready  chan struct{} // capacity 1: an event occurred while the socket had an owner
	parked *Worker       // the Worker that waits for the node's replies, or nil; only the loop uses it

	// ownerMu makes a change of owner and the use of ready one step, so that only the owner takes a notification.
	// It is separate from mu, because the loop must not wait for a goroutine's large read.
	ownerMu sync.Mutex
	owned   bool // set while the loop or a goroutine serves the connection

	mu         sync.Mutex // keeps shutdown from overlapping a read or close
	fd         int        // -1 after close
	isShutDown bool       // both directions have been shut down
}

// keepPartialRequest stores an incomplete request until more of it arrives. rest may be empty.
func (c *Conn) keepPartialRequest(rest []byte) {
	c.Hold(len(rest) - len(c.partialRequest))
	c.partialRequest = append([]byte(nil), rest...)
}

// takeOwnership makes the caller the owner. If a goroutine already owns the socket, takeOwnership
// notifies it of the event and reports false.
func (s *socket) takeOwnership() bool {
	s.ownerMu.Lock()
	defer s.ownerMu.Unlock()

	if s.owned {
		s.notify()
		return false
	}
	s.owned = true
	return true
}

// notify makes the goroutine that owns the socket try it again. Events are edge-triggered, so input that may have been
// left in the socket needs this too.
func (s *socket) notify() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

// release returns the socket to its loop. It reports false if an event occurred meanwhile, in which
// case the caller is still the owner and must handle the event.
func (s *socket) release() bool {
	s.ownerMu.Lock()
	defer s.ownerMu.Unlock()

	select {
	case <-s.ready:
		return false
	default:
	}
	if s.hungUp.Load() || s.loop.listener.IsClosing() { // no further event may come
		return false
	}

	s.owned = false
	return true
}

// tryRead reads without waiting. It returns unix.EAGAIN if there is no input yet.
//
// Linux still returns the buffered input of a socket that has been shut down, but that input must stay unread. It can
// be tens of megabytes, and its requests cannot be answered. Unread input also makes close reset the connection,
// without which a client that is blocked in a write would wait for a minute or more.
func (s *socket) tryRead(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isShutDown {
		return 0, net.ErrClosed
	}
	return read(s.fd, b)
}

// Read waits for bytes. Only a goroutine that owns the socket may call it.
func (s *socket) Read(b []byte) (int, error) {
	for {
		n, err := s.tryRead(b)
		switch {
		case n == len(b):
			s.notify()
			return n, nil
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

// writeSocket blocks until the kernel has accepted all of b, and reads ahead meanwhile.
func (c *Conn) writeSocket(b []byte) (sent int, err error) {
	s := &c.sock
	waited := false
	for sent < len(b) {
		n, err := write(s.fd, b[sent:])
		sent += n
		if err == unix.EAGAIN {
			c.readAheadOrWait()
			waited = true
		} else if err != nil {
			return sent, err
		}
	}

	if waited { // the last event may also have announced input
		s.notify()
	}
	return sent, nil
}

// readAheadOrWait reads ahead once, or waits until a read or write may succeed.
func (c *Conn) readAheadOrWait() {
	s := &c.sock
	if !c.mayReadAhead() {
		select {
		case <-s.ready:
		case <-time.After(tickInterval): // no event announces space in the budget
		}
	} else if !c.readAheadWith(s.tryRead) {
		<-s.ready
	}
}

// shutdown ends one or both directions, and wakes a blocked owner.
func (s *socket) shutdown(how int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if how == unix.SHUT_RDWR {
		s.isShutDown = true
	}
	if s.fd >= 0 {
		_ = unix.Shutdown(s.fd, how) // fails if the client has gone
		s.notify()
	}
}

func (s *socket) close() {
	s.loop.mu.Lock()
	s.loop.conns[s.slot] = nil
	s.loop.freeSlots = append(s.loop.freeSlots, s.slot)
	s.loop.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	unix.Close(s.fd)
	s.fd = -1
}

// isInputAbandoned reports whether the client has stopped waiting for the responses to the socket's latest input.
func (c *Conn) isInputAbandoned() (abandoned bool) {
	c.withFD(func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			age := time.Duration(info.Last_data_recv) * time.Millisecond
			hungUp := info.State != unix.BPF_TCP_ESTABLISHED
			abandoned = age >= c.listener.protocol.MaxRequestAge || (hungUp && age >= pauseThreshold)
		}
	})
	return abandoned
}

func (c *Conn) socketHasInput() bool {
	unread := 0
	c.withFD(func(fd int) { unread, _ = unix.IoctlGetInt(fd, unix.SIOCINQ) }) // zero after an error
	return unread > 0
}

// withFD calls f with the socket's descriptor, unless the socket is closed.
func (c *Conn) withFD(f func(fd int)) {
	if c.tcp == nil {
		f(c.sock.fd)
	} else if raw, err := c.tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

func (s *socket) localAddr() string {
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

// The following system calls never block, so they bypass the runtime's scheduler.

func pollEvents(epoll int, events []unix.EpollEvent) int {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(epoll), uintptr(unsafe.Pointer(&events[0])),
		uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

func read(fd int, b []byte) (int, error)  { return readOrWrite(unix.SYS_RECVFROM, fd, b) }
func write(fd int, b []byte) (int, error) { return readOrWrite(unix.SYS_SENDTO, fd, b) }

func readOrWrite(call uintptr, fd int, b []byte) (int, error) {
	for {
		n, _, errno := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0, 0, 0)
		if errno == 0 {
			return int(n), nil
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}
