package testbed

import (
	"context"
	"time"

	"headroom/loadgen/host"
	"headroom/node/status"
)

const (
	// statusTimeout limits one status request. A paused node accepts connections but never responds.
	statusTimeout = time.Second
)

// Status is the state of a node. For a Valkey or Redis node, the testbed fills in the fields that it needs.
type Status struct {
	status.Status

	JSON []byte `json:"-"` // the document as received
	// shards is the state of a Valkey or Redis node, and nil for a Headroom node.
	shards *shardStatus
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
		partitions += int64(ns.Migrations.PartitionsLeft)
		bytes += ns.Migrations.BytesLeft
		unavailable += int64(ns.Unavailable)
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

func parseStatus(text []byte) (*Status, error) {
	s, err := status.Parse(text)
	if err != nil {
		return nil, err
	}
	return &Status{Status: *s, JSON: text}, nil
}
