package stream

import "headroom/loadgen/target"

// CommandSupport implements target.Commander.
func (s *Server) CommandSupport() target.CommandSupport {
	_, supported := s.Protocol.(interface{ SendsCommands() })
	return target.CommandSupport{Supported: supported, KeyPrefix: s.Spec.KeySpace.String() + ":", NeedsKey: s.Proxy}
}

// CommandSupport implements target.Commander.
func (c *Router) CommandSupport() target.CommandSupport {
	support := c.Server(c.Spec.Addrs[0]).CommandSupport()
	support.Sharded = len(c.Servers()) > 1
	return support
}
