package transport

import (
	"cmp"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"headroom/node/contention"
)

// maxLoopBatch is the number of connections that a loop serves together. The first response waits for all their requests.
const maxLoopBatch = 32

// loopEvents are the events of a connection in a loop. A socket is nearly always writable, so with EPOLLOUT, adding or
// modifying its entry causes an event.
const loopEvents = unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLOUT | unix.EPOLLET

// eventLoop reads many client connections on one goroutine; see loop.go. It waits for its epoll instance in Go's poller,
// so it blocks no thread.
//
// Its connections may belong to several hosts. Each connection counts in the WaitGroup of its host, as a reader goroutine
// does. The last one counts until the loop's goroutine ends.
type eventLoop struct {
	loops   *eventLoops
	epoll   *os.File
	epollFD int

	// Only the loop's goroutine uses these.
	ended    bool  // the last connection has left, and no other can join
	lastHost *host // the host of that connection
	batch    [maxLoopBatch]*Conn
	inputs   [maxLoopBatch][]byte

	mu    sync.Mutex // guards conns, which changes only under eventLoops.mu as well
	conns map[int32]*Conn
}

// joinLoop passes c to the loop with the fewest connections. If it reports true, the caller has stopped being the reader.
func (c *Conn) joinLoop() (ok bool) {
	c.lightReads = 0
	sock := c.sock
	if c.clientHandler == nil || sock == nil || !sock.in.drained || c.isMidFrame() {
		return false
	}

	sock.mu.Lock()
	defer sock.mu.Unlock()
	if sock.waiting { // joining would close the file that a blocked write uses
		return false
	}

	// A connection in a loop borrows buffers only while it has input.
	c.readBuf = readBuffer{}
	sock.in.reset(nil)

	loops := c.host.loops
	desc := &sock.desc
	loops.mu.Lock()
	defer loops.mu.Unlock()
	err := desc.control(func(oldFD uintptr) error {
		// Only closing the file takes the socket out of Go's poller, so the loop gets a duplicate.
		fd, err := unix.FcntlInt(oldFD, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return err
		}

		var loop *eventLoop
		err = unix.EMFILE // the result if the duplicate is not below the ceiling
		if c.host.files.IsBelowCeiling(uintptr(fd)) {
			loop, err = c.host.leastLoadedLoopLocked()
		}
		if err == nil {
			loop.mu.Lock()
			defer loop.mu.Unlock() // the loop finds c only when its descriptor is ready
			err = loop.watch(unix.EPOLL_CTL_ADD, uintptr(fd))
		}
		if err != nil {
			unix.Close(fd)
			return err // the garbage collector closes a new loop's epoll instance
		}

		desc.file.Close()
		desc.fd = uintptr(fd)
		desc.file = nil
		desc.loop = loop
		c.lightReads = lightReadsToJoin
		loop.conns[int32(fd)] = c
		c.host.wg.Add(1)
		if len(loop.conns) == 1 { // the loop is new
			loops.list = append(loops.list, loop)
			go loop.run()
		}
		return nil
	})
	return err == nil
}

// leastLoadedLoopLocked returns a new loop if a core has none, and otherwise the loop with the fewest connections.
func (h *host) leastLoadedLoopLocked() (*eventLoop, error) {
	if list := h.loops.list; len(list) >= cmp.Or(h.loops.cores, runtime.GOMAXPROCS(0)) {
		return slices.MinFunc(list, func(a, b *eventLoop) int { return cmp.Compare(len(a.conns), len(b.conns)) }), nil
	}
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	_ = unix.SetNonblock(fd, true) // makes os.NewFile add it to Go's poller; cannot fail for a new descriptor
	return &eventLoop{loops: h.loops, epoll: os.NewFile(uintptr(fd), "epoll"), epollFD: fd, conns: map[int32]*Conn{}}, nil
}

func (l *eventLoop) watch(op int, fd uintptr) error {
	return unix.EpollCtl(l.epollFD, op, int(fd), &unix.EpollEvent{Events: loopEvents, Fd: int32(fd)})
}

// wake makes the loop serve a connection, although it may have no input.
func (l *eventLoop) wake(fd uintptr) error { return l.watch(unix.EPOLL_CTL_MOD, fd) }

