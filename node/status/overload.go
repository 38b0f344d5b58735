package status

// The values of Bottleneck.Resource.
const (
	ResourceCPU          = "cpu"
	ResourceDeviceReads  = "device_reads"
	ResourceDeviceWrites = "device_writes"
	ResourceHotKey       = "hot_key"
	ResourceNetwork      = "network" // the node has CPU time to spare, and no queue of its own
	ResourcePeer         = "peer"    // requests wait for another node, or for the link to it
	ResourceUnknown      = "unknown" // the measurements cannot tell the CPU from the network
)

// Load holds a node's last overload and saturation. Each is absent if there was none in the last five minutes.
type Load struct {
	// Overload is set if the node rejected requests as overloaded, or its SDK clients refused calls.
	Overload *Bottleneck `json:"overload,omitempty"`
	// Saturation is a resource of the node that was at its limit. That can overload the nodes that wait for this one.
	Saturation *Bottleneck `json:"saturation,omitempty"`
}

// Bottleneck is a resource that has limited the throughput.
type Bottleneck struct {
	Resource string  `json:"resource"` // cpu, device_reads, device_writes, hot_key, network, peer or unknown
	Evidence string  `json:"evidence"` // the measurements, in words
	AgoS     float64 `json:"ago_s"`    // seconds since it was last observed
}

// OverloadGapS is the number of seconds within which two observations belong to the same overload.
const OverloadGapS = 5

// IsCurrent reports whether the bottleneck persists. b may be nil.
func (b *Bottleneck) IsCurrent() bool { return b != nil && b.AgoS < OverloadGapS }
