package ring

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"headroom/node/linux"
)

const (
	// StreamDepth is how many reads of a Stream may be under way.
	StreamDepth = 128
	// streamBuffer is the size of the buffer that a stream has for each read.
	// Longer reads get new memory.
	streamBuffer = 16 << 10
	// streamEntries is enough for all reads at once and for the bell.
	streamEntries = 2 * StreamDepth
	// collectMost is how many answers one Wait handles. The next Wait first submits
	// the reads that the owner has begun meanwhile, and then handles further
	// answers. Devices of virtual machines often give all answers at once. They
	// would stand still if the owner handled all answers before it submitted new
	// reads. With 32 reads under way and records of 100 bytes, the stream then did
	// 0.66 of fio's reads; with collectMost it does 0.87.
	collectMost = 2
	bellSlot    = StreamDepth
	page        = 4096
	// waitMost is how often a stream that waits looks whether the ring was abandoned.
	waitMost = 100 * time.Millisecond
	// A thread that waits keeps a processor of the Go scheduler from others. After
	// a wait longer than slowWait, the next slowReads reads do not wait in a
	// thread.
	slowWait  = 2 * time.Millisecond
	slowReads = 256
)

// Stream is an io_uring for the reads of one goroutine, its owner. Many reads are
// under way, and several are submitted with one call. With 32 under way, a read
// costs two thirds of the processor time that it costs 32 callers of Ring.Read
// (BenchmarkStream). Registered buffers, fewer interrupts and deferred answers, which
// io_uring offers, gained nothing: 4 µs a read, each within a tenth.
//
// Only the owner may call its methods, but for Ring.
type Stream struct {
	queues
	limits  *limits
	ring    *Ring
	slots   [StreamDepth]slot
	free    []uint32    // numbers of slots that are not in use
	memory  []byte      // streamBuffer for each slot; nil before the first Begin
	under   int         // reads under way
	pending uint32      // entries that are not submitted yet
	tries   int         // how often in a row the kernel had no room
	inside  atomic.Bool // the owner is in Wait, and Ring has not been called since

	mu   sync.Mutex // guards bell
	bell int        // eventfd that wakes the owner, -1: none
}

// Stream returns a stream for reads of the ring's file; nil if the system gives none.
func (r *Ring) Stream() *Stream {
	s := &Stream{ring: r, bell: -1, limits: &limits{time: unix.NsecToTimespec(int64(waitMost))}}
	s.limits.until = uint64(uintptr(unsafe.Pointer(&s.limits.time)))
	if err := s.open(streamEntries, r.target); err != nil {
		return nil
	}
	if err := s.equip(); err != nil {
		_ = s.release()
		return nil
	}
	r.mu.Lock()
	r.streams = append(slices.Clone(r.streams), s)
	r.mu.Unlock()
	return s
}

// equip makes the slots and the bell of a stream.
func (s *Stream) equip() (err error) {
	s.bell, err = linux.Eventfd()
	if err != nil {
		return err
	}
	for i := range s.slots {
		s.slots[i].init()
		s.free = append(s.free, uint32(i))
	}
	s.hang()
	return nil
}

// hang asks the kernel to answer whenever the bell rings.
func (s *Stream) hang() {
	s.sq.push(opPoll, nil, int64(s.bell), bellSlot)
	s.pending++
}

// Quick reports whether the last reads were so quick that a thread may wait for the
// device. If not, Ring.Read is better.
func (s *Stream) Quick() bool { return s.ring.quick() }

// Room is how many reads may be begun.
func (s *Stream) Room() int { return len(s.free) }

// Busy reports whether a read is under way.
func (s *Stream) Busy() bool { return s.under > 0 }

// Ready reports whether the next Wait has a completion to handle without waiting.
func (s *Stream) Ready() bool { return s.cq.any() }

// Begin begins a read of n bytes from off on, and returns its number, below
// StreamDepth. It reports false if there is no room, or the ring was abandoned.
func (s *Stream) Begin(n int, off int64) (number int, ok bool) {
	if len(s.free) == 0 {
		return 0, false
	}
	if n > streamBuffer {
		return s.BeginInto(Aligned(n), off)
	}
	if s.memory == nil {
		s.memory = Aligned(StreamDepth * streamBuffer)
	}
	return s.BeginInto(s.memory[s.free[len(s.free)-1]*streamBuffer:][:n], off)
}

// BeginInto is Begin into memory of the caller. The caller must not use that memory
// until the read has ended, and never again if it ended with ErrAbandoned.
func (s *Stream) BeginInto(p []byte, off int64) (number int, ok bool) {
	if len(s.free) == 0 {
		return 0, false
	}
	i := s.free[len(s.free)-1]
	l := &s.slots[i]
	if !s.ring.begin(l, p) {
		return 0, false
	}
	s.free = s.free[:len(s.free)-1]
	s.under++
	s.sq.push(opRead, p, off, i)
	s.pending++
	return int(i), true
}

// read is Ring.Read by a stream that has no other read.
func (s *Stream) read(p []byte, off int64) (n int, err error) {
	if _, ok := s.BeginInto(p, off); !ok {
		return 0, ErrAbandoned
	}
	for s.Busy() {
		s.Wait(nil, func(_ int, b []byte, failed error) { n, err = len(b), failed })
	}
	return n, err
}