// run serves connections until the last one has left.
func (l *eventLoop) run() {
	contention.Label()
	defer func() { l.lastHost.wg.Done() }()
	defer l.epoll.Close()
	var events []unix.EpollEvent
	raw, _ := l.epoll.SyscallConn() // fails only for a nil file
	_ = raw.Read(func(uintptr) (stop bool) {
		// One call takes all events. Then the goroutine waits, which lets the others of its core run.
		l.mu.Lock()
		events = slices.Grow(events[:0], len(l.conns))
		l.mu.Unlock()
		n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(l.epollFD),
			uintptr(unsafe.Pointer(unsafe.SliceData(events))), uintptr(cap(events)), 0, 0, 0)
		if errno != 0 {
			return true
		}
		for batch := range slices.Chunk(events[:n], maxLoopBatch) {
			l.serve(batch)
		}
		return l.ended
	})

	for !l.ended { // the system has refused to poll, so the connections return to goroutines
		l.mu.Lock()
		left := slices.Collect(maps.Values(l.conns))
		l.mu.Unlock()
		for _, c := range left {
			l.remove(c)
		}
	}
}

// serve takes each step for all connections of a batch before it takes the next.
func (l *eventLoop) serve(events []unix.EpollEvent) {
	batch := l.batch[:len(events)]
	l.mu.Lock()
	for i, e := range events {
		batch[i] = l.conns[e.Fd]
	}
	l.mu.Unlock()

	// An EOF that arrives with data causes no further event, so a goroutine must read such a connection to its end.
	batch = l.keepConnsIf(batch, func(i int, c *Conn) bool {
		hungUp := events[i].Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0
		return !hungUp && c.sock.receiveAll()
	})

	// Decrypt the input of all connections, so that the handler can preview their requests together.
	inputs := l.inputs[:0]
	batch = l.keepConnsIf(batch, func(_ int, c *Conn) bool {
		var err error
		for err == nil {
			err = c.readOnce(&c.readBuf)
		}
		if err == errNoInput {
			inputs = append(inputs, c.readBuf.unhandled())
		}
		return err == errNoInput
	})
	if len(batch) > 0 {
		batch[0].clientHandler.Preview(batch[0], inputs)
	}

	// Handle the requests. lightReads is zero after a read that was not light, and the connection then leaves the
	// loop.
	batch = l.keepConnsIf(batch, func(_ int, c *Conn) bool { return c.handleInput() == nil && c.lightReads > 0 })

	for _, c := range batch {
		c.handleDrained()
		c.readBuf.returnIfEmpty()
		c.sock.in.returnIfEmpty()
		if c.idle.isIdle.Load() {
			c.freeIdleMemory(&c.readBuf)
		}
	}
	clear(l.batch[:len(events)])
	clear(inputs)
}

// keepConnsIf returns the connections for which step reports true, and removes the others from the loop.
func (l *eventLoop) keepConnsIf(batch []*Conn, step func(i int, c *Conn) bool) []*Conn {
	kept := batch[:0]
	for i, c := range batch {
		if step(i, c) {
			kept = append(kept, c)
		} else {
			l.remove(c)
		}
	}
	return kept
}

// remove passes c to a new reader goroutine. That goroutine handles the input that c has buffered, and meets any error
// of the connection again.
func (l *eventLoop) remove(c *Conn) {
	loops, d := l.loops, &c.sock.desc
	_ = l.watch(unix.EPOLL_CTL_DEL, d.fd) // cannot fail for a descriptor that was added
	loops.mu.Lock()
	l.mu.Lock()
	delete(l.conns, int32(d.fd))
	l.ended = len(l.conns) == 0
	l.mu.Unlock()
	if l.ended {
		loops.list = slices.DeleteFunc(loops.list, func(o *eventLoop) bool { return o == l })
	}
	loops.mu.Unlock()

	d.blockingFile()
	d.mu.Lock()
	d.loop = nil
	d.mu.Unlock()

	c.lightReads, c.sock.in.drained = 0, false
	c.host.wg.Go(c.readLoop)
	if l.ended {
		l.lastHost = c.host
	} else {
		c.host.wg.Done()
	}
}

// receiveAll reads the socket of a connection in a loop, and reports whether that has drained it. Input or an EOF that
// arrives later causes a new event.
func (s *socket) receiveAll() bool {
	in := &s.in
	in.reset(borrowBuffer())
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, s.desc.fd, uintptr(unsafe.Pointer(&in.buf[0])), smallBufferSize, 0, 0, 0)
	if errno == 0 {
		in.end = int(n)
	}
	in.polled, in.drained = true, true

	isShortRead := in.end > 0 && in.end < smallBufferSize
	return errno == unix.EAGAIN || isShortRead
}
