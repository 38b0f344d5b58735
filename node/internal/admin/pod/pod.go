// Package pod prepares a node's Kubernetes pod, in the init container of the Helm chart. It
// issues the node's certificate and derives its rack from the zone of its machine. It also compares
// the members with the size of the StatefulSet.
//
// Invariant: the output does not hold the key of the certificate authority, which the node's container never mounts.
//
// Start reading at Prepare.
package pod

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"headroom/node/cluster"
	"headroom/node/transport/certs"
)

const (
	// ZoneLabel is the well-known label with the zone of a machine.
	ZoneLabel = "topology.kubernetes.io/zone"
	// ServiceAccountDir is where Kubernetes clients expect the token and ca.crt.
	ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
)

// Config describes one pod of a StatefulSet.
type Config struct {
	Name        string // name of the pod, which ends in its ordinal
	CADir       string // directory of the certificate authority
	Credentials string // directory to create
	// ConfigPath is the path of the configuration file that all nodes share. Prepare writes a copy to the path OutputPath, with
	// this node's rack added.
	ConfigPath, OutputPath string
	// Hosts are the names in the certificate besides Name, which Redis clients verify.
	Hosts []string
	// Zones are the zones of the cluster. Zone i is rack i+1. Without zones there is no rack.
	Zones          []string
	Machine        string // the Kubernetes node that runs the pod
	APIServerAddr  string // HOST:PORT of the API server
	ServiceAccount string // directory with token and ca.crt
}

// Prepare writes the credentials and the configuration file, and returns the node's ID and rack.
// It may be repeated, as Kubernetes does when it restarts a pod's sandbox.
func Prepare(ctx context.Context, c Config) (id cluster.NodeID, rack int, err error) {
	ordinal, err := strconv.ParseUint(c.Name[strings.LastIndexByte(c.Name, '-')+1:], 10, 32)
	if err != nil {
		return 0, 0, fmt.Errorf("pod name %q: want that of a StatefulSet's pod, such as headroom-0", c.Name)
	}
	id = cluster.NodeID(ordinal + 1) // zero is not a node ID

	text, err := os.ReadFile(c.ConfigPath)
	if err != nil {
		return 0, 0, err
	}
	if len(c.Zones) > 0 {
		zone, err := c.fetchZone(ctx)
		if err != nil {
			return 0, 0, fmt.Errorf("read the zone of machine %s: %w", c.Machine, err)
		}
		rack = slices.Index(c.Zones, zone) + 1
		if rack == 0 {
			return 0, 0, fmt.Errorf("machine %s has the label %s=%q, want one of %s",
				c.Machine, ZoneLabel, zone, strings.Join(c.Zones, ", "))
		}
		text = fmt.Appendf(text, "\nrack: %d\n", rack)
	}

	credentials := certs.Request{
		CADir:    c.CADir,
		Dir:      c.Credentials,
		Identity: certs.Identity{Role: certs.RoleNode, Node: id},
		Hosts:    append([]string{c.Name}, c.Hosts...),
	}
	if _, err := credentials.Apply(); err != nil {
		return 0, 0, err
	}
	return id, rack, os.WriteFile(c.OutputPath, text, 0o600)
}

// fetchZone requests the machine's labels, which the downward API does not provide.
func (c *Config) fetchZone(ctx context.Context) (string, error) {
	var machine struct {
		Metadata struct{ Labels map[string]string }
	}
	api := API{Addr: c.APIServerAddr, ServiceAccount: c.ServiceAccount}
	err := api.get(ctx, request{path: "/api/v1/nodes/" + url.PathEscape(c.Machine), permission: "get nodes"}, &machine)
	return machine.Metadata.Labels[ZoneLabel], err
}
