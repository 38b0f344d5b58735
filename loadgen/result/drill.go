package result

import "cmp"

// Drill holds the readings of a run with a failover limit: the target before the warm-up, and after the run.
type Drill struct {
	Before TargetState  `json:"before"`
	After  TargetState  `json:"after"`
	EndSec float64      `json:"end_s"` // when After was read
	Sample RecordSample `json:"sample"`
	// MissingRecords is the number of records that are known to be gone, unless the usual evictions explain their loss.
	MissingRecords int64 `json:"missing_records,omitempty"`
}

// TargetState lists the servers that responded to a probe.
type TargetState struct {
	IsProxy bool          `json:"proxy,omitempty"` // the target hides its primaries
	Servers []ServerState `json:"servers,omitempty"`
	// SilentPrimaries are the addresses of the primaries that did not respond, but that the other servers have not replaced.
	SilentPrimaries []string `json:"silent_primaries,omitempty"`
}

// ServerState is the state of one server. A value that the server does not report is zero.
type ServerState struct {
	Addr      string `json:"addr"`
	ProcessID string `json:"process_id,omitempty"` // changes with every restart
	UptimeSec int64  `json:"uptime_s,omitempty"`
	IsPrimary bool   `json:"primary,omitempty"`
	Keys      int64  `json:"keys,omitempty"`
	UsedBytes int64  `json:"used_bytes,omitempty"`
	MaxBytes  int64  `json:"max_bytes,omitempty"`
	Evicted   int64  `json:"evicted,omitempty"` // the keys that the process has evicted
	// Problem is the reason why the server does not hold its share of the data, such as "has not synchronized".
	Problem string `json:"problem,omitempty"`
}

// RecordSample holds the reads of a random sample of the loaded records. A cache keeps the records that were read for
// longer, so the end of the run also reads a fresh sample. Neither includes the records that the workload has deleted,
// or that may have expired.
type RecordSample struct {
	Records int64     `json:"records"` // the number of records from which the samples were drawn
	Before  ReadCount `json:"before"`
	Again   ReadCount `json:"again"` // the records that Before found
	Fresh   ReadCount `json:"fresh"`
	// Missed counts the records that Before found and a read of the workload did not. They may have been written again, or
	// have expired, by the end. It is zero if the audit checks the workload's reads.
	Missed int64  `json:"missed,omitempty"`
	Err    string `json:"error,omitempty"` // why a sample could not be read
	// Shrinks reports that the workload's own deletes or TTLs may have reduced the data.
	Shrinks bool `json:"shrinks,omitempty"`
	// HasExpired reports that the TTL of the records ended during the run. Again and Fresh were read just before.
	HasExpired bool `json:"expired,omitempty"`
}

// ReadCount is the number of records that were read, and how many of them existed.
type ReadCount struct {
	Read  int64 `json:"read"`
	Found int64 `json:"found"`
}

// sumDrills combines the readings of two generators, which have their own records on the same servers.
func sumDrills(a, b *Drill) *Drill {
	if a == nil || b == nil {
		return nil
	}

	add := func(x, y ReadCount) ReadCount { return ReadCount{x.Read + y.Read, x.Found + y.Found} }
	sum, x, y := *a, a.Sample, b.Sample
	sum.MissingRecords += b.MissingRecords
	sum.Sample = RecordSample{x.Records + y.Records, add(x.Before, y.Before), add(x.Again, y.Again), add(x.Fresh, y.Fresh),
		x.Missed + y.Missed, cmp.Or(x.Err, y.Err), x.Shrinks || y.Shrinks, x.HasExpired || y.HasExpired}
	return &sum
}

// MissingRecords returns Drill.MissingRecords, or zero for a run that is not a drill.
func (a *Audit) MissingRecords() int64 {
	if a.Witnesses == nil || a.Witnesses.Drill == nil {
		return 0
	}
	return a.Witnesses.Drill.MissingRecords
}
