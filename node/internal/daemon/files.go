package daemon

import (
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"syscall"
	"time"

	"headroom/node/internal/fdlimit"
	"headroom/node/transport"
)

// The number of file descriptors that a node needs. descriptorsPerNode covers its port, HTTP, the log
// and temporary files. descriptorsPerDevice covers a device's file, its ring and their pollers.
const (
	descriptorsPerNode   = 48
	descriptorsPerDevice = 8
)

// checkFileLimit returns an error if the limit on open files is too low for this node.
func (c *Config) checkFileLimit() error {
	need := uint64(descriptorsPerNode + transport.ExtraFileDescriptors(c.Cores, c.NodeTransport))
	for i := range c.Namespaces {
		need += descriptorsPerDevice * uint64(len(c.Namespaces[i].Devices))
		if c.Namespaces[i].hasLog {
			need += descriptorsPerDevice
		}
	}
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil || limit.Max >= need {
		return nil // only the hard limit matters, because the Go runtime raises the soft limit to it
	}
	return fmt.Errorf("the limit on open files is %d, and this node needs %d: raise it with `ulimit -n`, or LimitNOFILE= of a systemd unit",
		limit.Max, need)
}

// fileLimit returns the current limit on open files, which prlimit(1) can raise while the node runs.
func fileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return limit.Cur
}

// shortageReportPeriod is how long the status reports a shortage of descriptors after a rejected connection.
// It is also the interval of the warnings in the log.
const shortageReportPeriod = time.Minute

// fileShortage records the connections that were rejected to keep descriptors free.
type fileShortage struct {
	log *slog.Logger

	rejected                     atomic.Uint64
	lastRejectedAt, lastWarnedAt atomic.Int64 // times of the last rejection and the last warning, in Unix nanoseconds
}

// isRecent reports whether a connection was rejected within shortageReportPeriod.
func (s *fileShortage) isRecent() bool {
	return time.Since(time.Unix(0, s.lastRejectedAt.Load())) < shortageReportPeriod
}

// clientFDGuard returns the guard that admits the TCP connections of clients and peers.
func (s *fileShortage) clientFDGuard() *fdlimit.Guard {
	return &fdlimit.Guard{OnReject: s.record, Ceiling: func() uint64 {
		limit := fileLimit()
		return limit - fdlimit.ReservedFDs(limit)
	}}
}

// httpFDGuard returns the guard that admits HTTP connections. They may use half of the reserved file descriptors, so
// that probes and metrics work while clients are rejected.
func (s *fileShortage) httpFDGuard() *fdlimit.Guard {
	return &fdlimit.Guard{OnReject: s.record, Ceiling: func() uint64 {
		limit := fileLimit()
		return limit - fdlimit.ReservedFDs(limit)/2
	}}
}

func (s *fileShortage) record() {
	now := time.Now().UnixNano()
	s.rejected.Add(1)
	s.lastRejectedAt.Store(now)
	if at := s.lastWarnedAt.Load(); now-at >= int64(shortageReportPeriod) && s.lastWarnedAt.CompareAndSwap(at, now) {
		s.log.Warn("rejecting TCP connections to keep file descriptors free", "limit", fileLimit(),
			"next", "raise the limit on open files with prlimit, and in LimitNOFILE= of the systemd unit")
	}
}
