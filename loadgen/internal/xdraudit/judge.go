package xdraudit

import (
	"errors"
	"slices"
	"time"
)

// write is a write or, without a value, a delete.
type write struct {
	value string
	began time.Time
	ended time.Time // when it had taken effect, if at all
}

// history is what one cluster did with a record.
type history struct {
	acked    int64   // writes acknowledged
	inDoubt  int64   // writes in doubt
	last     write   // the last acknowledged one; its began is zero without any
	doubts   []write // those in doubt since
	overflow bool    // there were more: nothing can be said
}

// note takes in the end of a write.
func (h *history) note(w write, err error) {
	switch {
	case err == nil:
		h.acked++
		h.last, h.doubts, h.overflow = w, nil, false
	case errors.Is(err, ErrInDoubt):
		h.inDoubt++
		w.ended = w.ended.Add(opTimeout) // a node may carry it out after nobody waits any more
		h.doubt(w)
	case errors.Is(err, ErrNothing):
		h.doubt(w)
	}
}

// doubt notes a write that may have had an effect.
func (h *history) doubt(w write) {
	if len(h.doubts) == doubtsMax {
		h.overflow = true
		return
	}
	h.doubts = append(h.doubts, w)
}

// finding is what the audit says of a record.
type finding uint8

const (
	fine        finding = iota
	differs             // the clusters answer differently
	lost                // the answer is an older version than the last one
	resurrected         // the last operation was a delete, and there is a record
)

// slack is by how much the order of two writes may differ from that of their
// stamps: nodes on one machine share its clock, and stamps are never set back.
const slack = 20 * time.Millisecond

// judge compares what the clusters answer after quiet with what each did last. No
// version may stand that had taken effect before the other cluster's last
// acknowledged write began; of two at the same time, and of those in doubt, any may.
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
