package testbed

import (
	"context"
	"time"

	"headroom/loadgen/host"
)

const (
	// statusTimeout limits one status request. A paused node accepts connections but never responds.
	statusTimeout = time.Second
)

// Status holds the fields of a node's headroom-status/1 document that the testbed uses.
type Status struct {
	Format      string   `json:"format"`
	Node        string   `json:"node"`
	ViewKey     string   `json:"view_key"`
	CommittedMS int64    `json:"view_committed_unix_ms"` // 0 until the view's partition tables are in effect
	State       string   `json:"state"`
	Members     []Member `json:"members"`
	Namespaces  []struct {
		Name       string           `json:"name"`
		RF         int              `json:"rf"`
		Masters    map[string]int64 `json:"masters"`
		Copies     map[string]int64 `json:"copies"`
		Migrations struct {
			PartitionsLeft int64 `json:"partitions_left"`
			BytesLeft      int64 `json:"bytes_left"`
		} `json:"migrations"`
		Unavailable int64            `json:"unavailable_partitions"`
		StopWrites  bool             `json:"stop_writes"`
		Evicted     int64            `json:"evicted"`
		Compressing bool             `json:"compressing"`
		Conflicts   map[string]int64 `json:"conflicts"` // discarded acknowledged versions by cause, since the process started
	} `json:"namespaces"`
	Links []struct {
		State      string `json:"state"` // current, behind, cut or refused
		Why        string `json:"why"`
		Namespaces []struct {
			Waiting int64 `json:"waiting"`           // records waiting to be shipped
			Behind  int64 `json:"partitions_behind"` // partitions waiting to be compared
		} `json:"namespaces"`
	} `json:"links"`
	Devices []DeviceStatus `json:"devices"`
	Network NetworkStatus  `json:"network"`
	Process struct {
		PID        int     `json:"pid"`
		UptimeS    float64 `json:"uptime_s"`
		GOMAXPROCS int     `json:"gomaxprocs"`
		Cores      float64 `json:"cores"`
		CPUS       float64 `json:"cpu_s"`     // 0 for a release that does not report it
		RSSBytes   int64   `json:"rss_bytes"` // 0 for a release that does not report it
	} `json:"process"`

	raw []byte // the document as received
	// shards is the state of a Valkey or Redis node, and nil for a Headroom node.
	shards *shardStatus
}

// Member is a member of the view that a node reports.
type Member struct {
	Node string `json:"node"`
	Addr string `json:"addr"`
	Up   bool   `json:"up"`
}

// isUnderReplicated reports whether the cluster cannot have all replicas, even when no migration is left.
func (s *Status) isUnderReplicated() bool {
	for i := range s.Namespaces {
		if len(s.Members) < s.Namespaces[i].RF {
			return true
		}
	}
	return s.shards != nil && s.shards.degraded
}

// HasMember reports whether the node of that name is a member of the View.
func (s *Status) HasMember(name string) bool {
	for _, m := range s.Members {
		if m.Node == name {
			return true
		}
	}
	return false
}

// migrationBacklog returns the node's remaining migrations and its unavailable partitions, over all namespaces.
func (s *Status) migrationBacklog() (partitions, bytes, unavailable int64) {
	if s.shards != nil {
		return s.shards.syncingSlots, 0, s.shards.unavailableSlots
	}
	for _, ns := range s.Namespaces {
		partitions += ns.Migrations.PartitionsLeft
		bytes += ns.Migrations.BytesLeft
		unavailable += ns.Unavailable
	}
	return partitions, bytes, unavailable
}

// FetchStatus requests the status of the node at an HTTP host:port.
func FetchStatus(ctx context.Context, addr string) (*Status, error) {
	body, err := host.HTTPGet(ctx, "http://"+addr+"/status")
	if err != nil {
		return nil, err
	}
	return parseStatus(body)
}
