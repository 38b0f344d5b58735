package daemon

import (
	"headroom/node/cluster"
	"headroom/node/internal/member"
)

// rejectedNodeReasons returns, for each node that recently failed to join, the reason why it was rejected.
func rejectedNodeReasons(core *member.Node, now cluster.Instant) (rejected map[string]string) {
	for _, r := range core.Rejections.Recent(now) {
		if rejected == nil {
			rejected = map[string]string{}
		}
		rejected[r.Node.String()] = r.Why
	}
	return rejected
}
