package txn

import (
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// A partial read is a KindGet with a wire.Selection, so it waits, counts and is confirmed like any get. Only its reply
// differs. The same holds for a get with a HeldVersion, which member/zonereads.go explains.

// TurnIntoGet makes req a get if it is an operate that only reads.
func (req *Request) TurnIntoGet() {
	if req.Kind == wire.KindOperate && !req.CheckGen && wire.HasOnlyReads(req.Body) {
		req.Kind, req.Selection, req.TTL = wire.KindGet, wire.SelectOps, wire.TTLDefault
	}
}

// ReadIndex returns the record without its body. ok is false unless that is enough to serve the read req. t may be nil.
func (req *Request) ReadIndex(t Truncations, s Store) (r Record, ok bool) {
	// NeedsBody comes first, because the sweep may remove a truncated record in between.
	isHeader := req.Kind == wire.KindGetHeader
	if (!isHeader && req.HeldVersion == 0) || (t != nil && t.NeedsBody(&req.Digest)) {
		return r, false
	}
	r.Meta, r.Found = s.Meta(&req.Digest)
	return r, isHeader || req.Holds(r.Meta.Version)
}

// Reader computes the replies to reads.
type Reader struct {
	Redis  *redis.Executor // required for wire.SelectRedis
	NowMS  int64           // the Unix time
	Strong bool            // the namespace has strong consistency
}

// Reply returns the reply to the read q, which has found a live record. Its bins may alias body or rd.Redis.
func (rd Reader) Reply(q *Request, m *record.Meta, body record.Body) wire.Reply {
	reply := wire.Reply{Generation: m.Generation, Expiry: m.Expiry}
	switch {
	case q.Kind == wire.KindGetHeader:
	case q.Holds(m.Version):
		reply.Status = wire.StatusUnchanged
	case q.Selection == wire.SelectBins:
		reply.Bins = selectBins(body.RawBins(), q.Body)
	case q.Selection == wire.SelectOps:
		_, reply.Bins, _, reply.Status = applyOperations(m, body, q.Body)
	case q.Selection == wire.SelectRedis:
		reply.Bins, reply.Status = rd.runRedis(body.RawBins(), q.Body)
	default:
		reply.Bins = body.RawBins()
	}
	return reply
}

// runRedis runs commands that only read. It leaves two cases to the gateway, and returns the whole record for them:
// replies that exceed a frame, and an expired key that the master must first delete.
func (rd Reader) runRedis(bins record.Bins, request []byte) ([]byte, wire.Status) {
	result, err := rd.Redis.Apply(request, redis.Stored{Exists: true, Bins: bins}, rd.NowMS)
	hasExpired := result.Changed
	switch {
	case err != nil, hasExpired && rd.Strong:
		return bins, wire.StatusOK
	case hasExpired:
		return nil, wire.StatusNotFound
	}
	return result.Response, wire.StatusExecuted
}

// selectBins returns the bins that the body of a wire.SelectBins names.
func selectBins(bins record.Bins, names []byte) record.Bins {
	var selected []record.Bin
	for bin := range bins.All() {
		for r := wire.NewReader(names); r.Len() > 0 && r.Err() == nil; {
			if string(r.Bytes(record.MaxBinName)) == bin.Name {
				selected = append(selected, bin)
				break
			}
		}
	}

	encoded, err := record.AppendBins(nil, selected)
	if err != nil {
		return bins
	}
	return encoded
}
