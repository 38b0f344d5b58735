package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/server"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// tell sends a command that changes something and prints the outcome.
func (a *askFlags) tell(question string, stdout io.Writer) error {
	o, err := a.order(question)
	if err != nil {
		return err
	}
	return a.printOutcome(&o.Outcome, stdout)
}

// orderFor is how long a command waits for a cluster that is changing its View.
const orderFor = 10 * time.Second

// order sends a command to the node that can carry it out, and again while the cluster
// is changing its View. Only AdminLoss is answered with more than an Outcome.
func (a *askFlags) order(question string) (server.Loss, error) {
	end := time.Now().Add(orderFor)
	for asked := 0; ; asked++ {
		if asked > 1 { // the second time another node does it
			time.Sleep(waitPoll)
		}
		var o server.Loss
		if err := a.Ask(question, &o); err != nil {
			return o, err
		}
		switch {
		case o.Error == "":
			return o, nil
		case o.Ask == "" && !o.Again || time.Now().After(end):
			return o, errors.New(o.Error)
		case o.Ask != "":
			a.Addr = o.Ask
		}
	}
}

func (a *askFlags) printOutcome(o *server.Outcome, stdout io.Writer) error {
	if a.json {
		return json.NewEncoder(stdout).Encode(o)
	}
	fmt.Fprintf(stdout, "%s %s\n", o.Node, o.Done)
	return nil
}

// waitPoll is how often --wait asks.
const waitPoll = 200 * time.Millisecond

// quiesceVerb takes a node out of service without stopping it.
func quiesceVerb(f *pflag.FlagSet) command.Run {
	a := newAskFlags(f)
	var wait time.Duration
	command.Var(f, &wait, "wait", "", "how long to wait until the node is safe to stop; exit 3 on timeout (default: do not wait)", units.ParseDuration)
	unlessAlone := f.Bool("unless-alone", false, "do nothing if the cluster has no other node, instead of waiting for one to join")
	return func(_ context.Context, c *command.Call) error {
		if *unlessAlone {
			var s stopAnswer
			if err := a.Ask(server.AdminSafeToStop, &s); err != nil {
				return err
			}
			if s.Members <= 1 {
				_, err := fmt.Fprintln(c.Out, "not quiesced: no other node can take over")
				return err
			}
		}
		if err := a.tell(server.AdminQuiesce, c.Out); err != nil {
			return err
		}
		return a.await(wait, c.Out)
	}
}

// await asks until the node may be stopped, for at most wait. It gives up at once if the whole
// cluster is quiesced, but waits for a second node to join one that was alone.
func (a *askFlags) await(wait time.Duration, stdout io.Writer) error {
	hadPeers := false
	for end := time.Now().Add(wait); wait > 0; time.Sleep(waitPoll) {
		var s stopAnswer
		if err := a.Ask(server.AdminSafeToStop, &s); err != nil {
			return err
		}
		if s.Safe {
			s.Warnings = a.stopWarnings()
			printSafe(stdout, &s)
			return nil
		}
		if hadPeers = hadPeers || s.Members > 1; hadPeers && s.AllQuiesced {
			fmt.Fprintln(stdout, "not safe to stop:", s.Reason)
			return errNotMet
		}
		if time.Now().After(end) {
			fmt.Fprintf(stdout, "not safe to stop after %v: %s\n", wait, s.Reason)
			return errNotMet
		}
	}
	return nil
}

// reviveVerb gives up the missing data of a namespace.
func reviveVerb(f *pflag.FlagSet) command.Run {
	a := newAskFlags(f)
	name := f.String("namespace", "", "`NAME` of the namespace (required)")
	accept := f.Bool("accept-loss", false, "confirm the data loss; without this flag, a strong-consistency namespace only reports it")
	return func(_ context.Context, c *command.Call) error {
		if *name == "" {
			return command.Usagef("revive needs --namespace, because it permanently accepts the loss of data")
		}
		_, _, err := a.strong(*name)
		switch {
		case err != nil: // no strong namespace, or the node says what is wrong
			return a.revive(server.AdminRevive, *name, c.Out)
		case *accept:
			return a.revive(server.AdminAcceptLoss, *name, c.Out)
		}
		return a.loss(*name, c.Out)
	}
}

// revive gives up what is missing, and waits until every partition is served.
func (a *askFlags) revive(verb, name string, out io.Writer) error {
	o, err := a.order(verb + " " + name)
	if err != nil {
		return err
	}
	for end := time.Now().Add(orderFor); ; time.Sleep(waitPoll) {
		var s server.Status
		if err := a.Ask(server.AdminStatus, &s); err != nil {
			return err
		}
		i := slices.IndexFunc(s.Namespaces, func(n server.StatusNamespace) bool { return n.Name == name })
		switch {
		case i < 0:
			return fmt.Errorf("%s has no namespace %s", s.Node, name)
		case s.Namespaces[i].Unavailable == 0 && (s.Namespaces[i].Strong == nil || s.Namespaces[i].Strong.Open):
			return a.printOutcome(&o.Outcome, out)
		case time.Now().After(end):
			return fmt.Errorf("%s %s, but after %v, %d partitions are still unavailable: see headroom-node status", o.Node, o.Done, orderFor, s.Namespaces[i].Unavailable)
		}
	}
}
