package stats

import (
	"math"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

// Host is a machine of a run with its usage during the measured phase. A value that was not
// measured is NaN.
type Host struct {
	result.Host
	MemoryPeak float64 // bytes
	// The means, in bytes per second.
	NetReceived, NetSent, DiskRead, DiskWritten float64
}

// readHosts fills in Hosts from hosts.json and hosts.csv.
func (rs *RunStats) readHosts() {
	var doc result.Hosts
	if err := result.ReadStudy(rs.Run.Dir, result.HostsFile, result.HostsFormat, &doc); err != nil {
		return // the run was not on hosts, or a verdict reports the damage
	}

	samples := map[string][]result.HostSample{}
	_ = rs.Run.EachHostSample(func(role string, s result.HostSample) {
		if s.TSec >= 1 && s.TSec <= rs.Run.Summary.DurationSec+1 { // a sample covers the second before its time
			samples[role] = append(samples[role], s)
		}
	})

	for _, h := range doc.Hosts {
		var memory, received, sent, read, written []float64
		for _, s := range samples[h.Role] {
			memory = appendIfMeasured(memory, s.MemUsedBytes)
			received = appendIfMeasured(received, s.NetReceivedBPerS)
			sent = appendIfMeasured(sent, s.NetSentBPerS)
			read = appendIfMeasured(read, s.DiskReadBPerS)
			written = appendIfMeasured(written, s.DiskWriteBPerS)
		}
		rs.Hosts = append(rs.Hosts, Host{
			Host:        h,
			MemoryPeak:  numeric.Quantile(memory, 1),
			NetReceived: numeric.Mean(received),
			NetSent:     numeric.Mean(sent),
			DiskRead:    numeric.Mean(read),
			DiskWritten: numeric.Mean(written),
		})
	}
}

func appendIfMeasured(list []float64, v float64) []float64 {
	if v >= 0 && !math.IsInf(v, 0) {
		return append(list, v)
	}
	return list
}
