package xdraudit

import (
	"errors"
	"slices"
	"time"
)

// write is one write of a record. An empty value means a delete.
type write struct {
	value string
	began time.Time
	ended time.Time // the latest time at which the write can have taken effect
}

// history summarizes the writes of one record at one cluster.
type history struct {
	acked    int64   // number of acknowledged writes
	inDoubt  int64   // number of writes in doubt
	last     write   // the last acknowledged write; last.began is zero if there is none
	doubts   []write // the writes after last that may have taken effect
	overflow bool    // doubts exceeded doubtsMax, so the expected value is unknown
}

// note records a write that completed with err.
func (h *history) note(w write, err error) {
	switch {
	case err == nil:
		h.acked++
		h.last, h.doubts, h.overflow = w, nil, false
	case errors.Is(err, ErrInDoubt):
		h.inDoubt++
		w.ended = w.ended.Add(opTimeout) // a node may still apply the write after the client has timed out
		h.doubt(w)
	case errors.Is(err, ErrNothing):
		h.doubt(w)
	}
}

// doubt records a write that may have taken effect.
func (h *history) doubt(w write) {
	if len(h.doubts) == doubtsMax {
		h.overflow = true
		return
	}
	h.doubts = append(h.doubts, w)
}

// finding is the result of auditing one record.
type finding uint8

const (
	fine        finding = iota
	differs             // the clusters return different values
	lost                // the value is older than the last acknowledged write
	resurrected         // the last operation was a delete, but the record exists
)

// slack is how far apart two writes can be and still get timestamps in the opposite order. It is small
// because nodes on one machine share a clock, and timestamps never go backwards.
const slack = 20 * time.Millisecond

// judge checks the values that the quiescent clusters return against the last writes at each cluster. A write
// must not survive if it took effect before the other cluster's last acknowledged write began. Among
// concurrent writes and writes in doubt, any one may survive.
func judge(a, b *history, answers [2]string) finding {
	if answers[0] != answers[1] {
		return differs
	}
	got, last := answers[0], write{}
	if a.overflow || b.overflow {
		return fine
	}
	for _, x := range [2][2]*history{{a, b}, {b, a}} {
		for _, w := range slices.Concat(x[0].doubts, []write{x[0].last}) {
			if !w.began.IsZero() && w.value == got && !x[1].last.began.After(w.ended.Add(slack)) {
				return fine
			}
		}
		if x[0].last.ended.After(last.ended) {
			last = x[0].last
		}
	}
	switch {
	case last.began.IsZero() && got == "":
		return fine // no write is known to have had an effect
	case last.value == "" && got != "":
		return resurrected
	}
	return lost
}
