package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/quorum"
	"headroom/node/partition"
	"headroom/node/status"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// Admin commands, sent as the payload of a KindAdmin frame. An argument follows the command
// after a space. The response is JSON.
const (
	AdminStatus     = status.Command       // returns Status
	AdminSafeToStop = "safe-to-stop"       // returns SafeToStop
	AdminQuiesce    = "quiesce"            // returns Outcome
	AdminUnquiesce  = "unquiesce"          // returns Outcome
	AdminRevive     = "revive"             // takes an AP namespace; returns Outcome
	AdminAcceptLoss = "accept-loss"        // takes a strong-consistency namespace and revives it; returns Outcome
	AdminResolve    = "resolve"            // takes ResolveMerge or ResolveDrop, a space and a namespace; returns Outcome
	AdminRevoke     = "revoke"             // takes the credentials to revoke; returns Outcome
	AdminAllow      = "allow"              // undoes AdminRevoke; returns Outcome
	AdminLoss       = "revive-loss"        // takes a namespace; returns Loss
	AdminRoster     = "roster"             // takes a RosterChange as JSON; returns Outcome
	AdminTruncate   = "truncate"           // takes a Truncation as JSON; returns Outcome
	AdminClock      = "clock"              // returns Clock
	AdminVitals     = status.VitalsCommand // returns Vitals
	AdminForeground = "foreground"         // returns Foreground

	AdminRemove       = "remove"        // takes node IDs, separated by spaces; returns Outcome
	AdminForce        = "--force"       // may precede the node IDs of AdminRemove and AdminAdd
	AdminAdd          = "add"           // undoes AdminRemove; returns Outcome
	AdminAnnounceStop = "announce-stop" // sets Status.Stopping for a minute, or until AdminQuiesce or AdminUnquiesce; returns Outcome
)

// Clock is a node's wall clock at the time of its response. Load generators that share a load
// compare their clocks with it.
type Clock struct {
	Node   string `json:"node"`
	UnixNS int64  `json:"unix_ns"`
}

// Outcome is the response to an admin command that changes something.
type Outcome struct {
	Node  string `json:"node"`
	Done  string `json:"done,omitempty"`  // description of the change, on success
	Error string `json:"error,omitempty"` // reason for the failure, and what to do
	Ask   string `json:"ask,omitempty"`   // host:port of the node to send the command to instead
	Again bool   `json:"again,omitempty"` // a view change is in progress, so a retry may succeed
}

// SafeToStop is the result of `headroom-node safe-to-stop`.
type SafeToStop struct {
	Safe   bool   `json:"safe"` // the node can be stopped now
	Reason string `json:"reason"`
	// Members is the number of nodes in the view. AllQuiesced is set if all of them are
	// quiesced, so that none can take over partitions.
	Members     int  `json:"members,omitempty"`
	AllQuiesced bool `json:"all_quiesced,omitempty"`
}

func (n *Node) handleAdmin(c *conn, h wire.Header, payload []byte) {
	command, argument, _ := strings.Cut(string(payload), " ")
	answer := n.handleAdminQuery(command, argument)
	changes := answer == nil // any command that is not a known query counts as a change
	if !n.core.MayRunAdminCommand(&c.session, changes) {
		answer = Outcome{Node: n.id.String(), Error: "these credentials are restricted, and this command requires unrestricted ones"}
	} else if command == adminMergeRevocations && c.Peer().Role == certs.RoleNode {
		answer = n.revocations.mergeRevocations(c.Peer().Node, argument)
	} else if changes {
		answer = n.handleAdminChange(command, argument)
	}
	if answer == nil {
		answer = Outcome{Node: n.id.String(), Error: "this node does not know the command: are both programs of one version?"}
	}

	b, err := json.Marshal(answer)
	if err != nil {
		n.log.Error("encode admin answer", "err", err)
		return
	}
	c.Conn.Reply(func(buf []byte) []byte {
		at := len(buf)
		buf = wire.AppendHeader(buf, wire.Header{Kind: wire.KindAdminReply, ID: h.ID})
		buf = append(buf, b...)
		wire.PutLength(buf, at)
		return buf
	})
}

