package probe

import (
	"context"
	"strings"

	"headroom/loadgen/serverinfo"
)

// Aerospike is a snapshot of one namespace on one node of Aerospike, or of Headroom's gateway.
type Aerospike struct {
	NodeID, Build, Edition string
	Namespaces             []string // the names of all namespaces; nil if the node rejects the request

	MasterObjects Count // unknown if the node lacks the namespace, or rejects the request
	Evicted       Count // records, since the start

	Stats     serverinfo.Table // the statistics of the node
	Namespace serverinfo.Table // the statistics and settings of the namespace
	Network   serverinfo.Table // the network settings of the node

	NamespaceResponse string // the text of Namespace, which may be an error
}

// AerospikeCluster sends info commands to the nodes of a cluster, as an *aerospike.Target does.
type AerospikeCluster interface {
	Servers() []string
	ServerInfo(ctx context.Context, addr string, commands ...string) (map[string]string, error)
}

// ReadAerospike takes a snapshot of the node at addr, which is one of c.Servers.
func ReadAerospike(ctx context.Context, c AerospikeCluster, addr, namespace string) (*Aerospike, error) {
	const network = "get-config:context=network"
	responses, err := c.ServerInfo(ctx, addr, "node", "build", "edition", "namespaces", "statistics", "namespace/"+namespace, network)
	if err != nil {
		return nil, err
	}

	ns := serverinfo.ParseAerospike(responses["namespace/"+namespace])
	a := &Aerospike{
		NodeID:            responses["node"],
		Build:             responses["build"],
		Edition:           responses["edition"],
		MasterObjects:     countOf(ns, "master_objects"),
		Evicted:           countOf(ns, "evicted_objects"),
		Stats:             serverinfo.ParseAerospike(responses["statistics"]),
		Namespace:         ns,
		NamespaceResponse: responses["namespace/"+namespace],
		Network:           serverinfo.ParseAerospike(responses[network]),
	}
	if names := strings.Trim(responses["namespaces"], "; \n"); names != "" && !strings.HasPrefix(names, "ERROR") {
		a.Namespaces = strings.Split(names, ";")
	}
	return a, nil
}

// ReadAerospikeSets returns the statistics of each set of a namespace on one node. Headroom's gateway has none.
func ReadAerospikeSets(ctx context.Context, c AerospikeCluster, addr, namespace string) (sets []serverinfo.Table, _ error) {
	responses, err := c.ServerInfo(ctx, addr, "sets")
	for text := range strings.SplitSeq(responses["sets"], ";") {
		if set := serverinfo.Parse(text, ":", "="); set["ns"] == namespace {
			sets = append(sets, set)
		}
	}
	return sets, err
}
