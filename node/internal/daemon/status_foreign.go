package daemon

import (
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/origin"
	"headroom/node/status"
)

func statusForeignNodes(core *member.Node) (list []status.ForeignNode) {
	for _, f := range core.Identity.ForeignNodes() {
		list = append(list, status.ForeignNode{Node: f.Node.String(), Addr: f.Addr, Why: f.Why, Remedy: origin.Remedy})
	}
	return list
}

func absentNodeSeconds(core *member.Node) map[string]float64 {
	absent := map[string]float64{}
	for id, age := range core.AbsentNodes() {
		absent[id.String()] = age.Seconds()
	}
	return absent
}
