package server

import "headroom/node/internal/protocol/origin"

// StatusForeign is a node of another cluster that cannot be merged with the reporting node's.
type StatusForeign struct {
	Node   string `json:"node"`
	Addr   string `json:"addr"`
	Why    string `json:"why"` // the harm that a merge would do
	Remedy string `json:"remedy"`
}

func (n *Node) statusForeignNodes() (list []StatusForeign) {
	for _, f := range n.core.Identity.ForeignNodes() {
		list = append(list, StatusForeign{Node: f.Node.String(), Addr: f.Addr, Why: f.Why, Remedy: origin.Remedy})
	}
	return list
}

func (n *Node) absentNodeSeconds() map[string]float64 {
	absent := map[string]float64{}
	for id, age := range n.core.AbsentNodes() {
		absent[id.String()] = age.Seconds()
	}
	return absent
}
