package experiment

import (
	"fmt"
	"slices"

	"headroom/loadgen/result"
)

// bottleneckUtilization is the utilization from which a resource counts as the bottleneck. With random
// arrivals, queueing delay grows steeply beyond it.
const bottleneckUtilization = 0.85

// sameLinkTolerance is the difference in utilisation below which the generator's link counts as carrying
// the same traffic as a node's. The two are sampled at different times.
const sameLinkTolerance = 0.05

// Bottleneck names the resource that limited the throughput. It prefers the busiest saturated
// resource to the CPU of the host, which several processes share. It ignores the in-flight window,
// because a full window is a symptom of overload and not its cause. The list must be sorted, the
// busiest resource first.
func Bottleneck(list []result.ResourceUse) result.Bottleneck {
	list = slices.DeleteFunc(slices.Clone(list), func(u result.ResourceUse) bool { return u.Resource == "in-flight" })
	if len(list) == 0 {
		return result.Bottleneck{Resource: "unknown", Text: "no resource of the target was measured"}
	}
	i := slices.IndexFunc(list, func(u result.ResourceUse) bool {
		return u.Utilisation >= bottleneckUtilization && u.Resource != "host-cpu"
	})
	if i < 0 {
		i = 0 // the busiest resource
	}
	u := mergeLinkEnds(list, list[i])
	if u.Utilisation < bottleneckUtilization {
		return result.Bottleneck{Resource: "unknown",
			Text: fmt.Sprintf("no measured resource was %.0f %% busy; the busiest: %s", 100*bottleneckUtilization, u.Text)}
	}
	return result.Bottleneck{Resource: u.Resource, Node: u.Node, Utilisation: &u.Utilisation, Text: u.Text}
}

// mergeLinkEnds keeps sampling noise from deciding between the two ends of a saturated link. If u is a
// node's link or the generator's, and both are equally saturated, it returns the node's link with a
// mention of the generator's. Otherwise it returns u. The list is sorted, the busiest resource first.
func mergeLinkEnds(list []result.ResourceUse, u result.ResourceUse) result.ResourceUse {
	indexOfSaturated := func(resource string) int {
		return slices.IndexFunc(list, func(v result.ResourceUse) bool {
			return v.Resource == resource && v.Utilisation >= max(bottleneckUtilization, u.Utilisation-sameLinkTolerance)
		})
	}
	node, host := indexOfSaturated("network"), indexOfSaturated("host-network")
	isLinkEnd := node >= 0 && host >= 0 && (u == list[node] || u == list[host])
	if !isLinkEnd {
		return u
	}

	u = list[node]
	u.Text += "; " + list[host].Text
	return u
}

// RunBottleneck is like Bottleneck, but blames the number of clients if a closed loop saturated no
// resource. Each client waits for its response, so the throughput is the number of clients divided
// by the response time (Little's law), however idle the target is.
func RunBottleneck(s *result.Summary) result.Bottleneck {
	limit := Bottleneck(s.ResourceUse)
	if limit.Resource != "unknown" || s.Loop != "closed" || s.Generator.InFlightMax <= 0 {
		return limit
	}
	limit.Resource = "clients"
	limit.Text = fmt.Sprintf("the closed loop of %d clients limited the load; use more clients to find the bottleneck; %s",
		s.Generator.InFlightMax, limit.Text)
	return limit
}
