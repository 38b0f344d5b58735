package health

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"headroom/node/status"
)

// capacityShortfall describes a namespace in which a node would lack the space to take over the replicas of lost nodes.
type capacityShortfall struct {
	status.Takeover
	namespace   string
	fullestNode string // the node that would exceed its limit by most
}

func (s *capacityShortfall) evidence() string {
	if math.IsInf(s.FilledPct, 1) { // the failure would leave no node at all
		return fmt.Sprintf("the cluster has no more %ss than fail-%ss", s.Failure, s.Failure)
	}
	if len(s.Quiesced) > 0 {
		return "too few nodes would remain besides the quiesced " + strings.Join(s.Quiesced, ", ")
	}
	return fmt.Sprintf("without %s, %s would need %.0f %% of its stop-writes limit; re-replication pauses at %.0f %%",
		strings.Join(s.Lost, ", "), s.fullestNode, s.FilledPct, status.StandInPct)
}

// worstShortfalls returns, for each namespace and kind of failure, the worst of the takeovers that do not fit.
func worstShortfalls(now *PollRound, takeovers func(*status.Status, *status.Namespace) []status.Takeover) (list []capacityShortfall) {
	worst := map[string]capacityShortfall{}
	for resp := range now.respondingNodes() {
		for i := range resp.Status.Namespaces {
			ns := &resp.Status.Namespaces[i]
			for _, t := range takeovers(resp.Status, ns) {
				key := ns.Name + " " + t.Failure
				other, hasOther := worst[key]
				if !t.Fits() && (!hasOther || t.FilledPct > other.FilledPct) {
					worst[key] = capacityShortfall{Takeover: t, namespace: ns.Name, fullestNode: resp.Node}
				}
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(worst)) {
		list = append(list, worst[key])
	}
	return list
}

func namespaceOf(resp *Response, name string) *status.Namespace {
	if resp == nil {
		return nil
	}
	if i := slices.IndexFunc(resp.Status.Namespaces, func(ns status.Namespace) bool { return ns.Name == name }); i >= 0 {
		return &resp.Status.Namespaces[i]
	}
	return nil
}

// findCapacityShortfalls finds namespaces that would stay under-replicated after a planned failure.
func findCapacityShortfalls(_, now *PollRound) (list []Finding) {
	for _, s := range worstShortfalls(now, (*status.Status).PlannedTakeovers) {
		f := Finding{
			urgencyWeight: 38,
			Cause:         "cannot-absorb-node",
			Evidence:      s.evidence(),
			Remedy:        "add a node, or raise memory-limit or device-size; set migrate-fill-delay so that short restarts move no data",
		}

		loss := "a node: it would stay under-replicated until the node returns"
		switch {
		case math.IsInf(s.FilledPct, 1):
			loss = "the planned number of " + s.Failure + "s: no node would remain"
			f.Remedy = fmt.Sprintf("add a %s, or lower fail-%ss", s.Failure, s.Failure)
		case s.Failure == "zone":
			loss = "a zone: it would stay under-replicated until the zone returns"
		case len(s.Lost) > 1:
			loss = fmt.Sprintf("%d nodes: it would stay under-replicated until they return", len(s.Lost))
		default:
			f.Node = s.Lost[0]
		}
		if s.Failure == "zone" {
			f.Cause = "cannot-absorb-zone"
		}
		if len(s.Quiesced) > 0 {
			f.Remedy = "restart or unquiesce " + strings.Join(s.Quiesced, ", ") + ", or add a node"
		}

		f.Text = fmt.Sprintf("namespace %s cannot absorb the loss of %s", s.namespace, loss)
		list = append(list, f)
	}
	return list
}

// StopWarnings lists the settings that a restart would lose, and the namespaces that would stay under-replicated
// while a node is stopped.
func StopWarnings(now PollRound, node string) (list []string) {
	resp := now.responseOf(node)
	if resp == nil {
		return nil
	}
	if len(resp.Status.Set) > 0 {
		list = append(list, describeUnsaved(resp.Status.Set))
	}
	const text = "namespace %s will stay under-replicated while this node is stopped, because the other nodes have no space for its replicas (%s)"
	withoutNode := func(s *status.Status, ns *status.Namespace) []status.Takeover {
		return []status.Takeover{s.TakeoverOf(ns, []string{node})}
	}
	for _, s := range worstShortfalls(&now, withoutNode) {
		list = append(list, fmt.Sprintf(text, s.namespace, s.evidence()))
	}
	if resp.Status.Quiesced {
		waits := sumWaitingPartitions(&now)
		for _, name := range slices.Sorted(maps.Keys(waits)) {
			if n := waits[name].NoRoom; n > 0 {
				list = append(list, fmt.Sprintf(text, name, fmt.Sprintf("%d partitions do not fit", n)))
			}
		}
	}
	return list
}

// sumWaitingPartitions counts, by namespace, the partitions whose migration waits for space or the fill delay.
func sumWaitingPartitions(now *PollRound) map[string]status.Migrations {
	sums := map[string]status.Migrations{}
	for resp := range now.nodesInService() {
		for i := range resp.Status.Namespaces {
			ns := &resp.Status.Namespaces[i]
			m, sum := &ns.Migrations, sums[ns.Name]
			sum.Delayed += m.Delayed
			sum.NoRoom += m.NoRoom
			sum.UnderReplicated += m.UnderReplicated
			sum.DelayLeftS = max(sum.DelayLeftS, m.DelayLeftS)
			sums[ns.Name] = sum
		}
	}
	return sums
}

// findDelayedReplication finds partitions whose re-replication is declined or delayed.
func findDelayedReplication(_, now *PollRound) (list []Finding) {
	waits := sumWaitingPartitions(now)
	for _, name := range slices.Sorted(maps.Keys(waits)) {
		m := waits[name]
		f := Finding{layer: layerData, Evidence: fmt.Sprintf("%d of them are under-replicated", m.UnderReplicated)}
		switch {
		case m.NoRoom > 0:
			f.urgencyWeight, f.Cause = 52, "no-room"
			f.Text = fmt.Sprintf("%d partitions of namespace %s cannot be copied: the nodes have no space for them", m.NoRoom, name)
			f.Remedy = now.startNodesAdvice(", ") + "add a node, or raise memory-limit or device-size; writes continue, " +
				"and a cache evicts for them after five minutes"
			if m.UnderReplicated > 0 {
				f.urgencyWeight = 85
			}
		case m.Delayed > 0:
			f.urgencyWeight, f.Cause = 35, "fill-delay"
			f.Text = fmt.Sprintf("%d partitions of namespace %s wait another %.0f s for a node to return", m.Delayed, name, m.DelayLeftS)
			f.Remedy = "start or unquiesce the node; if it will not return: headroom-node set migrate-fill-delay=0s --all"
		default:
			continue
		}
		list = append(list, f)
	}
	return list
}

// findStalledMigrations finds nodes whose migrations repeat a step without success.
func findStalledMigrations(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) (list []Finding) {
		for i := range resp.Status.Namespaces {
			ns := &resp.Status.Namespaces[i]
			if ns.Migrations.Stalled == 0 {
				continue
			}
			list = append(list, Finding{
				urgencyWeight: 72,
				layer:         layerData,
				Cause:         "migration-stalled",
				Node:          resp.Node,
				Text:          fmt.Sprintf("migration of namespace %s is making no progress on %s", ns.Name, resp.Node),
				Evidence:      ns.Migrations.StallCause,
				Remedy:        "check the logs, devices and free space of this node and the peer",
			})
		}
		return list
	})
}
