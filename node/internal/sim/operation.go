package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// opKind is the kind of an operation.
type opKind uint8

const (
	opGet    opKind = iota // reads all bins; also used for the items of a batch or a scan
	opHeader               // reads only the generation and expiry
	opPut                  // replaces the record; also used for the items of a batch
	opDelete
	opTouch       // sets a new time to live
	opAdd         // operate: adds to a counter, appends to a log, and reads both
	opMasterCrash // not a request: a master has crashed, and may have lost writes that it had not replicated
)

var opKindNames = [...]string{"get", "header", "put", "delete", "touch", "add", "crash of the master"}

// opOutcome is the result of an operation as the client sees it.
type opOutcome uint8

const (
	outcomeInDoubt  opOutcome = iota // the operation may have taken effect, or may still do so
	outcomeDone                      // the operation took effect, or read the record
	outcomeNotFound                  // there was no record
	outcomeMismatch                  // the generation check failed
	outcomeNoEffect                  // the operation certainly had no effect
)

var outcomeNames = [...]string{"in doubt", "done", "not found", "generation mismatch", "no effect"}

// operation is one operation on one key, as its client observed it. At the end of a run,
// model_test.go checks that the operations on each key are consistent.
type operation struct {
	id              uint64
	kind            opKind
	checkGen        bool   // the write is conditional on expectedGen
	expectedGen     uint16 // the expected generation; zero means that the record must not exist
	ttl             uint32 // as in wire.Request
	delta           int64  // the increment of an add
	start, end      cluster.Instant
	inDoubtAttempts int  // how many unacknowledged attempts may have taken effect
	neverRetried    bool // the namespace has strong consistency, so an in-doubt attempt is never retried
	ignoresClock    bool // a record may outlive its TTL, but never returns, as with strong consistency
	outcome         opOutcome
	observed        observation
	mayBeLost       bool // a master crash under "commit: master" may have lost the acknowledged write
}

// observation is the state of the record that an operation read or produced. A get observes all fields. An add
// observes the counter and the log. The other operations observe the generation and the expiry.
type observation struct {
	putID   uint64 // the ID of the put that created the record, or zero if an add did
	counter int64
	log     string
	gen     uint16
	expiry  uint32
}

// String describes the operation for failure messages.
func (o *operation) String() string {
	s := fmt.Sprintf("%s %d [%v, %v] %s",
		opKindNames[o.kind], o.id, time.Duration(o.start), time.Duration(o.end), outcomeNames[o.outcome])
	if o.checkGen {
		s += fmt.Sprintf(" if generation %d", o.expectedGen)
	}
	if o.inDoubtAttempts > 0 {
		s += fmt.Sprintf(" with %d in-doubt attempts", o.inDoubtAttempts)
	}
	return s + fmt.Sprintf(" %+v", o.observed)
}

var opFrameKinds = [...]wire.Kind{
	wire.KindGet, wire.KindGetHeader, wire.KindPut, wire.KindDelete, wire.KindTouch, wire.KindOperate,
}

// newOperation adds an operation that starts at the current time to the history of k.
func (d *DataPlane) newOperation(k *testKey, v opKind) *operation {
	d.lastOpID++
	a := &operation{id: d.lastOpID, kind: v, start: d.World.now, end: cluster.Never, ttl: wire.TTLNever, neverRetried: d.isStrong(k)}
	a.ignoresClock = a.neverRetried || d.converts
	k.operations = append(k.operations, a)
	return a
}

// body returns the request body of the operation, or nil if it has none.
func (o *operation) body(pad int) []byte {
	switch o.kind {
	case opPut:
		return encodeBody(o.id, pad)
	case opAdd:
		b, err := wire.AppendOps(nil, "", record.Value{}, []record.Op{
			{Kind: record.OpAdd, Bin: "n", Value: record.Int(o.delta)},
			{Kind: record.OpAppend, Bin: "log", Value: record.String(o.logEntry())},
			{Kind: record.OpRead, Bin: "n"}, {Kind: record.OpRead, Bin: "log"}})
		if err != nil {
			panic("sim: invariant: four operations are valid: " + err.Error())
		}
		return b
	}
	return nil
}

// logEntry returns the string that an add appends to the log.
func (o *operation) logEntry() string { return strconv.FormatUint(o.id, 36) + "," }

// Execute submits an operation, and calls done when its outcome is known.
func (c *Client) Execute(k *testKey, a *operation, done func()) {
	kind := opFrameKinds[a.kind]
	nature := route.OpTraits{Kind: kind, CheckGen: a.checkGen || a.neverRetried, Strong: c.d.isStrong(k)}
	c.submit(&call{
		Op:        route.NewOp(nature, a.start.Add(opTimeout)),
		kind:      kind,
		key:       k,
		operation: a,
		body:      a.body(c.randomPadding()),
		start:     a.start,
		done:      done,
	})
}

// recordOutcome records how an operation ended, and reports whether it failed.
func (d *DataPlane) recordOutcome(a *operation, st wire.Status, r *wire.Reply) (failed bool) {
	a.end = d.World.now
	d.Stats.MaxLatency = max(d.Stats.MaxLatency, a.end.Sub(a.start))
	d.World.addToTrace("act", a.id, uint64(a.kind), uint64(st))
	d.Stats.ByKind[a.kind]++
	switch {
	case st == wire.StatusOK:
		a.outcome, a.observed = outcomeDone, a.observe(r)
	case st == wire.StatusNotFound:
		a.outcome = outcomeNotFound
		d.Stats.NotFound++
	case st == wire.StatusGeneration:
		a.outcome = outcomeMismatch
	case st == wire.StatusInDoubt:
		d.Stats.InDoubt++
		d.World.logf("%v is in doubt", a)
		// An in-doubt outcome counts as a failure only if the client was allowed to retry the operation.
		return !a.checkGen && a.kind != opAdd && !a.neverRetried
	case st == wire.StatusStopWrites:
		a.outcome = outcomeNoEffect
		d.Stats.StopWritesRejections++
		return false
	case isRetryableOrTimeout(st):
		a.outcome = outcomeNoEffect
		d.Stats.Rejected++
		d.World.logf("%v failed: %v", a, st)
		return true
	default:
		d.World.fail("%s returned the unexpected status %v", opKindNames[a.kind], st)
	}
	if a.kind == opGet || a.kind == opHeader {
		d.Stats.Reads++
	} else if a.outcome == outcomeDone {
		d.Stats.Acked++
	}
	return false
}

// observe extracts the observation from a reply.
func (o *operation) observe(r *wire.Reply) observation {
	s := observation{gen: r.Generation, expiry: r.Expiry}
	switch o.kind {
	case opGet:
		s.addBins(record.Bins(r.Bins))
	case opAdd:
		bins, _ := wire.ParseResults(r.Bins)
		for _, b := range bins {
			s.addBin(b)
		}
	}
	return s
}

func (o *observation) addBins(bins record.Bins) {
	for b := range bins.All() {
		o.addBin(b)
	}
}

func (o *observation) addBin(b record.Bin) {
	switch b.Name {
	case "v":
		id, _ := b.Value.Int()
		o.putID = uint64(id)
	case "n":
		o.counter, _ = b.Value.Int()
	case "log":
		v, _ := b.Value.Str()
		o.log = strings.Clone(v)
	}
}
