// Package health diagnoses a cluster from the responses of its nodes. It produces a table of the
// nodes and a list of findings, each with evidence and a remedy. Causes precede their effects
// (order.go). The package has no I/O and no clock.
//
// Rates and changes are computed from two rounds of responses, so the same rounds always give
// the same findings.
//
// A round is the result of polling every node once.
//
// Start reading at Diagnose, then the list of checks in findings.go.
package health

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"headroom/node/status"
)

// Response is the result of polling one node in a round.
type Response struct {
	Node              string
	Addr              string
	Rack              uint32
	At                time.Time      // when the node last responded
	Status            *status.Status // nil if it did not respond in this round
	StatusJSON        []byte         // the last status as the node has sent it
	Vitals            *status.Vitals // nil if it did not respond, or was polled over HTTP
	TooOld            error          // why its response was discarded, or nil; it wraps wire.ErrTooOld
	ClockOffset       time.Duration  // its clock minus the poller's, accurate to half of RoundTrip
	RoundTrip         time.Duration  // the round-trip time of the request for Vitals
	AnnouncedShutdown bool           // whether it announced its shutdown before it fell silent
}

// PollRound holds the results of polling all nodes once, sorted by node.
type PollRound struct {
	At        time.Time
	Responses []Response
}

// respondingNodes yields the nodes that responded in the round.
func (r *PollRound) respondingNodes() iter.Seq[*Response] {
	return func(yield func(*Response) bool) {
		for i := range r.Responses {
			if r.Responses[i].Status != nil && !yield(&r.Responses[i]) {
				return
			}
		}
	}
}

// AnyResponded reports whether at least one node responded in the round.
func (r *PollRound) AnyResponded() bool {
	return slices.ContainsFunc(r.Responses, func(resp Response) bool { return resp.Status != nil })
}

// responseOf returns a node's response in the round, or nil.
func (r *PollRound) responseOf(node string) *Response {
	for resp := range r.respondingNodes() {
		if resp.Node == node {
			return resp
		}
	}
	return nil
}

// CheckReleases returns an error if a node's response was discarded because its release is too old.
func (r *PollRound) CheckReleases() error {
	for _, resp := range r.Responses {
		if resp.TooOld != nil {
			return resp.TooOld
		}
	}
	return nil
}

// Cluster is a summary of the cluster's health, in the format headroom-cluster/1. Fields may be added but
// are never renamed.
type Cluster struct {
	Format         string    `json:"format"`
	Name           string    `json:"cluster"`
	UnixMS         int64     `json:"unix_ms"` // when the nodes were polled
	Members        int       `json:"members"` // the number of nodes in the view
	ReadsPerSec    float64   `json:"reads_per_s"`
	WritesPerSec   float64   `json:"writes_per_s"`
	PartitionsLeft uint32    `json:"partitions_left"` // partitions left to migrate in the whole cluster
	BytesLeft      uint64    `json:"bytes_left"`      // estimated bytes left to migrate in the whole cluster
	ETASeconds     *float64  `json:"eta_s"`           // estimated seconds remaining; null if unknown or nothing is left
	Nodes          []Node    `json:"nodes"`
	Findings       []Finding `json:"findings"`
	Latency        Latency   `json:"latency"`

	// Health is the most serious verdict of any node. A node that does not respond counts as unknown.
	Health status.Health `json:"health"`
}

// Node is one row of the table of nodes.
type Node struct {
	Node           string    `json:"node"`
	Addr           string    `json:"addr"`
	Rack           uint32    `json:"rack"`
	State          string    `json:"state"`    // the state in the node's own status, or quiesced, silent or stopped
	SilentSeconds  float64   `json:"silent_s"` // the time since a silent or stopped node last responded
	ReadsPerSec    float64   `json:"reads_per_s"`
	WritesPerSec   float64   `json:"writes_per_s"`
	ReadP99US      *float64  `json:"read_p99_us"`     // the highest among the namespaces; null with too few samples
	WriteP99US     *float64  `json:"write_p99_us"`    // the highest among the namespaces; null with too few samples
	UsedCores      float64   `json:"cpu_cores"`       // cores in use
	Cores          float64   `json:"cores"`           // cores available to the process
	Masters        int       `json:"masters"`         // partitions that it masters, in all namespaces
	Records        uint64    `json:"records"`         // the records on this node, including replicas, in all namespaces
	PartitionsLeft int       `json:"partitions_left"` // partitions that it has yet to migrate
	UptimeS        float64   `json:"uptime_s"`
	Devices        []Storage `json:"devices"`

	// Health is the node's own verdict, or unknown if it does not respond.
	Health status.Health `json:"health"`
}

