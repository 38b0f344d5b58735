package server

// rejectedNodeReasons returns, for each node that recently failed to join, the reason why it was rejected.
func (n *Node) rejectedNodeReasons() (rejected map[string]string) {
	for _, r := range n.core.Rejections.Recent(memberHost{n}.Now()) {
		if rejected == nil {
			rejected = map[string]string{}
		}
		rejected[r.Node.String()] = r.Why
	}
	return rejected
}
