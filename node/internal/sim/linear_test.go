package sim

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"headroom/node/cluster"
)

// linearLimit bounds the linearizability check of one key. A key has a few hundred operations, and most
// checks take microseconds.
const linearLimit = 2 * time.Minute

// quickLinearLimit is the time after which a check tries isLinearWithoutRepeats. The search is exponential in the number of
// concurrent operations, and an overload has dozens on each key.
const quickLinearLimit = 20 * time.Millisecond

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
		h := k.history()
		result := porcupine.CheckOperationsTimeout(model, h, quickLinearLimit)
		if result == porcupine.Unknown {
			if isLinearWithoutRepeats(h) {
				continue
			}
			result = porcupine.CheckOperationsTimeout(model, h, linearLimit)
		}

		switch result {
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
	return h
}

// zone is the time in which a register must hold one value: from the first end to the last start among the value's write and
// its reads.
type zone struct{ firstEnd, lastStart int64 }

// isLinearWithoutRepeats reports whether h is linearizable if each value is written exactly once. That is so unless a read ends
// before its write starts, or each of two values must precede the other (Gibbons and Korach, Testing Shared Memories, 1997).
func isLinearWithoutRepeats(h []porcupine.Operation) bool {
	writeStarts := map[uint64]int64{0: -1}
	zones := map[uint64]zone{0: {-1, -1}}
	for _, op := range h {
		in := op.Input.(registerOp)
		if !in.read {
			if _, isRepeat := writeStarts[in.id]; isRepeat && in.may {
				continue
			} else if isRepeat {
				return false // a delete
			}
			writeStarts[in.id] = op.Call
		}

		z, ok := zones[in.id]
		if !ok {
			z = zone{op.Return, op.Call}
		}
		zones[in.id] = zone{min(z.firstEnd, op.Return), max(z.lastStart, op.Call)}
	}

	for id, a := range zones {
		if start, ok := writeStarts[id]; !ok || a.firstEnd < start {
			return false
		}
		for other, b := range zones {
			if other != id && a.firstEnd < b.lastStart && b.firstEnd < a.lastStart {
				return false
			}
		}
	}
	return true
}

// drawHistory returns a key with a few random operations, and its history without any shortcut.
func drawHistory(r *rand.Rand) (k *testKey, full []porcupine.Operation) {
	k = &testKey{}
	add := func(in registerOp, start, end cluster.Instant) {
		full = append(full, porcupine.Operation{ClientId: len(full), Input: in, Call: int64(start), Return: int64(end)})
	}

	for id := range 1 + r.Uint64N(4) {
		start := cluster.Instant(r.IntN(14))
		w := &write{id: id + 1, start: start, end: start + cluster.Instant(r.IntN(6)), acked: r.IntN(3) > 0,
			removesRecord: r.IntN(5) == 0, sendCount: 1 + r.IntN(2)}
		k.writes = append(k.writes, w)

		in, end := registerOp{id: w.id}, cluster.Never
		if w.removesRecord {
			in.id = 0
		}
		if w.acked {
			end = w.end
		}
		for attempt := range w.sendCount {
			in.may = attempt > 0 || !w.acked
			add(in, start, end)
		}
	}

	for range r.IntN(5) {
		start := cluster.Instant(r.IntN(18))
		read := completedRead{start: start, end: start + cluster.Instant(r.IntN(5)), id: r.Uint64N(uint64(len(k.writes) + 1))}
		k.reads = append(k.reads, read)
		add(registerOp{read: true, id: read.id}, read.start, read.end)
	}
	return k, full
}

func TestTheShortcutsOfTheLinearizabilityCheckKeepItsVerdict(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 143))
	model := register.ToModel()
	illegal, acceptedByZones := 0, 0
	for range 3000 {
		k, full := drawHistory(r)
		want := porcupine.CheckOperations(model, full)
		if got := porcupine.CheckOperations(model, k.history()); got != want {
			t.Fatalf("the shortened history of %v is linearizable: %v, want %v", full, got, want)
		}

		switch isAccepted := isLinearWithoutRepeats(k.history()); {
		case isAccepted && !want:
			t.Fatalf("isLinearWithoutRepeats accepts %v", full)
		case isAccepted:
			acceptedByZones++
		case !want:
			illegal++
		}
	}
	if illegal < 500 || acceptedByZones < 500 {
		t.Errorf("proves nothing: %d histories are illegal, and the zones accept %d", illegal, acceptedByZones)
	}
}

// maxRepeats bounds how many attempts of one write the models treat as separate operations.
const maxRepeats = 3
