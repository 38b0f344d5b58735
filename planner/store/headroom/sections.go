package headroom

import (
	"math"

	"headroom/node/sizing"
	"headroom/planner/model"
	"headroom/planner/store"
)

// serialSections returns the work of a node that cannot use all of its cores. The costs are derived from profiles on
// two cores (node/docs/internals/scaling.md), and package sizing gives the numbers of instances.
//
//   - replication connections to the busiest peer: 26% of the CPU time of the writes that are replicated to that
//     peer.
//   - the busiest goroutine: 2% of the CPU time of replicated writes.
//   - network flow to the busiest peer: the bytes replicated to that peer; EC2 limits a flow to 5 Gbit/s.
//   - readers of the UDP port: 8% of the CPU time of all requests.
//   - device readers: 92% of the CPU time that the device adds to a read.
//   - write lock of each device: 1.45 µs per write.
//   - writes of the hottest key: one group for each round trip and sync.
func serialSections() []store.SerialSection {
	stripes := func(n store.Node) float64 {
		return float64(sizing.ReplicationConnections(int(math.Ceil(n.VCPUs)), int(n.Peers)))
	}
	one := func(store.Node) float64 { return 1 }
	sockets := func(n store.Node) float64 { return float64(sizing.Sockets(int(n.VCPUs))) }
	readers := func(n store.Node) float64 {
		return n.Devices * float64(sizing.DeviceReaders(int(n.VCPUs), int(math.Ceil(n.Devices))))
	}
	return []store.SerialSection{
		{Name: "the busiest goroutine", Path: store.ReplicatedWrites, Cost: 0.02, Instances: one},
		{
			Name:      "the replication connections to the busiest peer",
			Path:      store.ReplicatedWrites,
			Cost:      0.26,
			PerPeer:   true,
			Instances: stripes,
		},
		{Name: "the network flow to the busiest peer", Path: store.ReplicaBytes, Cost: 1, Instances: one},
		{Name: "the readers of the UDP port", Path: store.AllRequests, Cost: 0.08, Instances: sockets},
		{Name: "the readers of the devices", Path: store.DeviceReads, Cost: 0.92, Instances: readers},
		{
			Name:      "the write locks of the devices",
			Path:      store.DeviceWrites,
			Cost:      1.45,
			Instances: func(n store.Node) float64 { return n.Devices },
		},
		{
			Name:      "the writes a second to the hottest key",
			Path:      store.HotKeyWrites,
			Cost:      1,
			Instances: func(store.Node) float64 { return model.HotKeyGroup },
		},
	}
}
