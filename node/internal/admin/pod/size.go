package pod

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/status"
)

// Size describes the pods that a StatefulSet wants.
type Size struct {
	Name         string // the name of the StatefulSet
	FirstOrdinal int
	Replicas     int
	IsReached    bool // Kubernetes has seen this size, and no surplus pod is left
}

// ReadSize returns the size of a StatefulSet. The error matches os.ErrNotExist or ErrDenied if the StatefulSet or the
// pod's permission has been deleted.
func (a API) ReadSize(ctx context.Context, namespace, name string) (Size, error) {
	var s struct {
		Metadata struct{ Generation int64 }
		Spec     struct {
			Replicas int
			Ordinals struct{ Start int }
		}
		Status struct {
			ObservedGeneration int64
			Replicas           int
		}
	}
	path := "/apis/apps/v1/namespaces/" + url.PathEscape(namespace) + "/statefulsets/" + url.PathEscape(name)
	err := a.get(ctx, request{path: path, permission: "get the StatefulSet " + name}, &s)

	isReached := s.Status.ObservedGeneration == s.Metadata.Generation && s.Status.Replicas == s.Spec.Replicas
	return Size{Name: name, FirstOrdinal: s.Spec.Ordinals.Start, Replicas: s.Spec.Replicas, IsReached: isReached}, err
}

// wants reports whether the node's pod should exist.
func (z Size) wants(id cluster.NodeID) bool {
	return id > cluster.NodeID(z.FirstOrdinal) && id <= cluster.NodeID(z.FirstOrdinal+z.Replicas)
}

// IsSurplus reports whether the node of a pod must be removed. Zero replicas stop the cluster, and remove no node.
func (z Size) IsSurplus(id cluster.NodeID) bool { return z.Replicas > 0 && !z.wants(id) }

// Changes lists the commands that make the members match a Size.
type Changes struct {
	Add, Remove []string
	// Force is set if the nodes to remove are known to be gone, hold no last replica, and have left no majority behind.
	Force bool
}

// Changes compares the size with the members in a node's status. A member that is not one of the pods always stays.
func (z Size) Changes(s *status.Status) (c Changes) {
	absent, absentSurplus := 0, 0
	for _, r := range s.MemberRecords {
		id, _ := cluster.ParseNodeID(r.Node) // the node has printed it
		isSurplus := z.IsSurplus(id) && strings.HasPrefix(r.Addr, fmt.Sprintf("%s-%d.%[1]s.", z.Name, uint64(id)-1))

		switch {
		case isSurplus && r.State != status.MemberRemoved:
			c.Remove = append(c.Remove, r.Node)
		case z.wants(id) && (r.State == status.MemberRemoved || r.State == status.MemberDraining || r.Draining):
			c.Add = append(c.Add, r.Node)
		}

		if r.State == status.MemberAbsent {
			absent++
			if isSurplus {
				absentSurplus++
			}
		}
	}

	lacksOnlySurplus := absent > 0 && absent == absentSurplus && absent == len(c.Remove)
	lacksPartitions := s.State != "serving" || slices.ContainsFunc(s.Namespaces, func(ns status.Namespace) bool { return ns.Unavailable > 0 })
	c.Force = z.IsReached && lacksOnlySurplus && s.NoMajority != "" && !lacksPartitions
	return c
}