// handleAdminQuery handles a read-only admin command. It returns nil for any other command.
func (n *Node) handleAdminQuery(command, argument string) any {
	switch command {
	case AdminLoss:
		return n.ReviveLoss(argument)
	case AdminStatus:
		return n.Status()
	case AdminClock:
		return Clock{n.id.String(), time.Now().UnixNano()}
	case AdminForeground:
		return n.namespaces.foregroundStats(n.id)
	case AdminVitals:
		return n.vitals()
	case AdminSafeToStop:
		safe, why := n.SafeToStop()
		s := SafeToStop{Safe: safe, Reason: why, AllQuiesced: n.core.AllQuiesced()}
		if v := n.View(); v != nil {
			s.Members = len(v.Members)
		}
		return s
	}
	return nil
}

// handleAdminChange handles an admin command that may change the node. It returns nil for an unknown
// command.
func (n *Node) handleAdminChange(command, argument string) any {
	switch command {
	case AdminRemove:
		nodes, force := strings.CutPrefix(argument, AdminForce+" ")
		remove := func(now cluster.Instant, ids []cluster.NodeID) error { return n.core.Remove(now, ids, force) }
		return n.newOutcome("is removing "+nodes, n.changeMembers(remove, nodes))
	case AdminAdd:
		add := n.core.Add
		nodes, force := strings.CutPrefix(argument, AdminForce+" ")
		if force {
			add = n.core.Replace
		}
		return n.newOutcome("has added "+nodes, n.changeMembers(add, nodes))
	case AdminAnnounceStop:
		n.stopAnnouncedUntil.Store(int64(n.monotonicNow().Add(stopAnnouncementTTL)))
		return n.newOutcome("is about to stop", nil)
	case AdminQuiesce, AdminUnquiesce:
		n.stopAnnouncedUntil.Store(0)
		return n.newOutcome(n.Quiesce(command == AdminQuiesce))
	case AdminRevive:
		i := slices.IndexFunc(n.namespaces, func(ns *namespace) bool { return ns.cfg.Name == argument })
		if i >= 0 && n.namespaces[i].IsStrong() {
			return n.newOutcome("", fmt.Errorf("namespace %s uses strong consistency: run `headroom-node revive` "+
				"to see the data loss, and add --accept-loss to confirm it", argument))
		}
		return n.Revive(argument)
	case AdminAcceptLoss:
		return n.Revive(argument)
	case AdminResolve:
		return n.resolveSetAside(argument)
	case AdminRevoke, AdminAllow:
		return n.revocations.changeRevocation(command, argument)
	case AdminRoster:
		var c RosterChange
		if err := json.Unmarshal([]byte(argument), &c); err != nil {
			return n.newOutcome("", fmt.Errorf("roster: %w", err))
		}
		return n.SetRoster(c)
	case AdminTruncate:
		var t Truncation
		if err := json.Unmarshal([]byte(argument), &t); err != nil {
			return n.newOutcome("", fmt.Errorf("truncate: %w", err))
		}
		return n.newOutcome(n.truncateForAdmin(t))
	}
	if n.cfg.Admin != nil {
		return n.cfg.Admin(n, command, argument)
	}
	return nil
}

// resolveSetAside handles AdminResolve.
func (n *Node) resolveSetAside(argument string) Outcome {
	switch action, name, _ := strings.Cut(argument, " "); action {
	case ResolveMerge:
		return n.newOutcome(n.core.ResolveSetAside(name, partition.Merge))
	case ResolveDrop:
		return n.newOutcome(n.core.ResolveSetAside(name, partition.Drop))
	}
	return n.newOutcome("", errors.New("resolve needs either merge or drop"))
}

// stopAnnouncementTTL is how long after AdminAnnounceStop the node counts as stopping.
const stopAnnouncementTTL = time.Minute

