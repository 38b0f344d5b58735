package sim

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// recordState is one possible state of a key in the model.
type recordState struct {
	live   bool
	id     uint64
	n      int64
	log    string
	gen    uint16
	lo, hi uint32 // the range of its expiry in wall clock seconds; both zero means never
}

// maxLostWrites bounds the writes of one key that one crash of a master can lose.
const maxLostWrites = 8

// modelState is a recordState and, with commit: master, the state before each write that a crash may
// still lose.
type modelState struct {
	recordState
	before [maxLostWrites]recordState
	depth  int
}

// state returns m as the checker stores it. It is a plain recordState if possible, because the checker
// compares and stores thousands of states.
func (m modelState) state() any {
	if m.depth == 0 {
		return m.recordState
	}
	return m
}

func modelStateOf(state any) modelState {
	if c, ok := state.(recordState); ok {
		return modelState{recordState: c}
	}
	return state.(modelState)
}

// input is one operation as the model sees it.
type input struct {
	*operation
	may      bool // the operation may have had no effect
	again    int  // how many additional times it may have taken effect
	lead     int64
	from, to int64 // its start and end in wall clock milliseconds
}

// records is the model of a key under all kinds of operations. An in-doubt write, and each retry of a
// retryable one, may or may not have taken effect. The nodes' clocks differ by up to lead, so a record
// close to its expiry may be present or absent.
var records = porcupine.NondeterministicModel{
	Init: func() []any { return []any{recordState{}} },
	Step: func(state, in, _ any) []any {
		m, i := modelStateOf(state), in.(input)
		if i.kind == opMasterCrash {
			return m.truncated()
		}
		var out []any
		for _, live := range []bool{true, false} {
			if live && !m.mayLive(i) || !live && !m.mayBeDead(i) {
				continue
			}
			old := m.recordState
			if !live {
				old = recordState{}
			}
			next, ok := old.after(i)
			for more := 0; ok && more <= i.again; more++ {
				if next == old && (live || !i.ignoresClock) { // a record that has expired on one node may be live on another
					next = m.recordState
				}
				out = append(out, m.with(next, i).state())
				next, ok = next.after(i)
			}
			if i.may {
				out = append(out, state)
			}
		}
		return out
	},
}

func (m modelState) truncated() (out []any) {
	out = append(out, m.state())
	for m.depth > 0 {
		m.depth--
		m.recordState, m.before[m.depth] = m.before[m.depth], recordState{}
		out = append(out, m.state())
	}
	return out
}

// with returns the state after an operation that leaves c. A write that no crash can lose also makes all
// earlier writes permanent.
func (m modelState) with(c recordState, i input) modelState {
	if c == m.recordState {
		return m
	}
	if i.kind == opGet || i.kind == opHeader { // a read only narrows the range of the expiry
		m.recordState = c
		return m
	}
	switch {
	case !i.mayBeLost:
		m = modelState{}
	case m.depth < maxLostWrites:
		m.before[m.depth] = m.recordState
		m.depth++
	default: // a crash loses the newest writes first, so the oldest becomes permanent
		copy(m.before[:], m.before[1:])
		m.before[maxLostWrites-1] = m.recordState
	}
	m.recordState = c
	return m
}

func (s recordState) mayLive(i input) bool {
	if i.ignoresClock {
		return s.live // until its master deletes it, whenever that is
	}
	return s.live && (s.hi == 0 || i.from-i.lead < int64(s.hi)*1000)
}

func (s recordState) mayBeDead(i input) bool {
	if i.ignoresClock {
		return !s.live || s.hi != 0
	}
	return !s.live || s.hi != 0 && i.to+i.lead >= int64(s.lo)*1000
}

// after returns the state after an operation, and whether the operation's result is consistent with s.
func (s recordState) after(i input) (recordState, bool) {
	if i.checkGen && (s.live && s.gen != i.expectedGen || !s.live && i.expectedGen != 0) {
		return s, i.outcome == outcomeMismatch
	}
	if i.outcome == outcomeMismatch {
		return s, false
	}
	exact := i.outcome == outcomeDone && !i.may
	switch i.kind {
	case opGet, opHeader:
		return s.seen(i)
	case opDelete:
		if i.outcome == outcomeNotFound && !i.may {
			return s, !s.live
		}
		if !s.live {
			return s, i.may || i.inDoubtAttempts > 0
		}
		return recordState{}, !exact || i.inDoubtAttempts > 0 || i.observed.gen == s.next()
	case opTouch:
		if i.outcome == outcomeNotFound && !i.may || !s.live {
			return s, !s.live && (i.may || i.outcome == outcomeNotFound)
		}
	case opPut:
		s = recordState{live: s.live, gen: s.gen, lo: s.lo, hi: s.hi, id: i.id}
	case opAdd:
		s.n, s.log = s.n+i.delta, s.log+i.logEntry()
	}
	s.gen = s.next()
	s.live = true
	s.expire(i)
	if !exact {
		return s, true
	}
	if i.kind == opAdd && (i.observed.counter != s.n || i.observed.log != s.log) || i.observed.gen != s.gen {
		return s, false
	}
	return s.narrowed(i.observed.expiry, !i.ignoresClock)
}

