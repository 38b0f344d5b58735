package aerospike

import (
	"errors"

	"headroom/node/gateway/aerospike/message"
	"headroom/node/gateway/logins"
	"headroom/node/record"
	"headroom/node/wire"
)

// nodeRequest is a client's request, translated for the node.
type nodeRequest struct {
	kind      wire.Kind
	namespace int
	wire.Request
}

// translate converts q into a request for the node, whose body it appends to w.body. A result other
// than OK is the response to the client.
func (w *worker) translate(q *message.Request) (req nodeRequest, res message.Result) {
	req.namespace = w.gateway.namespaceIndex(q.Namespace)
	if req.namespace < 0 {
		return req, message.NoNamespace
	}
	if q.Digest == nil {
		return req, message.BadParameter
	}
	if isUnsupported(q) {
		return req, message.Unsupported
	}

	req.Namespace = uint8(req.namespace)
	req.Digest = record.Digest(q.Digest)
	req.TTL = q.TTL
	req.DeadlineMS = q.Timeout

	if !q.IsWrite() {
		req.kind = wire.KindGet
		req.TTL = 0
		if q.Info1&message.NoBins != 0 {
			req.kind = wire.KindGetHeader
		} else {
			w.selectBins(q, &req)
		}
		return req, checkReadOps(q)
	}

	if !w.Conn.May(logins.Write) {
		return req, message.RoleViolation
	}
	if len(q.Set) > record.MaxSet {
		return req, message.BadParameter
	}
	if q.Info2&message.GenerationEqual != 0 {
		if q.Generation > 0xFFFF { // no record has such a generation
			return req, message.GenerationMismatch
		}
		req.CheckGen = true
		req.Generation = uint16(q.Generation)
	}
	return req, w.translateWrite(q, &req)
}

// isUnsupported reports whether a request for one record needs a feature that the node lacks.
func isUnsupported(q *message.Request) bool {
	return q.Filter != nil || q.UsesIndex || q.UsesUDF || q.Txn || q.Obsolete
}

// selectBins limits a get to the bins that q names, if it names some.
func (w *worker) selectBins(q *message.Request, req *nodeRequest) {
	if q.Ops == 0 || q.Ops > record.MaxOps || q.Info1&message.AllBins != 0 {
		return
	}
	start := len(w.body)
	q.EachOp(func(op *message.Op) bool {
		w.body = wire.AppendBytes(w.body, op.Name)
		return true
	})
	req.Selection, req.Body = wire.SelectBins, w.body[start:]
}

// checkReadOps returns OK if all ops of q are valid reads.
func checkReadOps(q *message.Request) message.Result {
	res := message.OK
	q.EachOp(func(op *message.Op) bool {
		if op.Kind != message.OpRead {
			res = message.Unsupported
		} else if len(op.Name) > record.MaxBinName {
			res = message.BadBinName
		}
		return res == message.OK
	})
	return res
}

// translateWrite translates a request that changes a record.
func (w *worker) translateWrite(q *message.Request, req *nodeRequest) message.Result {
	var key record.Value
	if q.Key != nil {
		var ok bool
		if key, ok = keyOf(q.Key); !ok {
			return message.BadParameter
		}
	}

	isDelete := q.Info2&message.Delete != 0
	if isDelete && q.Info2&message.GenerationGreater == 0 && q.Key == nil {
		req.kind = wire.KindDelete
		return message.OK
	}

	list := opList{ops: w.ops[:0]}
	list.addConditions(q, key)
	q.EachOp(list.add)
	w.ops = list.ops

	switch {
	case list.result != message.OK:
		return list.result
	case len(list.ops) > record.MaxRequestOps:
		return message.BadParameter
	case isDelete:
		list.ops = append(list.ops, record.Op{Kind: record.OpClear})
		list.deleteIfEmpty = true
	case list.replaces && list.needsOldBins: // a replace discards the old bins
		return message.BadParameter
	case list.replaces && list.numWrites == 0 && !list.deleteIfEmpty: // a replace must set bins
		return message.BadParameter
	}

	if !list.createsRecord || list.touches { // the record must already exist
		list.ops = append(list.ops, record.Op{Kind: record.OpIfThere})
	}
	if list.deleteIfEmpty {
		list.ops = append(list.ops, record.Op{Kind: record.OpPrune})
	}

	bodyStart := len(w.body)
	var err error
	if list.isPlainPut() {
		req.kind = wire.KindPut
		w.bins = w.bins[:0]
		for _, op := range list.ops[len(list.ops)-list.numWrites:] {
			w.bins = append(w.bins, record.Bin{Name: op.Bin, Value: op.Value})
		}
		w.body, err = record.AppendBody(w.body, asString(q.Set), key, w.bins)
	} else {
		req.kind = wire.KindOperate
		w.body, err = wire.AppendOps(w.body, asString(q.Set), key, list.ops)
	}
	if err != nil {
		return resultOfError(err)
	}

	w.ops = list.ops
	req.Body = w.body[bodyStart:]
	return message.OK
}

// opList accumulates the translated ops of a write.
type opList struct {
	ops           []record.Op
	numWrites     int            // the number of ops that set a bin
	otherOps      int            // the number of other ops and conditions
	createsRecord bool           // an op creates the record if it does not exist
	replaces      bool           // the policy replaces the record
	needsOldBins  bool           // an op modifies a bin or touches the record
	touches       bool           // an op touches the record
	readsAll      bool           // an op reads all bins
	info1         byte           // the request's Info1 flags
	deleteIfEmpty bool           // the record is deleted if no bin is left
	result        message.Result // the first error
}