// Aligned returns n zero bytes whose memory any device accepts.
func Aligned(n int) []byte {
	b := make([]byte, n+page)
	skip := -uintptr(unsafe.Pointer(&b[0])) % page
	return b[skip:][:n:n]
}

// Wait submits the reads that were begun. Then it waits until a read has ended,
// Ring was called, or 100 ms have passed. It does not wait if stay returns false;
// from the call of stay on, Ring has effect. nil means to wait.
//
// It calls ended for at most two reads that have ended; the next Wait handles
// further ones at once. p is valid until ended returns. After Abandon all reads end
// with ErrAbandoned.
//
// Wait waits in its thread if the device is quick and no more threads wait than there
// are lanes (see New), and else as a goroutine.
func (s *Stream) Wait(stay func() bool, ended func(number int, p []byte, err error)) {
	s.inside.Store(true)
	var errno syscall.Errno
	var taken uint32
	stays := !s.cq.any() && (stay == nil || stay())
	thread := stays && s.takeThread()
	switch {
	case thread:
		began := time.Now()
		taken, errno = enterAndWait(s.fd, s.pending, s.limits)
		s.ring.waiting.Add(-1)
		if s.under > 0 && time.Since(began) > slowWait {
			s.ring.slow.Store(slowReads)
		}
	case s.pending > 0 && s.ring.slow.Load() <= 0:
		taken, errno = enterQuickly(s.fd, s.pending)
	case s.pending > 0:
		taken, errno = enter(s.fd, s.pending)
	}
	s.entered(taken, errno, ended)
	if stays && !thread && s.pending == 0 && !s.cq.any() {
		_, _ = s.ring.do(opPollOnce, nil, int64(s.fd)) // after an error the reads fail, too
	}
	s.inside.Store(false)
	s.collect(ended)
	if s.ring.abandoned() {
		s.leave(ended)
	}
}

// takeThread reports whether Wait may wait in its thread, as one of as many as there
// are lanes.
func (s *Stream) takeThread() bool {
	if !s.Quick() {
		return false
	}
	if int(s.ring.waiting.Add(1)) <= cap(s.ring.lanes) {
		return true
	}
	s.ring.waiting.Add(-1)
	return false
}

// Ring makes Wait return, or the next Wait if none is under way. Any goroutine may
// call it.
func (s *Stream) Ring() {
	if !s.inside.CompareAndSwap(true, false) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bell >= 0 {
		one := [8]byte{1}
		// The write never blocks, and fails only when the counter reaches 2^64.
		_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(s.bell), uintptr(unsafe.Pointer(&one)), uintptr(len(one)))
	}
}

// entered handles the result of a call of the kernel. After errors that do not
// pass, the reads fail.
func (s *Stream) entered(taken uint32, errno syscall.Errno, ended func(int, []byte, error)) {
	s.pending -= taken
	switch {
	case errno == 0 || errno == unix.EINTR || errno == unix.ETIME:
		s.tries = 0
		return
	case (errno == unix.EAGAIN || errno == unix.EBUSY) && s.tries < enterTries:
		s.tries++ // the kernel has no memory, or no room for answers
		time.Sleep(time.Millisecond)
		return
	}
	s.pending = 0
	for _, i := range s.sq.takeBack() {
		s.end(i, -int32(errno), ended)
	}
}

// collect handles up to collectMost answers of the kernel.
func (s *Stream) collect(ended func(int, []byte, error)) {
	for range collectMost {
		a, ok := s.cq.pop()
		if !ok {
			return
		}
		if a.slot() == bellSlot && a.flags&more != 0 {
			continue
		}
		s.end(a.slot(), a.res, ended)
	}
}

func (s *Stream) end(i uint32, res int32, ended func(int, []byte, error)) {
	if i == bellSlot {
		s.hang()
		return
	}
	l := &s.slots[i]
	if b := l.began.Load(); b <= 0 || !l.began.CompareAndSwap(b, 0) {
		return // leave has ended this read
	}
	n, err := outcome(res)
	s.under--
	ended(int(i), l.buf[:n], err)
	l.buf = nil
	s.free = append(s.free, i)
}

// leave ends all reads, as the ring is abandoned. Their slots are not used again.
func (s *Stream) leave(ended func(int, []byte, error)) {
	for i := range s.slots {
		l := &s.slots[i]
		l.leave()
		select {
		case <-l.done:
			s.under--
			ended(i, nil, ErrAbandoned)
		default:
		}
	}
}

// Close frees the stream. No read may be under way. After Abandon it frees nothing
// and returns ErrAbandoned.
func (s *Stream) Close() error {
	r := s.ring
	r.mu.Lock()
	gone := r.abandoned()
	if !gone {
		r.streams = slices.DeleteFunc(slices.Clone(r.streams), func(o *Stream) bool { return o == s })
	}
	r.mu.Unlock()
	if gone {
		return ErrAbandoned
	}
	return s.release()
}

// release frees the queues and the bell.
func (s *Stream) release() error {
	err := errors.Join(unix.Close(s.fd), s.unmap())
	s.mu.Lock()
	if s.bell >= 0 {
		err = errors.Join(err, unix.Close(s.bell))
	}
	s.bell = -1
	s.mu.Unlock()
	return err
}
