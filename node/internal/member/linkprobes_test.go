package member

import (
	"maps"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// senderWithout accepts the frames for all nodes but one.
type senderWithout cluster.NodeID

func (s senderWithout) Send(to cluster.NodeID, _ framing.TrafficClass, _ wire.Header, _ framing.Message) bool {
	return to != cluster.NodeID(s)
}

func TestOnlyAProbeInFlightCountsAsADelay(t *testing.T) {
	const sentAt = cluster.Instant(time.Minute)
	const unanswered, answered, answeredEarlierProbe, disconnected, notConnected = 1, 2, 3, 4, 5
	var probes linkProbes
	for peer := range cluster.NodeID(5) {
		probes.send(senderWithout(notConnected), sentAt, peer+1, maxLinkProbeBytes)
	}
	probes.end(answered, sentAt)
	probes.end(answeredEarlierProbe, sentAt-1)
	probes.end(disconnected, cluster.Never)

	want := map[cluster.NodeID]time.Duration{unanswered: time.Second, answeredEarlierProbe: time.Second}
	if got := probes.delays(sentAt.Add(time.Second)); !maps.Equal(got, want) {
		t.Errorf("delays() = %v, want %v", got, want)
	}
	if got := probes.delays(sentAt.Add(2 * maxLinkProbeAge)); len(got) > 0 {
		t.Errorf("delays() = %v long after the probes, want none", got)
	}
}

func TestALargerClusterNeedsNoWiderLinkForItsProbes(t *testing.T) {
	for peers := 4; peers < cluster.MaxMembers; peers++ {
		if total := peers * linkProbeBytes(peers); total < 63<<10 || total > 64<<10 {
			t.Errorf("%d peers send %d bytes to one node, want about 64 KiB", peers, total)
		}
	}
}
