package aerospike

import (
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
	"headroom/node/wire"
)

// appendResponse appends the response to q, given the node's reply r. It adds no frame header.
func appendResponse(out []byte, q *message.Request, r *wire.Reply) []byte {
	h := message.Head{Result: resultOf(r), Timeout: q.Timeout}
	if h.Result != message.OK {
		return h.Append(out)
	}
	h.Generation, h.TTL = uint32(r.Generation), message.ExpiryFromUnix(r.Expiry)
	at := len(out)
	out = h.Append(out)
	n := 0
	switch {
	case q.IsWrite():
		out, n = appendResults(out, q, r.Bins)
	case q.Info1&message.NoBins != 0:
		return out
	default:
		out, n = appendBins(out, q, r.Bins)
	}
	message.SetOpCount(out, at, n)
	return out
}

// appendBins appends the bins that a read requests, and returns their number.
func appendBins(out []byte, q *message.Request, bins record.Bins) ([]byte, int) {
	n := 0
	if q.Ops == 0 || q.Info1&message.AllBins != 0 {
		for b := range bins.All() {
			out = appendBin(out, b.Name, b.Value)
			n++
		}
		return out, n
	}
	q.EachOp(func(op *message.Op) bool {
		v, ok := bins.Get(asString(op.Name))
		if ok || q.Info2&message.RespondToAllOps != 0 {
			out = appendBin(out, asString(op.Name), v)
			n++
		}
		return true
	})
	return out, n
}

// appendResults appends the results of a write's ops, and returns their number. If the client
// requested a response to every op, it adds a null for each op that has no result.
func appendResults(out []byte, q *message.Request, results []byte) ([]byte, int) {
	n := 0

	// next moves one bin from results to the response.
	next := func(skipNull bool) {
		b, rest, err := record.ReadBin(results)
		results = rest
		if err == nil && !(skipNull && b.Value.IsNil()) {
			out = appendBin(out, b.Name, b.Value)
			n++
		}
	}
	if q.Info2&message.RespondToAllOps == 0 || q.Info1&message.AllBins != 0 {
		for len(results) > 0 {
			next(true)
		}
		return out, n
	}
	q.EachOp(func(op *message.Op) bool {
		if op.Kind == message.OpRead && len(op.Name) > 0 {
			next(false)
		} else if len(op.Name) > 0 {
			out = appendBin(out, asString(op.Name), record.Value{})
			n++
		}
		return true
	})
	return out, n
}
