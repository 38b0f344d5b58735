package daemon

import (
	"log/slog"
	"sync/atomic"

	"headroom/node/disk"
	"headroom/node/internal/member"
	"headroom/node/storage"
)

// namespace holds the storage engine, devices and channels of one namespace, and runs their loops. Its protocol logic
// is in member.Namespace.
type namespace struct {
	*member.Namespace
	monotonicClock
	log  *slog.Logger
	core *member.Node

	cfg           NamespaceConfig // the configuration at startup; see currentConfig
	store         *storage.Engine
	wakeMigration chan struct{} // capacity 1: wakes the migration loop

	dir             disk.Dir                      // holds the state files; nil without devices or a log
	paths           []string                      // the path of each device, or of the log
	devices         []disk.Device                 // the devices without their guards; the engine closes them
	guards          []*disk.Guard                 // one per device; nil for a device that could not be opened
	deviceClasses   []atomic.Pointer[deviceClass] // one per device; nil until classifyDevices has detected it
	readers         []*deviceReaders              // one per device; nil if all records are in memory
	migrationReads  chan member.Fetch             // queue of in-memory reads of a parallel migration; nil if not used
	writesDurable   chan struct{}                 // capacity 1: signals that writes have become durable
	deviceFailed    []chan struct{}               // one per device, capacity 1: the engine has marked it failed
	devicesChanged  chan struct{}                 // capacity 1: a device has failed or resumed
	deviceResumed   chan struct{}                 // capacity 1: a device may have less than its share of the partitions
	storeStatesSoon chan struct{}                 // capacity 1: requests that the replica states be stored soon

	changedCfg       atomic.Pointer[NamespaceConfig] // cfg as changed by Apply or deriveMemoryLimits; nil if unchanged
	memoryLimit      atomic.Int64                    // the configured limit; zero if deriveMemoryLimits sets it
	loggedFullness   atomic.Uint32                   // the fullness that was logged last
	loggedTombstones bool                            // the last fullness log named tombstones as the cause; only watchCapacity uses it
}

// namespaceList holds the namespaces of a node, in the order of their IDs.
type namespaceList []*namespace
