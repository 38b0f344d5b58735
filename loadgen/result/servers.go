package result

import (
	"headroom/workloads/display"
	"headroom/workloads/text"
)

// These are the values of Server.Product.
const (
	ProductHeadroom  = "headroom"
	ProductRedis     = "redis"
	ProductValkey    = "valkey"
	ProductMemcached = "memcached"
	ProductAerospike = "aerospike"
)

// GatewaySetting is the key in Server.Settings for the other product's protocol through which a Headroom node was reached.
const GatewaySetting = "gateway"

// Server describes one server of the target, from the server's own statistics.
type Server struct {
	Name    string `json:"name"` // the server's samples are in nodes/NAME.csv
	Addr    string `json:"addr"`
	Product string `json:"product"` // headroom, redis, valkey, memcached or aerospike
	Version string `json:"version"` // empty if the server did not report one
	// Cores is how many cores the server can use for requests; 0 if unknown.
	Cores    float64 `json:"cores,omitempty"`
	CPUModel string  `json:"cpu_model,omitempty"`
	CPUID    string  `json:"cpu_id,omitempty"` // the processor's ID, such as "AuthenticAMD-25-1" or "arm-0x41-0xd0c"
	// Settings holds the server's replication, durability and eviction settings, under the names that the product uses.
	Settings map[string]string `json:"settings,omitempty"`
	// NotMeasured lists the statistics that are missing, each with the reason.
	NotMeasured []string `json:"not_measured,omitempty"`
}

// ServerName returns the name of the server at addr. It is a valid file name: "10.0.0.1_6379".
func ServerName(addr string) string { return text.FileName(addr) }

// Label returns the server's name for messages. That is its address, unless it has a name of its own, such as "node1".
func (s *Server) Label() string {
	if s.Name == ServerName(s.Addr) {
		return s.Addr
	}
	return s.Name
}

// ServerLabel returns the Label of the server with the given name, or the name if the run does not list that server.
func (s *Summary) ServerLabel(name string) string {
	for i := range s.Servers {
		if s.Servers[i].Name == name {
			return s.Servers[i].Label()
		}
	}
	return name
}

// UnknownSample returns the sample of a server that is up and reported nothing.
func UnknownSample() NodeSample {
	return NodeSample{Up: true, Members: -1, PartitionsLeft: -1, BytesLeft: -1, Masters: -1, Copies: -1, RSSBytes: -1, CPUPct: -1,
		Unavailable: -1, DevicePct: -1, DeviceQueued: -1, DevicesFailed: -1, Evicted: -1, UsedBytes: -1, NetBusyPct: -1, NetDropped: -1}
}

// NodeSetting returns a setting of the nodes. For a remote target, this is the value that the first server
// reported. For local nodes, it is the value given with --set, or "" if the nodes use the default.
func (r *Run) NodeSetting(key string) string {
	if servers := r.Summary.Servers; len(servers) > 0 {
		return servers[0].Settings[key]
	}
	return r.Environment.Flags[key]
}

// RedisNode is the content of nodes/NAME.json for a Valkey or Redis node that the testbed started.
type RedisNode struct {
	// Servers has the last response to INFO of each server process.
	Servers []map[string]string `json:"servers"`
}

// productTraits are the properties that change how reports describe a product.
type productTraits struct {
	// isDefaultStore is set for Headroom, whose name reports omit.
	isDefaultStore bool
	// reportsReceiveBuffer is set if NodeSample.NetBusyPct covers the receive buffer as well as the link.
	reportsReceiveBuffer bool
}

var products = map[string]productTraits{
	ProductHeadroom: {isDefaultStore: true, reportsReceiveBuffer: true},
	"":              {isDefaultStore: true, reportsReceiveBuffer: true},
}

// traits returns those of the server's product. Through a gateway, it has none.
func (s *Server) traits() productTraits {
	if s.Settings[GatewaySetting] != "" {
		return productTraits{}
	}
	return products[s.Product]
}

// Title returns the capitalized name of the server's product, or "" for Headroom with its own protocol, whose name reports omit.
func (s *Server) Title() string {
	if s.traits().isDefaultStore {
		return ""
	}
	return display.Capitalize(s.Product)
}

// ReportsReceiveBuffer reports whether the server's network utilization covers its receive buffer.
func (s *Server) ReportsReceiveBuffer() bool { return s.traits().reportsReceiveBuffer }
