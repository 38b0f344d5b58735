package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/cluster"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// strongNamespaceFlag adds the flag that selects a strong-consistency namespace.
func strongNamespaceFlag(f *pflag.FlagSet) *string {
	return f.String("namespace", "", "`NAME` of the strong-consistency namespace; optional if there is only one")
}

// rosterCommand shows the voters of a strong-consistency namespace.
func rosterCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	name := strongNamespaceFlag(f)
	return func(_ context.Context, c *command.Invocation) error {
		s, ns, err := a.findStrongNamespace(*name)
		if err != nil {
			return err
		}
		if a.json {
			return json.NewEncoder(c.Out).Encode(ns.Strong)
		}
		printRoster(c.Out, s, ns)
		return nil
	}
}

// findStrongNamespace fetches the node's status and finds a strong-consistency namespace in it. An empty name selects
// the node's only strong-consistency namespace.
func (a *adminFlags) findStrongNamespace(name string) (*status.Status, *status.Namespace, error) {
	var s status.Status
	if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
		return nil, nil, err
	}

	var all, strong []string
	for i := range s.Namespaces {
		ns := &s.Namespaces[i]
		all = append(all, ns.Name)
		if ns.Strong == nil {
			if ns.Name == name {
				return nil, nil, fmt.Errorf("namespace %s has no roster, because it does not use strong consistency", name)
			}
			continue
		}
		if ns.Name == name {
			return &s, ns, nil
		}
		strong = append(strong, ns.Name)
	}

	switch {
	case name != "":
		return nil, nil, fmt.Errorf("unknown namespace %q; this node has %s", name, strings.Join(all, ", "))
	case len(strong) == 0:
		return nil, nil, errors.New("this node has no strong-consistency namespace: configure one with consistency: strong")
	case len(strong) > 1:
		return nil, nil, command.Usagef("there are several strong-consistency namespaces; choose one with --namespace: %s",
			strings.Join(strong, " or "))
	}
	return a.findStrongNamespace(strong[0])
}

// printRoster writes the voters, their states, and how many of them may fail.
func printRoster(w io.Writer, s *status.Status, ns *status.Namespace) {
	strong := ns.Strong
	fmt.Fprintf(w, "namespace %s: %s\n", ns.Name, availabilityText(strong))
	if strong.Roster == nil {
		fmt.Fprintln(w, "The namespace gets its roster when all nodes are up; see headroom-node diagnose.")
		return
	}

	fmt.Fprintf(w, "roster %d: %d of %d votes present, %d needed for a quorum\n",
		strong.Roster.Number, strong.Votes, len(strong.Roster.Nodes), strong.Needed)
	if !strong.Roster.Follows {
		fmt.Fprintln(w, "the voters do not follow the members: they are fixed, or a member runs release 0.10")
	}
	if site := strong.Roster.MastersAt; site != 0 {
		warning := ""
		if !slices.ContainsFunc(s.Members, func(m status.Member) bool { return m.Site == site && !m.Witness }) {
			warning = "; NO NODE of that site is up"
		}
		fmt.Fprintf(w, "masters are placed at site %d if possible%s\n", site, warning)
	}

	fmt.Fprintln(w)
	printVoters(w, s.Members, strong)

	if strong.Open {
		fmt.Fprintln(w, "\n"+faultToleranceText(strong))
	}
	if strong.Open && ns.Unavailable > 0 {
		fmt.Fprintf(w,
			"%d partitions are unavailable: run headroom-node revive --namespace %s to see which data is missing\n",
			ns.Unavailable, ns.Name)
	}
}

// printVoters writes a line for each node of the roster, and then for each other member.
func printVoters(w io.Writer, members []status.Member, t *status.Strong) {
	width := addressWidth(members)
	for _, n := range t.Roster.Nodes {
		addr, state := "", "absent"
		if i := slices.IndexFunc(members, func(m status.Member) bool { return m.Node == n }); i >= 0 {
			addr, state = members[i].Addr, "votes"
		}
		if i := slices.IndexFunc(t.Strangers, func(x status.Stranger) bool { return x.Node == n }); i >= 0 {
			state = "cannot vote: " + t.Strangers[i].Why
		}
		if n == t.Roster.Casting && len(t.Roster.Nodes)%2 == 0 { // an odd number of voters cannot tie
			state += "; tie-breaker"
		}
		fmt.Fprintf(w, "%-20s %-*s %s\n", n, width, addr, state)
	}

	for _, m := range members {
		if !slices.Contains(t.Roster.Nodes, m.Node) {
			fmt.Fprintf(w, "%-20s %-*s non-voting member\n", m.Node, width, m.Addr)
		}
	}
}

