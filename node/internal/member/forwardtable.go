package member

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

const (
	// maxForwards limits a node's forwarded requests in flight. Further requests are rejected as overloaded.
	maxForwards = 16 << 10
	// forwardRings is the number of independently locked parts of a forwardTable. It must be a power of two.
	forwardRings = 16
	// minRingSlots is the initial size of a forwardRing. It must be a power of two.
	minRingSlots = 16
)

// forwardedRequest is a request that was sent to the master of its partition.
type forwardedRequest struct {
	origin   txn.RequestSource
	node     cluster.NodeID
	gate     *gate // counts the request as waiting
	sentAt   cluster.Instant
	deadline cluster.Instant
	id       uint32
	stripe   uint8
	isRead   bool
	inFlight bool // false in an empty slot of a forwardRing
	zoneRead
}

// statusIfLost returns the status for a forwarded request that will get no response.
func (f *forwardedRequest) statusIfLost() wire.Status {
	if f.isRead {
		return wire.StatusUnavailable
	}
	return wire.StatusInDoubt // the master may have applied the write
}

// forwardTable tracks a node's forwarded requests in flight. A request's ID is its sequence number in a ring times
// forwardRings, plus the index of that ring.
type forwardTable [forwardRings]forwardRing

// forwardRing keeps each request in the slot that its sequence number selects. A number whose slot is taken is skipped.
type forwardRing struct {
	mu           contention.Mutex // guards all below
	lastSequence uint32
	count        int
	nextDeadline cluster.Instant    // no request is overdue before this time
	slots        []forwardedRequest // a power of two of them, at most half in use
	_            [64]byte           // keeps the rings on different cache lines
}

func (r *forwardRing) slotLocked(id uint32) *forwardedRequest {
	return &r.slots[id/forwardRings&uint32(len(r.slots)-1)]
}

// add registers a request, and returns the ID under which to send it, or false if too many are in flight. The requests of
// a connection share a ring while it has space. A node with few connections thus uses few rings, which stay in the CPU's cache.
func (t *forwardTable) add(request *forwardedRequest) (id uint32, ok bool) {
	first := uint32(request.node) + uint32(request.stripe)
	for i := uint32(0); i < forwardRings && !ok; i++ {
		index := (first + i) % forwardRings
		id, ok = t[index].add(index, request)
	}
	return id, ok
}

func (r *forwardRing) add(index uint32, request *forwardedRequest) (id uint32, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == maxForwards/forwardRings {
		return 0, false
	}
	if 2*r.count >= len(r.slots) {
		r.growLocked()
	}

	for {
		r.lastSequence++
		id = r.lastSequence*forwardRings + index
		if slot := r.slotLocked(id); !slot.inFlight {
			*slot = *request
			slot.id, slot.inFlight = id, true
			r.count++
			r.nextDeadline = min(r.nextDeadline, slot.deadline)
			return id, true
		}
	}
}

// growLocked doubles the slots. Requests that had different slots still do.
func (r *forwardRing) growLocked() {
	old := r.slots
	r.slots = make([]forwardedRequest, max(2*len(old), minRingSlots))
	for _, request := range old {
		if request.inFlight {
			*r.slotLocked(request.id) = request
		}
	}
}

// take removes and returns a request. It returns false if the request has already completed.
func (t *forwardTable) take(id uint32) (request forwardedRequest, ok bool) {
	r := &t[id%forwardRings]
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == 0 {
		return request, false
	}

	slot := r.slotLocked(id)
	if !slot.inFlight || slot.id != id {
		return request, false
	}
	return r.takeLocked(slot), true
}

func (r *forwardRing) takeLocked(slot *forwardedRequest) forwardedRequest {
	request := *slot
	*slot = forwardedRequest{}
	r.count--
	return request
}

// takeFailed removes and returns the requests that are overdue or lost, those of each ring oldest first. isLost may be nil.
func (t *forwardTable) takeFailed(now cluster.Instant, isLost func(*forwardedRequest) bool) (failed []forwardedRequest) {
	for i := range t {
		failed = t[i].appendFailed(failed, now, isLost)
	}
	slices.SortFunc(failed, func(a, b forwardedRequest) int { return cmp.Compare(a.id, b.id) })
	return failed
}

func (r *forwardRing) appendFailed(failed []forwardedRequest, now cluster.Instant, isLost func(*forwardedRequest) bool) []forwardedRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isLost == nil && now < r.nextDeadline { // most sweeps end here, without reading the slots
		return failed
	}

	r.nextDeadline = cluster.Never
	for i := range r.slots {
		switch slot := &r.slots[i]; {
		case !slot.inFlight:
		case now >= slot.deadline, isLost != nil && isLost(slot):
			failed = append(failed, r.takeLocked(slot))
		default:
			r.nextDeadline = min(r.nextDeadline, slot.deadline)
		}
	}
	return failed
}

func (t *forwardTable) len() (count int) {
	for i := range t {
		t[i].mu.Lock()
		count += t[i].count
		t[i].mu.Unlock()
	}
	return count
}
