package status

import "headroom/node/disk/emulate"

// Device describes one device. An in-memory namespace appears as a device of class dram.
type Device struct {
	Path      string `json:"path"` // the file or device, or "memory:NAMESPACE" for an in-memory namespace
	Namespace string `json:"namespace"`
	Class     string `json:"class"`               // dram, tmpfs, nvme, ssd, hdd, network, loop or unknown
	ClassWhy  string `json:"class_why,omitempty"` // the evidence for Class
	// Emulation reports the latencies of an emulated device, in real and in dilated time.
	Emulation *emulate.Report `json:"emulation,omitempty"`
	// Threads is the reason why the device uses blocking I/O instead of io_uring; empty if it does not use blocking I/O.
	Threads      string      `json:"threads,omitempty"`
	State        string      `json:"state"` // ok, stop-writes or failed
	UsedBytes    int64       `json:"used_bytes"`
	SizeBytes    int64       `json:"size_bytes"`             // 0: bounded by the machine's memory only
	SizeDerived  bool        `json:"size_derived,omitempty"` // SizeBytes is a memory limit that the node derived
	Error        string      `json:"error,omitempty"`
	Corrupt      uint64      `json:"corrupt"`        // corrupt records and regions found since startup
	WrittenBytes uint64      `json:"written_bytes"`  // all bytes written to the device since it was opened
	UserBytes    uint64      `json:"user_bytes"`     // bytes appended by record writes, with headers and padding
	MovedBytes   uint64      `json:"moved_bytes"`    // bytes rewritten by defragmentation
	Queued       int         `json:"queued_blocks"`  // write blocks that wait to be written
	Overloads    uint64      `json:"overloads"`      // writes rejected because the write queue was full
	FreeBlocks   int         `json:"free_blocks"`    // write blocks that are free, or will be after the next sync; few are normal
	Blocks       int         `json:"blocks"`         // the device's size in write blocks
	Load         *DeviceLoad `json:"load,omitempty"` // nil for memory, or if the device could not be opened
	// UnflushedMS is the age of the oldest write that is not durable on the device. It is normally below 2000.
	UnflushedMS int64 `json:"unflushed_ms"`
	// CannotGrow reports that a log in the data-dir has to grow, and that its file system has no space.
	CannotGrow bool `json:"cannot_grow,omitempty"`
	// Hangs counts the periods since startup in which a request took more than half of device-timeout, but did not time out.
	Hangs uint64 `json:"hangs"`
	// RecentHangs counts those within 30 times device-timeout, up to three.
	RecentHangs int `json:"recent_hangs"`
}

// DeviceLoad counts the I/O requests to a device since it was opened. Times are summed over
// requests.
type DeviceLoad struct {
	Reads      uint64 `json:"reads"`
	Writes     uint64 `json:"writes"`
	Syncs      uint64 `json:"syncs"`
	ReadBytes  uint64 `json:"read_bytes"`
	WriteBytes uint64 `json:"write_bytes"`
	ReadUS     uint64 `json:"read_us"`
	WriteUS    uint64 `json:"write_us"`
	SyncUS     uint64 `json:"sync_us"`
	// BusyUS is the time for which each resource of the device was fully used. Its rate of
	// increase is the utilization. The resources of an emulated device are its channels and
	// throughput limits. Those of a real device are this node's readers and its writer.
	BusyUS map[string]uint64 `json:"busy_us"`
}
