// Package health diagnoses a cluster from the responses of its nodes. It produces a table of the
// nodes and a list of findings, each with evidence and a remedy. Causes precede their effects
// (order.go). The package has no I/O and no clock.
//
// Rates and changes are computed from two rounds of responses, so the same rounds always give
// the same findings.
//
// Start reading at Examine, then the list of causes in findings.go.
package health

import (
	"iter"
	"time"

	"headroom/node/server"
)

// Look is what one node answered in a round.
type Look struct {
	Node   string
	Addr   string
	Rack   uint32
	At     time.Time      // when it answered, or for the last time
	Status *server.Status // nil: no answer in this round
	Vitals *server.Vitals // nil: no answer, or an older release
	Ahead  time.Duration  // its clock minus the asker's, give or take half of Trip
	Trip   time.Duration  // from question to answer
	Left   bool           // it said goodbye before it fell silent
}

// Round is what all nodes answered at one time, sorted by node.
type Round struct {
	At    time.Time
	Looks []Look
}

// answers are the looks at nodes that answered in the round.
func (r *Round) answers() iter.Seq[*Look] {
	return func(yield func(*Look) bool) {
		for i := range r.Looks {
			if r.Looks[i].Status != nil && !yield(&r.Looks[i]) {
				return
			}
		}
	}
}

// of returns the answer of a node in the round; nil if there is none.
func (r *Round) of(node string) *Look {
	for l := range r.answers() {
		if l.Node == node {
			return l
		}
	}
	return nil
}

// Cluster is the document of the console, headroom-cluster/1: fields are added,
// never renamed.
type Cluster struct {
	Format    string    `json:"format"`
	Name      string    `json:"cluster"`
	UnixMS    int64     `json:"unix_ms"`
	Members   int       `json:"members"`
	ReadsS    float64   `json:"reads_per_s"`
	WritesS   float64   `json:"writes_per_s"`
	PartsLeft uint32    `json:"partitions_left"` // to copy, of all nodes
	BytesLeft uint64    `json:"bytes_left"`
	ETAS      *float64  `json:"eta_s"` // null: nothing to copy, or unknown
	Nodes     []Node    `json:"nodes"`
	Findings  []Finding `json:"findings"`
	Latency   Latency   `json:"latency"`
}

// Node is a line of the table.
type Node struct {
	Node       string    `json:"node"`
	Addr       string    `json:"addr"`
	Rack       uint32    `json:"rack"`
	State      string    `json:"state"` // of the node's status; silent, stopped
	SilentS    float64   `json:"silent_s"`
	ReadsS     float64   `json:"reads_per_s"`
	WritesS    float64   `json:"writes_per_s"`
	ReadP99US  *float64  `json:"read_p99_us"`
	WriteP99US *float64  `json:"write_p99_us"`
	CPU        float64   `json:"cpu_cores"` // used
	Cores      float64   `json:"cores"`
	Masters    int       `json:"masters"` // partitions, of all namespaces
	Records    uint64    `json:"records"`
	PartsLeft  int       `json:"partitions_left"` // that it has to copy
	UptimeS    float64   `json:"uptime_s"`
	Devices    []Storage `json:"devices"`
}

// Storage is a device, or the memory of a namespace.
type Storage struct {
	Path      string `json:"path"`
	State     string `json:"state"`
	UsedBytes int64  `json:"used_bytes"`
	SizeBytes int64  `json:"size_bytes"` // 0: bounded by the machine's memory only
	Errors    uint64 `json:"errors"`     // damaged records and places
}

// Examine compares two rounds; before may be the zero Round, and then there are no
// rates yet.
func Examine(before, now Round) *Cluster {
	c := &Cluster{Format: "headroom-cluster/1", UnixMS: now.At.UnixMilli(), Nodes: []Node{}, Findings: examine(before, now)}
	for i := range now.Looks {
		l := &now.Looks[i]
		n := describe(before.of(l.Node), l, now.At)
		c.ReadsS += n.ReadsS
		c.WritesS += n.WritesS
		c.Nodes = append(c.Nodes, n)
		c.Latency.add(before.of(l.Node), l)
		if s := l.Status; s != nil {
			c.Name = s.ClusterName
			if len(s.Members) >= c.Members {
				c.Members, c.PartsLeft, c.BytesLeft = len(s.Members), s.PartsLeft, s.BytesLeft
			}
			for k := range s.Namespaces {
				if eta := s.Namespaces[k].Migrations.ETAS; eta != nil && s.Namespaces[k].Migrations.PartitionsLeft > 0 && (c.ETAS == nil || *eta > *c.ETAS) {
					c.ETAS = eta
				}
			}
		}
	}
	return c
}

func describe(was, l *Look, now time.Time) Node {
	n := Node{Node: l.Node, Addr: l.Addr, Rack: l.Rack, Devices: []Storage{}}
	s := l.Status
	if s == nil {
		n.State, n.SilentS = "silent", now.Sub(l.At).Seconds()
		if l.Left {
			n.State = "stopped"
		}
		return n
	}
	n.State, n.Cores, n.UptimeS = s.State, s.Process.Cores, s.Process.UptimeS
	if s.Quiesced {
		n.State = "quiesced"
	}
	for k := range s.Namespaces {
		ns := &s.Namespaces[k]
		n.Masters += ns.Masters[l.Node]
		n.Records += ns.Records
		n.PartsLeft += ns.Migrations.PartitionsLeft
		n.ReadP99US, n.WriteP99US = most(n.ReadP99US, ns.ReadLatency.P99US), most(n.WriteP99US, ns.WriteLatency.P99US)
	}
	for _, d := range s.Devices {
		n.Devices = append(n.Devices, Storage{Path: d.Path, State: d.State, UsedBytes: d.UsedBytes, SizeBytes: d.SizeBytes, Errors: d.Corrupt})
	}
	if t := spent(was, l); t > 0 {
		r0, w0 := operations(was.Status)
		r1, w1 := operations(s)
		n.ReadsS, n.WritesS = rate(r0, r1, t), rate(w0, w1, t)
		if was.Vitals != nil && l.Vitals != nil {
			n.CPU = max(0, l.Vitals.CPUS-was.Vitals.CPUS) / t
		}
	}
	return n
}

func most(a, b *float64) *float64 {
	if a == nil || b != nil && *b > *a {
		return b
	}
	return a
}

// spent returns the seconds between two answers of one process; 0 if they cannot be
// compared.
func spent(was, l *Look) float64 {
	if was == nil || was.Status == nil || l.Status == nil || was.Status.Incarnation != l.Status.Incarnation {
		return 0
	}
	return l.At.Sub(was.At).Seconds()
}

func operations(s *server.Status) (reads, writes uint64) {
	for i := range s.Namespaces {
		reads += s.Namespaces[i].Reads
		writes += s.Namespaces[i].Writes
	}
	return reads, writes
}

func rate(was, is uint64, seconds float64) float64 {
	if is < was {
		return 0
	}
	return float64(is-was) / seconds
}
