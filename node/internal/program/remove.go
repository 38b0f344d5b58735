package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/cluster"
	"headroom/node/health"
	"headroom/node/internal/daemon"
	"headroom/node/internal/member"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// removalProgressInterval is the interval at which remove prints its progress.
const removalProgressInterval = 10 * time.Second

// maxChangeStall is how long remove and add wait while no member works on their change.
const maxChangeStall = 2 * member.MemberCommandTTL

// removeCommand removes nodes from the cluster.
func removeCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	var wait time.Duration
	command.Var(f, &wait, "wait", "1h", "how long to wait for the nodes to drain; exit 3 on timeout, while they go on draining",
		units.ParseDuration)
	force := f.Bool("force", false, "remove absent nodes without a majority, if their servers are really gone; "+
		"remove running nodes even if the others lack the nodes, zones or space")
	return func(ctx context.Context, c *command.Invocation) error { return a.removeNodes(ctx, c, wait, *force) }
}

func (a *adminFlags) removeNodes(ctx context.Context, c *command.Invocation, wait time.Duration, force bool) error {
	return a.changeMembers(ctx, c, memberChange{
		request: daemon.AdminRemove,
		force:   force,
		wait:    wait,
		isDone:  func(r status.MemberRecord) bool { return r.State == status.MemberRemoved },
		done:    "is removed, and its data-dir serves nothing until you run `headroom-node add`",
	})
}

// addCommand undoes removeCommand.
func addCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	force := f.Bool("force", false, "give successors their votes without a majority, if the servers that they replace are really gone")
	return func(ctx context.Context, c *command.Invocation) error { return a.addNodes(ctx, c, *force) }
}

func (a *adminFlags) addNodes(ctx context.Context, c *command.Invocation, force bool) error {
	return a.changeMembers(ctx, c, memberChange{
		request: daemon.AdminAdd,
		force:   force,
		wait:    time.Minute,
		isDone: func(r status.MemberRecord) bool {
			return r.State != status.MemberRemoved && !r.Draining && !r.Replacing
		},
		done: "is a member whenever it runs",
	})
}

// memberChange describes remove or add.
type memberChange struct {
	request string
	force   bool
	wait    time.Duration
	isDone  func(status.MemberRecord) bool // reports whether a node needs no more waiting
	done    string                         // the outcome for each node
}

// changeMembers sends a change for the nodes in the arguments, and waits until a majority has stored it.
func (a *adminFlags) changeMembers(ctx context.Context, c *command.Invocation, change memberChange) error {
	nodes, err := a.resolveNodes(c, change.request)
	if err != nil {
		return err
	}
	p, err := a.Poller()
	if err != nil {
		return err
	}
	defer p.Close()

	check, err := a.checkRemoval(ctx, p, nodes, change)
	if err != nil {
		return err
	}

	request := []string{change.request}
	if change.force {
		request = append(request, daemon.AdminForce)
	}
	if _, err := a.send(strings.Join(append(request, nodes...), " ")); err != nil {
		return err
	}

	for _, v := range check.warnings {
		fmt.Fprintln(c.Err, "warning:", v.Reason)
	}

	start := time.Now()
	for printed, advanced := start, start; ; time.Sleep(waitPollInterval) {
		round := p.PollAll(ctx)
		if change.force && change.request == daemon.AdminRemove {
			a.finishForcedDrains(round, nodes)
		} else if err := a.recheckRemoval(round, check); err != nil {
			return err
		}

		why, isAdvancing := change.whyPending(round, nodes)
		if why == "" {
			break
		}
		if isAdvancing {
			advanced = time.Now()
		} else if time.Since(advanced) >= maxChangeStall {
			return errors.New("not finished: " + why)
		}
		if time.Since(start) >= change.wait || ctx.Err() != nil {
			return command.TargetMissedf("not finished: %s; the cluster goes on, so run the command again to wait", why)
		}
		if time.Since(printed) >= removalProgressInterval {
			printed = time.Now()
			fmt.Fprintln(c.Err, why)
		}
	}

	for _, node := range nodes {
		err = cmp.Or(err, a.printOutcome(&daemon.Outcome{Node: node, Done: change.done}, c.Out))
	}
	return err
}

