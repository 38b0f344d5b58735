package sim

import (
	"iter"
	"time"
)

// A goroutine that reads can lose the processor after it took a record and before it
// looks at lease and route. The world goes on meanwhile. So a read here may be a
// coroutine, and what follows it on its connection waits.

// gone ends a read whose process has ended.
type gone struct{}

// tear lets the world go on for a while, if a read that is to be torn has just
// taken its record.
func (p *process) tear() {
	yield := p.tearing
	p.tearing = nil
	if yield != nil && !yield(struct{}{}) {
		panic(gone{})
	}
}

// torn runs f, which may be torn apart once, and then calls done.
func (p *process) torn(stream any, f, done func()) {
	next, stop := iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if x := recover(); x != nil && x != any(gone{}) {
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
			p.beat(true) // the read may have asked voters, which is repeated by the sweep
			p.n.plan()
		})
	})
}
