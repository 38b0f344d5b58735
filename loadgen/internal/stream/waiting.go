package stream

import "headroom/loadgen/target"

// sendWaiting sends queued requests while their server's pipelines have capacity. It fails the requests whose deadline
// has passed, and all requests once the lane is closed. See target.Pool.Queues.
func (l *routerLane) sendWaiting() {
	var failed []target.Result
	l.mu.Lock()
	for addr, queue := range l.waiting {
		for ; len(queue) > 0; queue = queue[1:] {
			t := queue[0]
			to := l.routeLocked(l.router.Slots.Load(), t.op.Kind, t.op.Key) // the slot may have moved
			if l.isAliveLocked(t) && !l.hasCapacityLocked(to) {
				break
			}

			err := target.ErrClosed
			if !l.closed {
				err = l.sendNewLocked(t, to)
			}
			if err != nil {
				failed = append(failed, target.Result{Token: t.userToken, Outcome: target.Failed, Err: err})
				l.freeLocked(t)
				l.inFlight--
			}
		}
		l.waiting[addr] = queue
		if len(queue) == 0 {
			delete(l.waiting, addr)
		}
	}
	l.mu.Unlock()

	for i := range failed {
		l.onComplete(&failed[i])
	}
}
