package gateway

import (
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// eventLoop serves many connections on one goroutine. A connection that waits for the node's replies is parked, and
// resumes in the loop when they have arrived. One that waits for anything else gets a goroutine.
type eventLoop struct {
	listener *Listener
	fd       int      // the epoll instance
	epoll    *os.File // fd in the Go runtime's poller, so that a waiting loop leaves its thread to the rest of the node
	wakeFD   int      // an eventfd in the epoll instance

	// Only the loop's goroutine uses these. It owns the connections in inputs, outputs and unread.
	events    [128]unix.EpollEvent
	readBuf   [2 * largeReadSize]byte
	readBytes int // the part of readBuf that inputs use
	inputs    []Input
	worker    *Worker
	outputs   []output
	outputBuf []byte
	unread    []*Conn // these may have input that no event will announce
	batch     []*Conn // scratch space

	numParked  atomic.Int32
	mustUnpark atomic.Bool

	mu        sync.Mutex // guards all below; taken after Inbox.mu
	conns     []*Conn    // indexed by slot; nil for a free slot
	freeSlots []int32
	resumable []*Conn // the parked connections whose replies have arrived
}

// output holds the responses for a connection until the end of a round.
type output struct {
	conn *Conn
	data []byte
}

const (
	// wakeSlot is the slot of the events of eventLoop.wakeFD.
	wakeSlot = -1
	// minPrefetchedInputs is the number of inputs from which it pays to parse them twice.
	minPrefetchedInputs = 4
	// maxDeferredBytes is the size from which responses are sent at once, because copying them would cost more than it saves.
	maxDeferredBytes = 16 << 10
)

func newEventLoop(ls *Listener) (*eventLoop, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	wakeFD, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err == nil {
		err = unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, wakeFD, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: wakeSlot})
	}
	if err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("eventfd", err)
	}

	_ = unix.SetNonblock(fd, true) // makes os.NewFile add it to Go's poller; cannot fail for a new descriptor
	return &eventLoop{listener: ls, fd: fd, epoll: os.NewFile(uintptr(fd), "epoll"), wakeFD: wakeFD, worker: newWorker(ls)}, nil
}

