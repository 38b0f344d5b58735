package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/serverstats"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/node/status"
	"headroom/node/wire"
)

// machineLimits returns the known core count and link speed of the target's machines.
func (sp *Spec) machineLimits() serverstats.Limits {
	l := serverstats.Limits{Cores: float64(sp.TargetCores), LinkBitsPerSec: sp.LinkSpeed}
	if l.Cores == 0 && sp.SharesHost() {
		l.Cores = float64(testbed.Cores())
	}
	return l
}

// readFrom returns where Headroom clients read. At simulated sites, they take their values from their own site by default,
// unless that would weaken their guarantees.
func (sp *Spec) readFrom() headroom.ReadFrom {
	isUnstated := sp.ReadFrom == (headroom.ReadFrom{}) && !sp.ReadsFromMaster
	if isUnstated && sp.Sites != nil && sp.NodeFlags["consistency"] != "available" {
		return headroom.ReadFrom{OwnSite: true}
	}
	return sp.ReadFrom
}

// statusTimeout limits a request for the status of a remote node.
const statusTimeout = time.Second

// checkRemote checks the release of the nodes that respond. It also selects the node whose clock all
// shards compare with theirs.
func (l *localGenerator) checkRemote(ctx context.Context) error {
	round := l.poller.PollAll(ctx)
	if err := cmp.Or(round.CheckReleases(), l.poller.SeedError()); errors.Is(err, wire.ErrTooOld) {
		return err
	}

	for _, r := range round.Responses {
		if r.Status == nil {
			continue
		}
		if members := r.Status.Members; len(members) > 0 {
			l.clockAddr = slices.MinFunc(members, func(a, b status.Member) int {
				return cmp.Or(len(a.Node)-len(b.Node), strings.Compare(a.Node, b.Node)) // node2 before node10
			}).Addr
		}
		break
	}
	return nil
}

// startPollingTarget starts to sample the servers of a target. The testbed samples its own nodes.
func (l *localGenerator) startPollingTarget(ctx context.Context, cfg headroom.Config) (err error) {
	o := l.Spec
	if s, ok := l.Target.(simulatedServers); ok {
		s.SendSamples(l.observers.OnSample)
	}
	if o.Nodes > 0 || o.targetIsOwnCluster {
		return nil
	}
	if o.Target.Scheme != "quic" {
		l.monitor = serverstats.Start(serverstats.Config{Target: l.Target, Spec: &o.Target, Limits: o.machineLimits(),
			OnSample: func(at, cpuSince time.Time, server string, s result.NodeSample) {
				l.observers.OnSample(testbed.Sample{At: at, CPUSince: cpuSince, Node: server, NodeSample: s})
			}})
		return nil
	}
	l.credentials = cfg
	if l.poller, err = headroom.NewPoller(cfg, o.Target.Addrs, statusTimeout); err != nil {
		return fmt.Errorf("watch %s: %w", o.Address, err)
	}
	if err := l.checkRemote(ctx); err != nil {
		return err
	}
	l.Watcher = testbed.WatchRemote(l.poller, o.LinkSpeed, &l.observers)
	return nil
}

// Servers describes the servers of the target, except for local Headroom nodes.
func (s *Session) Servers() []result.Server {
	switch {
	case s.generator.monitor != nil:
		return s.generator.monitor.Servers()
	case s.Watcher == nil && s.fleet != nil:
		return s.fleet.servers
	case s.Watcher == nil:
		return nil
	}

	var list []result.Server
	if s.Cluster != nil {
		list = s.Watcher.Servers()
	}
	if list == nil && s.Spec.NumLocalNodes() == 0 {
		list = s.serversFromStatus()
	}
	if list == nil && s.Cluster == nil {
		seed := s.Spec.Target.Addrs[0]
		list = []result.Server{{Name: result.ServerName(seed), Addr: seed, Product: result.ProductHeadroom,
			NotMeasured: []string{result.NoStatisticsPrefix + "no node responded to a status request"}}}
	}
	return list
}

// serversFromStatus describes the Headroom nodes that have responded to the watcher.
func (s *Session) serversFromStatus() (list []result.Server) {
	for _, node := range s.Watcher.Statuses() {
		list = append(list, serverstats.HeadroomServer(&node.Status, s.Spec.Namespace, s.Spec.machineLimits()))
	}
	return list
}

// SetupVerdicts returns verdicts on two omissions that a user might not expect: faults of the workload
// that are not injected, and server statistics that are missing.
func (s *Session) SetupVerdicts() (list []result.Verdict) {
	if text := s.Spec.skippedFaultsMessage(); text != "" {
		list = append(list, result.Verdict{Rule: result.RuleFault, Level: result.Warn, Text: text})
	}
	if s.fleet != nil {
		list = append(list, s.fleet.preflightWarnings...)
	}
	if missing := DescribeMissingStats(s.Servers()); missing != "" {
		list = append(list, result.Verdict{Rule: result.RuleServer, Level: result.Info, Text: "not measured: " + missing})
	}
	return list
}

// DescribeMissingStats lists the statistics that any of the servers lacks; it is empty if none does.
func DescribeMissingStats(servers []result.Server) string {
	var texts []string
	for _, s := range servers {
		for _, text := range s.NotMeasured {
			if s.HasNoStatistics() {
				text = s.Label() + ", " + text
			}
			if !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	return strings.Join(texts, "; ")
}

// skippedFaultsMessage explains why the workload's faults are not injected; it is empty if they
// are, or if the user chose other faults.
func (sp *Spec) skippedFaultsMessage() string {
	if len(sp.Workload.Faults) == 0 || len(sp.Faults) > 0 {
		return ""
	}
	text := fmt.Sprintf("the faults of workload %s (%s) are not injected: ", sp.Workload.Name, strings.Join(sp.Workload.Faults, ", "))
	if sp.Nodes > 0 {
		return text + "only the run command injects them"
	}
	return text + "they need --local-nodes, --hosts or --kubernetes; with --target, give run --fault 'exec COMMAND @TIME'"
}

// evictionVerdicts warns of the evictions that the servers counted. note, if any, explains the count.
func (t *Trial) evictionVerdicts(note string) []result.Verdict {
	n := t.recorder.countEvictions(t.Spec.Nodes > 0)
	if n == 0 {
		return nil
	}
	text := fmt.Sprintf("the servers evicted %d records %s", n, cmp.Or(note, "during the run, by their own count"))
	return []result.Verdict{{Rule: result.RuleEvicted, Level: result.Warn, Text: text}}
}
