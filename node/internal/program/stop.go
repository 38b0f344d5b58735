package program

import (
	"context"
	"fmt"
	"headroom/node/status"
	"io"

	"headroom/node/health"
	"headroom/node/internal/daemon"
)

// safeToStopResult is the output of safe-to-stop: the node's response, and the command's own warnings.
type safeToStopResult struct {
	daemon.SafeToStop
	// Warnings name the settings that a restart would lose, and the namespaces that do not fit on the other nodes.
	Warnings []string `json:"warnings,omitempty"`
}

// checkSafeToStop asks the node at a.Addr whether it may stop. The node may not have noticed a recent failure, so it is
// safe to stop only if all members respond too, and are in its view.
func (a *adminFlags) checkSafeToStop() (s safeToStopResult, err error) {
	if err := a.SendCommand(daemon.AdminSafeToStop, &s); err != nil || !s.Safe {
		return s, err
	}

	var self daemon.Clock
	if err := a.SendCommand(daemon.AdminClock, &self); err != nil {
		return s, err
	}
	p, err := a.Poller()
	if err != nil {
		return s, err
	}
	defer p.Close()
	round := p.PollAll(context.Background())
	if !round.AnyResponded() {
		return s, a.NoResponseError()
	}

	if why := health.WhyUnconfirmed(round, self.Node); why != "" {
		s.Safe, s.Reason = false, why
		return s, nil
	}
	s.Warnings = health.StopWarnings(round, self.Node)
	return s, nil
}

func printSafeToStop(w io.Writer, s *safeToStopResult) {
	fmt.Fprintln(w, "safe to stop:", s.Reason)
	for _, text := range s.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}
}

// printWaitingMigrations writes why the migrations of a namespace are postponed.
func printWaitingMigrations(w io.Writer, m *status.Migrations) {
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
