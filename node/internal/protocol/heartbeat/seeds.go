package heartbeat

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// seedName records which nodes the calls to a seed have reached. A seed may be a DNS name, which
// differs from the address that its node advertises.
type seedName struct {
	node    cluster.NodeID // the node that a call reached last; zero: none yet
	several bool           // calls have reached more than one node
	self    bool           // a call has reached this node
}

// noteSeedName evaluates a call to a seed, or the response to one.
func (c *Core) noteSeedName(m *wire.Pulse) {
	reached := m.Node
	if m.To == 0 {
		reached = c.self.Node
	}
	for _, s := range c.seeds {
		if x := &s.name; s.addr == m.Called {
			x.several = x.several || x.node != 0 && x.node != reached
			x.self = x.self || reached == c.self.Node
			x.node = reached
		}
	}
}

// HasAllSeeds reports whether v has every node that this node is configured to look for. That is
// never known for a multicast group, or for a name with several nodes.
func (c *Core) HasAllSeeds(v *cluster.View) bool {
	isMissing := func(s *seed) bool {
		return !slices.ContainsFunc(v.Members, func(m cluster.Member) bool {
			return m.Addr == s.addr || m.Node == s.name.node && !s.name.several
		})
	}
	return !c.cfg.Announce && !slices.ContainsFunc(c.seeds, isMissing)
}

// IsFounder reports whether this node has no seeds, or is known to be its own first seed.
func (c *Core) IsFounder() bool {
	return len(c.seeds) == 0 || c.cfg.Seeds[0] == c.self.Addr || c.seeds[0].name.self
}