// whyPending returns why the change is not complete, or "". It is complete if a majority has stored it, and no member that
// responds in a majority's view lacks it. isAdvancing means that some member is working on the change.
func (m memberChange) whyPending(round health.PollRound, nodes []string) (why string, isAdvancing bool) {
	stored, needed := 0, 1
	whyStalled := "fewer than half of the members confirm the change; start the others, and run the command again"
	for _, r := range round.Responses {
		s := r.Status
		if s == nil || !slices.Contains([]string{"serving", "frozen", "waiting", "joining"}, s.State) {
			continue // a node that is out of service learns of the change when it returns
		}

		pending := slices.DeleteFunc(slices.Clone(s.MemberRecords), func(r status.MemberRecord) bool {
			return !slices.Contains(nodes, r.Node) || m.isDone(r)
		})
		stalled := slices.IndexFunc(pending, func(r status.MemberRecord) bool {
			return m.request != daemon.AdminRemove || !r.Draining || r.Blocked != ""
		})
		isUnlisted := func(node string) bool { return s.MemberState(node) == "" }
		switch {
		case stalled >= 0:
			x := pending[stalled]
			whyStalled = x.Node + " is " + x.State + "; " + cmp.Or(x.Blocked, "the command was undone, or no majority has decided it")
			if s.NoMajority == "" && !m.force { // the members of a minority cannot learn of the change
				needed = math.MaxInt
			}
		case len(pending) > 0:
			why = describeWait(s, pending[0].Node)
		case s.NoMajority != "" && !m.force: // the records of a minority may be outdated
		case m.request == daemon.AdminRemove && slices.ContainsFunc(nodes, isUnlisted):
			// A node whose address is reused appears in the status only once it is removed.
		case s.MemberRecordsUnstored:
			whyStalled = s.Node + " has not stored the change"
		default: // a view can be smaller than half of the members after add or --force
			stored, needed = stored+1, max(needed, min(len(s.Members), s.IntendedMembers/2+1))
		}
	}

	if why != "" || stored >= needed {
		return why, true
	}
	return whyStalled, false
}

// describeWait says how far the change of a node is, according to the member with the status s.
func describeWait(s *status.Status, node string) string {
	text := node + " is " + cmp.Or(s.MemberState(node), "unknown")
	if why := health.WhyDrainIsBlocked(s); why != "" {
		return text + "; " + why
	}
	if s.PartsLeft == 0 { // the count is unknown during a view change
		return text + ", and may still hold replicas"
	}
	return fmt.Sprintf("%s, with %d partitions left to move", text, s.PartsLeft)
}

// resolveNodes returns the names of the nodes whose IDs or addresses are the command's arguments.
func (a *adminFlags) resolveNodes(c *command.Invocation, request string) (nodes []string, err error) {
	if len(c.Args) == 0 {
		return nil, command.Usagef("%s needs a node, such as node3", request)
	}
	var s status.Status
	if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
		return nil, err
	}

	for _, arg := range c.Args {
		if i := slices.IndexFunc(s.MemberRecords, func(r status.MemberRecord) bool { return arg != "" && r.Addr == arg }); i >= 0 {
			arg = s.MemberRecords[i].Node
		}
		id, err := cluster.ParseNodeID(arg)
		if err != nil {
			return nil, command.Usagef("%q is neither a node ID nor an address that headroom-node status lists", arg)
		}
		nodes = append(nodes, id.String())
	}
	return nodes, nil
}

// printMemberRecords writes how the members differ from the intended ones.
func printMemberRecords(w io.Writer, s *status.Status) {
	if len(s.Members) < s.IntendedMembers {
		fmt.Fprintf(w, "%d of %d members are present\n", len(s.Members), s.IntendedMembers)
	}
	for _, r := range s.MemberRecords {
		switch r.State {
		case status.MemberAbsent:
			if s.SlowMember(r.Node) != nil { // it is running, and printStatus names it
				continue
			}
			fmt.Fprintf(w, "ABSENT: %s at %s, for %v; %s\n", r.Node, r.Addr, time.Duration(r.AbsentS)*time.Second, absenceAdvice(s, r.Node))
		case status.MemberDraining, status.MemberRemoved:
			fmt.Fprintf(w, "%s: %s\n", r.State, r.Node)
		}
	}
}

func absenceAdvice(s *status.Status, node string) string {
	if health.LacksMajority(s) {
		return "start it, or check the network: this node has no majority, so the others may be serving without it"
	}
	return "start it, or run `headroom-node remove " + node + "`"
}
