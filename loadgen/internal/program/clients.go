package program

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/target"
	"headroom/loadgen/target/headroom"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// maxReconnectInterval bounds --reconnect-interval. A connection with more requests might as well be permanent.
const maxReconnectInterval = 1e9

// addClientFlags adds the flags that describe the clients' connections.
func addClientFlags(f *pflag.FlagSet, o *options) {
	command.Var(f, &o.Pool.Connections, "connections", "",
		"`N` connections to each server, as in valkey-benchmark -c; without --rate, run is a closed loop that keeps them busy\n"+
			fmt.Sprintf("(default one per worker, pipelined without limit; %d with --pipeline)", experiment.DefaultConnections),
		countParser(drive.MaxClosedLoopClients))
	command.Var(f, &o.Pool.Pipeline, "pipeline", "",
		"at most `N` requests in flight on each connection (default 1 with --connections)", countParser(drive.MaxClosedLoopClients))
	command.Var(f, &o.Pool.ReconnectInterval, "reconnect-interval", "",
		"replace each connection after `N` requests (Redis, Valkey, memcached)", countParser(maxReconnectInterval))
	f.Var(readFromFlag{o.Spec}, "read-from", "where to read: master; replica (Redis, Valkey); or, for Headroom, "+
		"the replicas in a `ZONE`: zoneN, siteN, siteN/zoneN, or local for each client's own site, which run --sites implies with strong consistency")
}

func addLanesFlag(f *pflag.FlagSet, o *options) {
	command.Var(f, &o.Lanes, "lanes", "", "`N` workers that issue the load (default one per core)", countParser(drive.MaxLanes))
}

// countParser returns a parser that accepts the numbers from 1 to limit.
func countParser(limit int64) func(string) (int, error) {
	return func(text string) (int, error) {
		n, err := units.ParseCount(text)
		if err != nil || n < 1 || int64(n) > limit {
			return 0, fmt.Errorf("%q: want 1 to %d", text, limit)
		}
		return int(n), nil
	}
}

// readFromFlag is the value of --read-from, which is either "replica" or a headroom.ReadFrom.
type readFromFlag struct{ spec *experiment.Spec }

func (r readFromFlag) Set(text string) error {
	r.spec.Pool.ReadReplicas = text == "replica"
	r.spec.ReadsFromMaster = text == "master"
	if r.spec.Pool.ReadReplicas {
		r.spec.ReadFrom = headroom.ReadFrom{}
		return nil
	}
	if err := r.spec.ReadFrom.Set(text); err != nil {
		return fmt.Errorf("%w, or replica", err)
	}
	return nil
}

func (r readFromFlag) String() string {
	if r.spec.Pool.ReadReplicas {
		return "replica"
	}
	return r.spec.ReadFrom.String()
}

func (r readFromFlag) Type() string { return r.spec.ReadFrom.Type() }

// setClients completes the clients' connections, with the workload's defaults. As in memtier_benchmark, they form a
// closed loop unless the command line or the workload states another load.
func (o *options) setClients(r *rawFlags) error {
	if r.sites > 0 && o.Pool != (target.Pool{}) {
		return errors.New("--sites has one Headroom client at each site, so it excludes --connections, --pipeline and --read-from replica")
	}

	defaults := o.Workload.Test
	hasOwnConcurrency := o.Closed != 0 || o.Clients != 0 || o.Target.Connections != 0 || r.sites != 0
	if !hasOwnConcurrency {
		o.HasDefaultConcurrency = o.Pool.Connections+defaults.TotalConnections == 0 && defaults.Connections == r.defaultConnections
		o.SharesPool = defaults.TotalConnections > 0 && o.Pool.Connections == 0
		o.Pool.Connections = cmp.Or(o.Pool.Connections, defaults.Connections, defaults.TotalConnections)
		o.Pool.Pipeline = cmp.Or(o.Pool.Pipeline, defaults.Pipeline)
	}

	// The deadline must leave a blocking command the time for which it waits.
	if deadline := o.Deadline; !r.flags.Changed("deadline") {
		for _, c := range o.Workload.IssuedCommands() {
			o.Deadline = max(o.Deadline, deadline+c.Wait)
		}
	}

	statesLoad := r.rate != "" || r.trace != "" || o.Replay != nil || o.defaultRate > 0 || (r.isRun && o.Workload.HasPacedStages())
	return o.CompletePool(!statesLoad && r.offersSingleLoad)
}
