package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// execute sends an admin command that changes something, and prints the outcome.
func (a *adminFlags) execute(request string, stdout io.Writer) error {
	o, err := a.send(request)
	if err != nil {
		return err
	}
	return a.printOutcome(&o.Outcome, stdout)
}

// viewChangeWait is how long a command waits for a cluster that is changing its View.
const viewChangeWait = 10 * time.Second

// send sends an admin command. It follows a redirect to the principal, and retries during a view change. For all
// commands except AdminLoss, only the Outcome of the result is set.
func (a *adminFlags) send(request string) (daemon.Loss, error) {
	var end time.Time
	for attempt := 0; ; attempt++ {
		if attempt > 1 { // the second attempt usually follows a redirect, and needs no pause
			time.Sleep(waitPollInterval)
		}
		var o daemon.Loss
		if err := a.SendCommand(request, &o); err != nil {
			return o, err
		}
		if attempt == 0 { // a slow first response must not use up the time for a redirect
			end = time.Now().Add(viewChangeWait)
		}

		switch {
		case o.Error == "":
			return o, nil
		case o.Ask == "" && !o.Again, time.Now().After(end): // the error is final, or no time is left
			return o, errors.New(o.Error)
		case o.Ask != "":
			a.Addr = o.Ask
		}
	}
}

func (a *adminFlags) printOutcome(o *daemon.Outcome, stdout io.Writer) error {
	if a.json {
		return json.NewEncoder(stdout).Encode(o)
	}
	fmt.Fprintf(stdout, "%s %s\n", o.Node, o.Done)
	return nil
}

// waitPollInterval is the polling interval of the commands that wait.
const waitPollInterval = 200 * time.Millisecond

// quiesceCommand takes a node out of service without stopping it.
func quiesceCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	var wait time.Duration
	command.Var(f, &wait, "wait", "",
		"how long to wait until the node is safe to stop; exit 3 on timeout (default: do not wait)",
		units.ParseDuration)
	unlessAlone := f.Bool("unless-alone", false, "do nothing if the cluster has no other node, instead of waiting for one to join")
	unlessSafe := f.Bool("unless-safe", false, "announce the stop, and quiesce only if the node is in service and not safe to stop")

	return func(ctx context.Context, c *command.Invocation) error {
		if *unlessSafe && isInStatefulSet() {
			wantedAgain, err := a.awaitRemoval(ctx)
			if err != nil {
				return err
			}
			if wantedAgain != 0 {
				a.awaitNextNode(wantedAgain, wait)
			}
		}

		if *unlessAlone {
			var s safeToStopResult
			if err := a.SendCommand(daemon.AdminSafeToStop, &s); err != nil {
				return err
			}
			if s.Members <= 1 {
				_, err := fmt.Fprintln(c.Out, "not quiesced: no other node can take over")
				return err
			}
		}

		if *unlessSafe {
			why, err := a.whyQuiesceIsNeedless()
			if err != nil {
				return err
			}
			if why != "" {
				_, err := fmt.Fprintln(c.Out, "not quiesced:", why)
				return err
			}
		}

		if err := a.execute(daemon.AdminQuiesce, c.Out); err != nil {
			return err
		}
		return a.awaitSafeToStop(wait, c.Out)
	}
}

// unsafeGrace is how long a node must be unsafe to stop before --unless-safe quiesces it. Every view change makes all
// nodes briefly unsafe, which does not justify moving their data.
const unsafeGrace = 5 * time.Second

// whyQuiesceIsNeedless returns the reason why the node may stop without being quiesced, or "".
func (a *adminFlags) whyQuiesceIsNeedless() (string, error) {
	// The announcement precedes the check, so of two nodes that stop at once, at least one sees the other.
	if err := a.SendCommand(daemon.AdminAnnounceStop, &daemon.Outcome{}); err != nil {
		return "", err
	}

	for end := time.Now().Add(unsafeGrace); time.Now().Before(end); time.Sleep(waitPollInterval) {
		if s, err := a.checkSafeToStop(); err != nil || s.Safe {
			return s.Reason, err
		}
	}

	var s status.Status
	if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
		return "", err
	}
	if slices.Contains([]string{"serving", "frozen", "waiting"}, s.State) { // the last two are part of a failover
		return "", nil
	}
	return "the node cannot hand partitions over in the state " + s.State, nil
}

// awaitSafeToStop polls until the node may be stopped, for at most wait. It fails at once if the whole cluster is
// quiesced. A node that has been alone throughout is the exception: polling continues, because a second node may join.
func (a *adminFlags) awaitSafeToStop(wait time.Duration, stdout io.Writer) error {
	if wait <= 0 {
		return nil
	}

	hadPeers := false
	for end := time.Now().Add(wait); ; time.Sleep(waitPollInterval) {
		s, err := a.checkSafeToStop()
		if err != nil {
			return err
		}
		if s.Safe {
			printSafeToStop(stdout, &s)
			return nil
		}
		hadPeers = hadPeers || s.Members > 1
		if hadPeers && s.AllQuiesced {
			fmt.Fprintln(stdout, "not safe to stop:", s.Reason)
			return errTargetNotMet
		}
		if time.Now().After(end) {
			fmt.Fprintf(stdout, "not safe to stop after %v: %s\n", wait, s.Reason)
			return errTargetNotMet
		}
	}
}

// reviveCommand makes a namespace's unavailable partitions available, accepting the loss of data.
func reviveCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	name := f.String("namespace", "", "`NAME` of the namespace (required)")
	accept := f.Bool("accept-loss", false, "confirm the data loss; without this flag, a strong-consistency namespace only reports it")
	return func(_ context.Context, c *command.Invocation) error {
		if *name == "" {
			return command.Usagef("revive needs --namespace, because it permanently accepts the loss of data")
		}
		_, _, err := a.findStrongNamespace(*name)
		switch {
		case errors.Is(err, adminclient.ErrNoResponse):
			return err
		case err != nil: // the namespace is AP, or there is an error that the revive command reports too
			return a.revive(daemon.AdminRevive, *name, c.Out)
		case *accept:
			return a.revive(daemon.AdminAcceptLoss, *name, c.Out)
		}
		return a.showDataLoss(*name, c.Out)
	}
}

// fetchNamespace returns the node's status of a namespace.
func (a *adminFlags) fetchNamespace(name string) (*status.Namespace, error) {
	var s status.Status
	if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
		return nil, err
	}
	for _, ns := range s.Namespaces {
		if ns.Name == name {
			return &ns, nil
		}
	}
	return nil, fmt.Errorf("%s has no namespace %s", s.Node, name)
}

// revive sends AdminRevive or AdminAcceptLoss, and waits until every partition is served.
func (a *adminFlags) revive(verb, name string, out io.Writer) error {
	o, err := a.send(verb + " " + name)
	if err != nil {
		return err
	}
	for end := time.Now().Add(viewChangeWait); ; time.Sleep(waitPollInterval) {
		ns, err := a.fetchNamespace(name)
		switch {
		case err != nil:
			return err
		case ns.Unavailable == 0 && (ns.Strong == nil || ns.Strong.Open):
			return a.printOutcome(&o.Outcome, out)
		case time.Now().After(end) && ns.Unavailable == 0:
			return fmt.Errorf("%s %s, but after %v, the namespace is still unavailable: %s", o.Node, o.Done, viewChangeWait, ns.Strong.Why)
		case time.Now().After(end):
			return fmt.Errorf("%s %s, but after %v, %d partitions are still unavailable: see headroom-node status",
				o.Node, o.Done, viewChangeWait, ns.Unavailable)
		}
	}
}
