package catalog

import "math"

// Range is an uncertain value, given by its 10th, 50th and 90th percentiles.
type Range struct{ P10, P50, P90 float64 }

// typicalBandwidthPerVCPU is the sustained bandwidth per vCPU, in bytes per second, that a cloud machine is likely to reach or
// exceed. It is the median of the baselines that AWS publishes.
const typicalBandwidthPerVCPU = 0.39e9 / 8

// BaselineBandwidthRange returns the sustained bandwidth in bytes per second. Azure and Google Cloud publish only a maximum, so their
// range extends from a typical baseline to that maximum. For other machines without a baseline, the range follows the
// ratios of baseline to burst bandwidth on AWS. The result is NaN if both bandwidths are unknown.
func (t *MachineType) BaselineBandwidthRange() Range {
	switch {
	case !math.IsNaN(t.BaselineBandwidth):
		return Range{t.BaselineBandwidth, t.BaselineBandwidth, t.BaselineBandwidth}
	case t.TrafficPrices() == nil:
		return Range{0.17 * t.BurstBandwidth, 0.4 * t.BurstBandwidth, t.BurstBandwidth}
	}
	low := min(typicalBandwidthPerVCPU*t.VCPU, t.BurstBandwidth)
	return Range{low, math.Sqrt(low * t.BurstBandwidth), t.BurstBandwidth}
}

// PacketRateRange returns the packets per second that the machine may send, and receive. The clouds limit packet rates without
// publishing the limits, so the range is a default estimate that covers the public measurements: 2.5 million on
// c5n.4xlarge and 5 million on c5n.9xlarge (github.com/amzn/amzn-drivers/issues/138).
// Other machines have no limit unless their row states one.
func (t *MachineType) PacketRateRange() Range {
	switch {
	case t.PacketsPerSec > 0:
		return Range{t.PacketsPerSec, t.PacketsPerSec, t.PacketsPerSec}
	case t.TrafficPrices() == nil:
		return Range{math.Inf(1), math.Inf(1), math.Inf(1)}
	}
	typical := 250e3 * math.Pow(t.VCPU, 0.75)
	// Network-optimized types allow more: c6gn.16xlarge has four times the usual baseline, and carried over 10 million
	// packets a second (redis.io/blog/redis-architecture-13-years-later).
	if usual := typicalBandwidthPerVCPU * t.VCPU; t.BaselineBandwidth > usual {
		typical *= math.Sqrt(t.BaselineBandwidth / usual)
	}
	return Range{typical / 2, typical, typical * 2}
}

// FlowBytesPerSec returns the bytes per second of one network flow in each direction, or +Inf if the
// provider states no limit. EC2 allows 5 Gbit/s outside a cluster placement group (EC2 User Guide,
// "Instance network bandwidth").
func (t *MachineType) FlowBytesPerSec() float64 {
	if t.Provider == "aws" {
		return 5e9 / 8
	}
	return math.Inf(1)
}
