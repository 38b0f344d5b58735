package daemon

import (
	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
)

// Foreground counts application requests in all namespaces since the node started. It excludes
// scans, restores and the node's own cleanup. Backup, restore and scan poll it to throttle
// themselves.
type Foreground struct {
	Node     string `json:"node"`
	Requests uint64 `json:"requests"`
	// Reads are the sampled reads, from their arrival to their reply.
	Reads Timed `json:"reads"`
	// Writes are the writes that this node mastered, from their start to their last
	// acknowledgement.
	Writes Timed `json:"writes"`
}

// Timed is a count of requests and their total duration.
type Timed struct {
	Count uint64 `json:"count"`
	SumNS int64  `json:"sum_ns"`
}

func (l namespaceList) foregroundStats(id cluster.NodeID) Foreground {
	f := Foreground{Node: id.String()}
	for _, ns := range l {
		f.Requests += ns.Stats.FastReads.Load()
		ns.EachShardStats(func(st txn.Stats) {
			f.Requests += st.Reads + st.Writes - st.BackgroundWrites
			f.Writes.Count += st.FinishedWrites
			f.Writes.SumNS += int64(st.WriteTime)
		})
		reads := ns.Stats.Reads
		h := reads.Histogram()
		f.Reads.SumNS += int64(h.Sum)
		for _, count := range h.Counts {
			f.Reads.Count += count
		}
	}
	return f
}