// addConditions translates the request's preconditions, its replace mode and its key.
func (l *opList) addConditions(q *message.Request, key record.Value) {
	l.info1 = q.Info1
	add := func(kind record.OpKind, v record.Value) { l.ops = append(l.ops, record.Op{Kind: kind, Value: v}) }

	if q.Info2&message.GenerationGreater != 0 {
		add(record.OpIfGeneration, record.Int(int64(q.Generation)))
		l.otherOps++
	}
	if !key.IsNil() {
		add(record.OpKey, key)
	}

	if q.Info2&message.Delete != 0 { // a delete ignores the policy for existing records
		return
	}
	if q.Info2&message.CreateOnly != 0 {
		add(record.OpIfAbsent, record.Value{})
		l.otherOps++
	}
	if q.Info3&(message.UpdateOnly|message.ReplaceOnly) != 0 {
		add(record.OpIfThere, record.Value{})
		l.otherOps++
	}
	if q.Info3&(message.ReplaceOnly|message.CreateOrReplace) != 0 {
		add(record.OpClear, record.Value{})
		l.replaces = true
	}
}

// isPlainPut reports whether the request can be sent as a put, because it does not depend on the
// bins that it replaces.
func (l *opList) isPlainPut() bool { return l.replaces && l.otherOps == 0 && !l.deleteIfEmpty }

// add translates one op. It reports false after an error.
func (l *opList) add(op *message.Op) bool {
	if len(op.Name) > record.MaxBinName {
		l.result = message.BadBinName
		return false
	}

	v, ok := valueOf(op.Particle, op.Value)
	out := record.Op{Bin: asString(op.Name), Value: v}
	switch op.Kind {
	case message.OpRead:
		l.addRead(out.Bin)
		return true
	case message.OpWrite:
		out.Kind = record.OpWrite
		l.numWrites++
		if v.IsNil() {
			l.deleteIfEmpty = true
		}
	case message.OpAdd:
		out.Kind = record.OpCount
	case message.OpAppend:
		out.Kind = record.OpAppend
	case message.OpPrepend:
		out.Kind = record.OpPrepend
	case message.OpTouch:
		out = record.Op{Kind: record.OpTouch}
		l.touches = true
	case message.OpDelete:
		out = record.Op{Kind: record.OpClear}
		l.deleteIfEmpty = true
	default:
		l.result = message.Unsupported
		return false
	}

	// This check follows the switch, because the value of a read or an unsupported op does not matter.
	if !ok {
		l.result = message.BadParameter
		return false
	}

	if out.Kind != record.OpWrite {
		l.otherOps++
		l.needsOldBins = l.needsOldBins || out.Kind != record.OpClear
	}
	l.createsRecord = l.createsRecord || !v.IsNil()
	l.ops = append(l.ops, out)
	return true
}

// addRead translates the read of a bin. A read without a name is for all bins if the request has the flag AllBins, and
// otherwise only for the header.
func (l *opList) addRead(bin string) {
	l.otherOps++

	isNeeded := bin != ""
	if l.info1&message.AllBins != 0 { // one read of all bins covers every other read
		isNeeded = bin == "" && !l.readsAll
	}
	if isNeeded {
		l.readsAll = l.readsAll || bin == ""
		l.ops = append(l.ops, record.Op{Kind: record.OpRead, Bin: bin})
	}
}

// resultOfError returns the result for a record that violates a limit of package record.
func resultOfError(err error) message.Result {
	switch {
	case errors.Is(err, record.ErrTooBig):
		return message.TooBig
	case errors.Is(err, record.ErrBinName):
		return message.BadBinName
	}
	return message.BadParameter
}

// resultsByStatus maps the node's statuses to the protocol's results.
var resultsByStatus = map[wire.Status]message.Result{
	wire.StatusOK:           message.OK,
	wire.StatusNotFound:     message.NotFound,
	wire.StatusUnavailable:  message.Unavailable,
	wire.StatusNotMaster:    message.Unavailable,
	wire.StatusShuttingDown: message.Unavailable,
	wire.StatusBusy:         message.Busy,
	wire.StatusInDoubt:      message.Timeout,
	wire.StatusTimeout:      message.Timeout,
	wire.StatusGeneration:   message.GenerationMismatch,
	wire.StatusTooBig:       message.TooBig,
	wire.StatusBinType:      message.BinTypeMismatch,
	wire.StatusStopWrites:   message.OutOfSpace,
	wire.StatusNamespace:    message.NoNamespace,
	wire.StatusBadRequest:   message.BadParameter,
	wire.StatusExists:       message.Exists,
	wire.StatusOtherKey:     message.KeyMismatch,
}

func resultOf(r *wire.Reply) message.Result {
	if r.Status == wire.StatusOK { // the common case needs no map lookup
		return message.OK
	}
	if q := r.Queue(); q != wire.QueueNone && q != wire.QueueRecord { // message.Busy means a hot key
		return message.Overload
	}
	if res, ok := resultsByStatus[r.Status]; ok {
		return res
	}
	return message.ServerError
}
