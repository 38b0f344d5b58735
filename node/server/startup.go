package server

import (
	"fmt"
	"sync/atomic"

	"headroom/workloads/units"
)

// startup is the progress of Start, for /readyz.
type startup struct {
	namespace                atomic.Pointer[string] // the namespace that is being opened, or nil
	scannedBytes, totalBytes atomic.Int64           // progress of the device scan in bytes; totalBytes is zero without a scan
}

func (s *startup) setNamespace(namespace *string) {
	s.totalBytes.Store(0)
	s.scannedBytes.Store(0)
	s.namespace.Store(namespace)
}

// addScanProgress counts further scanned bytes. It is the callback for storage.LogConfig.OnScanProgress.
func (s *startup) addScanProgress(bytes, total int64) {
	s.scannedBytes.Add(bytes)
	s.totalBytes.Store(total)
}

func (s *startup) String() string {
	name, scanned, total := s.namespace.Load(), s.scannedBytes.Load(), s.totalBytes.Load()
	switch {
	case name == nil:
		return "starting"
	case total == 0:
		return "starting: opening namespace " + *name
	}
	pass := ""
	if earlier := (scanned - 1) / total; earlier > 0 {
		scanned -= earlier * total
		pass = fmt.Sprintf(", pass %d", earlier+1)
	}
	return fmt.Sprintf("starting: scanning the devices of namespace %s%s: %d %% (%s of %s)",
		*name, pass, 100*scanned/total, units.Bytes(scanned).Human(), units.Bytes(total).Human())
}