// changeMembers executes AdminRemove or AdminAdd for the nodes in argument.
func (n *Node) changeMembers(change func(cluster.Instant, []cluster.NodeID) error, argument string) error {
	var ids []cluster.NodeID
	for name := range strings.FieldsSeq(argument) {
		id, err := cluster.ParseNodeID(name)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}

	result := make(chan error, 1)
	if n.dir.isBlocking() || !n.control.post(func(now cluster.Instant) { result <- change(now, ids) }) {
		return errors.New("this node is overloaded or cannot write to its data-dir; try another member")
	}
	select {
	case err := <-result:
		return err
	case <-time.After(controlPlaneTimeout):
		return errors.New("this node has not executed the command in time, but may yet do so; see headroom-node status")
	}
}

// truncateForAdmin executes AdminTruncate, and describes the result.
func (n *Node) truncateForAdmin(t Truncation) (string, error) {
	nsIndex := slices.IndexFunc(n.namespaces, func(ns *namespace) bool { return ns.cfg.Name == t.Namespace })
	switch {
	case nsIndex < 0:
		return "", fmt.Errorf("%s has no namespace %q", n.id, t.Namespace)
	case n.View() == nil:
		return "", fmt.Errorf("%s has not joined a cluster yet", n.id)
	case t.BeforeMS < 0 || t.BeforeMS > time.Now().UnixMilli():
		return "", errors.New("--before must be a time in the past")
	}

	done := "truncated namespace " + t.Namespace
	if t.Set != "" {
		done = fmt.Sprintf("truncated set %q of namespace %s", t.Set, t.Namespace)
	}
	if t.BeforeMS != 0 {
		done += " up to " + time.UnixMilli(t.BeforeMS).UTC().Format(time.RFC3339)
	}
	if err := (*gatewayNode)(&n.environment).Truncate(nsIndex, t.Set, t.BeforeMS); err != nil {
		return "", err
	}
	return done + " on all members", nil
}

// RosterChange is the argument of AdminRoster. It sets the voters of a strong-consistency
// namespace.
type RosterChange struct {
	Namespace string           `json:"namespace"`
	Nodes     []cluster.NodeID `json:"nodes,omitempty"`   // empty: all members, up to nine
	Casting   cluster.NodeID   `json:"casting,omitempty"` // the tie-breaker; zero: chosen automatically
	MastersAt uint8            `json:"masters_at,omitempty"`
	Force     bool             `json:"force,omitempty"`   // do not require a majority of the old roster; for disaster recovery
	DryRun    bool             `json:"dry_run,omitempty"` // report the result without changing the roster
}

// SetRoster changes the voters of a strong-consistency namespace, with effect from the next
// View. Only the principal can do this; other nodes return the principal's address in Outcome.Ask.
func (n *Node) SetRoster(c RosterChange) Outcome {
	return n.principalOutcome(n.core.SetRoster(c.Namespace, quorum.RosterChange{
		Nodes:      c.Nodes,
		TieBreaker: c.Casting,
		MasterSite: cluster.SiteID(c.MastersAt),
		Force:      c.Force,
		DryRun:     c.DryRun,
	}))
}

// Loss describes the data that reviving a strong-consistency
// namespace would lose.
type Loss struct {
	Outcome
	Partitions int   `json:"partitions"`    // partitions without a complete replica
	Empty      int   `json:"empty"`         // the subset of Partitions for which no node has any record
	SinceMS    int64 `json:"since_unix_ms"` // writes since this time may be missing; 0 if unknown
}

// ReviveLoss returns the data loss that Revive would cause in a strong-consistency namespace.
func (n *Node) ReviveLoss(name string) Loss {
	l, err := n.core.DataLossIfRevived(name)
	return Loss{Outcome: n.principalOutcome("", err), Partitions: l.Partitions, Empty: l.Empty, SinceMS: l.SinceMS}
}

// principalOutcome returns the Outcome of a command that only the principal can carry out.
func (n *Node) principalOutcome(done string, err error) Outcome {
	o := n.newOutcome(done, err)
	if elsewhere := (*member.NotPrincipalError)(nil); errors.As(err, &elsewhere) {
		o.Ask = elsewhere.Addr
	}
	return o
}