// Storage is a device, or the memory of a namespace.
type Storage struct {
	Path      string `json:"path"`
	State     string `json:"state"` // ok, stop-writes or failed
	UsedBytes int64  `json:"used_bytes"`
	SizeBytes int64  `json:"size_bytes"` // 0: bounded by the machine's memory only
	Errors    uint64 `json:"errors"`     // corrupt records and regions
}

// Diagnose compares two rounds. If before is the zero PollRound, all rates are zero.
func Diagnose(before, now PollRound) *Cluster {
	c := &Cluster{Format: "headroom-cluster/1", UnixMS: now.At.UnixMilli(), Nodes: []Node{}, Findings: runChecks(before, now)}
	for i := range now.Responses {
		resp := &now.Responses[i]
		n := describeNode(before.responseOf(resp.Node), resp, now.At)
		if n.State == "silent" && now.isSlow(resp.Node) {
			n.State = status.StateSlow
		}
		if n.Health.IsWorseThan(c.Health) {
			c.Health = n.Health
		}
		c.ReadsPerSec += n.ReadsPerSec
		c.WritesPerSec += n.WritesPerSec
		c.Nodes = append(c.Nodes, n)
		c.Latency.add(before.responseOf(resp.Node), resp)

		s := resp.Status
		if s == nil {
			continue
		}
		c.Name = s.ClusterName
		if len(s.Members) >= c.Members { // if the views differ, the largest one stands for the cluster
			c.Members = len(s.Members)
			c.PartitionsLeft, c.BytesLeft = s.PartsLeft, s.BytesLeft
		}
		for k := range s.Namespaces {
			if m := &s.Namespaces[k].Migrations; m.PartitionsLeft > 0 {
				c.ETASeconds = maxOptional(c.ETASeconds, m.ETAS)
			}
		}
	}

	c.Health = cmp.Or(c.Health, status.Health{Verdict: status.Unknown, Reason: "no node responds"})
	return c
}

func describeNode(was, resp *Response, now time.Time) Node {
	n := Node{Node: resp.Node, Addr: resp.Addr, Rack: resp.Rack, Devices: []Storage{}}
	s := resp.Status
	if s == nil {
		n.State, n.SilentSeconds = "silent", now.Sub(resp.At).Seconds()
		n.Health = status.Health{Verdict: status.Unknown, Reason: resp.Node + " does not respond"}
		if resp.AnnouncedShutdown {
			n.State, n.Health.Reason = "stopped", resp.Node+" was stopped"
		}
		return n
	}

	n.Cores = s.Process.Cores
	n.UptimeS = s.Process.UptimeS
	n.State = s.State
	n.Health = s.Judge()
	if s.Quiesced {
		n.State = "quiesced"
	}

	for k := range s.Namespaces {
		ns := &s.Namespaces[k]
		n.Masters += ns.Masters[resp.Node]
		n.Records += ns.Records
		n.PartitionsLeft += ns.Migrations.PartitionsLeft
		n.ReadP99US = maxOptional(n.ReadP99US, ns.ReadLatency.P99US)
		n.WriteP99US = maxOptional(n.WriteP99US, ns.WriteLatency.P99US)
	}
	for _, d := range s.Devices {
		n.Devices = append(n.Devices,
			Storage{Path: d.Path, State: d.State, UsedBytes: d.UsedBytes, SizeBytes: d.SizeBytes, Errors: d.Corrupt})
	}

	if seconds := secondsBetween(was, resp); seconds > 0 {
		oldReads, oldWrites := operationCounts(was.Status)
		reads, writes := operationCounts(s)
		n.ReadsPerSec, n.WritesPerSec = ratePerSecond(oldReads, reads, seconds), ratePerSecond(oldWrites, writes, seconds)
		if was.Vitals != nil && resp.Vitals != nil {
			n.UsedCores = max(0, resp.Vitals.CPUS-was.Vitals.CPUS) / seconds
		}
	}
	return n
}

func maxOptional(a, b *float64) *float64 {
	if a == nil || (b != nil && *b > *a) {
		return b
	}
	return a
}

// secondsBetween returns the time between two responses of one process, or 0 if they cannot be
// compared.
func secondsBetween(was, resp *Response) float64 {
	if was == nil || was.Status == nil || resp.Status == nil || was.Status.Incarnation != resp.Status.Incarnation {
		return 0
	}
	return resp.At.Sub(was.At).Seconds()
}

func operationCounts(s *status.Status) (reads, writes uint64) {
	for i := range s.Namespaces {
		reads += s.Namespaces[i].Reads
		writes += s.Namespaces[i].Writes
	}
	return reads, writes
}

func ratePerSecond(was, is uint64, seconds float64) float64 {
	if is < was {
		return 0
	}
	return float64(is-was) / seconds
}
