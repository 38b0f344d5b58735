package sim

import (
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// linearLimit bounds the linearizability check of one key. A key has a few hundred operations, and most
// checks take microseconds.
const linearLimit = 2 * time.Minute

// registerOp is the input of one operation in the register model.
type registerOp struct {
	read bool
	id   uint64 // the ID of the write that is read or written; zero means no record
	may  bool   // a write that may have had no effect
}

// register is the model of a key. Its state is the ID of the write that the key holds. An in-doubt
// write, and each retry of a write, may or may not have taken effect.
var register = porcupine.NondeterministicModel{
	Init: func() []any { return []any{uint64(0)} },
	Step: func(state, input, _ any) []any {
		t := input.(registerOp)
		switch {
		case t.read && state.(uint64) != t.id:
			return nil
		case t.read:
			return []any{state}
		case t.may:
			return []any{state, t.id}
		}
		return []any{t.id}
	},
}

// checkLinear asserts that the history of each key is linearizable. An in-doubt write may take effect at any later time.
func (d *DataPlane) checkLinear() error {
	model := register.ToModel()
	for _, k := range d.keys {
		switch porcupine.CheckOperationsTimeout(model, k.history(), linearLimit) {
		case porcupine.Illegal:
			d.World.fail("the history of key %d in partition %d is not linearizable: %v; %v", k.index, k.pid(), k.writes, k.reads)
		case porcupine.Unknown:
			d.World.fail("the linearizability check of key %d in partition %d timed out after %v", k.index, k.pid(), linearLimit)
		}
	}
	return d.World.Err
}

func (k *testKey) history() []porcupine.Operation {
	var h []porcupine.Operation
	add := func(t registerOp, call, ret int64) {
		h = append(h, porcupine.Operation{ClientId: len(h), Input: t, Call: call, Return: ret})
	}
	lastReadEnd := map[uint64]int64{}
	for _, r := range k.reads {
		add(registerOp{read: true, id: r.id}, int64(r.start), int64(r.end))
		lastReadEnd[r.id] = max(lastReadEnd[r.id], int64(r.end))
	}
	for _, w := range k.writes {
		t := registerOp{id: w.id}
		if w.removesRecord {
			t.id = 0
		}
		end := int64(math.MaxInt64)
		if w.acked {
			end = int64(w.end)
			add(t, int64(w.start), end)
		}
		again := w.sendCount
		if w.acked {
			again--
		}
		t.may = true

		// An optional write explains nothing after the last read of its value, and doubles the cost of the check.
		end = min(end, lastReadEnd[t.id])
		if w.id == 0 || w.notApplied || end < int64(w.start) {
			continue
		}
		for range min(again, maxRepeats) {
			add(t, int64(w.start), end)
		}
	}
	return withoutImplied(h, lastReadEnd)
}

// withoutImplied drops the operations that can take effect right before a shorter one within their own time: a read before a read
// of the same value, and a write that no read has returned before any certain write. The cost of the check is exponential in
// the number of concurrent operations, and an overload has dozens on each key.
func withoutImplied(h []porcupine.Operation, lastReadEnd map[uint64]int64) []porcupine.Operation {
	return slices.DeleteFunc(slices.Clone(h), func(outer porcupine.Operation) bool {
		o := outer.Input.(registerOp)
		_, isSeen := lastReadEnd[o.id]
		return (o.read || !isSeen) && slices.ContainsFunc(h, func(inner porcupine.Operation) bool {
			if inner.Call <= outer.Call || inner.Return > outer.Return {
				return false
			}
			i := inner.Input.(registerOp)
			return o.read && i == o || !o.read && !i.read && !i.may
		})
	})
}

// maxRepeats bounds how many attempts of one write the models treat as separate operations.
const maxRepeats = 3
