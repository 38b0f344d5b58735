package store

// ProcessCPUModel describes how a process of a Sharder spends CPU time with the requested settings.
// The model's costs are those of a single thread without TLS.
type ProcessCPUModel struct {
	// BatchFactor and ByteFactor multiply the CPU time of a batch and of a byte, for encryption.
	BatchFactor, ByteFactor float64
	// Threads is the number of threads that serve clients, including the main thread. The next four fields apply
	// only if Threads is above 1.
	Threads int
	// MainCommandShare and MainBatchShare are the shares of the CPU time of commands and of unencrypted
	// batches that stay on the main thread. The other threads share the rest.
	MainCommandShare, MainBatchShare float64
	// SerialPipelines reports that the other threads prepare only the first command of a batch. The main thread
	// then pays the whole cost of the remaining commands.
	SerialPipelines bool
	// MainThreadBlocks reports that the main thread takes its part of the I/O and waits for the other
	// threads, instead of running commands meanwhile.
	MainThreadBlocks bool

	// AOFCost is the cost of the append-only file, or zero if there is none.
	AOFCost AOFCost
}

// SerialSection is a part of a multi-threaded process's work that cannot be spread over all cores of a node. Its capacity is
// limited by its instances (threads, locks or flows), however large the machine is.
type SerialSection struct {
	Name string // such as "the connections to a peer"
	Path RequestPath
	// Cost is the section's part of the work on its Path. Each Path constant documents the unit.
	Cost float64
	// PerPeer limits a section of ReplicatedWrites to the writes for the busiest peer.
	PerPeer bool
	// Instances returns how many threads, locks or flows share the section on a node.
	Instances func(Node) float64
}

// Node holds the numbers that determine the instances of a SerialSection.
type Node struct{ VCPUs, Peers, Devices float64 }

// RequestPath is a kind of work on a node.
type RequestPath int

const (
	// AllRequests is the path of all requests. SerialSection.Cost is a share of the modeled CPU time of the requests and
	// their batches.
	AllRequests RequestPath = iota + 1
	// ReplicatedWrites is the path of replicated writes. SerialSection.Cost is a share of their modeled CPU time.
	ReplicatedWrites
	// DeviceReads is the path of reads from devices. SerialSection.Cost is a share of the CPU time that the device adds to them.
	DeviceReads
	// DeviceWrites is the path of writes to devices. SerialSection.Cost is in microseconds per record, on a core of the
	// catalog's reference processor.
	DeviceWrites
	// ReplicaBytes is the path of replication traffic. SerialSection.Cost is a share of the bytes that are replicated to the
	// busiest peer. Each instance is one network flow, which a provider may limit.
	ReplicaBytes
	// Writes is the path of all writes. SerialSection.Cost has the unit of DeviceWrites.
	Writes
	// HotKeyWrites is the path of the writes to the most popular key. Each instance is a write that shares a round trip
	// and a sync with the others. SerialSection.Cost is a share of those writes.
	HotKeyWrites
)