// availabilityText says whether a strong-consistency namespace is available, and since when.
func availabilityText(t *status.Strong) string {
	since := ""
	if t.ChangedMS != 0 {
		since = " since " + time.UnixMilli(t.ChangedMS).Format("15:04:05")
	}
	switch {
	case !t.Open:
		return "UNAVAILABLE" + since + ": " + t.Why
	case t.Why != "":
		return "available" + since + "; the last roster change was rejected: " + t.Why
	}
	return "available" + since
}

// faultToleranceText says how many voters may fail without the loss of the quorum.
func faultToleranceText(t *status.Strong) string {
	spare, tieBreakerClause := t.Votes-t.Needed, ""
	if len(t.Roster.Nodes)%2 == 0 {
		tieBreakerClause = fmt.Sprintf(", or %d if %s remains", spare+1, t.Roster.Casting)
	}
	switch {
	case spare == 1 && tieBreakerClause == "":
		return "It keeps its quorum if one of these voters fails."
	case spare > 0:
		return fmt.Sprintf("It keeps its quorum if %d of these voters fail%s.", spare, tieBreakerClause)
	case tieBreakerClause != "" && spare == 0:
		return fmt.Sprintf("It keeps its quorum if one of these voters fails, unless that voter is %s.", t.Roster.Casting)
	}
	return "It loses its quorum if one of these voters fails."
}

// rosterSetCommand changes the voters of a strong-consistency namespace.
func rosterSetCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	name := strongNamespaceFlag(f)
	nodes := f.String("nodes", "", "`ID,…` of up to 9 voting nodes, or all to follow the members")
	casting := f.String("casting", "",
		"`ID` of the tie-breaker, which decides when exactly half of the votes are present (default: a witness, if there is one)")
	mastersAt := f.Uint8("masters-at", 0, "place the masters at this `SITE` if possible (default: at all sites)")
	force := f.Bool("force", false, "replace a roster whose majority is permanently lost; writes that only those nodes had are lost")
	dry := f.Bool("dry-run", false, "show the result without changing the roster")
	var wait time.Duration
	command.Var(f, &wait, "wait", "10s", "how long to wait for the roster to take effect", units.ParseDuration)
	return func(_ context.Context, c *command.Invocation) error {
		change := daemon.RosterChange{MastersAt: *mastersAt, Force: *force, DryRun: *dry}
		var err error
		if change.Nodes, err = parseNodeIDs(*nodes); err != nil {
			return command.Usage(err)
		}
		if *casting != "" {
			if change.Casting, err = cluster.ParseNodeID(*casting); err != nil {
				return command.Usagef("--casting: %v", err)
			}
		}
		_, ns, err := a.findStrongNamespace(*name)
		if err != nil {
			return err
		}
		change.Namespace = ns.Name
		return a.setRoster(change, ns.Strong.Roster, wait, c.Out)
	}
}

// parseNodeIDs parses the value of --nodes. It returns nil for "all".
func parseNodeIDs(text string) (list []cluster.NodeID, err error) {
	if text == "all" {
		return nil, nil
	}
	for _, t := range splitList(text) {
		id, err := cluster.ParseNodeID(t)
		if err != nil {
			return nil, fmt.Errorf("--nodes: %w", err)
		}
		list = append(list, id)
	}
	if len(list) == 0 {
		return nil, errors.New("--nodes is required: pass --nodes all, or node IDs such as --nodes 1,2,3")
	}
	return list, nil
}

