package testbed

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/host"
)

// credentialsDir is where a host has its certificate, below its agent's directory.
const credentialsDir = "credentials"

// ClientCredentials returns the directory of the client certificate on a generator host.
func ClientCredentials(a *host.Agent) string { return path.Join(a.Info.Dir, credentialsDir) }

// hostedNode is the part of a node that runs on a host of a fleet.
type hostedNode struct {
	*host.Agent
	isolated bool      // a network partition has cut the node off; guarded by node.mu
	faultAt  time.Time // the host's timestamp of the last fault; guarded by node.mu
}

// httpGet requests a path of the node's HTTP port.
func (n *node) httpGet(ctx context.Context, resource string) ([]byte, error) {
	if n.host != nil {
		return n.host.Get(ctx, "http://"+n.httpAddr+resource)
	}
	return host.HTTPGet(ctx, "http://"+n.httpAddr+resource)
}

// status returns the node's status, with its times on this machine's clock.
func (n *node) status(ctx context.Context) (*Status, error) {
	body, err := n.httpGet(ctx, "/status")
	if err != nil {
		return nil, err
	}
	s, err := parseStatus(body)
	if err != nil {
		return nil, err
	}

	if n.host != nil && s.CommittedMS != 0 {
		s.CommittedMS -= n.host.Clock().Offset.Round(time.Millisecond).Milliseconds()
	}
	return s, nil
}

// Status returns the status of the node with the given name.
func (c *Cluster) Status(ctx context.Context, name string) (*Status, error) {
	if i := slices.Index(c.Names(), name); i >= 0 {
		return c.store.status(ctx, c.nodes[i])
	}
	return nil, fmt.Errorf("no node %q", name)
}

// readLogEnd returns at most the last limit bytes of the node's log.
func (n *node) readLogEnd(limit int64) []byte {
	if n.host == nil {
		text, _ := host.ReadTail(n.logPath, limit) // a node that never started has no log
		return text
	}

	var all []byte
	n.mu.Lock()
	procs := n.procs
	n.mu.Unlock()
	for _, p := range procs {
		text, _ := n.host.Log(context.Background(), p.name, limit/int64(len(procs))) // a lost host has no log
		all = append(all, text...)
	}
	return all
}

// formatLogTail formats the end of the node's log for an error.
func (n *node) formatLogTail() string {
	name := n.name
	text := bytes.TrimSpace(n.readLogEnd(logTailBytes))
	if len(text) == 0 {
		return ""
	} else if n.host != nil {
		name += " on " + n.host.Name
	}
	return fmt.Sprintf("\n--- %s\n%s", name, text)
}

// ParseHostFault is like ParseFault, but for nodes on hosts. A fault may also name a zone, such as
// zone2, and cut and heal apply to a node or a zone.
func ParseHostFault(s string, inv *host.Inventory) (Fault, error) {
	words := strings.Fields(strings.ReplaceAll(s, "@", " @"))
	if len(words) < 3 {
		return ParseFault(s)
	}
	action, name := Action(words[0]), words[1]
	partition := action.isOnNetwork()
	if partition && inv.Kubernetes != nil {
		return Fault{}, fmt.Errorf("fault %q: --kubernetes does not support network partitions, because its pods are unprivileged", s)
	}

	// ParseFault knows neither zones nor partitions of nodes. It gets substitutes for those words, and checks the rest.
	if partition {
		words[0] = string(Kill)
	}
	if rack, ok := (Fault{Node: name}).numberAfter("zone"); ok {
		words[1] = "all"
		if rack > len(inv.Racks()) {
			return Fault{}, fmt.Errorf("fault %q: %s names %d zones", s, inv.Path, len(inv.Racks()))
		}
	}
	f, err := ParseFault(strings.Join(words, " "))

	supported := slices.Contains([]Action{Kill, Term, Stop, Cont, Restart}, action)
	if partition {
		supported = name != "all" && name != "random"
	}
	if err != nil || !supported {
		return Fault{}, fmt.Errorf("fault %q: with %s, want kill, term, stop, cont or start of nodeN, zoneN, all or random, "+
			"or cut or heal of nodeN or zoneN, such as 'kill zone2 @10s'", s, inv.Flag())
	}
	f.Action, f.Node = action, name
	return f, nil
}

