package member

import (
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// sampleRequest attaches stage timestamps to a request if the client asked for its latency breakdown
// (wire.FlagStages), or if the request is sampled for the node's own latency statistics.
func (rs *responder) sampleRequest(c framing.Conn, s *Session, q *txn.Request, h wire.Header) {
	clientWantsStages := h.Flags&wire.FlagStages != 0
	sampledByNode := s.sampler.Next() && !q.Forwarded
	if !clientWantsStages && !sampledByNode {
		return
	}
	if sampledByNode && int(q.Namespace) < len(rs.namespaces) {
		rs.namespaces[q.Namespace].Stats.HotKeys.Add(&q.Digest)
	}
	stages := rs.newStageTimes(c)
	stages.NodeSampledOnly = !clientWantsStages
	stages.CountsInStats = sampledByNode
	stages.Namespace = q.Namespace
	stages.Write = q.Kind != wire.KindGet && q.Kind != wire.KindGetHeader
	q.From.StageTimes = stages
}

// recordLatency records the latency of a request that is being served, if it was sampled for the node's own latency
// statistics.
func (rs *responder) recordLatency(stages *txn.StageTimes, st wire.Status) {
	succeeded := st.HasValue() || st == wire.StatusUnchanged || st == wire.StatusNotFound
	if stages.CountsInStats && succeeded {
		rs.namespaces[stages.Namespace].Stats.RecordLatency(stages.Arrived, stages.Write)
	}
}

// newStageTimes allocates the stage timestamps of the request that is being received. Only sampled requests
// pay for this allocation.
func (rs *responder) newStageTimes(c framing.Conn) *txn.StageTimes {
	now := rs.host.Now()
	return &txn.StageTimes{Arrived: now.Add(-c.FrameAge()), Started: now}
}

// stageTimesIfRequested returns stage timestamps for a batch or scan whose client wants its stages, and nil
// otherwise.
func (rs *responder) stageTimesIfRequested(c framing.Conn, h wire.Header) *txn.StageTimes {
	if h.Flags&wire.FlagStages == 0 {
		return nil
	}
	return rs.newStageTimes(c)
}

// itemStageTimes returns stage timestamps for one item of a batch, or nil if the batch is not sampled.
func (rs *responder) itemStageTimes(batch *txn.StageTimes) *txn.StageTimes {
	if batch == nil {
		return nil
	}
	return &txn.StageTimes{Arrived: batch.Arrived, Started: rs.host.Now()}
}

// messageWithStageTimes is a Message with the stages of a sampled request before it.
type messageWithStageTimes struct {
	stages  wire.Stages
	payload framing.Message
}

func (m *messageWithStageTimes) Append(b []byte) []byte { return m.payload.Append(m.stages.Append(b)) }

// prependStages prepends a request's stages to its response. If stages is nil, the response is unchanged.
func (rs *responder) prependStages(h wire.Header, stages *txn.StageTimes, rest framing.Message) (wire.Header, framing.Message) {
	if stages == nil {
		return h, rest
	}
	h.Flags |= wire.FlagStages
	return h, &messageWithStageTimes{stages.Stages(rs.host.Now()), rest}
}