// seen is like after, for a read.
func (s recordState) seen(i input) (recordState, bool) {
	if i.outcome == outcomeNotFound {
		return s, !s.live
	}
	whole := i.kind == opHeader || i.observed.putID == s.id && i.observed.counter == s.n && i.observed.log == s.log
	if !s.live || !whole || i.observed.gen != s.gen {
		return s, false
	}
	return s.narrowed(i.observed.expiry, !i.ignoresClock)
}

func (s recordState) next() uint16 {
	if s.live && s.gen != math.MaxUint16 {
		return s.gen + 1
	}
	return 1
}

// expire gives the record the time to live that the operation asked for.
func (s *recordState) expire(i input) {
	switch i.ttl {
	case wire.TTLNever:
		s.lo, s.hi = 0, 0
	case wire.TTLKeep:
	default:
		// A TTL counts from the next whole second.
		s.lo, s.hi = uint32((i.from-i.lead)/1000)+1+i.ttl, uint32((i.to+i.lead)/1000)+1+i.ttl
	}
}

// narrowed returns the state with the observed expiry, where zero means never, and whether that expiry
// is possible. If strict is false, clocks may be wrong, so only the presence of an expiry must match.
func (s recordState) narrowed(expiry uint32, strict bool) (recordState, bool) {
	if !strict {
		return s, (expiry == 0) == (s.hi == 0)
	}
	if expiry < s.lo || expiry > s.hi {
		return s, false
	}
	s.lo, s.hi = expiry, expiry
	return s, true
}

// inDoubtWindow is how long after its start an in-doubt operation may take effect.
const inDoubtWindow = 10 * time.Second

// checkOperations asserts that the operations on each key are linearizable.
func (d *DataPlane) checkOperations() error {
	model := records.ToModel()
	for _, k := range d.keys {
		switch porcupine.CheckOperationsTimeout(model, d.historyOf(k), linearLimit) {
		case porcupine.Illegal:
			d.World.fail("the operations on key %d in partition %d of %s are not linearizable:\n%s", k.index, k.pid(), namespaceName(k.namespaceIndex), k.describeOperations())
		case porcupine.Unknown:
			d.World.fail("the linearizability check of key %d in partition %d timed out after %v:\n%s", k.index, k.pid(), linearLimit, k.describeOperations())
		}
	}
	return d.World.Err
}

func (k *testKey) describeOperations() string {
	var b strings.Builder
	for _, a := range k.operations {
		fmt.Fprintf(&b, "  %v\n", a)
	}
	return b.String()
}

func (d *DataPlane) historyOf(k *testKey) []porcupine.Operation {
	h := make([]porcupine.Operation, 0, len(k.operations))
	lead := d.cfg.MaxClockSkew.Milliseconds() + 1000
	add := func(a *operation, may bool, end cluster.Instant, again int) {
		i := input{operation: a, may: may, again: again, lead: lead, from: (wallClockStart + int64(a.start)) / 1e6,
			to: (wallClockStart + int64(min(end, a.start.Add(inDoubtWindow)))) / 1e6}
		h = append(h, porcupine.Operation{ClientId: len(h), Input: i, Call: int64(a.start), Return: int64(end)})
	}
	for _, a := range k.operations {
		writes := a.kind != opGet && a.kind != opHeader && a.kind != opMasterCrash
		again := a.inDoubtAttempts
		if a.outcome == outcomeInDoubt {
			again = max(again, 1)
		}
		switch {
		case a.outcome == outcomeNoEffect || !writes && a.outcome == outcomeInDoubt:
			continue
		case a.outcome != outcomeInDoubt:
			add(a, false, a.end, 0)
		}
		once := a.checkGen || a.kind == opAdd || a.neverRetried
		if !writes || once && a.outcome != outcomeInDoubt {
			continue // it was retried only after attempts that certainly had no effect
		}
		if once {
			again = 1
		}
		end := a.end
		if a.outcome == outcomeInDoubt {
			end = math.MaxInt64
		}
		for n := min(again, maxRepeats); n > 0; n-- {
			more := 0
			if again > maxRepeats { // one model operation stands for several consecutive attempts
				more = again - 1
			}
			add(a, true, end, more)
		}
	}
	return h
}
