package server

import (
	"encoding/json"
	"net/http"
	"time"

	"headroom/node/contention"
	"headroom/node/internal/protocol/txn"
)

// maxMeasurement keeps a measurement of serial sections within the HTTP server's write timeout.
const maxMeasurement = 25 * time.Second

// serveSerial measures the node's serial sections. Only builds with the tag "scaling" serve it.
func (n *Node) serveSerial(w http.ResponseWriter, r *http.Request) {
	d, err := time.ParseDuration(r.FormValue("for"))
	if err != nil || d < 0 || d > maxMeasurement {
		http.Error(w, "the parameter \"for\" must be a duration of at most "+maxMeasurement.String(), http.StatusBadRequest)
		return
	}
	var before, after contention.Work
	s, err := contention.Measure(func() {
		before = n.work()
		pause(r.Context(), d)
		after = n.work()
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	s.Work = contention.Work{Requests: after.Requests - before.Requests, Migrated: after.Migrated - before.Migrated}
	_ = json.NewEncoder(w).Encode(s) // fails when the client has gone
}

// work counts the operations since the node started.
func (n *Node) work() (w contention.Work) {
	for _, ns := range n.namespaces {
		w.Requests += ns.Stats.FastReads.Load()
		ns.EachShard(func(s txn.Stats) { w.Requests += s.Reads + s.Writes })
		w.Migrated += ns.Progress().RecordsSent
	}
	return w
}
