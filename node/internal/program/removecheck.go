package program

import (
	"context"
	"fmt"
	"slices"
	"time"

	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/server"
	"headroom/node/status"
)

// removalCheckTimeout is how long remove waits for a member that is silent or in another view. That outlasts a failover.
const removalCheckTimeout = 15 * time.Second

// checkRemoval returns an error if the members that would stay do not meet the plan, unless the removal is forced or concerns
// no running node. It then returns warnings instead. It waits for running migrations if the verdict depends on their end.
func (a *adminFlags) checkRemoval(ctx context.Context, p *poll.Poller, nodes []string, change memberChange) ([]status.Verdict, error) {
	if change.request != server.AdminRemove {
		return nil, nil
	}

	for start := time.Now(); ; time.Sleep(waitPollInterval) {
		var s server.Status
		if err := a.SendCommand(server.AdminStatus, &s); err != nil || s.State == server.MemberRemoved {
			return nil, err // a removed node explains that in its response to the command
		}
		round := p.PollAll(ctx)
		objections, warnings := health.CheckRemoval(round, &s, nodes)
		if len(objections) == 0 || change.force {
			return append(objections, warnings...), nil
		}

		// A silent node may be dead, and about to leave the view.
		mayBeDead := slices.ContainsFunc(round.Responses, func(r health.Response) bool {
			return r.Status == nil && slices.Contains(nodes, r.Node) && s.MemberState(r.Node) == server.MemberPresent
		})
		known := slices.IndexFunc(objections, func(v status.Verdict) bool { return v.Lack != status.LacksEvidence })
		if known >= 0 && (!mayBeDead || time.Since(start) >= removalCheckTimeout) {
			return nil, fmt.Errorf("%s: %s", objections[known].Reason, status.RemovalAdvice)
		}

		mayWait := time.Since(start) < removalCheckTimeout || s.PartsLeft > 0 && s.Waiting == "" && time.Since(start) < change.wait
		if !mayWait || ctx.Err() != nil {
			return nil, fmt.Errorf("cannot tell whether the nodes that stay have enough space: %s; try again, or use --force", objections[0].Reason)
		}
	}
}

// finishForcedDrains repeats a forced removal on each draining node whose replicas have no other node to go to. The node
// obeys once it is safe to stop.
func (a *adminFlags) finishForcedDrains(round health.PollRound, nodes []string) {
	for _, r := range round.Responses {
		if r.Status != nil && slices.Contains(nodes, r.Node) && health.WhyDrainIsBlocked(r.Status) != "" {
			node := &adminFlags{Flags: new(*a.Flags)}
			node.Addr = r.Addr
			_, _ = node.send(server.AdminRemove + " " + server.AdminForce + " " + r.Node) // the next round tries again
		}
	}
}