// wake makes the loop run another round. Any goroutine may call it.
func (l *eventLoop) wake() {
	_, _ = readOrWrite(unix.SYS_WRITE, l.wakeFD, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an eventfd takes 8 bytes
}

// run serves the loop's connections until the Listener closes.
func (l *eventLoop) run() {
	raw, _ := l.epoll.SyscallConn() // fails only for a nil file
	err := raw.Read(func(uintptr) (stop bool) {
		l.runRound()
		return l.listener.IsClosing()
	})

	for err != nil && !l.listener.IsClosing() { // the system has refused to add the loop to Go's poller
		_, _ = unix.Poll([]unix.PollFd{{Fd: int32(l.fd), Events: unix.POLLIN}}, -1)
		l.runRound()
	}

	l.unparkAll()
	for _, c := range l.unread {
		c.close(io.EOF)
	}
}

// runRound serves each connection that is ready once, and then sends all responses. A client with many connections
// thus wakes up once per round, and not once per response.
func (l *eventLoop) runRound() {
	events := l.events[:pollEvents(l.fd, l.events[:])]
	l.mu.Lock()
	for _, e := range events {
		if e.Fd != wakeSlot && l.conns[e.Fd] != nil { // it is nil if the connection has been closed since the event
			l.noteEvent(l.conns[e.Fd], e.Events)
		}
	}
	l.mu.Unlock()

	l.batch, l.unread = l.unread, l.batch[:0]
	for _, c := range l.batch {
		l.read(c)
	}
	l.handleInputs()
	l.resumeParked()
	l.sendOutputs()

	if l.mustUnpark.Swap(false) {
		l.unparkAll()
	}
	if len(events) == len(l.events) || len(l.unread) > 0 {
		l.wake()
	}
}

// noteEvent schedules a read of the connection, or notifies its owner.
func (l *eventLoop) noteEvent(c *Conn, events uint32) {
	if events&unix.EPOLLRDHUP != 0 {
		c.sock.hungUp.Store(true)
	}
	if c.sock.takeOwnership() {
		l.unread = append(l.unread, c)
	}
}

// read reads once, and adds the input to l.inputs.
func (l *eventLoop) read(c *Conn) {
	if len(l.readBuf)-l.readBytes < largeReadSize {
		l.handleInputs()
	}

	buf := l.readBuf[l.readBytes:][:largeReadSize]
	had := copy(buf, c.partialRequest)
	n, err := c.sock.tryRead(buf[had:])
	switch {
	case err == unix.EAGAIN:
		l.release(c)
		return
	case n <= 0:
		c.close(io.EOF)
		return
	case had+n == len(buf):
		c.sock.notify()
	}

	l.inputs = append(l.inputs, Input{c, slices.Clip(buf[:had+n])})
	l.readBytes += had + n
}

// handleInputs handles the inputs that have been read.
func (l *eventLoop) handleInputs() {
	if p, ok := l.worker.handler.(Prefetcher); ok && len(l.inputs) >= minPrefetchedInputs {
		p.Prefetch(l.inputs)
	}

	for _, in := range l.inputs {
		in.Conn.noteInput()
		l.worker.Conn = in.Conn
		if !l.handle(l.worker, in.Data) {
			l.worker = l.listener.NewWorker(nil)
		}
	}

	clear(l.inputs)
	l.inputs = l.inputs[:0]
	l.readBytes = 0
}

// handle handles the requests of in that need not wait. It reports whether the caller still has the Worker.
func (l *eventLoop) handle(w *Worker, in []byte) (isIdle bool) {
	c := w.Conn
	w.Inbox.isAwaited = false
	since := c.awaitedSince.Swap(0)
	rest, err := w.handler.HandleInput(in)

	mayExceedBuffer := err == nil && len(rest) > 0 && len(in) == largeReadSize
	if err == ErrWouldBlock || mayExceedBuffer {
		c.keepPartialRequest(nil)
		if w.Inbox.isAwaited {
			l.park(w, rest)
		} else {
			l.startGoroutine(w, rest)
		}
		return false
	}

	if err != nil {
		_, _ = write(c.sock.fd, w.Out) // as much as the socket takes
		w.release()
		l.listener.wg.Go(func() { c.close(err) })
		return false
	}

	c.keepPartialRequest(rest)
	c.noteProgress(since, in, rest)
	l.addOutput(c, w.Out)
	w.Out = w.Out[:0]
	return true
}

// startGoroutine passes a Worker, its connection and a copy of the unhandled input to a new goroutine.
func (l *eventLoop) startGoroutine(w *Worker, rest []byte) {
	in := slices.Clone(rest)
	l.listener.wg.Go(func() { w.Conn.run(w, in) })
}

// park sets a connection aside until the Worker's Inbox is complete. This costs a fraction of a goroutine with a timer.
func (l *eventLoop) park(w *Worker, rest []byte) {
	w.parkedInput = append(w.parkedInput[:0], rest...)
	w.Conn.sock.parked = w
	l.numParked.Add(1)
	w.Inbox.setParked(w.Conn)
}

// unpark returns the Worker with which a connection was parked, or nil if it is not parked.
func (l *eventLoop) unpark(c *Conn) *Worker {
	w := c.sock.parked
	if w != nil {
		w.Inbox.setParked(nil)
		c.sock.parked = nil
		l.numParked.Add(-1)
	}
	return w
}

// resume makes the loop continue with a parked connection. Any goroutine may call it.
func (c *Conn) resume() {
	l := c.sock.loop
	l.mu.Lock()
	l.resumable = append(l.resumable, c)
	isFirst := len(l.resumable) == 1
	l.mu.Unlock()

	if isFirst {
		l.wake()
	}
}

func (l *eventLoop) resumeParked() {
	clear(l.batch)
	l.mu.Lock()
	l.batch, l.resumable = l.resumable, l.batch[:0]
	l.mu.Unlock()

	for _, c := range l.batch {
		if w := l.unpark(c); w != nil && l.handle(w, w.parkedInput) {
			w.release()
		}
	}
	clear(l.batch)
}

func (l *eventLoop) unparkAll() {
	for _, c := range l.openConns() {
		if w := l.unpark(c); w != nil {
			l.startGoroutine(w, w.parkedInput)
		}
	}
}

func (l *eventLoop) openConns() []*Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.conns), func(c *Conn) bool { return c == nil })
}

// addOutput sends responses by the end of the round, and then releases the connection. It does not keep data.
func (l *eventLoop) addOutput(c *Conn, data []byte) {
	if len(data) >= maxDeferredBytes {
		l.send(c, data)
		return
	}

	l.outputBuf = append(l.outputBuf, data...)
	l.outputs = append(l.outputs, output{c, l.outputBuf[len(l.outputBuf)-len(data):]})
	if len(l.outputBuf) >= FlushThreshold {
		l.sendOutputs()
	}
}

func (l *eventLoop) sendOutputs() {
	for _, o := range l.outputs {
		l.send(o.conn, o.data)
	}
	clear(l.outputs)
	l.outputs = l.outputs[:0]
	l.outputBuf = l.outputBuf[:0]
}

// send writes responses and releases the connection. A goroutine sends the part that the socket does not take.
func (l *eventLoop) send(c *Conn, data []byte) {
	sent, err := write(c.sock.fd, data)
	switch {
	case err != nil && err != unix.EAGAIN:
		c.close(err)
	case sent == len(data):
		l.release(c)
	default:
		w := l.listener.NewWorker(c)
		w.Out = append(w.Out, data[sent:]...)
		rest := c.partialRequest
		c.keepPartialRequest(nil)
		l.startGoroutine(w, rest)
	}
}

// release gives up a connection until its next event, unless one has occurred already.
func (l *eventLoop) release(c *Conn) {
	if !c.sock.release() {
		l.unread = append(l.unread, c)
	}
}