// injectOnHosts implements InjectTimed for Config.Fleet. It acts on all nodes of the fault concurrently.
func (c *Cluster) injectOnHosts(ctx context.Context, f Fault, r *rand.Rand) (out Injection, err error) {
	out.OnHosts = true
	var hit []*node
	if rack, ok := f.numberAfter("zone"); ok {
		hit = slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.rack != rack })
	} else if hit, err = c.nodesForFault(f, r); err != nil {
		return out, err
	}

	var agents []*host.Agent
	for _, n := range hit {
		agents = append(agents, n.host.Agent)
	}
	done := make([]time.Time, len(hit))
	dropped := make([]int64, len(hit))
	err = host.ForEachAgent(agents, func(i int, _ *host.Agent) (err error) {
		if f.Action.isOnNetwork() {
			dropped[i], err = c.partitionNode(ctx, f.Action, hit[i], hit)
		} else {
			if f.Action == Restart {
				err = c.cfg.Fleet.AwaitPod(ctx, agents[i])
			}
			if err == nil {
				err = c.applyAction(ctx, f.Action, hit[i], nil)
			}
		}
		if err == nil {
			done[i] = time.Now()
		}
		return err
	})

	// The fault's time is that of the first host. It is uncertain by the spread of the hosts, plus the error of their clocks.
	var latest time.Time
	var clockError time.Duration
	for i, n := range hit {
		if done[i].IsZero() { // the action failed on this host
			continue
		}
		n.mu.Lock()
		at := n.host.faultAt
		n.mu.Unlock()
		if out.At.IsZero() || at.Before(out.At) {
			out.At = at
		}
		if f.Action.isOnNetwork() { // the firewall rules changed at an unknown moment before the nft command finished
			at = done[i]
		}
		if at.After(latest) {
			latest = at
		}

		out.DroppedPackets += dropped[i]
		out.Nodes = append(out.Nodes, n.name)
		clockError = max(clockError, n.host.Clock().Error)
	}
	out.TimeUncertainty = latest.Sub(out.At) + clockError

	if f.Action == Kill {
		c.deletePods(out.Nodes)
	}
	return out, err
}

// partitionNode cuts n off from all hosts except those that run the nodes in side. If a is Heal, it removes that
// network partition instead.
func (c *Cluster) partitionNode(ctx context.Context, a Action, n *node, side []*node) (dropped int64, err error) {
	var h host.HealResult
	if a == Heal {
		h, err = n.host.Heal(ctx)
	} else {
		r := host.Isolation{Nft: c.cfg.Fleet.Inventory.Nft, Port: n.host.Port, Peers: c.store.ports()}
		// A server's outgoing TCP connections cannot be distinguished from those of a generator.
		onSameHost := func(g *host.Agent) bool { return g.Name == n.host.Name || g.Address == n.host.Address }
		r.HeartbeatsOnly = len(r.Peers) == 0 && c.cfg.Flags["node-transport"] != "tcp" &&
			slices.ContainsFunc(c.cfg.Fleet.Generators, onSameHost)

		for _, peer := range c.nodes {
			r.Peers = append(r.Peers, peer.host.Port)
			same := func(m *node) bool { return m.host.Address == peer.host.Address }
			if slices.Contains(side, peer) {
				r.Except = append(r.Except, netip.MustParseAddr(peer.host.Address)) // the preflight check resolved it
			} else if slices.ContainsFunc(side, same) {
				return 0, fmt.Errorf("%s has the same address and is not part of the fault", peer.name)
			}
		}
		h.At, err = n.host.Isolate(ctx, r)
	}

	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.host.isolated = a == Cut
		n.host.faultAt = h.At
	}
	return h.Dropped, err
}
