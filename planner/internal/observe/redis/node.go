package redis

import (
	"fmt"
	"net"

	"headroom/loadgen/serverinfo"
)

// NodeError reports that a server is a Headroom node, whose INFO omits its devices and replicas.
type NodeError struct {
	Addr     string // the address of the node's own protocol
	Protocol string // the value of application.protocol for its Redis clients
}

// Error names the node.
func (e *NodeError) Error() string {
	return fmt.Sprintf("this is the Headroom node %q", "quic://"+e.Addr)
}

// nodeError describes a server that is a Headroom node.
func (s *redisServer) nodeError() *NodeError {
	host, port, _ := net.SplitHostPort(s.Info["headroom_addr"])

	// On this machine, the loopback address of a remote node would reach another cluster.
	if net.ParseIP(host).IsLoopback() && !net.ParseIP(s.Host).IsLoopback() {
		host = s.Host
	}
	return &NodeError{Addr: net.JoinHostPort(host, port), Protocol: s.protocol()}
}

// LooksLikeNode reports whether the labels of the exporter's redis_instance_info are those of a Headroom node. The exporter
// drops server_name, but a node also lacks fields that Redis and Valkey always have.
func LooksLikeNode(labels serverinfo.Table) bool {
	return labels["process_id"] != "" && labels["run_id"]+labels["redis_build_id"]+labels["os"]+labels["master_replid"] == ""
}
