// Package serverstats polls the servers of a run through package probe, and turns the snapshots into the
// server descriptions and node samples of a run folder.
//
// A statistic that a server does not report is negative, never zero.
//
// Start reading at Reading, then Monitor.
package serverstats

import (
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/serverinfo"
)

// Reading is one response of a server, in terms that all products share.
type Reading struct {
	Server result.Server     // without Name and Addr
	Gauges result.NodeSample // the values that need no earlier reading
	// Instance identifies the process. Counters are comparable only within one instance.
	Instance string
	// Counters since the process started.
	CPUSec, NetInBytes, NetOutBytes float64
	// BusySec is the CPU time of the threads that Server.Cores limits.
	BusySec float64
	Peers   []string // addresses of the other servers of its cluster
	Raw     serverinfo.Table

	// netRates are the bytes per second received from and sent to other nodes, if the server
	// reports no counters. Sample integrates them.
	netRates *trafficRates
	// cpuPeriod is set if Gauges.CPUPct is the mean of the last complete period of that length.
	cpuPeriod time.Duration
}

type trafficRates struct{ in, out float64 }

// Limits holds the machine capacities that the servers do not report themselves. Zero means unknown.
type Limits struct {
	Cores          float64
	LinkBitsPerSec int64
}

func newReading(product string, raw serverinfo.Table) *Reading {
	return &Reading{
		Server:      result.Server{Product: product},
		Gauges:      result.UnknownSample(),
		Raw:         raw,
		CPUSec:      -1,
		BusySec:     -1,
		NetInBytes:  -1,
		NetOutBytes: -1,
	}
}

// Sample converts r to a node sample. Rates are computed against before, the previous reading, which may be nil.
func (r *Reading) Sample(before *Reading, elapsed time.Duration, limits Limits) result.NodeSample {
	s := r.Gauges
	busyPct := s.CPUPct
	if before != nil && before.Instance == r.Instance && elapsed > 0 {
		rate := func(from, to float64) float64 {
			if from < 0 || to < from {
				return -1
			}
			return (to - from) / elapsed.Seconds()
		}
		if r.netRates != nil {
			r.NetInBytes = before.NetInBytes + r.netRates.in*elapsed.Seconds()
			r.NetOutBytes = before.NetOutBytes + r.netRates.out*elapsed.Seconds()
		}
		if cores := rate(before.CPUSec, r.CPUSec); cores >= 0 {
			s.CPUPct = 100 * cores
			busyPct = 100 * rate(before.BusySec, r.BusySec)
		}

		// netRates covers only the traffic between nodes, so it would understate the utilization and is not used for it.
		bytes := max(rate(before.NetInBytes, r.NetInBytes), rate(before.NetOutBytes, r.NetOutBytes))
		if bytes >= 0 && limits.LinkBitsPerSec > 0 && r.netRates == nil {
			s.NetBusyPct = min(100, 100*8*bytes/float64(limits.LinkBitsPerSec))
		}
	}

	if busyPct >= 0 && r.Server.Cores > 0 {
		s.CPUBusyPct = new(busyPct / r.Server.Cores)
	}
	s.CPUSec = max(0, r.CPUSec)
	s.NetReceivedBytes = int64(max(0, r.NetInBytes))
	s.NetSentBytes = int64(max(0, r.NetOutBytes))
	return s
}

// markNotMeasured records a missing statistic if missing is true.
func (r *Reading) markNotMeasured(missing bool, text string) {
	if missing {
		r.Server.NotMeasured = append(r.Server.NotMeasured, text)
	}
}

// markMissingStats adds to Server.NotMeasured the statistics that every product should have and this reading lacks.
func (r *Reading) markMissingStats(limits Limits) *Reading {
	r.markNotMeasured(r.CPUSec < 0 && r.Gauges.CPUPct < 0, "CPU: the server does not report it")
	r.markNotMeasured(r.Gauges.Evicted < 0, "evictions: the server does not report them")
	r.markNotMeasured(limits.LinkBitsPerSec == 0 && r.Server.Product != result.ProductAerospike, NoLinkSpeedText)
	return r
}

// NoLinkSpeedText is the entry of Server.NotMeasured for a link of unknown speed.
const NoLinkSpeedText = result.NoLinkSpeedPrefix + ": the link speed is unknown (give --link-speed)"
