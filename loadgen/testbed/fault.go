package testbed

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// Action is the kind of a fault that is injected into a node.
type Action string

// The actions on processes: SIGKILL, SIGTERM, SIGSTOP, SIGCONT, and a restart with the node's old
// data directory.
const (
	Kill    Action = "kill"
	Term    Action = "term"
	Stop    Action = "stop"
	Cont    Action = "cont"
	Restart Action = "start"
)

// The actions on a node's storage. FailDevice truncates the node's device file, and CorruptDevice
// flips a bit in 20 bytes of its data; both need a device. The load generator implements the
// other two: Fill writes extra records until the node rejects writes, and DeleteFill deletes them.
const (
	FailDevice    Action = "fail-device"
	CorruptDevice Action = "corrupt-device"
	Fill          Action = "fill"
	DeleteFill    Action = "empty"
)

// The actions on the network: the link between the clusters of a ClusterPair, or the links of a site.
const (
	Cut  Action = "cut"
	Heal Action = "heal"
	// Link is the Fault.Node that names the link between two clusters.
	Link = "link"
)

func (a Action) isOnNetwork() bool { return a == Cut || a == Heal }

// Exec runs Fault.Command. ParseFault does not accept it, because it also reads the faults
// of workload files.
const Exec Action = "exec"

var faultActions = []string{
	string(Kill), string(Term), string(Stop), string(Cont), string(Restart),
	string(FailDevice), string(CorruptDevice), string(Fill), string(DeleteFill),
	string(Cut), string(Heal),
}

// Fault is one line of a fault schedule.
type Fault struct {
	Action  Action
	Node    string        // node1, …, all, or random (a live node); link, or site1, …
	At      time.Duration // after the start of the measured phase
	Command string        // the shell command of an Exec fault
}

// String returns the form that ParseFault accepts: "kill node3 @10s".
func (f Fault) String() string { return fmt.Sprintf("%s %s @%v", f.Action, f.Node, f.At) }

// ParseFault reads "kill node3 @10s".
func ParseFault(s string) (Fault, error) {
	const want = "want ACTION NODE @TIME, such as 'kill node3 @10s'"
	words := strings.Fields(strings.ReplaceAll(s, "@", " @"))
	if len(words) > 3 && words[2][0] == '@' { // the time may contain spaces, as in "@ 10 s"
		words = []string{words[0], words[1], strings.Join(words[2:], "")}
	}
	if len(words) != 3 || !strings.HasPrefix(words[2], "@") {
		return Fault{}, fmt.Errorf("fault %q: %s", s, want)
	}

	f := Fault{Action: Action(words[0]), Node: words[1]}
	if !slices.Contains(faultActions, words[0]) {
		hint := ""
		if near := strict.NearestName(words[0], faultActions); near != "" {
			hint = fmt.Sprintf(", did you mean %q", near)
		}
		return Fault{}, fmt.Errorf("fault %q: action %q, want one of %s%s", s, words[0], strings.Join(faultActions, ", "), hint)
	}

	_, site := f.Site()
	onNetwork := f.Action.isOnNetwork()
	if onNetwork != (site || f.Node == Link) {
		return Fault{}, fmt.Errorf("fault %q: cut and heal are for 'link' or a site, such as 'cut site2 @10s'; the others are for nodes", s)
	}

	n, err := strconv.Atoi(strings.TrimPrefix(f.Node, "node"))
	numbered := err == nil && n >= 1 && strings.HasPrefix(f.Node, "node")
	if !onNetwork && !numbered && f.Node != "all" && f.Node != "random" {
		return Fault{}, fmt.Errorf("fault %q: node %q, want node1, node2, …, all or random", s, f.Node)
	}

	if f.At, err = units.ParseDuration(words[2][1:]); err != nil {
		return Fault{}, fmt.Errorf("fault %q: %w", s, err)
	}
	return f, nil
}

// Site returns the number of the site that f names, and whether it names one.
func (f Fault) Site() (int, bool) { return f.numberAfter("site") }

// numberAfter returns the number of the site or zone that f names with the given prefix, and whether it names one.
func (f Fault) numberAfter(prefix string) (int, bool) {
	text, ok := strings.CutPrefix(f.Node, prefix)
	n, err := strconv.Atoi(text)
	return n, ok && err == nil && n > 0
}

