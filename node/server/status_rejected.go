package server

// statusRejected returns Status.Rejected.
func (n *Node) statusRejected() (rejected map[string]string) {
	for _, r := range n.core.Rejections.Recent(memberHost{n}.Now()) {
		if rejected == nil {
			rejected = map[string]string{}
		}
		rejected[r.Node.String()] = r.Why
	}
	return rejected
}
