package sim

import (
	"iter"
	"time"
)

// A goroutine can be preempted after it has fetched a record and before it checks the lease and the
// mastership. To simulate that, a read can run as a coroutine that yields at this point. Later
// frames on its connection wait for it.

// processExited is the panic value that unwinds a read whose process has ended.
type processExited struct{}

// tear yields to other events if the current read was chosen to be interrupted.
func (p *process) tear() {
	yield := p.tearing
	p.tearing = nil
	if yield != nil && !yield(struct{}{}) {
		panic(processExited{})
	}
}

// runInterruptible runs f, which tear may interrupt once, and then calls done.
func (p *process) runInterruptible(stream any, f, done func()) {
	next, stop := iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if x := recover(); x != nil && x != any(processExited{}) {
				panic(x)
			}
		}()
		p.tearing = yield
		f()
		p.tearing = nil
	})
	if _, more := next(); !more {
		done()
		return
	}
	p.reads[stream] = stop
	p.n.w.After(time.Duration(p.d.rand.Int64N(int64(2*time.Millisecond))), func() {
		if !p.alive() {
			return
		}
		p.n.deliver(stream, func() {
			delete(p.reads, stream)
			next()
			done()
			p.scheduleSweep(true) // the read may have asked voters, which is repeated by the sweep
			p.n.scheduleTick()
		})
	})
}
