package testbed

import (
	"time"

	"headroom/node/status"
)

// setNetworkUse sets the node's network utilization since an earlier status of the same process.
// Without such a status, the utilization stays unknown.
func (s *Sample) setNetworkUse(before, now *Status, length time.Duration) {
	s.NetSentBytes, s.NetReceivedBytes = int64(now.Network.OwnSentBytes), int64(now.Network.OwnReceivedBytes)
	s.NetPeerBytes = int64(now.Network.PeerBytes)
	if before == nil || length <= 0 || before.Process.PID != now.Process.PID || now.Process.UptimeS < before.Process.UptimeS {
		return
	}
	s.NetBusyPct = 100 * networkUtilization(&now.Network, &before.Network, length)
	s.NetDropped = int64(now.Network.Dropped - before.Network.Dropped)
}

// overrideSpeed overrides the interface's speed, unless bitsPerS is zero or the interface is loopback.
func overrideSpeed(n *status.Network, bitsPerS int64) {
	if bitsPerS > 0 && n.Interface != "lo" {
		n.BitsPerS = bitsPerS
	}
}

// networkUtilization returns the utilization of the link, in its busier direction, or of the port's receive
// buffer if that is higher. It returns 1 if the port dropped datagrams.
func networkUtilization(n, before *status.Network, length time.Duration) float64 {
	if n.Dropped > before.Dropped {
		return 1
	}
	share := 0.0
	if n.BitsPerS > 0 {
		bytes := max(float64(n.SentBytes)-float64(before.SentBytes), float64(n.ReceivedBytes)-float64(before.ReceivedBytes))
		share = 8 * bytes / length.Seconds() / float64(n.BitsPerS)
	}
	if n.ReceiveBuffer > 0 {
		share = max(share, float64(n.ReceiveUsed)/float64(n.ReceiveBuffer))
	}
	return min(max(share, 0), 1)
}