// setRoster sends the change, and waits until it has taken effect or is rejected.
func (a *adminFlags) setRoster(change daemon.RosterChange, old *status.Roster, wait time.Duration, out io.Writer) error {
	b, err := json.Marshal(change)
	if err != nil {
		return err
	}
	o, err := a.send(daemon.AdminRoster + " " + string(b))
	if err != nil {
		return err
	}

	if change.DryRun || wait <= 0 {
		return a.printOutcome(&o.Outcome, out)
	}
	if !strings.HasPrefix(o.Done, "becomes") {
		old = nil // the roster is as requested, but may not be in force yet
	}

	for end := time.Now().Add(wait); ; time.Sleep(waitPollInterval) {
		s, ns, err := a.findStrongNamespace(change.Namespace)
		if err != nil {
			return err
		}

		r := ns.Strong.Roster
		isNew := r != nil && (old == nil || r.Number > old.Number)
		switch {
		case ns.Strong.Open && isNew && isRequested(r, change):
			if !a.json {
				printRoster(out, s, ns)
				return nil
			}
			return json.NewEncoder(out).Encode(ns.Strong)
		case ns.Strong.Open && ns.Strong.Why != "":
			return fmt.Errorf("the roster was not changed: %s", ns.Strong.Why)
		case time.Now().After(end):
			return fmt.Errorf("the roster has not taken effect after %v: the namespace is %s", wait, availabilityText(ns.Strong))
		}
	}
}

// isRequested reports whether r is the result of the change, as opposed to an automatic change that has preceded it.
func isRequested(r *status.Roster, change daemon.RosterChange) bool {
	if change.Force && r.Follows { // other members may have become voters since
		return true
	}

	var nodes []string
	for _, id := range slices.Compact(slices.Sorted(slices.Values(change.Nodes))) {
		nodes = append(nodes, id.String())
	}
	hasNodes := nodes == nil || slices.Equal(nodes, r.Nodes)
	hasCasting := change.Casting == 0 || change.Casting.String() == r.Casting
	return hasNodes && hasCasting && r.MastersAt == change.MastersAt
}

// showDataLoss prints the data that a revive would lose.
func (a *adminFlags) showDataLoss(name string, out io.Writer) error {
	l, err := a.send(daemon.AdminLoss + " " + name)
	if err != nil {
		return err
	}
	return a.printDataLoss(&l, name, out)
}

// printDataLoss prints the data loss that a revive would cause. If any partition is affected, it returns
// errTargetNotMet, because those partitions have not been revived.
func (a *adminFlags) printDataLoss(l *daemon.Loss, name string, out io.Writer) error {
	switch {
	case a.json:
		if err := json.NewEncoder(out).Encode(l); err != nil || l.Partitions == 0 {
			return err
		}
		return errTargetNotMet
	case l.Partitions == 0:
		fmt.Fprintf(out, "nothing to revive: every partition of %s is served\n", name)
		return nil
	}
	fmt.Fprintln(out, describeDataLoss(name, l))
	fmt.Fprintf(out,
		"Start the missing nodes if you can. To accept the loss permanently, run:\n  headroom-node revive --namespace %s --accept-loss\n",
		name)
	return errTargetNotMet
}

// describeDataLoss says how many partitions have no complete replica, and which of their data is lost.
func describeDataLoss(name string, l *daemon.Loss) string {
	text := fmt.Sprintf("%d partitions of %s have no complete replica.", l.Partitions, name)
	if l.Empty > 0 {
		text += fmt.Sprintf(" For %d of them, no node has any record: they were empty, or all their data is lost.", l.Empty)
	}
	switch {
	case l.Partitions == l.Empty:
		return text
	case l.SinceMS == 0:
		return text + " Partitions that still have data may lack their latest acknowledged writes; it is not known since when."
	}
	return text + " Partitions that still have data may lack the writes acknowledged since " + time.UnixMilli(l.SinceMS).Format("2006-01-02 15:04:05") + "."
}

// strongStatusText returns the status line of a strong-consistency namespace.
func strongStatusText(n *status.Namespace) string {
	t := n.Strong
	text := availabilityText(t)
	if t.Roster == nil {
		return text
	}
	return fmt.Sprintf("%s; %d of %d votes present, %d needed", text, t.Votes, len(t.Roster.Nodes), t.Needed)
}
