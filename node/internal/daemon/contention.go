package daemon

import (
	"encoding/json"
	"net/http"
	"time"

	"headroom/node/contention"
	"headroom/node/internal/protocol/txn"
	"headroom/node/timer"
)

// maxMeasureDuration keeps a measurement of serial sections within the HTTP server's write timeout.
const maxMeasureDuration = 25 * time.Second

// serveSerialSections measures the node's serial sections. Only builds with the tag "scaling" serve it.
func (l namespaceList) serveSerialSections(w http.ResponseWriter, r *http.Request) {
	d, err := time.ParseDuration(r.FormValue("for"))
	if err != nil || d < 0 || d > maxMeasureDuration {
		http.Error(w, "the parameter \"for\" must be a duration of at most "+maxMeasureDuration.String(), http.StatusBadRequest)
		return
	}
	var before, after contention.Work
	s, err := contention.Measure(func() {
		before = l.operationCount()
		timer.Sleep(r.Context(), d)
		after = l.operationCount()
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	s.Work = contention.Work{Requests: after.Requests - before.Requests, Migrated: after.Migrated - before.Migrated}
	_ = json.NewEncoder(w).Encode(s) // fails when the client has gone
}

// operationCount counts the operations since the node started.
func (l namespaceList) operationCount() (w contention.Work) {
	for _, ns := range l {
		w.Requests += ns.Stats.FastReads.Load()
		ns.EachShardStats(func(s txn.Stats) { w.Requests += s.Reads + s.Writes })
		w.Migrated += ns.MigrationProgress().RecordsSent
	}
	return w
}
