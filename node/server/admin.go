package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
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

func (n *Node) newOutcome(done string, err error) Outcome {
	o := Outcome{Node: n.id.String(), Done: done}
	if err != nil {
		o.Error, o.Again = err.Error(), errors.Is(err, quorum.ErrViewChanging)
	}
	return o
}

func (n *Node) handleAdmin(c *conn, h wire.Header, payload []byte) {
	command, argument, _ := strings.Cut(string(payload), " ")
	answer := n.handleAdminQuery(command, argument)
	changes := answer == nil // any command that is not a known query counts as a change
	if !n.core.MayRunAdminCommand(&c.session, changes) {
		answer = Outcome{Node: n.id.String(), Error: "these credentials are restricted, and this command requires unrestricted ones"}
	} else if command == adminMergeRevocations && c.Peer().Role == certs.RoleNode {
		answer = n.mergeRevocations(c.Peer().Node, argument)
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
		return n.foregroundStats()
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
		if i >= 0 && n.namespaces[i].cfg.Strong {
			return n.newOutcome("", fmt.Errorf("namespace %s uses strong consistency: run `headroom-node revive` from this release "+
				"to see the data loss, and add --accept-loss to confirm it", argument))
		}
		return n.Revive(argument)
	case AdminAcceptLoss:
		return n.Revive(argument)
	case AdminResolve:
		return n.resolveSetAside(argument)
	case AdminRevoke, AdminAllow:
		return n.changeRevocation(command, argument)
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
