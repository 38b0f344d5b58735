package program

import (
	"context"
	"fmt"
	"io"

	"headroom/node/internal/admin/health"
	"headroom/node/server"
)

// safeToStopResult is the output of safe-to-stop: the node's response, and the command's own warnings.
type safeToStopResult struct {
	server.SafeToStop
	// Warnings name the settings that a restart would lose, and the namespaces that do not fit on the other nodes.
	Warnings []string `json:"warnings,omitempty"`
}

// stopWarnings returns safeToStopResult.Warnings for the node at a.Addr.
func (a *adminFlags) stopWarnings() []string {
	var self server.Clock
	if a.SendCommand(server.AdminClock, &self) != nil {
		return []string{spaceNotCheckedText}
	}
	p, err := a.Poller()
	if err != nil {
		return []string{spaceNotCheckedText}
	}
	defer p.Close()
	round := p.PollAll(context.Background())
	list := health.StopWarnings(round, self.Node)
	for _, l := range round.Responses {
		if l.Status == nil && isMember(round, l.Node) {
			return append(list, spaceNotCheckedText+": "+l.Node+" did not respond")
		}
	}
	return list
}

const spaceNotCheckedText = "the free space of the other nodes was not checked"

func isMember(r health.PollRound, node string) bool {
	for _, l := range r.Responses {
		if l.Status == nil {
			continue
		}
		for _, m := range l.Status.Members {
			if m.Node == node {
				return true
			}
		}
	}
	return false
}

func printSafeToStop(w io.Writer, s *safeToStopResult) {
	fmt.Fprintln(w, "safe to stop:", s.Reason)
	for _, text := range s.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}
}

// printWaitingMigrations writes why the migrations of a namespace are postponed.
func printWaitingMigrations(w io.Writer, m *server.StatusMigrations) {
	if m.Delayed > 0 {
		fmt.Fprintf(w, "  migrate-fill-delay: %d partitions mastered by this node wait another %.0f s\n", m.Delayed, m.DelayLeftS)
	}
	if m.NoRoom > 0 {
		fmt.Fprintf(w,
			"  NO SPACE: %d partitions mastered by this node do not fit on their replicas; start the missing node, or add capacity\n",
			m.NoRoom)
	}
	if m.Declined > 0 {
		fmt.Fprintf(w, "  NO SPACE: this node has declined %d replicas, so that writes can continue\n", m.Declined)
	}
}
