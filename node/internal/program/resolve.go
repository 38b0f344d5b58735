package program

import (
	"context"
	"fmt"
	"headroom/node/status"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// resolveCommand merges or drops the replicas that a node has set aside.
func resolveCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	name := f.String("namespace", "", "`NAME` of the namespace (required)")
	merge := f.Bool("merge", false, "merge the records by last-write-wins; records that were deleted meanwhile can come back")
	drop := f.Bool("drop", false, "erase the records permanently")
	return func(_ context.Context, c *command.Invocation) error {
		if *name == "" || *merge == *drop {
			return command.Usagef("resolve needs --namespace, and either --merge or --drop")
		}
		action := daemon.ResolveMerge
		if *drop {
			action = daemon.ResolveDrop
		}
		o, err := a.send(daemon.AdminResolve + " " + action + " " + *name)
		if err != nil {
			return err
		}
		return a.awaitResolved(&o.Outcome, *name, c.Out)
	}
}

// awaitResolved waits until the node has no replica of the namespace set aside. It prints the outcome, and the other
// members that still have replicas set aside.
func (a *adminFlags) awaitResolved(o *daemon.Outcome, name string, out io.Writer) error {
	for end := time.Now().Add(viewChangeWait); time.Now().Before(end); time.Sleep(waitPollInterval) {
		ns, err := a.fetchNamespace(name)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(ns.SetAside, func(x status.SetAside) bool { return x.Node == o.Node }) {
			continue
		}
		err = a.printOutcome(o, out)
		if !a.json {
			printSetAside(out, ns)
		}
		return err
	}
	return fmt.Errorf("%s %s, but has not begun after %v: see headroom-node status", o.Node, o.Done, viewChangeWait)
}

// printSetAside writes the replicas of a namespace that are out of service because of their age.
func printSetAside(w io.Writer, ns *status.Namespace) {
	if len(ns.RolledBack) > 0 {
		fmt.Fprintf(w, "  the files of %s were rolled back, so their replicas are incomplete\n", strings.Join(ns.RolledBack, ", "))
	}
	for _, a := range ns.SetAside {
		records := ""
		if a.Records > 0 {
			records = fmt.Sprintf(" with %d records", a.Records)
		}
		fmt.Fprintf(w, "  SET ASIDE: %s has %d replicas%s that are too old to merge, and may hold the only copy of some records\n    %s\n",
			a.Node, a.Partitions, records, a.Advice(ns.Name))
	}
}