// Check returns an error if f names a node that the cluster will not have, or is due after the
// measured phase.
func (f Fault) Check(nodes int, duration time.Duration) error {
	if n, err := strconv.Atoi(strings.TrimPrefix(f.Node, "node")); err == nil && n > nodes {
		return fmt.Errorf("fault %q: there are %d local nodes: start %d, or give other faults with --fault", f, nodes, n)
	}
	if f.At >= duration {
		return fmt.Errorf("fault %q: the measured phase ends after %v", f, duration)
	}
	return nil
}

// An Injection describes a fault that has been injected.
type Injection struct {
	Nodes []string
	// At is the time of the fault on this machine's clock. If OnHosts is set, it is the earliest
	// timestamp of a host, and the fault took effect on every node within TimeUncertainty of it.
	At              time.Time
	OnHosts         bool
	TimeUncertainty time.Duration
	DroppedPackets  int64 // for Heal on hosts, the packets that the partition dropped
}

// InjectTimed is like Inject, but works for nodes on this machine or on hosts. It also returns the time
// of the fault.
func (c *Cluster) InjectTimed(ctx context.Context, f Fault, r *rand.Rand) (out Injection, err error) {
	if c.cfg.Fleet != nil {
		return c.injectOnHosts(ctx, f, r)
	}
	out.At = time.Now()
	out.Nodes, err = c.Inject(ctx, f, r)
	return out, err
}

// Inject applies f to local nodes and returns their names. r picks a random node.
func (c *Cluster) Inject(ctx context.Context, f Fault, r *rand.Rand) ([]string, error) {
	if f.Action.isOnNetwork() {
		return c.cutOrHealSite(f)
	}
	hit, err := c.nodesForFault(f, r)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, n := range hit {
		if err := c.applyAction(ctx, f.Action, n, r); err != nil {
			return names, fmt.Errorf("%s %s: %w", f.Action, n.name, err)
		}
		names = append(names, n.name)
	}
	return names, nil
}

// nodesForFault returns the nodes that a fault names. "all" and "random" choose among the nodes to which the
// action applies, such as running nodes for kill and exited ones for start.
func (c *Cluster) nodesForFault(f Fault, r *rand.Rand) ([]*node, error) {
	if i := slices.Index(c.Names(), f.Node); i >= 0 {
		return []*node{c.nodes[i]}, nil
	}
	if f.Node != "all" && f.Node != "random" {
		return nil, fmt.Errorf("no node %q: the cluster has %s to %s", f.Node, c.nodes[0].name, c.nodes[len(c.nodes)-1].name)
	}

	fit := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !f.Action.appliesTo(n) })
	if len(fit) == 0 {
		return nil, fmt.Errorf("%s %s: no node that it fits", f.Action, f.Node)
	}
	if f.Node == "random" {
		return []*node{fit[r.IntN(len(fit))]}, nil
	}
	return fit, nil
}

// appliesTo reports whether n is in a state that the action changes.
func (a Action) appliesTo(n *node) bool {
	switch a {
	case Restart:
		return !n.isRunning() || n.isTerminating()
	case Cont:
		return n.isRunning() && n.isPaused()
	}
	return n.isRunning() && !n.isPaused()
}

// isTerminating reports whether the node was sent SIGKILL or SIGTERM.
func (n *node) isTerminating() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.terminating
}

func (n *node) isPaused() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.paused
}

func (c *Cluster) applyAction(ctx context.Context, a Action, n *node, r *rand.Rand) error {
	switch a {
	case FailDevice:
		return n.failDevice()
	case CorruptDevice:
		return n.corruptDevice(r)
	case Fill, DeleteFill:
		return nil // the caller writes or deletes the records
	case Kill:
		return n.signal(syscall.SIGKILL)
	case Term:
		return n.signal(syscall.SIGTERM)
	case Stop:
		return n.signal(syscall.SIGSTOP)
	case Cont:
		return n.signal(syscall.SIGCONT)
	}

	// The action is Restart. The node may still be exiting after a kill or term.
	if n.isRunning() {
		n.mu.Lock()
		terminating, exited := n.terminating, n.exited
		n.mu.Unlock()
		if !terminating {
			return fmt.Errorf("it is running")
		}
		select {
		case <-exited:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return c.launch(n)
}
