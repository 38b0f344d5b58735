// Package sizing computes how many connections, sockets and readers a node uses for its number of
// cores, and holds the limits of its storage and the size of a record. The node, the planner and the
// load generator all use it, so that plans and capacity checks assume the limits that the node has.
//
// More connections carry fewer writes and forwarded requests per packet, and several sockets cannot use UDP receive
// offload. At the same rate, each request therefore costs more CPU time than with one connection.
package sizing

const (
	// One goroutine encrypts and decrypts all packets of a QUIC connection, which is enough for
	// coresPerConnection cores.
	coresPerConnection = 4
	// MaxConnections is the maximum number of connections of one kind between two nodes.
	MaxConnections = 32
	// maxMigrationConnections is lower than MaxConnections, because one goroutine schedules a
	// namespace's migrations.
	maxMigrationConnections = 8

	// One goroutine reads a UDP socket, which is enough for about a dozen cores.
	minCoresForManySockets = 16
	coresPerSocket         = 4
	maxSockets             = 32

	// maxDeviceReaders bounds the readers of one device. Each can have 128 reads in flight.
	maxDeviceReaders = 8
)

// ReplicationConnections returns the number of replication connections to each peer. The calculation assumes that one
// peer has failed, so that a failover needs no new connections to carry the load.
func ReplicationConnections(cores, peers int) int {
	each := coresPerConnection * max(peers-1, 1)
	return min(max((cores+each-1)/each, 1), MaxConnections)
}

// MigrationConnections returns the number of migration connections to each peer.
func MigrationConnections(cores, peers int) int {
	return min(ReplicationConnections(cores, peers), maxMigrationConnections)
}

// Sockets returns the number of UDP sockets on the node's port.
func Sockets(cores int) int {
	if cores < minCoresForManySockets {
		return 1
	}
	return min(cores/coresPerSocket, maxSockets)
}

// DeviceReaders returns the number of goroutines that serve gets from each device. The readers of all devices together
// get half of the cores, which leaves the other half for receiving requests.
func DeviceReaders(cores, devices int) int {
	return min(max(cores/2/max(devices, 1), 1), maxDeviceReaders)
}
