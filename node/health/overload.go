package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/node/status"
)

// overloadAdvice has the words and the remedy for each status.Bottleneck.Resource.
var overloadAdvice = map[string]struct{ limit, remedy string }{
	status.ResourceCPU:          {"the CPU", "lower the load, add nodes or cores, raise the CPU quota, or stop other processes on the machine"},
	status.ResourceDeviceReads:  {"device reads", "lower the load, raise read-cache-size, or add devices or nodes"},
	status.ResourceDeviceWrites: {"device writes", "lower the load, add devices or nodes, or use faster devices"},
	status.ResourceHotKey:       {"a hot key", "cache the record in the clients, or spread it over several keys; more nodes do not help"},
	status.ResourceNetwork:      {"the network", "lower the load, or add nodes or bandwidth; if the links are not full, check the CPU of the clients"},
	status.ResourcePeer:         {"another node or the link to it", "run `headroom-node diagnose`, which compares the nodes"},
	status.ResourceUnknown:      {"not known", "lower the load, or add nodes; compare each machine's CPU use and traffic with its limits"},
}

// DescribeOverload returns the finding about an overload of subject, which is a node or the cluster.
func DescribeOverload(subject string, b *status.Bottleneck) Finding {
	advice := cmp.Or(overloadAdvice[b.Resource], overloadAdvice[status.ResourceUnknown]) // a later release may have more
	f := Finding{urgencyWeight: 88, Cause: "overloaded", Evidence: b.Evidence, Remedy: advice.remedy}
	f.Text = fmt.Sprintf("%s is overloaded, so some calls fail: the bottleneck is %s", subject, advice.limit)
	if !b.IsCurrent() {
		f.urgencyWeight = minWeightSoon - 1
		f.Text = fmt.Sprintf("%s was overloaded %s: the bottleneck was %s", subject, formatAgo(time.Duration(b.AgoS)*time.Second), advice.limit)
	}
	return f
}

// addOverload adds one finding for the cluster's last overload. While that lasts, it replaces the findings about its symptoms.
func addOverload(list []Finding, now *PollRound) []Finding {
	var last *status.Bottleneck
	for resp := range now.respondingNodes() {
		if l := resp.Status.Load; l != nil && l.Overload != nil && (last == nil || l.Overload.AgoS < last.AgoS) {
			last = l.Overload
		}
	}
	if last == nil {
		return list
	}

	overload := DescribeOverload("the cluster", findBottleneck(now, last.AgoS))
	if last.IsCurrent() {
		list = slices.DeleteFunc(list, func(f Finding) bool {
			isSymptom := f.resource == status.SlowNetwork || f.Cause == "slow-cluster" || f.Cause == "cpu"
			isExclusion := f.Cause == "slow-member" && !now.isMemberEverywhere(f.Node)
			return isSymptom && !isExclusion
		})
		for i := range list {
			if list[i].resource == status.SlowNetwork {
				list[i].Remedy = "resolve this first: " + overload.Text
			}
		}
	}
	return append(list, overload)
}

// findBottleneck returns the cause of an overload that was last seen agoS seconds ago. It is the first saturated resource in the
// order below. The network is the cause only if every node is known to have no such resource.
func findBottleneck(now *PollRound, agoS float64) *status.Bottleneck {
	evidence := map[string][]string{}
	for _, resp := range now.Responses {
		if resp.Status == nil && !now.isRunning(&resp) {
			continue
		}
		if resp.Status == nil || resp.Status.Load == nil {
			evidence[status.ResourceUnknown] = append(evidence[status.ResourceUnknown], resp.Node+" does not report its load")
			continue
		}
		for _, b := range []*status.Bottleneck{resp.Status.Load.Overload, resp.Status.Load.Saturation} {
			if b != nil && b.AgoS < agoS+status.OverloadGapS {
				resource := strings.Replace(b.Resource, status.ResourcePeer, status.ResourceNetwork, 1)
				evidence[resource] = append(evidence[resource], "on "+resp.Node+", "+b.Evidence)
				break
			}
		}
	}

	for _, resource := range []string{status.ResourceHotKey, status.ResourceDeviceWrites, status.ResourceDeviceReads,
		status.ResourceCPU, status.ResourceUnknown, status.ResourceNetwork} {
		if list := evidence[resource]; list != nil {
			return &status.Bottleneck{Resource: resource, Evidence: strings.Join(list, "; "), AgoS: agoS}
		}
	}
	return &status.Bottleneck{AgoS: agoS}
}
