package program

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/internal/daemon"
	"headroom/node/status"
)

// removalCheckTimeout is how long remove waits for a member that is silent or in another view. That outlasts a failover.
const removalCheckTimeout = 15 * time.Second

// removalCheck is the result of checking a removal against the plan.
type removalCheck struct {
	warnings []status.Verdict
	// starting lists the running nodes whose drain has passed the check, until it has begun.
	starting []string
	// round and status are the input of the check. The usage is clearer in them than during the drain.
	round  health.PollRound
	status *status.Status
}

// checkRemoval returns an error if the members that would stay do not meet the plan, unless the removal is forced or concerns
// no running node. It then returns warnings instead. It waits for running migrations if the verdict depends on their end.
func (a *adminFlags) checkRemoval(ctx context.Context, p *poll.Poller, nodes []string, change memberChange) (*removalCheck, error) {
	if change.request != daemon.AdminRemove {
		return &removalCheck{}, nil
	}

	for start := time.Now(); ; time.Sleep(waitPollInterval) {
		var s status.Status
		if err := a.SendCommand(daemon.AdminStatus, &s); err != nil || s.State == status.MemberRemoved {
			return &removalCheck{}, err // a removed node explains that in its response to the command
		}

		round := p.PollAll(ctx)
		objections, warnings := health.CheckRemoval(round, &s, nodes)
		if change.force {
			return &removalCheck{warnings: slices.Concat(objections, warnings, findServingElsewhere(round, &s, nodes))}, nil
		}
		if len(objections) == 0 {
			isNotPresent := func(node string) bool { return s.MemberState(node) != status.MemberPresent }
			return &removalCheck{warnings, slices.DeleteFunc(slices.Clone(nodes), isNotPresent), round, &s}, nil
		}

		// A silent node may be dead, and about to leave the view.
		mayBeDead := slices.ContainsFunc(round.Responses, func(r health.Response) bool {
			return r.Status == nil && slices.Contains(nodes, r.Node) && s.MemberState(r.Node) == status.MemberPresent
		})
		known := slices.IndexFunc(objections, isKnown)
		if known >= 0 && (!mayBeDead || time.Since(start) >= removalCheckTimeout) {
			return nil, fmt.Errorf("%s: %s", objections[known].Reason, status.RemovalAdvice)
		}

		mayWait := time.Since(start) < removalCheckTimeout || s.PartsLeft > 0 && s.Waiting == "" && time.Since(start) < change.wait
		if !mayWait || ctx.Err() != nil {
			return nil, fmt.Errorf("cannot tell whether the nodes that stay have enough space: %s; try again, or use --force", objections[0].Reason)
		}
	}
}

// findServingElsewhere returns a warning for each of nodes that is absent according to s, but responds that it is serving.
func findServingElsewhere(round health.PollRound, s *status.Status, nodes []string) (warnings []status.Verdict) {
	for _, r := range round.Responses {
		isServing := r.Status != nil && r.Status.State == "serving"
		if isServing && slices.Contains(nodes, r.Node) && s.MemberState(r.Node) == status.MemberAbsent {
			warnings = append(warnings, status.Verdict{Reason: r.Node + " is not gone, but serves apart from " + s.Node +
				"; stop one side now, because the writes of only one will stay readable"})
		}
	}
	return warnings
}

func isKnown(v status.Verdict) bool { return v.Lack != status.LacksEvidence }

// recheckRemoval repeats the check once the drains have begun, and cancels them if they fail it. Two commands at once can each
// pass the first check, but drains begin in order, so the later command sees the earlier one here.
func (a *adminFlags) recheckRemoval(round health.PollRound, check *removalCheck) error {
	i := slices.IndexFunc(round.Responses, func(r health.Response) bool {
		return len(check.starting) > 0 && r.Status != nil && r.Status.MemberState(check.starting[0]) == status.MemberDraining
	})
	if i < 0 {
		return nil
	}
	nodes := check.starting
	check.starting = nil

	leaving := slices.Concat(nodes, health.DrainingNodes(round.Responses[i].Status))
	objections, _ := health.CheckRemoval(check.round, check.status, leaving)
	known := slices.IndexFunc(objections, isKnown)
	if known < 0 {
		return nil
	}

	why := "another removal has begun at the same time, and " + objections[known].Reason
	if _, err := a.send(daemon.AdminAdd + " " + strings.Join(nodes, " ")); err != nil {
		return fmt.Errorf("%s; cancel the drain with `headroom-node add`, which failed here: %w", why, err)
	}
	return errors.New(why + "; the drain is cancelled")
}

// finishForcedDrains repeats a forced removal on each draining node whose replicas have no other node to go to. The node
// obeys once it is safe to stop.
func (a *adminFlags) finishForcedDrains(round health.PollRound, nodes []string) {
	for _, r := range round.Responses {
		if r.Status != nil && slices.Contains(nodes, r.Node) && health.WhyDrainIsBlocked(r.Status) != "" {
			node := &adminFlags{Flags: new(*a.Flags)}
			node.Addr = r.Addr
			_, _ = node.send(daemon.AdminRemove + " " + daemon.AdminForce + " " + r.Node) // the next round tries again
		}
	}
}
